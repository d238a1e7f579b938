import type { Random } from "../../storage/env/environment.ts";
import { zipf } from "./zipf.ts";

const KEY_DIGITS = 9;
/** Benchmark values are slices of one random buffer. Each slice starts at a random offset below this number. */
const NOISE_BYTES = 1 << 16;

export class WorkloadRecords {
  /** How many keys were created. The newest ones may not be written to the cluster yet. */
  count = 0;
  readonly #noise: Uint8Array;

  constructor(readonly prefix: string, readonly valueBytes: number, readonly random: Random) {
    this.#noise = random.bytes(valueBytes + NOISE_BYTES);
  }

  add(): Uint8Array {
    return this.key(this.count++);
  }

  key(number: number): Uint8Array {
    return new TextEncoder().encode(this.prefix + String(number).padStart(KEY_DIGITS, "0"));
  }

  /** Returns one of the keys. Some keys are returned much more often than others. */
  any(): Uint8Array {
    return this.key(zipf(this.count, () => this.random.next()));
  }

  /** Returns a random key, most often a recent one. Skips the newest `pending` keys, which may not be written yet. */
  latest(pending: number): Uint8Array {
    const written = Math.max(1, this.count - pending);
    return this.key(written - 1 - zipf(written, () => this.random.next()));
  }

  value(): Uint8Array {
    const start = this.random.integer(NOISE_BYTES);
    return this.#noise.subarray(start, start + this.valueBytes);
  }
}
