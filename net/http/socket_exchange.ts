import { type IncomingMessage, type ServerResponse, STATUS_CODES } from "node:http";
import { ByteWriter } from "../../storage/util/byte_writer.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { isLoopback } from "../../storage/env/address.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { type BeginStream, type HttpAnswer, HttpError, type HttpRequest, refusal } from "./http_message.ts";
import { memoryFailure } from "../../actors/calls/large_calls.ts";
import type { MemoryAccount, MemoryReservation } from "../../actors/runtime/memory_budget.ts";
import { resolveTarget } from "./request_target.ts";

const clock = new RealClock();

/** The most headers that a request may have. */
export const MAX_HEADERS = 256;

/**
 * Returns why a proxy and this node could disagree about where a request ends; null if they cannot. Attackers use such
 * requests to hide a second request ("request smuggling"). `node:http` refuses most of them, but not all.
 */
export function findFramingAmbiguity(
  { rawHeaders, httpVersion }: Pick<IncomingMessage, "rawHeaders" | "httpVersion">,
): string | null {
  // `node:http` silently drops headers beyond its limit, and those could be the ones that a proxy appended.
  if (rawHeaders.length > 2 * MAX_HEADERS) return `a request may have at most ${MAX_HEADERS} headers`;
  const names = rawHeaders.filter((_, at) => at % 2 === 0).map((name) => name.toLowerCase());
  const codings = rawHeaders.filter((_, at) => names[(at - 1) / 2] === "transfer-encoding" && at % 2 === 1);
  const hosts = names.filter((name) => name === "host").length;
  const lacksHost = hosts === 0 && httpVersion === "1.1";
  if (hosts > 1 || lacksHost) return `expected one Host header, got ${hosts}`;
  // Refuse duplicates of these headers: `node:http` keeps only the first, whereas a proxy may keep the last.
  const twice = ["content-type", "authorization"].find((name) =>
    names.indexOf(name) !== names.lastIndexOf(name)
  );
  if (twice !== undefined) return `the header ${twice} is given twice`;
  if (codings.length === 0) return null;
  if (httpVersion !== "1.1") return "HTTP/1.0 has no Transfer-Encoding";
  return codings.length === 1 && codings[0]!.trim().toLowerCase() === "chunked"
    ? null
    : "expected the Transfer-Encoding chunked, or none";
}

/** How much of a body the socket may buffer before the route asks for it. This equals two socket reads. */
const READ_AHEAD_BYTES = 128 * 1024;

/** Returns about how much memory a request takes before its route asks for the body. */
export function bufferedBytesOf(
  { url = "", rawHeaders, headers }: IncomingMessage,
): { head: number; body: number } {
  const bodyBytes = headers["transfer-encoding"] === undefined
    ? Number(headers["content-length"] ?? 0)
    : Infinity;
  return {
    head: rawHeaders.reduce((sum, { length }) => sum + length, url.length),
    body: Math.min(bodyBytes, READ_AHEAD_BYTES),
  };
}

/**
 * Writes a final response directly to the socket, for cases where `node:http` has no request to respond to. The body
 * must be ASCII text.
 */
export function endWithAnswer(
  socket: IncomingMessage["socket"],
  { status, headers, body = "" }: HttpAnswer,
): void {
  const date = new Date(clock.wall()).toUTCString();
  const lines = Object.entries({ connection: "close", date, ...headers, "content-length": body.length })
    .map(([name, value]) => `${name}: ${value}\r\n`);
  socket.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${lines.join("")}\r\n${body}`);
}

export type HttpClient = Pick<HttpRequest, "remote" | "isLocal" | "isEncrypted">;

export function describeClient(socket: IncomingMessage["socket"]): HttpClient {
  const remote = (socket.remoteAddress ?? "").replace(/^::ffff:/, "");
  return {
    remote,
    // Use only the socket's address. Headers such as `X-Forwarded-For` are ignored, because a client can forge them.
    isLocal: isLoopback(remote),
    isEncrypted: "encrypted" in socket,
  };
}

/** Make the {@link HttpRequest} for a request of `node:http`. `onRead` is called before the body is read. */
export function createRequest(
  message: IncomingMessage,
  client: HttpClient,
  hold: HttpRequest["hold"],
  onRead: () => void,
): HttpRequest {
  const { method = "" } = message;
  const { target, headers } = resolveTarget(message);
  return {
    ...client,
    method,
    target,
    headers: headers as HttpRequest["headers"],
    hold,
    async body(name, maxBytes) {
      const hasLength = headers["transfer-encoding"] === undefined;
      const expectedBytes = hasLength ? Number(headers["content-length"] ?? 0) : undefined;
      if (expectedBytes !== undefined && expectedBytes > maxBytes) {
        throw refusal("too-large", `the ${name} has ${expectedBytes} bytes, the limit is ${maxBytes}`);
      }
      const grant = await hold.take(expectedBytes ?? 0);
      if (grant !== "granted") throw new HttpError(memoryFailure(hold, grant));
      onRead();
      hold.account.isReceiving = true;
      const body = await readBody(message, hold, expectedBytes, maxBytes)
        .finally(() => hold.account.isReceiving = false);
      if (body !== null) return body;
      throw refusal("too-large", `the ${name} has more than ${maxBytes} bytes, which is the limit`);
    },
  };
}

/** A chunked body may have `FREE_CHUNKS` chunks, plus one per `BYTES_PER_CHUNK` of its size. More are refused. */
const FREE_CHUNKS = 8_192, BYTES_PER_CHUNK = 256;

/**
 * Returns a function that counts each chunk of a body, and tells whether there are too many. `node:http` parses all
 * that has arrived in one turn, so a million tiny chunks would stall the node.
 */
export function limitChunks({ headers }: IncomingMessage): (chunk: Uint8Array) => boolean {
  let left = headers["transfer-encoding"] === undefined ? Infinity : FREE_CHUNKS;
  return ({ length }) => {
    left += length / BYTES_PER_CHUNK - 1;
    return left < 0;
  };
}

/** Reads a request body; null if it is too large. If its size is unknown, memory is reserved as the chunks arrive. */
function readBody(
  message: IncomingMessage,
  hold: HttpRequest["hold"],
  expectedBytes: number | undefined,
  maxBytes: number,
): Promise<Uint8Array | null> {
  const { account } = hold;
  // Copy all chunks of the body into one buffer, because a list of tiny chunks would waste memory.
  let body = new ByteWriter(expectedBytes);
  const isOneTooMany = limitChunks(message);
  return new Promise((resolve, reject) => {
    const end = (result: Uint8Array | HttpError | null) => {
      // Remove the listeners. An idle connection retains its last request, whose listeners would keep the body alive.
      message.off("data", onData).off("end", onEnd).off("error", onBroken);
      body = new ByteWriter();
      if (result instanceof HttpError) reject(result);
      else resolve(result);
    };
    const onData = (part: Uint8Array) => {
      account.movedBytes += part.length;
      if (body.length + part.length > maxBytes) return end(null);
      if (isOneTooMany(part)) {
        return end(
          refusal(
            "bad-request",
            `the body has too many chunks; send ${BYTES_PER_CHUNK} bytes or more in each`,
          ),
        );
      }
      body.bytes(part);
      if (expectedBytes !== undefined || hold.tryTake(part.length)) return;
      message.pause();
      account.isReceiving = false;
      hold.wait(part.length, (grant) => {
        if (grant !== "granted") return end(new HttpError(memoryFailure(hold, grant)));
        account.isReceiving = !message.readableEnded;
        message.resume();
      });
    };
    const onEnd = () => end(body.result);
    const onBroken = () =>
      end(refusal("bad-request", "the connection ended before the request was complete"));
    message.on("data", onData);
    message.once("end", onEnd);
    message.once("error", onBroken);
    if (account.isClosed) onBroken();
  });
}

/**
 * Output is written to the socket in parts of this size, because a completed write is the only sign that the client is
 * reading. Also, a closed TLS socket retains a copy of an unfinished write (`tls_garbage.ts`).
 */
const PART_BYTES = 32 * 1024;

/** Writes `bytes` one part at a time. Resolves when the socket has accepted them all, or has closed. */
export async function writeInParts(
  response: ServerResponse,
  bytes: Uint8Array,
  account?: MemoryAccount,
): Promise<void> {
  for (let at = 0; at < bytes.length && !response.destroyed && !response.writableEnded; at += PART_BYTES) {
    const part = bytes.subarray(at, at + PART_BYTES);
    const { promise, resolve } = Promise.withResolvers<unknown>();
    response.once("close", resolve).write(part, resolve);
    await promise;
    response.off("close", resolve);
    if (account) account.movedBytes += part.length;
  }
}

/** The headers of every answer. They keep browsers from running a value as a script, or showing it as a page. */
const PROTECTION = {
  "content-security-policy": "default-src 'none'; frame-ancestors 'none'; sandbox",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff",
};

/** Asks clients to close an idle connection well before the node does (`silentMs` in `http_port.ts`). */
const KEEP_ALIVE = "timeout=75";

/**
 * Write an answer; for `HEAD`, only its headers. Returns true if the answer is a stream, which stays open.
 *
 * @param account is charged for the body as output that the client has not read yet
 * @param linger if the response has a body, the response is not finished until this resolves. The body is still sent
 *   immediately.
 */
export function writeAnswer(
  response: ServerResponse,
  { status, headers, body, begin }: HttpAnswer,
  account?: MemoryAccount,
  linger?: () => Promise<void>,
): boolean {
  const bytes = typeof body === "string" ? encodeUtf8(body) : body;
  const goesOn = begin !== undefined && response.req.method !== "HEAD";
  const hasLength = begin === undefined && status !== 204 && status !== 304;
  response.writeHead(status, {
    ...PROTECTION,
    "keep-alive": KEEP_ALIVE,
    ...headers,
    ...(hasLength && { "content-length": String(bytes?.length ?? 0) }),
  });
  if (goesOn) return true;
  const sent = response.req.method === "HEAD" ? undefined : bytes;
  account?.setUnread(sent?.length ?? 0);
  if (!sent || (linger === undefined && sent.length <= PART_BYTES)) response.end(sent);
  else {
    response.flushHeaders();
    void Promise.all([writeInParts(response, sent, account), linger?.()]).then(() => response.end());
  }
  return false;
}

/** If a client leaves more than this many bytes of an event stream unread, its connection is closed. */
const UNREAD_BYTES = 1024 * 1024;

/** Begins to write the events of a stream. Returns a function that must be called once when the stream has ended. */
export function writeStream(
  response: ServerResponse,
  begin: BeginStream,
  hold: MemoryReservation,
): () => void {
  response.flushHeaders();
  const { account } = hold;
  let sent = Promise.resolve();
  const send = (text: string | Uint8Array) => {
    if (response.writableEnded || response.destroyed) return;
    if (account.unreadBytes > UNREAD_BYTES) {
      response.destroy();
      return;
    }
    const bytes = typeof text === "string" ? encodeUtf8(text) : text;
    // Charge the event as unread output, and release the memory of the values from which it was made.
    account.setUnread(account.unreadBytes + bytes.length);
    hold.resize(0);
    sent = sent.then(async () => {
      await writeInParts(response, bytes, account);
      account.setUnread(account.unreadBytes - bytes.length);
    });
    return sent;
  };
  return begin(send, () => void sent.then(() => response.end()));
}

/** Read the rest of a request that is already answered. Some clients read the answer only after sending everything. */
export async function discardBody(request: IncomingMessage): Promise<void> {
  if (request.complete || request.socket.destroyed) return;
  await new Promise<void>((resolve) => {
    request.once("end", resolve);
    request.once("close", resolve);
    const isOneTooMany = limitChunks(request);
    request.on("data", (chunk) => {
      if (isOneTooMany(chunk)) request.socket.destroy();
    });
    request.resume();
  });
}
