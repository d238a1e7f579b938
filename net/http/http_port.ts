/**
 * The sockets of the HTTP port. The actor `http` answers the requests (`http_actor.ts`).
 *
 * The port is open as long as the process runs, even while actors start or stop. So a liveness probe gets an answer
 * even while the node still reads its data. Without an answer, Kubernetes would restart the node.
 *
 * It uses `node:http`, because `Deno.serve` sets no time limit for a request.
 *
 * A request passes through these steps. On an overloaded node, steps 1, 2 and 4 may refuse it with 503, before it has
 * any effect.
 *
 *  1. A new connection waits, unread, until `connection_pool.ts` admits it. If it waits too long, it is refused; with
 *     TLS it is closed without an answer.
 *  2. `http_connection.ts` charges the headers to the memory budget, and queues the request behind earlier ones.
 *     While that queue is full, further requests stay in the socket.
 *  3. `http_actor.ts` finds the route, and checks the login. The body is read when the node's budget has memory for it.
 *  4. The route calls `Kv`, where the call waits for a permit (`REFUSE_LATE` in `actors/kv/overload_policy.ts`).
 *     A PUT without a context then waits for the other writes of its key. At the coordinator it may end
 *     in doubt: with 504 at its deadline, or with a 503 that is not `definite`.
 *  5. The connection writes the answer. It then closes if the pool asks it to.
 */

import { type Admission, SHED } from "../../actors/kv/admission.ts";
import { ConnectionPool, type PooledConnection } from "./connection_pool.ts";
import { type BugCounter, reportBug } from "../../actors/calls/bugs.ts";
import { HANG_UP_MS } from "../../actors/calls/timeouts.ts";
import { once } from "node:events";
import { createServer, IncomingMessage, type Server, type ServerResponse } from "node:http";
import { createServer as createSecureServer, type Server as SecureServer } from "node:https";
import type { Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { spareDescriptors } from "../../storage/env/real/descriptors.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { Stalls } from "../../actors/runtime/stalls.ts";
import {
  addBackpressure,
  answerHalfClosed,
  closeOnInvalidTls,
  deferConnections,
  tlsSocketOver,
  withoutUpgrades,
} from "../sockets/deno_internals.ts";
import { asNetworkError } from "../../storage/env/real/system_calls.ts";
import { cannotListen } from "../native/listener.ts";
import { guard } from "../sockets/listener_watchdog.ts";
import { RealNetwork } from "../sockets/network.ts";
import type { Failure } from "../../actors/dynamo/quorum/failure.ts";
import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";
import { endWithAnswer, MAX_HEADERS } from "./socket_exchange.ts";
import type { CertificateStatus } from "../../actors/messages/operator_protocol.ts";
import type { PeerView } from "../../actors/calls/peer_view.ts";
import { listCertificates, secureOptions, validateCertificate } from "../sockets/certificates.ts";
import type { HttpOptions } from "../../actors/node/options.ts";
import { SETTINGS } from "../../actors/node/settings_table.ts";
import { failed, type HttpAnswer, HttpError, type HttpRequest, refuseIfStale } from "./http_message.ts";
import { asksForStream, failedStream } from "./event_routes.ts";
import { failedPage, isPageLoad } from "./page_files.ts";
import { readPublicUrl, withoutRoot } from "./proxy.ts";
import { ALIVE, ALIVE_PATH } from "./monitoring_routes.ts";
import { isLarge, NO_MEMORY } from "../../actors/calls/large_calls.ts";
import { Staleness } from "../../actors/kv/staleness.ts";
import { SMALL_REQUEST_BYTES } from "./buffered_input.ts";
import { type AcceptedSocket, type ConnectionServices, HttpConnection } from "./http_connection.ts";

type Socket = IncomingMessage["socket"];

export type Answerer = (request: HttpRequest) => HttpAnswer | Promise<HttpAnswer>;

const TIME_LIMITS = {
  headersMs: 10_000,
  requestMs: 60_000,
  /**
   * A connection without any traffic is closed after this time, which is longer than any request may take. Proxies
   * usually close idle ones after 60 s. If the node closed first, a request could arrive at a closing connection.
   */
  silentMs: 90_000,
};
/** How often `node:http` looks for requests that take too long. */
const POLL_MS = 1_000;
/**
 * How often the port checks whether the process has stalled, and closes idle connections that date from before a stall
 * or a network partition.
 */
const TICK_MS = 250;
/** The maximum size of a request's headers. It is large because a header may carry a long version vector. */
const HEADERS_BYTES = 128 * 1024;
/**
 * How long a new connection may wait to be admitted before it is refused. Without TLS the limit is short: the request
 * has already arrived, and must not run long after its client has timed out. With TLS, the client cannot send a request
 * before the handshake.
 */
const PLAIN_WAIT_MS = LIMITS.defaultDeadlineMs, TLS_WAIT_MS = 30_000;
/** With at least this many requests in flight, a saturated node counts as busy and throttles TLS handshakes. */
const BUSY_REQUESTS = 64;

const NO_ACTOR = definiteFailure("unavailable", "this node is starting or stopping");

/** The parts of the node that the port uses. They exist before the actors start, and outlast their restarts. */
export interface HttpPortServices extends ConnectionServices {
  readonly admission: Pick<Admission, "isSaturated">;
  readonly cutOffs: PeerView["cutOffs"];
  readonly bugs: BugCounter;
}

export class HttpPort {
  /** The address at which browsers reach this port through a proxy; null if none is set. */
  readonly publicUrl: URL | null;
  readonly pool: ConnectionPool;
  readonly stalls: Stalls = new Stalls(
    new RealClock(),
    (stallMs) => this.node.log.warn("this node has stalled; closing its HTTP connections", { stallMs }),
  );
  readonly #server: Server;
  readonly #secure: SecureServer | null;
  readonly #accepted = new WeakMap<Socket, AcceptedSocket>();
  /** The connections that have been admitted, and have completed any TLS handshake. */
  readonly #connections = new Map<Socket, HttpConnection>();
  #certificates: readonly CertificateStatus[];
  /** Handles requests: by routing them while the `http` actor is running, and otherwise by refusing them. */
  #answer: Answerer = refuseWith(NO_ACTOR);
  /** The number of requests that routes are currently handling. */
  #requestsInFlight = 0;
  #ticker: Timer | null = null;
  #findDescriptor = () => false;
  #unguard = () => {};

  private constructor(
    readonly options: HttpOptions,
    readonly node: HttpPortServices,
    { headersMs, requestMs, silentMs }: typeof TIME_LIMITS,
  ) {
    this.#certificates = listCertificates(options);
    this.publicUrl = options.url === undefined ? null : readPublicUrl(options.url);
    const limits = {
      IncomingMessage: withoutUpgrades(new IncomingMessage(null!)),
      headersTimeout: headersMs,
      requestTimeout: requestMs,
      keepAliveTimeout: 0, // a second timeout would make `node:http` create two timers for each request
      connectionsCheckingInterval: POLL_MS,
      highWaterMark: SMALL_REQUEST_BYTES, // pause the socket early while a body waits for memory
      maxHeaderSize: HEADERS_BYTES,
      requireHostHeader: false, // findFramingAmbiguity checks the header, and gives a clearer answer
    };
    this.#secure = options.certificate === undefined
      ? null
      : createSecureServer({ ...limits, handshakeTimeout: LIMITS.handshakeMs, ...secureOptions(options) });
    const server = this.#secure ?? createServer(limits);
    this.#server = server;
    this.pool = new ConnectionPool({
      clock: this.stalls.clock,
      maxWaitMs: this.#secure === null ? PLAIN_WAIT_MS : TLS_WAIT_MS,
      memory: node.memory,
      // Without TLS, a new connection costs little time.
      isBusy: () =>
        this.#secure !== null && this.#requestsInFlight >= BUSY_REQUESTS && node.admission.isSaturated,
    });
    answerHalfClosed(server);
    const handOver = deferConnections(server);
    server.on("connection", (tcp) => this.#onAccept(tcp, handOver));
    server.on("secureConnection", (socket) => this.#setUp(socket, () => this.#onConnection(socket)));
    server.on("request", (request, response) => this.#onRequest(request, response, false));
    server.timeout = silentMs;
    server.maxHeadersCount = MAX_HEADERS + 1; // one extra, to detect a request with too many headers
    // The request has the header `Expect: 100-continue`: the client sends the body only after the node has agreed.
    server.on("checkContinue", (request, response) => this.#onRequest(request, response, true));
    // Handle a request with any `Expect` header other than `100-continue` as if it had no such header.
    server.on("checkExpectation", (request, response) => this.#onRequest(request, response, false));
    server.on("clientError", (error, socket) => this.#onBadRequest(error, socket as Socket));
  }

  static async open(
    options: HttpOptions,
    node: HttpPortServices,
    limits: Partial<typeof TIME_LIMITS> = {},
  ): Promise<HttpPort> {
    validateCertificate(options);
    const { port, host = SETTINGS["http.host"].byDefault } = options;
    const opened = new HttpPort(options, node, { ...TIME_LIMITS, ...limits });
    const address = { host, port, backlog: LIMITS.newcomers };
    const server = opened.#server.listen(address);
    await once(server, "listening").catch((error) => {
      throw new Error(`http: ${cannotListen(address, asNetworkError("listen", error))}`);
    });
    opened.#unguard = guard(server, address, new RealNetwork());
    spareDescriptors.acquire(opened);
    opened.#findDescriptor = spareDescriptors.share(opened, opened.pool);
    opened.#tick();
    return opened;
  }

  /** The number of requests without a complete answer. Event streams do not count. */
  get waiting(): number {
    let waiting = 0;
    for (const connection of this.#connections.values()) waiting += connection.unanswered;
    return waiting;
  }

  /** The certificates that the port uses now. */
  get certificates(): readonly CertificateStatus[] {
    return this.#certificates;
  }

  /** Lets `answer` serve the requests, until {@link HttpPort.detach} is called. */
  attach(answer: Answerer): void {
    this.#answer = answer;
  }

  /** Refuses new requests with `failure`, and ends all event streams; browsers then reconnect. */
  detach(failure: Failure = NO_ACTOR): void {
    this.#answer = refuseWith(failure);
    for (const connection of this.#connections.values()) connection.endStream();
  }

  /** Use another certificate for new connections. */
  renew(options: HttpOptions): void {
    if (this.#secure === null) return;
    validateCertificate(options);
    const certificates = listCertificates(options);
    this.#secure.setSecureContext(secureOptions(options));
    this.#certificates = certificates;
  }

  close(): void {
    this.#unguard();
    this.#ticker?.cancel();
    this.#server.close().closeAllConnections();
    this.pool.close();
    spareDescriptors.release(this);
  }

  #tick(): void {
    // Just after a stall, a connection that looks idle may have an unread request, which should still be answered.
    if (!this.stalls.isWaking()) this.#connections.forEach((connection) => connection.sweep());
    this.#ticker = this.stalls.clock.after(TICK_MS, () => this.#tick());
  }

  /** Runs a step that sets up the limits of a new connection. If it throws, the connection must not stay open. */
  #setUp(socket: Socket, step: () => void): void {
    try {
      step();
    } catch (error) {
      this.node.log.error("refused an HTTP connection", { error });
      socket.destroy();
    }
  }

  #onAccept(tcp: Socket, handOver: (tcp: Socket) => void): void {
    tcp.on("error", () => {});
    const host = tcp.remoteAddress; // undefined if the connection was already reset
    if (this.stalls.isWaking() || host === undefined) {
      tcp.destroy();
      return;
    }
    spareDescriptors.keepOneFree();
    if (spareDescriptors.missing > 0 && !this.#findDescriptor()) {
      tcp.destroy();
      return;
    }
    let socket = tcp;
    const begin = () => {
      handOver(tcp);
      const secure = this.#secure === null ? null : tlsSocketOver(tcp);
      socket = secure ?? tcp;
      this.#accepted.set(socket, accepted);
      if (secure === null) return this.#onConnection(tcp.resume());
      closeOnInvalidTls(secure);
      addBackpressure(secure);
    };
    const pooled: PooledConnection = {
      host,
      begin: () => this.#setUp(tcp, begin),
      refuse: () => this.#refuseWaiting(tcp),
      close: () => socket.destroy(),
      isInUse: () => this.#connections.get(socket)?.isInUse ?? false,
    };
    // Measure staleness from the TCP accept, not from the end of the TLS handshake: a network partition may delay the
    // last handshake message together with a request.
    const accepted = { staleness: new Staleness(this.stalls, this.node.cutOffs), pooled };
    tcp.once("close", () => this.pool.remove(pooled));
    this.pool.add(pooled);
  }

  #refuseWaiting(tcp: Socket): void {
    this.node.log.warn(
      "refused an HTTP connection that has waited too long: this node has too many connections",
    );
    if (this.#secure !== null) {
      tcp.destroy();
      return;
    }
    endWithAnswer(tcp.resume(), failed(SHED));
    const timer = this.stalls.clock.after(HANG_UP_MS, () => tcp.destroy());
    tcp.once("close", () => timer.cancel());
  }

  #onConnection(socket: Socket): void {
    socket.on("error", () => {}); // after an error, the socket closes by itself
    const accepted = this.#accepted.get(socket);
    if (accepted === undefined || accepted.staleness.isStaleForSomeKeys()) {
      socket.destroy();
      return;
    }
    socket.allowHalfOpen = true; // only now, so that a client that leaves during its TLS handshake is dropped at once
    this.#connections.set(socket, new HttpConnection(socket, accepted, this));
    socket.once("close", () => this.#connections.delete(socket));
  }

  #onRequest(request: IncomingMessage, response: ServerResponse, mustContinue: boolean): void {
    const connection = this.#connections.get(request.socket);
    if (connection === undefined) request.socket.destroy();
    else connection.onRequest(request, response, mustContinue);
  }

  #onBadRequest(error: Error, socket: Socket): void {
    const connection = this.#connections.get(socket);
    if (connection === undefined) socket.destroy(); // its TLS handshake has failed, or taken too long
    else connection.onBadRequest(error);
  }

  /** Passes a request of a connection to the routes. Never rejects. */
  async answerTo(request: HttpRequest): Promise<HttpAnswer> {
    const root = this.publicUrl?.pathname ?? "/";
    // The dashboard's links are relative, so its address must end with a slash.
    if (`${request.target}/` === root) return { status: 308, headers: { location: root } };
    this.#requestsInFlight++;
    try {
      // GET and HEAD are not refused as stale: a late read does no harm, and a health probe must not fail.
      if (request.method !== "GET" && request.method !== "HEAD") refuseIfStale(request);
      const answer = await this.#answer({ ...request, target: withoutRoot(request.target, root) });
      const { hold, method } = request;
      const sizeBytes = answer.body?.length ?? 0;
      // Reads of keys have already reserved their memory. Any other large GET response must reserve it now, or fail.
      // Responses to writes are exempt, because the write has already happened.
      const isUnpaid = method === "GET" && hold.sizeBytes === 0 && isLarge(sizeBytes);
      return isUnpaid && !hold.tryTake(sizeBytes) ? failed(NO_MEMORY) : answer;
    } catch (error) {
      if (error instanceof HttpError) return error.answer;
      // A bug in one answer must not crash the actor, which serves other clients too.
      return failed({ ...reportBug(error, this.node.log, this.node.bugs), definite: false });
    } finally {
      this.#requestsInFlight--;
    }
  }
}

/** Refuses every request except the liveness probe. */
function refuseWith(failure: Failure): Answerer {
  return (request) => {
    if (request.target.split("?")[0] === ALIVE_PATH) return ALIVE;
    if (isPageLoad(request)) return failedPage(new HttpError(failure));
    return asksForStream(request) ? failedStream(failure) : failed(failure);
  };
}
