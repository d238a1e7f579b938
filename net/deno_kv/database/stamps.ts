/**
 * Versionstamps come from a hybrid logical clock: each is above the wall clock, shifted left, and above every stamp
 * that this process has made or read. A commit replaces only values that it has read, so the stamps of a key rise
 * whatever the clocks say. Each step is random, so that processes that have read the same stamp make different ones.
 */

import type { Environment } from "../../../storage/env/environment.ts";
import { STAMP_BYTES } from "./layout.ts";

const TIME_SHIFT = 36n;
/** A later wall clock (after the year 2248) counts as this time, which leaves half of all stamps for counting on. */
const LATEST_MS = 2 ** 43;
const MAX_STEP = 2 ** 30;

export class StampClock {
  #latest = 0n;

  constructor(readonly environment: Pick<Environment, "clock" | "random">) {}

  observe(stamp: Uint8Array): void {
    this.#raiseTo(BigInt(`0x${stamp.toHex()}`));
  }

  next(): Uint8Array {
    const { clock, random } = this.environment;
    this.#raiseTo(BigInt(Math.floor(Math.min(clock.wall(), LATEST_MS))) << TIME_SHIFT);
    this.#latest += BigInt(1 + random.integer(MAX_STEP));
    return Uint8Array.fromHex(this.#latest.toString(16).padStart(2 * STAMP_BYTES, "0"));
  }

  #raiseTo(stamp: bigint): void {
    if (stamp > this.#latest) this.#latest = stamp;
  }
}
