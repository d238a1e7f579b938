/**
 * Refuses the parts of a request that its route does not read.
 *
 * HTTP lets a server ignore headers that it does not know. But some headers change what a request means: a `PUT` with
 * `Content-Range` sends only a part of the value, and a server that ignores the header replaces the whole value. So a
 * route gets such a header only if it lists the header in its description. Other headers, for example those that
 * browsers and proxies add, are ignored.
 */

import { didYouMean } from "../../storage/util/suggest.ts";
import { HttpError, type HttpRequest, refusal } from "./http_message.ts";
import type { Route } from "./route.ts";

/** The headers that change the meaning of a request: conditions, metadata of the body, methods, and denamo's own. */
const MEANINGFUL =
  /^(if(-|$)|content-|(x[-_])?denamo|x-(http-)?method|(range|digest|repr-digest|trailer|expires|idempotency-key)$)/;

const NO_DATES = "a date cannot distinguish two writes within one second; send the ETag in";
const NO_CHECKSUM =
  "this node does not check digests; the envelope of a read has the CRC-32C of the stored value";

const ADVICE: ReadonlyMap<string, string> = new Map([
  ["content-range", "a write replaces the whole value, so send all of it"],
  ["if-unmodified-since", `${NO_DATES} If-Match`],
  ["if-modified-since", `${NO_DATES} If-None-Match`],
  ["expires", "use the parameter ttl"],
  ...["content-md5", "content-digest", "repr-digest", "digest"].map((name) => [name, NO_CHECKSUM] as const),
]);

/** @throws {HttpError} if the request has a meaningful header or a body that `route` would ignore */
export async function refuseUnread(request: HttpRequest, route: Route): Promise<void> {
  const { headers } = request;
  const coding = headers["content-encoding"] ?? "identity";
  if (coding !== "identity") {
    throw refusal(
      "unsupported",
      `a body with Content-Encoding ${coding} is not accepted: send it uncompressed`,
    );
  }
  for (const name in headers) {
    if (!MEANINGFUL.test(name) || isHonoured(name, headers, route)) continue;
    const shown = name.slice(0, 100);
    const advice = ADVICE.get(name);
    const help = advice === undefined ? didYouMean(shown, Object.keys(route.headers ?? {})) : `: ${advice}`;
    throw refusal("bad-request", `${route.method} ${route.path} does not support the header ${shown}${help}`);
  }
  const mayHaveBody = headers["transfer-encoding"] !== undefined || Number(headers["content-length"]) > 0;
  if (route.body !== undefined || !mayHaveBody) return;
  // Some clients send an empty body in chunks. Only reading it shows that it is empty.
  await request.body("body", 0).catch((error) => {
    if (!(error instanceof HttpError)) throw error;
    throw refusal(
      "bad-request",
      `${route.method} ${route.path} takes no body; parameters belong in the query`,
    );
  });
}

function isHonoured(name: string, headers: HttpRequest["headers"], route: Route): boolean {
  const isRead = route.method === "GET";
  switch (name) {
    case "content-length":
    case "content-type":
    case "content-encoding":
      return true;
    // Dates cannot distinguish two writes in the same second, so a read ignores this header and responds in full.
    case "if-modified-since":
      return isRead;
    // A read may always respond in full, and its status tells the client so (RFC 9110, sections 13.1.5 and 14.2).
    case "range":
    case "if-range":
      return isRead;
    // If a request has both a date and an entity tag, only the tag counts (RFC 9110, section 13.2.2).
    case "if-unmodified-since":
      return headers["if-match"] !== undefined;
    default:
      // Any read may ignore `If-None-Match`: a response without an entity tag matches no tag, so it is sent in full.
      if (isRead && name === "if-none-match") return true;
      return Object.hasOwn(route.headers ?? {}, name);
  }
}
