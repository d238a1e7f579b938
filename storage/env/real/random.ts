/** Real random numbers: fast ones for jitter and choices, secure bytes for ids and secrets. */

import type { Random } from "../environment.ts";

/** How many random bytes one call of `getRandomValues` may request. */
const QUOTA_BYTES = 65536;

/** Takes numbers from the JavaScript engine, and bytes from the secure source of the system. */
export class RealRandom implements Random {
  next(): number {
    return Math.random();
  }

  integer(bound: number): number {
    return Math.floor(Math.random() * bound);
  }

  bytes(sizeBytes: number): Uint8Array<ArrayBuffer> {
    const bytes = new Uint8Array(sizeBytes);
    for (let at = 0; at < sizeBytes; at += QUOTA_BYTES) {
      crypto.getRandomValues(bytes.subarray(at, at + QUOTA_BYTES));
    }
    return bytes;
  }
}
