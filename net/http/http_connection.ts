/**
 * The connection of one HTTP client. It answers requests in order, as HTTP requires. Tight limits apply until the
 * client has logged in (`login_guard.ts`).
 *
 * A request that has run gets its answer, even if the client has closed its sending side, has pipelined thousands of
 * requests, or has followed it with an invalid one.
 *
 * A connection becomes stale when its client may have timed out and moved to another node (`actors/kv/staleness.ts`).
 * It is then drained as in a graceful shutdown: it answers the requests that have already run, refuses the remaining
 * writes, and closes after the last response.
 */

import type { Buffer } from "node:buffer";
import type { ConnectionPool, PooledConnection } from "./connection_pool.ts";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Log } from "../../storage/env/environment.ts";
import type { Stalls } from "../../actors/runtime/stalls.ts";
import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";
import {
  bufferedBytesOf,
  createRequest,
  describeClient,
  discardBody,
  endWithAnswer,
  findFramingAmbiguity,
  type HttpClient,
  writeAnswer,
  writeStream,
} from "./socket_exchange.ts";
import {
  failed,
  type HttpAnswer,
  HttpError,
  type HttpRequest,
  plain,
  refuseIfStale,
} from "./http_message.ts";
import { LoginGuard } from "./login_guard.ts";
import { type MemoryBudget, MemoryReservation } from "../../actors/runtime/memory_budget.ts";
import { NO_MEMORY } from "../../actors/calls/large_calls.ts";
import type { Staleness } from "../../actors/kv/staleness.ts";
import { BufferedInput } from "./buffered_input.ts";
import { ParserFeed } from "./parser_feed.ts";
import { checkTarget, RequestLine, TARGET_TOO_LONG } from "./request_target.ts";

/** With this many unanswered requests, a connection reads no further ones until it has sent an answer. */
const MAX_WAITING = 32;
/**
 * The parser gets at least this many bytes at once, so that a single small request needs no search for its end. The
 * requests in one slice may exceed `MAX_WAITING`.
 */
const MIN_SLICE_BYTES = 1024;
const END_OF_HEADERS = "\r\n\r\n";

/** The phases of a connection. They start once the pool has admitted it and its TLS handshake is complete. */
type Phase =
  | "serving"
  /** Further requests are ignored, because the client has sent an invalid one or is receiving its last response. */
  | "ending";

/** The parts of the node that a connection uses. */
export interface ConnectionServices {
  readonly log: Log;
  /** The memory budget that connections, requests and responses are charged to. */
  readonly memory: MemoryBudget;
  /** Whether the cluster has a secret. If so, clients on this machine must log in, too. */
  readonly hasUsers: boolean;
  /** Whether the node is stopping. If so, the last answer on a connection tells the client not to use it again. */
  isStopping(): boolean;
}

/** The parts of the port that a connection uses. */
interface Port {
  readonly node: ConnectionServices;
  readonly pool: ConnectionPool;
  readonly stalls: Stalls;
  answerTo(request: HttpRequest): Promise<HttpAnswer>;
}

/** The state that the port recorded when it accepted the TCP connection. */
export interface AcceptedSocket {
  readonly staleness: Staleness;
  readonly pooled: PooledConnection;
}

/** A request whose headers have arrived. */
interface Arrival {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly arrivedAt: number;
  /** Whether the client sends the body only after the answer `100 Continue`. */
  readonly mustContinue: boolean;
  readonly buffered: BufferedInput;
}

export class HttpConnection {
  #phase: Phase = "serving";
  readonly #client: HttpClient;
  /** Null if the client need not log in. */
  readonly #loginGuard: LoginGuard | null;
  readonly #feed: ParserFeed;
  readonly #requestLine = new RequestLine();
  /** The newest request that was accepted. Only its body can be incomplete. */
  #newest: IncomingMessage | null = null;
  /** The error that ends the connection, once the complete requests before it are answered. */
  #refusal: HttpAnswer | null = null;
  /** Tells whether the user of the last login has been changed or removed since. Null before a login. */
  #isRevoked: (() => boolean) | null = null;
  /** The answers that are not completely sent yet. */
  readonly #waiting = new Set<ServerResponse>();
  /** The response that is being sent, if it is an event stream. */
  #stream: ServerResponse | null = null;
  /** Resolves when all requests so far are answered. */
  #last = Promise.resolve();

  constructor(
    readonly socket: IncomingMessage["socket"],
    readonly accepted: AcceptedSocket,
    readonly port: Port,
  ) {
    this.#client = describeClient(socket);
    const isTrusted = this.#client.isLocal && !port.node.hasUsers;
    this.#loginGuard = isTrusted ? null : new LoginGuard(socket, (error) => this.onBadRequest(error));
    this.#feed = new ParserFeed(socket, {
      take: (bytes) => this.#take(bytes),
      isDiscarding: () => this.#isDiscarding(),
    });
    socket.once("end", () => {
      if (this.#newest?.complete === false) this.onBadRequest(new Error("its body is incomplete"));
    });
  }

  /** Whether the connection has a request in flight or an open event stream. */
  get isInUse(): boolean {
    return this.#unfinished().length > 0;
  }

  /** The number of requests without a complete answer. An event stream does not count. */
  get unanswered(): number {
    return this.#unfinished().filter((response) => response !== this.#stream).length;
  }

  #unfinished(): ServerResponse[] {
    if (this.#loginGuard?.phase === "lingering") return [];
    return [...this.#waiting].filter((response) => !response.writableFinished);
  }

  // --- the input --------------------------------------------------------------------------------------------

  #take(bytes: Buffer): number {
    const wantedBytes = Math.min(bytes.length, this.#sliceBytes(bytes));
    if (wantedBytes === 0) return 0;
    const count = this.#loginGuard?.allow(wantedBytes) ?? wantedBytes;
    if (this.#newest?.complete !== false) this.#requestLine.add(bytes, count);
    return count;
  }

  /** Returns how many bytes the parser may get at once: a body, or the bytes up to the end of a request's headers. */
  #sliceBytes(bytes: Buffer): number {
    if (this.#isDiscarding()) return bytes.length;
    if (this.#waiting.size >= MAX_WAITING) return 0;
    if (this.#newest?.complete === false) {
      return Math.max(MIN_SLICE_BYTES, bufferedBytesOf(this.#newest).body);
    }
    const at = bytes.length <= MIN_SLICE_BYTES ? -1 : bytes.indexOf(END_OF_HEADERS, MIN_SLICE_BYTES);
    return at === -1 ? bytes.length : at + END_OF_HEADERS.length;
  }

  /**
   * Whether no further input is needed. It is still read, because closing a socket with unread input resets the
   * connection, which may destroy the last answers. After an error it must not be parsed: `node:http` has then released
   * the parser, and may have given it to another connection.
   */
  #isDiscarding(): boolean {
    if (this.#refusal !== null) return true;
    return this.#phase === "ending" && this.#newest?.complete !== false;
  }

  // --- from a request to its answer -------------------------------------------------------------------------

  onRequest(request: IncomingMessage, response: ServerResponse, mustContinue: boolean): void {
    const { socket, port: { pool, stalls, node } } = this;
    if (this.#phase === "ending") return;
    this.#loginGuard?.onRequest();
    this.#requestLine.reset();
    const rejection = checkHead(request);
    if (rejection !== null) this.#phase = "ending";
    const isFirst = this.#waiting.size === 0;
    const buffered = new BufferedInput(pool, request, isFirst);
    // End the connection if there is no memory for a pipelined request, because more of them would pile up behind it.
    if (!buffered.hasRoom && !isFirst) return this.#refuse(failed(NO_MEMORY));
    this.#newest = request;
    this.#waiting.add(response);
    const arrival = { request, response, arrivedAt: stalls.tick(), mustContinue, buffered };
    const onTurn = async () => {
      if (socket.writable && !this.#loginGuard?.isAnswered) {
        if (rejection === null) await this.#serve(arrival);
        else writeAnswer(response, rejection);
      }
      await discardBody(request);
      this.#waiting.delete(response);
      if (this.#waiting.size === 0) this.#newest = null;
      this.#sendRefusalIfDue();
      this.#feed.resume();
      pool.onAnswer(this.accepted.pooled, response.statusCode === 503);
    };
    this.#last = this.#last.then(onTurn).catch((error) => {
      node.log.error("an HTTP answer could not be sent", { method: request.method, error });
      socket.destroy();
    }).then(() => buffered.release());
  }

  async #serve(arrival: Arrival): Promise<void> {
    const { response, buffered } = arrival;
    const ended = new Promise<void>((resolve) => {
      response.once("finish", resolve);
      response.once("close", resolve);
    });
    const hold = this.#openHold();
    void ended.then(() => hold.account.close());
    try {
      // If memory is short and the client must log in, the refusal is deferred to `onLogin`. Refusing before the login
      // would close the connection while the client is still sending its body.
      const answer = !buffered.hasRoom && this.#loginGuard === null
        ? failed(NO_MEMORY)
        : await this.port.answerTo(this.#requestOf(arrival, hold));
      buffered.releaseBody();
      this.#loginGuard?.onAnswer();
      this.#markIfLast(response, answer);
      if (!response.destroyed && !this.socket.destroyed) await this.#send(arrival, answer, hold, ended);
    } finally {
      hold.account.forget();
    }
  }

  /**
   * Opens a memory account for one request, and returns a reservation on it. A connection serves one request at a time,
   * so each request can have its own account.
   */
  #openHold(): MemoryReservation {
    const { log, memory } = this.port.node;
    const disconnect = () => {
      log.warn("closed a slow client, to free memory for other clients", { remote: this.#client.remote });
      this.socket.destroy();
    };
    return new MemoryReservation(memory.open({ port: this.port, disconnect }));
  }

  /** Returns the request as the routes and `Kv` see it. */
  #requestOf(
    { request, response, arrivedAt, mustContinue, buffered }: Arrival,
    hold: MemoryReservation,
  ): HttpRequest {
    const created = createRequest(request, this.#client, hold, () => {
      buffered.releaseBody();
      if (mustContinue) response.writeContinue();
    });
    const isStale = (writtenKey?: Uint8Array) =>
      this.accepted.staleness.isStale(
        { hasHungUp: this.#mayHaveLeft(), lastActiveAt: arrivedAt },
        writtenKey,
      );
    return {
      ...created,
      body: (name, maxBytes) => created.body(name, maxBytes).finally(() => refuseIfStale({ isStale })),
      isStale,
      // Admission control queues all requests of one user on one host as one client (`actors/kv/admission.ts`).
      queueName: `${this.#client.remote} ${request.headers.authorization}`,
      onLogin: (isRevoked) => {
        this.#isRevoked = isRevoked;
        this.#loginGuard?.onLogin();
        this.#feed.resume();
        if (!buffered.hasRoom) throw new HttpError(NO_MEMORY);
      },
    };
  }

  /** Writes an answer, and resolves when the response has `ended`. */
  #send(
    { request, response, mustContinue }: Arrival,
    answer: HttpAnswer,
    hold: MemoryReservation,
    ended: Promise<void>,
  ): Promise<void> {
    // Finishing the response may close the connection, so delay that while the body is still arriving. Otherwise a
    // proxy would get a broken pipe, report 502 instead of this response, and consider the node dead.
    const linger = () => this.#loginGuard?.isAnswered ? this.#loginGuard.linger() : discardBody(request);
    const isSending = !request.complete && !mustContinue;
    const isStream = writeAnswer(response, answer, hold.account, isSending ? linger : undefined);
    hold.resize(0);
    if (!isStream) return ended;
    const onEnd = writeStream(response, answer.begin!, hold);
    this.#stream = response;
    return ended.then(() => {
      this.#stream = null;
      onEnd();
    });
  }

  // --- the end of the connection ----------------------------------------------------------------------------

  /** A client that has closed its socket looks like one that has closed only its sending side, and still waits. */
  #mayHaveLeft(): boolean {
    return this.socket.destroyed || this.socket.readableEnded || this.#feed.isBehind;
  }

  /**
   * Whether the connection should close because it is stale or its user was changed or removed. Being stale for just
   * some keys is enough, so that the client reconnects before many writes are refused.
   */
  #isOutdated(): boolean {
    return this.accepted.staleness.isStaleForSomeKeys() || this.#isRevoked?.() === true;
  }

  /** Decides whether the connection closes with this answer. */
  #markIfLast(response: ServerResponse, { status }: HttpAnswer): void {
    const { node, pool } = this.port;
    const shouldEnd = node.isStopping() || pool.shouldEnd(status === 503) || this.#isOutdated();
    const isLast = shouldEnd && this.#waiting.size === 1;
    if (isLast) this.#phase = "ending";
    if (isLast || this.#loginGuard?.isAnswered) response.setHeader("connection", "close");
  }

  /**
   * Ends an event stream whose client may have left. Closes the connection if it is idle, and is stale or its login was
   * revoked. Called several times a second.
   */
  sweep(): void {
    if (this.socket.readableEnded) this.endStream();
    if (this.#phase === "ending" || this.#waiting.size > 0 || !this.#isOutdated()) return;
    this.#phase = "ending";
    this.socket.end();
  }

  endStream(): void {
    this.#stream?.end();
  }

  /** Refuse a request that is not valid HTTP, or did not arrive in time. */
  onBadRequest({ code, message }: Error & { readonly code?: string }): void {
    const isLate = code === "ERR_HTTP_REQUEST_TIMEOUT";
    const why = isLate ? "the request took too long" : `this is not a valid HTTP request: ${message}`;
    if (!this.socket.writable) this.socket.destroy();
    else if (this.#requestLine.isTooLong) this.#refuse(TARGET_TOO_LONG);
    else this.#refuse(plain(`${why}\n`, isLate ? 408 : 400));
  }

  /** Accepts no more input, and ends the connection with an error for the request that is arriving. */
  #refuse(answer: HttpAnswer): void {
    if (this.#isDiscarding()) return; // an earlier answer already ends the connection
    this.#phase = "ending";
    this.#refusal = answer;
    this.socket.removeAllListeners("end"); // or `node:http` would close the connection before the error is sent
    this.#sendRefusalIfDue();
  }

  /** The error must follow the answers to all earlier requests, or the client would mistake it for one of them. */
  #sendRefusalIfDue(): void {
    if (this.#refusal === null || !this.socket.writable) return;
    const [first] = this.#waiting;
    if (first?.req.complete) return;
    if (first?.headersSent) this.socket.destroy();
    else endWithAnswer(this.socket, this.#refusal);
  }
}

/** Returns the error for a request whose headers must end the connection; null if the request can be served. */
function checkHead(request: IncomingMessage): HttpAnswer | null {
  const ambiguity = findFramingAmbiguity(request);
  if (ambiguity === null) return checkTarget(request);
  return failed(definiteFailure("bad-request", ambiguity), { connection: "close" });
}
