/**
 * Chooses the secret with which a process connects. While a cluster's secret is being changed, the process has two, and
 * the other side may know only one of them. So the process tries one after the other. It sends the token of a secret
 * only to a node that has presented a certificate derived from the same secret. A holder of the old secret thus never
 * gets the token of the new one.
 */

import { NetworkError } from "../../storage/env/environment.ts";
import type { Credentials } from "./credentials.ts";

/** The credentials for one connection attempt, derived from either one cluster secret or a user's login. */
export interface Proof {
  /** The only CA certificate that this connection attempt trusts, in PEM form. */
  readonly authority: string;
  /** The TLS server name (SNI) that asks the server for the certificate signed by `authority`. */
  readonly name: string;
  readonly pass: Uint8Array;
}

export class Proofs {
  /** The credentials to try, with the most recently successful first, so that failed handshakes are rare. */
  #all: readonly Proof[];

  constructor({ authorities, name, certificates, tokens }: Credentials) {
    this.#all = tokens.map((pass, index) => (
      { authority: authorities[index]!, name: certificates[index]?.name ?? name, pass }
    ));
  }

  /**
   * Calls `connect` with each set of credentials in turn, until it succeeds or fails with a code other than
   * `untrusted`.
   */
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
