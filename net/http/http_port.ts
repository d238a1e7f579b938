/**
 * The sockets of the HTTP port. The actor `http` answers the requests (`http_actor.ts`).
 *
 * The port is open as long as the process runs, even while actors start or stop. So a liveness probe gets an answer
 * even while the node still reads its data. Without an answer, Kubernetes would restart the node.
 *
 * It uses `node:http`, because `Deno.serve` sets no time limit for a request.
 *
 * A new connection may have to wait (`connection_pool.ts`). It then has tight limits until its client has logged in
 * (`login_guard.ts`).
 *
 * After a stall or a cut, a client may have gone on at another node. Its connection then ends as in a planned stop: the
 * port answers what it has run, refuses the other writes, and closes with the last answer.
 */

import { Admission, SHED } from "../../actors/kv/admission.ts";
import { ConnectionPool, type PooledConnection } from "./connection_pool.ts";
import { type BugCounter, reportBug } from "../../actors/calls/bugs.ts";
import { HANG_UP_MS } from "../../actors/calls/timeouts.ts";
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { createServer as createSecureServer, type Server as SecureServer } from "node:https";
import type { Log, Timer } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { spareDescriptors } from "../../storage/env/real/descriptors.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { Stalls } from "../../actors/runtime/stalls.ts";
import {
  addBackpressure,
  closeOnInvalidTls,
  deferConnections,
  tlsSocketOver,
} from "../sockets/deno_internals.ts";
import { guard } from "../sockets/listener_watchdog.ts";
import { RealNetwork } from "../sockets/network.ts";
import type { Failure } from "../../actors/dynamo/quorum/failure.ts";
import { definitely } from "../../actors/messages/coordinator_protocol.ts";
import {
  bufferedBytesOf,
  createRequest,
  describeClient,
  endWithAnswer,
  findFramingAmbiguity,
  type HttpClient,
  limitChunks,
  MAX_HEADERS,
  writeAnswer,
  writeInParts,
} from "./socket_exchange.ts";
import type { CertificateStatus } from "../../actors/messages/operator_protocol.ts";
import type { PeerView } from "../../actors/calls/peer_view.ts";
import { secureOptions } from "./http_options.ts";
import { listCertificates, validateCertificate } from "../sockets/certificates.ts";
import type { HttpOptions } from "../../actors/node/options.ts";
import { SETTINGS } from "../../actors/node/settings_table.ts";
import {
  failed,
  type HttpAnswer,
  HttpError,
  type HttpRequest,
  plain,
  refuseIfStale,
} from "./http_message.ts";
import { readPublicUrl, withoutRoot } from "./proxy.ts";
import { LoginGuard } from "./login_guard.ts";
import { ALIVE, ALIVE_PATH } from "./monitoring_routes.ts";
import { MemoryBudget, MemoryHold } from "../../actors/runtime/memory_budget.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { isLarge, NO_PERMIT } from "../../actors/calls/large_calls.ts";

type Socket = IncomingMessage["socket"];

export type Answerer = (request: HttpRequest) => HttpAnswer | Promise<HttpAnswer>;

/** The time limits for the headers, and for a whole request. */
const REQUEST_LIMITS = { headersMs: 10_000, requestMs: 60_000 };
/**
 * A keep-alive connection is closed if no new request begins within this time after the last answer. Proxies usually
 * close theirs after 60 s. If the node closed first, a proxy could send a request into a connection that is closing.
 */
const IDLE_MS = 75_000;
/** A connection without any traffic is closed after this time, which is longer than any request may take. */
const SILENT_MS = 90_000;
/** How often `node:http` looks for requests that take too long. */
const LOOK_MS = 1_000;
/** How often the port notes that the process runs, and looks for connections from before a stall or a cut. */
const TICK_MS = 250;
/** The maximum size of a request's headers. It is large because a header may carry a long version vector. */
const HEADERS_BYTES = 128 * 1024;
/**
 * How long a new connection may wait. Without TLS its request has arrived already, and must not run long after its
 * client has given up. With TLS, the client can send nothing before the handshake.
 */
const PLAIN_WAIT_MS = LIMITS.defaultDeadlineMs, TLS_WAIT_MS = 30_000;
/** This many requests in flight keep a node busy. */
const BUSY_REQUESTS = 64;
/** The memory of a connection includes one request of this size. */
const SMALL_REQUEST_BYTES = 8 * 1024;
/** The maximum number of unanswered requests on one connection. A connection that exceeds it is closed. */
const MAX_WAITING = 32;
/** If a client leaves more than this many bytes of an event stream unread, its connection is closed. */
const UNREAD_BYTES = 1024 * 1024;

const NO_ACTOR = definitely("unavailable", "this node is starting or stopping");

/** A TCP connection, and the moment at which the port has accepted it. */
interface Accepted {
  readonly acceptedAt: number;
  /** How often the node had been cut off by then. */
  readonly cutOffCount: number;
  readonly pooled: PooledConnection;
}

interface HttpConnection extends Accepted {
  readonly client: HttpClient;
  /** The limits for a client that has not logged in. Null if the client need not log in. */
  readonly loginGuard: LoginGuard | null;
  /** Whether the user of the last login has been changed or removed since. */
  isRevoked?: () => boolean;
  /** The answers that are not completely sent yet. */
  readonly waiting: Set<ServerResponse>;
  /** Whether further requests are ignored: the client has sent an invalid one, or has got its last answer. */
  isOver: boolean;
  /** Resolves when all requests so far are answered. */
  last: Promise<void>;
}

/** What the port has noted when the headers of a request arrived. */
interface Arrival {
  readonly readAt: number;
  readonly mustContinue: boolean;
  /** Whether there is memory for the headers, and for the part of the body that the socket reads ahead. */
  readonly hasRoom: boolean;
  /** Gives back the memory for reading ahead, because the body is now paid for or discarded. */
  onBodyFlows(): void;
}

export class HttpPort {
  /** Answers the requests. The actor `http` sets it when it starts. */
  answer: Answerer = refuseWith(NO_ACTOR);
  /** Pays for requests and answers. The actor `http` replaces it with the budget of the node. */
  memory: MemoryBudget = new MemoryBudget(new RealClock());
  /** The actor `http` replaces this with the admission of the node. */
  admission: Pick<Admission, "isSaturated"> = new Admission(new RealClock());
  /** The certificates that the port uses now. */
  certificates: readonly CertificateStatus[];
  /** The address at which browsers reach this port through a proxy; null if none is set. */
  readonly publicUrl: URL | null;
  /** Whether the cluster has a secret. If so, clients on this machine must log in, too. */
  hasUsers = false;
  /** Whether the node is stopping. If so, the last answer on a connection tells the client not to use it again. */
  isStopping: () => boolean = () => false;
  /** The actor `http` replaces this with the count of the node. */
  cutOffs: Pick<PeerView["cutOffs"], "count" | "wasCutOffSince"> = { count: 0, wasCutOffSince: () => false };
  bugs: BugCounter | undefined;
  readonly #server: Server;
  readonly #secure: SecureServer | null;
  readonly #pool: ConnectionPool;
  /** The connections that can carry requests. */
  readonly #connections = new Map<Socket, HttpConnection>();
  readonly #accepted = new WeakMap<Socket, Accepted>();
  readonly #streams = new Set<ServerResponse>();
  readonly #stalls = new Stalls(
    new RealClock(),
    (stallMs) => this.log.warn("this node has stalled; it ends its HTTP connections", { stallMs }),
  );
  /** The requests that a route works on. */
  #requestsInFlight = 0;
  #ticker: Timer | null = null;
  #unguard = () => {};

  private constructor(
    readonly options: HttpOptions,
    readonly log: Log,
    { headersMs, requestMs }: typeof REQUEST_LIMITS,
  ) {
    this.certificates = listCertificates(options);
    this.publicUrl = options.url === undefined ? null : readPublicUrl(options.url);
    const limits = {
      headersTimeout: headersMs,
      requestTimeout: requestMs,
      keepAliveTimeout: IDLE_MS,
      connectionsCheckingInterval: LOOK_MS,
      highWaterMark: SMALL_REQUEST_BYTES, // a body that waits for its memory pauses the socket early
      maxHeaderSize: HEADERS_BYTES,
      requireHostHeader: false, // doubtIn checks the header, and gives a clearer answer
    };
    this.#secure = options.certificate === undefined
      ? null
      : createSecureServer({ ...limits, handshakeTimeout: LIMITS.handshakeMs, ...secureOptions(options) });
    const server = this.#server = this.#secure ?? createServer(limits);
    this.#pool = new ConnectionPool({
      clock: this.#stalls.clock,
      maxWaitMs: this.#secure === null ? PLAIN_WAIT_MS : TLS_WAIT_MS,
      memory: () => this.memory,
      // Without TLS, a new connection costs little time.
      isBusy: () =>
        this.#secure !== null && this.#requestsInFlight >= BUSY_REQUESTS && this.admission.isSaturated,
    });
    const handOver = deferConnections(server);
    server.on("connection", (tcp) => this.#onAccept(tcp, handOver));
    server.on("secureConnection", (socket) => this.#setUp(socket, () => this.#onConnection(socket)));
    server.on("request", (request, response) => this.#onRequest(request, response, false));
    server.timeout = SILENT_MS;
    server.maxHeadersCount = MAX_HEADERS + 1; // one more shows that a request has too many
    // The request has the header `Expect: 100-continue`: the client sends the body only after the node has agreed.
    server.on("checkContinue", (request, response) => this.#onRequest(request, response, true));
    // Handle a request with any `Expect` header other than `100-continue` as if it had no such header.
    server.on("checkExpectation", (request, response) => this.#onRequest(request, response, false));
    server.on("clientError", (error, socket) => this.#onBadRequest(error, socket as Socket));
  }

  static async open(options: HttpOptions, log: Log, limits = REQUEST_LIMITS): Promise<HttpPort> {
    validateCertificate(options);
    const { port, host = SETTINGS["http.host"].byDefault } = options;
    const opened = new HttpPort(options, log, limits);
    const address = { host, port, backlog: LIMITS.newcomers };
    const server = opened.#server.listen(address);
    await once(server, "listening").catch((error) => {
      throw new Error(`http: cannot listen on ${host}:${port}: ${error.message}`);
    });
    opened.#unguard = guard(server, address, new RealNetwork());
    opened.#tick();
    return opened;
  }

  /** The number of requests without a complete answer. Event streams do not count. */
  get waiting(): number {
    let waiting = 0;
    for (const connection of this.#connections.values()) waiting += unanswered(connection, this.#streams);
    return waiting;
  }

  /** Refuses new requests with `failure`, and ends all event streams; browsers then reconnect. */
  detach(failure: Failure = NO_ACTOR): void {
    this.answer = refuseWith(failure);
    for (const response of this.#streams) response.end();
  }

  /** Use another certificate for new connections. */
  renew(options: HttpOptions): void {
    if (this.#secure === null) return;
    validateCertificate(options);
    const certificates = listCertificates(options);
    this.#secure.setSecureContext(secureOptions(options));
    this.certificates = certificates;
  }

  close(): void {
    this.#unguard();
    this.#ticker?.cancel();
    this.#server.close().closeAllConnections();
    this.#pool.close();
  }

  #tick(): void {
    // While the node wakes, a connection that seems idle may have an unread request, which should get its answer.
    for (const [socket, connection] of this.#stalls.isStale() ? [] : this.#connections) {
      if (connection.isOver || connection.waiting.size > 0 || !this.#mustEnd(connection)) continue;
      connection.isOver = true;
      socket.end();
    }
    this.#ticker = this.#stalls.clock.after(TICK_MS, () => this.#tick());
  }

  #mustEnd(connection: HttpConnection): boolean {
    return this.#isOld(connection) || connection.isRevoked?.() === true;
  }

  /** Whether some writes on a connection would be stale. The port ends it early, so that few writes are refused. */
  #isOld({ acceptedAt, cutOffCount }: Accepted): boolean {
    return this.cutOffs.count > cutOffCount || this.#stalls.hasStalledSince(acceptedAt);
  }

  /** Runs a step that sets up the limits of a new connection. If it throws, the connection must not stay open. */
  #setUp(socket: Socket, step: () => void): void {
    try {
      step();
    } catch (error) {
      this.log.error("refused an HTTP connection", { error });
      socket.destroy();
    }
  }

  #onAccept(tcp: Socket, handOver: (tcp: Socket) => void): void {
    tcp.on("error", () => {});
    const host = tcp.remoteAddress; // undefined if the connection was already reset
    if (this.#stalls.isStale() || host === undefined) return void tcp.destroy();
    if (!spareDescriptors.keepOneFree() && !this.#pool.closeOne()) return void tcp.destroy();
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
      isInUse: () => this.#connections.has(socket) && unanswered(this.#connections.get(socket)!) > 0,
    };
    // A cut may hold back the end of a TLS handshake together with a request. So the age counts from now.
    const accepted = { acceptedAt: this.#stalls.tick(), cutOffCount: this.cutOffs.count, pooled };
    tcp.once("close", () => this.#pool.remove(pooled));
    this.#pool.add(pooled);
  }

  #refuseWaiting(tcp: Socket): void {
    this.log.warn("refused an HTTP connection that has waited too long: this node has too many");
    if (this.#secure !== null) return void tcp.destroy();
    endWithAnswer(tcp.resume(), failed(SHED));
    const timer = this.#stalls.clock.after(HANG_UP_MS, () => tcp.destroy());
    tcp.once("close", () => timer.cancel());
  }

  #onConnection(socket: Socket): void {
    socket.on("error", () => {}); // after an error, the socket closes by itself
    const accepted = this.#accepted.get(socket);
    if (accepted === undefined || this.#isOld(accepted)) return void socket.destroy();
    const client = describeClient(socket);
    const isTrusted = client.isLocal && !this.hasUsers;
    const loginGuard = isTrusted
      ? null
      : new LoginGuard(socket, (error) => this.#onBadRequest(error, socket));
    this.#connections.set(socket, {
      client,
      loginGuard,
      ...accepted,
      waiting: new Set(),
      isOver: false,
      last: Promise.resolve(),
    });
    socket.once("close", () => this.#connections.delete(socket));
  }

  /** The requests of a connection are answered one after the other, as HTTP demands. */
  #onRequest(request: IncomingMessage, response: ServerResponse, mustContinue: boolean): void {
    const { socket } = request;
    const connection = this.#connections.get(socket);
    if (connection === undefined || connection.waiting.size >= MAX_WAITING) return void socket.destroy();
    if (connection.isOver) return;
    connection.loginGuard?.onRequest();
    const doubt = findFramingAmbiguity(request);
    connection.isOver = doubt !== null;
    const { head, body } = bufferedBytesOf(request);
    const isFirst = connection.waiting.size === 0;
    let bufferedBytes = isFirst
      ? Math.max(0, head + body - SMALL_REQUEST_BYTES)
      : Math.max(head + body, SMALL_REQUEST_BYTES);
    const hasRoom = this.#pool.tryBuffer(bufferedBytes);
    if (!hasRoom && !isFirst) return void socket.destroy(); // even a refusal would keep the request until its turn
    const keepAtMost = (sizeBytes: number) => {
      if (!hasRoom || bufferedBytes <= sizeBytes) return;
      this.#pool.tryBuffer(sizeBytes - bufferedBytes);
      bufferedBytes = sizeBytes;
    };
    connection.waiting.add(response);
    const arrival = {
      readAt: this.#stalls.tick(),
      mustContinue,
      hasRoom,
      onBodyFlows: () => keepAtMost(head),
    };
    const serve = async () => {
      if (doubt !== null) {
        const failure = { code: "bad-request", message: doubt, definite: true };
        writeAnswer(response, failed(failure, { connection: "close" }));
      } else if (!socket.destroyed) await this.#serve(request, response, connection, arrival);
      await rest(request);
      connection.waiting.delete(response);
      this.#pool.onAnswer(connection.pooled, response.statusCode === 503);
    };
    connection.last = connection.last.then(serve).catch((error) => {
      this.log.error("an HTTP answer could not be sent", { method: request.method, error });
      socket.destroy();
    }).then(() => keepAtMost(0));
  }

  async #serve(
    request: IncomingMessage,
    response: ServerResponse,
    connection: HttpConnection,
    { readAt, mustContinue, hasRoom, onBodyFlows }: Arrival,
  ): Promise<void> {
    const { client, loginGuard } = connection;
    if (loginGuard?.isAnswered) return; // the connection is closing
    const ended = new Promise<void>((resolve) => {
      response.once("finish", resolve);
      response.once("close", resolve);
    });
    const hold = this.#openHold(request.socket, client);
    void ended.then(() => hold.account.close());
    const onRead = () => {
      onBodyFlows();
      if (mustContinue) response.writeContinue();
    };
    const isStale = (writtenKey?: Uint8Array) => {
      // A long batch may outlast its client, which then goes on at another node.
      const hasGivenUp = request.socket.destroyed && this.#stalls.tick() - readAt > LIMITS.defaultDeadlineMs;
      return hasGivenUp || this.cutOffs.wasCutOffSince(connection.cutOffCount, writtenKey) ||
        this.#stalls.hasStalledSince(connection.acceptedAt);
    };
    try {
      const created = createRequest(request, client, hold, onRead);
      // A user is refused only after the login, because a stranger's connection would end in the middle of the body.
      const answer = !hasRoom && loginGuard === null ? failed(NO_PERMIT) : await this.#answerTo({
        ...created,
        body: (name, maxBytes) => created.body(name, maxBytes).finally(() => refuseIfStale({ isStale })),
        isStale,
        // The requests of one user on one host wait as one client (`actors/kv/admission.ts`).
        queueName: `${client.remote} ${request.headers.authorization}`,
        onLogin(isRevoked) {
          connection.isRevoked = isRevoked;
          loginGuard?.onLogin();
          if (!hasRoom) throw new HttpError(NO_PERMIT);
        },
      });
      onBodyFlows();
      if (loginGuard?.isLoggedIn === false) {
        loginGuard.isAnswered = true;
        response.setHeader("connection", "close");
      }
      const isLast = this.isStopping() || this.#pool.shouldEnd(answer.status === 503) ||
        this.#mustEnd(connection);
      if (isLast && connection.waiting.size === 1) {
        connection.isOver = true;
        response.setHeader("connection", "close");
      }
      if (response.destroyed || request.socket.destroyed) return;
      // The end of an answer may close the connection. A proxy that is still sending the body would then get a broken
      // pipe, report 502 instead of this answer, and take the node for dead.
      const linger = () => loginGuard?.isAnswered ? loginGuard.linger() : rest(request);
      const isSending = !request.complete && !mustContinue;
      const isStream = writeAnswer(response, answer, hold.account, isSending ? linger : undefined);
      hold.resize(0);
      await (isStream ? this.#stream(response, answer.begin!, hold, ended) : ended);
    } finally {
      hold.account.forget();
    }
  }

  /** A connection serves one request at a time, so each request has an account of its own. */
  #openHold(socket: Socket, { remote }: HttpClient): MemoryHold {
    const disconnect = () => {
      this.log.warn("closed a slow client, because others wait for its memory", { remote });
      socket.destroy();
    };
    return new MemoryHold(this.memory.open({ port: this, disconnect }));
  }

  async #answerTo(request: HttpRequest): Promise<HttpAnswer> {
    const root = this.publicUrl?.pathname ?? "/";
    // The dashboard's links are relative, so its address must end with a slash.
    if (`${request.target}/` === root) return { status: 308, headers: { location: root } };
    this.#requestsInFlight++;
    try {
      // A late read does no harm, and a probe of health must not fail.
      if (request.method !== "GET" && request.method !== "HEAD") refuseIfStale(request);
      const answer = await this.answer({ ...request, target: withoutRoot(request.target, root) });
      const { hold, method } = request;
      const sizeBytes = answer.body?.length ?? 0;
      // A read of keys has waited for its memory. Other large answers need room now, unless they tell of a write.
      const isUnpaid = method === "GET" && hold.sizeBytes === 0 && isLarge(sizeBytes);
      return isUnpaid && !hold.tryTake(sizeBytes) ? failed(NO_PERMIT) : answer;
    } catch (error) {
      if (error instanceof HttpError) return error.answer;
      // A bug in one answer must not crash the actor, which serves other clients too.
      return failed({ ...reportBug(error, this.log, this.bugs), definite: false });
    } finally {
      this.#requestsInFlight--;
    }
  }

  async #stream(
    response: ServerResponse,
    begin: NonNullable<HttpAnswer["begin"]>,
    hold: MemoryHold,
    ended: Promise<void>,
  ): Promise<void> {
    response.flushHeaders();
    const { account } = hold;
    let sent = Promise.resolve();
    const send = (text: string | Uint8Array) => {
      if (response.writableEnded || response.destroyed) return;
      if (account.unreadBytes > UNREAD_BYTES) return void response.destroy();
      const bytes = typeof text === "string" ? encodeUtf8(text) : text;
      // The event takes the place of the values from which it was made.
      account.setUnread(account.unreadBytes + bytes.length);
      hold.resize(0);
      return sent = sent.then(async () => {
        await writeInParts(response, bytes, account);
        account.setUnread(account.unreadBytes - bytes.length);
      });
    };
    const end = begin(send, () => void sent.then(() => response.end()));
    this.#streams.add(response);
    await ended;
    this.#streams.delete(response);
    end();
  }

  /** Refuse a request that is not valid HTTP, or did not arrive in time. */
  #onBadRequest({ code, message }: Error & { readonly code?: string }, socket: Socket): void {
    const connection = this.#connections.get(socket);
    if (connection === undefined) return void socket.destroy(); // its TLS handshake has failed, or taken too long
    connection.isOver = true; // the client would take the error for the answer to its next request
    const { waiting } = connection;
    const [first] = waiting;
    // If an earlier request is unanswered, close without an error: the client would mistake it for that answer.
    const isEarlier = waiting.size > 1 || first !== undefined && (first.req.complete || first.headersSent);
    if (isEarlier || !socket.writable) return void socket.destroy();
    const isLate = code === "ERR_HTTP_REQUEST_TIMEOUT";
    const why = isLate ? "the request took too long" : `this is not a valid HTTP request: ${message}`;
    endWithAnswer(socket, plain(`${why}\n`, isLate ? 408 : 400));
  }
}

function unanswered({ waiting, loginGuard }: HttpConnection, except?: ReadonlySet<ServerResponse>): number {
  if (loginGuard?.isLingering) return 0;
  return [...waiting].filter((response) => !response.writableFinished && !except?.has(response)).length;
}

/** Read the rest of a request that is already answered. Some clients read the answer only after sending everything. */
async function rest(request: IncomingMessage): Promise<void> {
  if (request.complete || request.socket.destroyed) return;
  await new Promise<void>((resolve) => {
    request.once("end", resolve);
    request.once("close", resolve);
    const isOneTooMany = limitChunks(request);
    request.on("data", (chunk) => isOneTooMany(chunk) && request.socket.destroy());
    request.resume();
  });
}

/** Refuses every request except the liveness probe. */
function refuseWith(failure: Failure): Answerer {
  return ({ target }) => target.split("?")[0] === ALIVE_PATH ? ALIVE : failed(failure);
}
