/** Checks the target of a request, and finds the host for which the request is meant (RFC 9112, section 3). */

import type { Buffer } from "node:buffer";
import type { IncomingMessage } from "node:http";
import { failed, type HttpAnswer } from "./http_message.ts";

/** A target of this size or more gets 414. The longest useful one is a listing with three keys and a cursor. */
const TARGET_BYTES = 16 * 1024;
const LINE_FEED = 0x0a;
/** Matches a target that is a whole URL, as clients send it to a proxy. It captures the authority and the rest. */
const ABSOLUTE = /^https?:\/\/([^/?]*)\/?(.*)$/is;
/** Matches an IPv6 address in brackets or a name, with an optional port (RFC 3986, section 3.2). */
const HOST = /^(\[[\da-f:.]+(%[\w.~%-]+)?\]|([\w.~!$&'()*+,;=-]|%[\da-f]{2})*)(:\d*)?$/i;

export const TARGET_TOO_LONG: HttpAnswer = refuse(
  "target-too-long",
  `the path and the query must have fewer than ${TARGET_BYTES} bytes together`,
);

type Head = Pick<IncomingMessage, "method" | "url" | "headers">;

/** Returns the path and query of a request, and its headers. The host of an absolute target replaces `Host`. */
export function resolveTarget({ url = "", headers }: Head): { target: string; headers: Head["headers"] } {
  const absolute = ABSOLUTE.exec(url);
  if (absolute === null) return { target: url, headers };
  return { target: `/${absolute[2]}`, headers: { ...headers, host: absolute[1] } };
}

/** Returns the error for a request whose target or host is not allowed; otherwise null. */
export function checkTarget({ method, url = "", headers: { host = "" } }: Head): HttpAnswer | null {
  if (method === "CONNECT") {
    return refuse("bad-request", "CONNECT is not supported: this node is not a proxy");
  }
  if (url.length >= TARGET_BYTES) return TARGET_TOO_LONG;
  if (!HOST.test(host)) {
    return refuse("bad-request", "the Host header is not valid: expected HOST or HOST:PORT");
  }
  const authority = ABSOLUTE.exec(url)?.[1];
  if (authority === undefined) return null;
  if (authority !== "" && HOST.test(authority)) return null;
  return refuse(
    "bad-request",
    "the URL in the request line is not valid: expected HOST or HOST:PORT after //",
  );
}

/** The connection closes after these errors, because the bytes after a CONNECT, for example, are not requests. */
function refuse(code: string, message: string): HttpAnswer {
  return failed({ code, message, definite: true }, { connection: "close" });
}

/**
 * Measures the first line of the request that is arriving. `node:http` has one size limit for the target and the
 * headers together, and does not report which of them has exceeded it.
 */
export class RequestLine {
  #sizeBytes = 0;
  #hasEnded = false;

  get isTooLong(): boolean {
    return this.#sizeBytes >= TARGET_BYTES;
  }

  /** Called with the input of the parser, except for bodies. Only the first `count` bytes are parsed. */
  add(bytes: Buffer, count: number): void {
    if (this.#hasEnded) return;
    const endAt = bytes.indexOf(LINE_FEED);
    this.#hasEnded = endAt !== -1 && endAt < count;
    this.#sizeBytes += this.#hasEnded ? endAt : count;
  }

  reset(): void {
    this.#sizeBytes = 0;
    this.#hasEnded = false;
  }
}
