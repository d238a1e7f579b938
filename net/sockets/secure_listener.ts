/**
 * Accepts connections only from processes that know a cluster's secret, or the password of a user.
 *
 * This listener uses `node:tls`, because `Deno.listenTls` has two problems. First, it begins the handshake with every
 * client at once, and a handshake that never ends keeps its file descriptor even after the connection is closed. So a
 * thousand silent connections would make a node unreachable. Second, connections from `Deno.listenTls` have no
 * `setNoDelay`, so the system would send the end of a large answer 40 ms late.
 */

import type { Buffer } from "node:buffer";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import { createSecureContext, type SecureContext, TLSSocket } from "node:tls";
import { timingSafeEqual } from "@std/crypto/timing-safe-equal";
import { decodeUtf8, equalBytes, u16At } from "../../storage/util/bytes.ts";
import {
  type Connection,
  type Endpoint,
  type Listener,
  type Log,
  type Network,
  NetworkError,
  type PortClients,
} from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { type Credentials, type Login, NO_PASS, PASS_BYTES } from "./credentials.ts";
import { spareDescriptors } from "../../storage/env/real/descriptors.ts";
import { peekHello } from "./client_hello.ts";
import { addBackpressure, closeOnInvalidTls } from "./deno_internals.ts";
import { guard } from "./listener_watchdog.ts";
import { HandshakeLimiter, type PendingHandshake } from "./handshake_limiter.ts";
import { SocketConnection } from "./socket_connection.ts";
import { asNetworkError } from "../../storage/env/real/system_calls.ts";

/**
 * This many handshakes may be pending even when sockets have used up their share of the reserved file descriptors,
 * because cluster members must still be able to connect. Beyond that, a pending handshake is evicted.
 */
const MIN_HANDSHAKES = 16;

const clock = new RealClock();

/** Finds the user with this name and password. Returns null if there is none. */
export type LogIn = (login: Login) => object | null;

export interface SecureListenerOptions {
  readonly endpoint: Endpoint;
  /** The credentials of this process, until {@link SecureListener.renew} replaces them. */
  readonly credentials: Credentials;
  /** Lets the listener connect to itself, to check that it accepts connections. */
  readonly network: Pick<Network, "connect">;
  readonly log: Pick<Log, "info"> | undefined;
  readonly logIn: LogIn;
  /** The listener sends these bytes to a client whose name or password is wrong, so that the client does not retry. */
  readonly loginRefusal: Uint8Array;
}

/** A connection that this process has accepted. */
class AcceptedConnection extends SocketConnection {
  readonly pass = new Uint8Array(PASS_BYTES);
  /** The name and password of a user, if the other side has sent them. Null if it has sent a token instead. */
  login: Login | null = null;
  user: object | undefined;
  onClose: () => void = () => {};

  constructor(remote: Endpoint, override readonly socket: TLSSocket) {
    super(remote, socket);
    socket.on("close", () => {
      spareDescriptors.refill();
      this.onClose();
    });
  }

  /**
   * Read the credentials that the other side must send first: a token derived from the cluster's secret, or a user's
   * name and password. Returns false if the connection ends too early.
   */
  async receivePass(): Promise<boolean> {
    if (!await this.#fill(this.pass)) return false;
    if (!equalBytes(this.pass, NO_PASS)) return true;
    const [name, password] = [await this.#receiveText(), await this.#receiveText()];
    if (name === null || password === null) return false;
    this.login = { name, password };
    return true;
  }

  async #receiveText(): Promise<string | null> {
    const length = new Uint8Array(2);
    if (!await this.#fill(length)) return null;
    const text = new Uint8Array(Math.min(LIMITS.nameBytes, u16At(length, 0)));
    return await this.#fill(text) ? decodeUtf8(text) : null;
  }

  async #fill(bytes: Uint8Array): Promise<boolean> {
    for (let at = 0; at < bytes.length;) {
      const count = await this.read(bytes.subarray(at));
      if (count === null) return false;
      at += count;
    }
    return true;
  }
}

/** Accepts a connection only if the other side proves that it knows the cluster's secret or a user's password. */
export class SecureListener implements Listener {
  readonly endpoint: Endpoint;
  onClose: () => void = () => {};
  readonly #options: SecureListenerOptions;
  readonly #newcomers = new HandshakeLimiter(clock);
  /** All open connections whose other side has proved that it knows the secret or a user's password. */
  readonly #connections = new Set<AcceptedConnection>();
  /** The accepted connections that wait until {@link SecureListener.accept} is called. */
  readonly #arrived: AcceptedConnection[] = [];
  readonly #server: Server;
  readonly #unguard: () => void;
  #tokens!: readonly Uint8Array[];
  /** Maps a TLS server name (SNI) to its TLS context. A client that asks for an unknown name gets the first context. */
  #contexts: ReadonlyMap<string, SecureContext> = new Map();
  #problem: NetworkError | null = null;
  #isOpen = true;
  #wake = () => {};

  private constructor(options: SecureListenerOptions, server: Server) {
    const { address: host, port } = server.address() as AddressInfo;
    this.endpoint = { host, port };
    this.#options = options;
    this.#server = server;
    this.renew(options.credentials);
    server.on("connection", (socket) => this.#onConnection(socket));
    server.on("error", (error) => this.#fail(asNetworkError("accept", error)));
    this.#unguard = guard(server, { host, port, backlog: LIMITS.newcomers }, options.network);
    spareDescriptors.acquire(this);
  }

  /** Start to listen. Rejects with the same errors as {@link Network.listen}. */
  static async listen(options: SecureListenerOptions): Promise<SecureListener> {
    const server = createServer({ pauseOnConnect: true });
    await new Promise<void>((resolve, reject) => {
      server.once("error", (error) => reject(asNetworkError("listen", error)));
      server.listen({ ...options.endpoint, backlog: LIMITS.newcomers }, resolve);
    });
    return new SecureListener(options, server);
  }

  get missing(): number {
    return spareDescriptors.missing;
  }

  share(clients: PortClients): () => boolean {
    // To free a file descriptor, close a pending handshake before an established client, unless the handshake's
    // descriptor is only borrowed from the reserve of spare descriptors.
    const surplus = () => Math.max(0, this.#newcomers.count - this.missing);
    return spareDescriptors.share(this, {
      count: () => clients.count() + surplus(),
      closeOne: () => surplus() > 0 ? this.#newcomers.makeRoom() : clients.closeOne(),
    });
  }

  async accept(): Promise<Connection> {
    for (;;) {
      if (!this.#isOpen) throw new NetworkError("closed", "the listener is closed");
      const problem = this.#problem;
      this.#problem = null;
      if (problem) throw problem;
      const connection = this.#arrived.shift();
      if (connection) return connection;
      await new Promise<void>((resolve) => this.#wake = resolve);
    }
  }

  /** Use new certificates from now on, and close connections that were made with a secret that is no longer valid. */
  renew({ certificates, tokens }: Credentials): void {
    this.#contexts = new Map(
      certificates.map(({ name, certificate: cert, key }) => [
        name,
        createSecureContext({ cert, key, minVersion: "TLSv1.3" }),
      ]),
    );
    this.#tokens = tokens;
    for (const connection of this.#connections) {
      if (connection.user === undefined && !this.#isValid(connection.pass)) connection.close();
    }
  }

  close(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#unguard();
    this.#server.close();
    this.#newcomers.close();
    for (const connection of this.#arrived.splice(0)) connection.close();
    spareDescriptors.release(this);
    this.#wake();
    this.onClose();
  }

  #onConnection(socket: Socket): void {
    const { remoteAddress: host, remotePort: port } = socket;
    socket.on("error", () => {}); // after an error, the socket closes itself
    if (host === undefined || port === undefined) {
      socket.destroy(); // the connection was already reset
      return;
    }
    if (!spareDescriptors.keepOneFree()) {
      if (this.#newcomers.count >= MIN_HANDSHAKES) this.#newcomers.makeRoom();
      else this.#fail(new NetworkError("exhausted", "no file descriptor is left"));
    }
    let connection: AcceptedConnection | null = null;
    let [hasBegun, isOver] = [false, false];
    /**
     * Finish the handshake. `refusal` is the reason for refusing the connection, or null to accept it. A probe is a
     * connection that the other side has closed without a byte, as a TCP health check does. It is not logged, but it
     * counts towards the limit of its address, because a flood of probes would use much memory.
     */
    const end = (refusal: string | null, isProbe = false) => {
      if (isOver) return;
      isOver = true;
      timer.cancel();
      if (refusal !== null) {
        if (connection) connection.close();
        else socket.destroy();
      }
      this.#newcomers.remove(newcomer, refusal !== null);
      if (refusal === null) this.#onAccepted(connection!);
      else if (this.#isOpen && !isProbe) this.#logRefusal(host, refusal);
    };
    const newcomer: PendingHandshake = {
      host,
      begin: () => {
        hasBegun = true;
        socket.once(
          "close",
          () => connection ?? end("the other side closed the connection", socket.bytesRead === 0),
        );
        peekHello(socket, (hello) => {
          connection = new AcceptedConnection({ host, port }, this.#encrypt(socket, hello));
          this.#refusalOf(connection)
            .catch(({ message }: Error) => `the handshake failed (${message.split(" (")[0]})`)
            .then(end);
        });
      },
      close: () => end("too many connections were waiting to authenticate"),
    };
    const timer = clock.after(LIMITS.handshakeMs, () => {
      if (hasBegun) end("the handshake timed out");
      else end("the connection was throttled until it timed out, after too many failures from its address");
    });
    this.#newcomers.add(newcomer);
  }

  /**
   * Starts TLS with the certificate for the server name (SNI) in the ClientHello. Each name has 16 random hex digits,
   * so a substring search is as reliable as parsing the message.
   */
  #encrypt(socket: Socket, hello: Buffer): TLSSocket {
    const contexts = [...this.#contexts];
    const [, secureContext] = contexts.find(([name]) => hello.includes(name)) ?? contexts[0]!;
    return new TLSSocket(socket, { isServer: true, secureContext });
  }

  #logRefusal(remote: string, why: string): void {
    const message = `the other side presented neither this cluster's secret nor a user's password: ${why}`;
    this.#options.log?.info("refused a connection", {
      audit: "refusal",
      remote,
      code: "unauthenticated",
      message,
    });
  }

  /** Check the peer's token or password. Returns the reason for refusing the connection, or null to accept it. */
  async #refusalOf(connection: AcceptedConnection): Promise<string | null> {
    closeOnInvalidTls(connection.socket);
    addBackpressure(connection.socket);
    if (!await connection.receivePass()) return "the other side closed the connection";
    const { pass, login } = connection;
    if (login === null) return this.#isValid(pass) ? null : "the two cluster secrets differ";
    connection.user = this.#options.logIn(login) ?? undefined;
    if (connection.user !== undefined) return null;
    await connection.write(this.#options.loginRefusal).catch(() => {}); // the client may have hung up
    return "wrong password, or no such user";
  }

  #onAccepted(connection: AcceptedConnection): void {
    this.#connections.add(connection);
    connection.onClose = () => this.#connections.delete(connection);
    this.#arrived.push(connection);
    this.#wake();
  }

  #fail(problem: NetworkError): void {
    this.#problem = problem;
    this.#wake();
  }

  #isValid(shown: Uint8Array): boolean {
    return this.#tokens.some((pass) => timingSafeEqual(pass, shown));
  }
}
