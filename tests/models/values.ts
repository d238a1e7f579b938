/**
 * The values that the calls of `retry_model.ts` write. Call A writes the number 1, B writes 10, C writes 100, and so
 * on, so the digits of a value show which call wrote it.
 */

import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";

/** The names of the calls of a run. */
export const NAMES: readonly string[] = [..."ABCDEFG"];

/** Returns the value that a call writes. */
export function valueOf(name: string): Uint8Array {
  return encodeUtf8(String(10 ** NAMES.indexOf(name)));
}

/** Returns the names of the calls that wrote these values. A call whose write appears twice is listed twice. */
export function namesIn(values: readonly { readonly value: Uint8Array }[]): string[] {
  const names: string[] = [];
  for (const { value } of values) {
    [...decodeUtf8(value)].reverse().forEach((digit, at) => {
      for (let times = Number(digit); times > 0; times--) names.push(NAMES[at]!);
    });
  }
  return names;
}

/** Returns a call's request id of 32 hex digits, such as `0a0a…0a` for call A. */
export function requestIdOf(name: string): string {
  return (10 + NAMES.indexOf(name)).toString(16).padStart(2, "0").repeat(16);
}
