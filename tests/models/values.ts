/**
 * The values that the calls write. Call A writes the number 1, B writes 10, C writes 100, and so on. So the digits
 * of a value tell which call has written it.
 */

import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";

/** The names of the calls of a run. */
export const NAMES: readonly string[] = [..."ABCDEFG"];

/** Returns the value that a call writes. */
export function valueOf(name: string): Uint8Array {
  return encodeUtf8(String(10 ** NAMES.indexOf(name)));
}

/** Returns the names of the calls that are in these values. A call that counts twice is named twice. */
export function namesIn(values: readonly { readonly value: Uint8Array }[]): string[] {
  const names: string[] = [];
  for (const { value } of values) {
    [...decodeUtf8(value)].reverse().forEach((digit, at) => {
      for (let times = Number(digit); times > 0; times--) names.push(NAMES[at]!);
    });
  }
  return names;
}

/** Returns the request id of a call, such as `0a0a…0a` for A. It is an id of 32 hex digits. */
export function requestIdOf(name: string): string {
  return (10 + NAMES.indexOf(name)).toString(16).padStart(2, "0").repeat(16);
}
