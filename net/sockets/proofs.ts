/**
 * Chooses the secret with which a process connects. While a cluster's secret is being changed, the process has two, and
 * the other side may know only one of them. So the process tries one after the other. It sends the token of a secret
 * only to a node that has shown the certificate of the same secret. A holder of the old secret thus never gets the
 * token of the new one.
 */

import { NetworkError } from "../../storage/env/environment.ts";
import type { Credentials } from "./credentials.ts";

/** The credentials for one attempt to connect: those of one secret, or those of a user. */
export interface Proof {
  /** The certificate of the only authority that the attempt trusts, in PEM form. */
  readonly authority: string;
  /** The server name with which the attempt asks for the certificate that this authority has signed. */
  readonly name: string;
  readonly pass: Uint8Array;
}

export class Proofs {
  /** The proof that worked last comes first, so that failed handshakes are rare. */
  #all: readonly Proof[];

  constructor({ authorities, name, certificates, tokens }: Credentials) {
    this.#all = tokens.map((pass, index) => (
      { authority: authorities[index]!, name: certificates[index]?.name ?? name, pass }
    ));
  }

  /** Call `connect` with each proof, until it does not reject with the code `untrusted`. */
  async tryEach<T>(connect: (proof: Proof) => Promise<T>): Promise<T> {
    let failure: unknown;
    for (const proof of this.#all) {
      try {
        const connection = await connect(proof);
        this.#all = [proof, ...this.#all.filter((other) => other !== proof)];
        return connection;
      } catch (error) {
        if (!(error instanceof NetworkError && error.code === "untrusted")) throw error;
        failure = error;
      }
    }
    throw failure;
  }
}
