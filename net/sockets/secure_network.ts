/**
 * Connections between processes that know a cluster's secret.
 *
 * Every connection uses TLS. The process that connects accepts only a certificate that is derived from the secret (see
 * `credentials.ts`). So no man in the middle can read, change or forward the messages between two nodes. Then the
 * process that connects proves that it knows the secret too: it sends a token, which is also derived from the secret.
 * No attacker gets this token, because the other side has already proved that it knows the secret. A client certificate
 * would prove the same, but it would cost a second signature in every handshake.
 */

import type { Connection, Endpoint, Listener, Log, Network } from "../../storage/env/environment.ts";
import { equalBytes } from "../../storage/util/bytes.ts";
import type { Credentials } from "./credentials.ts";
import { MissingPartError } from "./deno_internals.ts";
import { RealNetwork } from "./network.ts";
import { type Proof, Proofs } from "./proofs.ts";
import { type LogIn, SecureListener } from "./secure_listener.ts";
import { startTls } from "./start_tls.ts";
import { handshakeError } from "../../storage/env/real/system_calls.ts";

/** A network on which processes need a cluster's secret, or the password of a user, to connect. */
export class SecureNetwork implements Network {
  /** The open listeners. */
  readonly listeners: Set<SecureListener> = new Set();
  readonly #log: Pick<Log, "info"> | undefined;
  /** Maps each outgoing connection to the token that this process sent on it to authenticate itself. */
  readonly #dialled = new Map<Connection, Uint8Array>();
  /** Finds the user with a name and password. Until this function is set, no user can log in. */
  logIn: LogIn = () => null;
  /** The bytes that tell a client that its name or password is wrong. A listener sends them before it hangs up. */
  loginRefusal: Uint8Array = new Uint8Array(0);
  #credentials: Credentials;
  #proofs: Proofs;

  constructor(credentials: Credentials, log?: Pick<Log, "info">) {
    this.#credentials = credentials;
    this.#proofs = new Proofs(credentials);
    this.#log = log;
  }

  get sealKeys(): readonly Uint8Array[] {
    return this.#credentials.sealKeys;
  }

  /** The public identifiers of the cluster's secrets (see `nameOfSecret`), in the order of the secrets. */
  get secretNames(): string[] {
    return this.#credentials.certificates.map(({ name }) => name.split(".")[0]!);
  }

  /** The certificate of the first authority that this process trusts, in PEM form. */
  get authority(): string {
    return this.#credentials.authorities[0]!;
  }

  /** Replace the credentials. Connections that were made with a secret that is no longer valid are closed. */
  renew(credentials: Credentials): void {
    for (const [connection, pass] of this.#dialled) {
      if (!credentials.tokens.some((other) => equalBytes(other, pass))) connection.close();
    }
    this.#credentials = credentials;
    this.#proofs = new Proofs(credentials);
    for (const listener of this.listeners) listener.renew(credentials);
  }

  async listen(endpoint: Endpoint): Promise<Listener> {
    const listener = await SecureListener.listen({
      endpoint,
      credentials: this.#credentials,
      network: this,
      log: this.#log,
      logIn: (login) => this.logIn(login),
      loginRefusal: this.loginRefusal,
    });
    this.listeners.add(listener);
    listener.onClose = () => this.listeners.delete(listener);
    return listener;
  }

  connect(endpoint: Endpoint, timeoutMs: number): Promise<Connection> {
    return this.#proofs.tryEach((proof) => this.#connect(endpoint, timeoutMs, proof));
  }

  async #connect(
    endpoint: Endpoint,
    timeoutMs: number,
    { authority, name, pass }: Proof,
  ): Promise<Connection> {
    const network = new RealNetwork(async (socket, signal) => {
      let secured: Deno.TlsConn | undefined;
      try {
        secured = await startTls(socket, { hostname: name, authority }, signal);
        for (let at = 0; at < pass.length;) at += await secured.write(pass.subarray(at));
        return secured;
      } catch (error) {
        secured?.close();
        throw error instanceof MissingPartError ? error : handshakeError(error);
      }
    });
    const connection = await network.connect(endpoint, timeoutMs);
    const close = connection.close.bind(connection);
    connection.close = () => {
      this.#dialled.delete(connection);
      close();
    };
    this.#dialled.set(connection, pass);
    return connection;
  }
}
