/** Answers a read with the header `Range` (RFC 9110, section 14), so that a client can resume a download. */

import { type HttpAnswer, refusal } from "./http_message.ts";

/**
 * Returns the part of `value` that the header `range` names, with the status 206 and `headers`.
 *
 * @throws {HttpError} if `range` is not one range of bytes, or names no byte of the value
 */
export function selectRange(value: Uint8Array, range: string, headers: HttpAnswer["headers"]): HttpAnswer {
  const [, from = "", to = ""] = /^bytes=(\d{0,16})-(\d{0,16})$/i.exec(range) ?? [];
  if (from === "" && to === "") {
    throw refusal("bad-request", "Range: expected one range, such as bytes=0-99, bytes=100- or bytes=-100");
  }
  const { length } = value;
  const first = from === "" ? Math.max(0, length - Number(to)) : Number(from);
  const last = from === "" || to === "" ? length - 1 : Math.min(Number(to), length - 1);
  if (first > last) {
    const message = `${range} is outside the value, which has ${length} bytes`;
    throw refusal("bad-range", message, { "content-range": `bytes */${length}` });
  }
  // Copy the range: a view would keep the whole value in memory, while the budget is charged only for the range.
  const body = new Uint8Array(value.subarray(first, last + 1));
  return { status: 206, headers: { ...headers, "content-range": `bytes ${first}-${last}/${length}` }, body };
}
