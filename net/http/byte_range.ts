/** Answers a read with the header `Range` (RFC 9110, section 14), so that a client can resume a download. */

import { type HttpAnswer, type HttpRequest, refusal } from "./http_message.ts";

/**
 * Returns the part of `value` that the request asks for, with the status 206. Returns the whole value with the status
 * 200 if `Range` is absent or does not apply, or has several ranges.
 *
 * @throws {HttpError} if a range of bytes is malformed, or names no byte of the value
 */
export function selectRange(
  { method, headers: { range = "", "if-range": rangeTag } }: Pick<HttpRequest, "method" | "headers">,
  value: Uint8Array,
  headers: Readonly<Record<string, string>> & { readonly etag: string },
): HttpAnswer {
  const whole = { status: 200, headers, body: value };
  const { length } = value;
  const list = /^bytes=(.*)$/i.exec(range)?.[1];
  const hasChanged = rangeTag !== undefined && rangeTag !== headers.etag;
  // Ranges are not defined for HEAD, and a 206 response cannot describe an empty value.
  if (list === undefined || hasChanged || method !== "GET" || length === 0) return whole;
  const ranges = list.split(",").map((element) => element.trim()).filter((element) => element !== "");
  if (ranges.length > 1) return whole;
  const [, from = "", to = ""] = /^(\d*)-(\d*)$/.exec(ranges[0] ?? "") ?? [];
  if (from === "" && to === "") {
    throw refusal("bad-request", "Range: expected a range such as bytes=0-99, bytes=100- or bytes=-100");
  }
  const first = from === "" ? Math.max(0, length - Number(to)) : Number(from);
  const last = from === "" || to === "" ? length - 1 : Math.min(Number(to), length - 1);
  if (first > last) {
    const message = `the range contains none of the value's ${length} bytes`;
    throw refusal("bad-range", message, { "content-range": `bytes */${length}` });
  }
  // Copy the range: a view would keep the whole value in memory, while the budget is charged only for the range.
  const body = new Uint8Array(value.subarray(first, last + 1));
  return { status: 206, headers: { ...headers, "content-range": `bytes ${first}-${last}/${length}` }, body };
}
