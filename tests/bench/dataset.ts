/**
 * The keys of a benchmark, and the values that they must have. A value follows from the number of its key and from its
 * version, so a few bytes of memory per key are enough to verify every read.
 */

/** Values are slices of one random text. Each slice starts at an offset below this number. */
export const OFFSETS = 2 ** 20;

/** Maps 32-bit integers one to one to others that look random (the finalizer of MurmurHash3). */
export function scramble(n: number): number {
  n = Math.imul(n ^ n >>> 16, 0x85ebca6b);
  n = Math.imul(n ^ n >>> 13, 0xc2b2ae35);
  return (n ^ n >>> 16) >>> 0;
}

/** Where a value begins in the text. `id` is the scrambled number of its key. */
export function valueOffset(id: number, version = 0): number {
  return scramble(id + version) % OFFSETS;
}

/** Returns at least `length` random characters of Base64, which hardly compress. */
function randomText(length: number): string {
  return Uint8Array.from({ length }, () => Math.random() * 256).toBase64();
}

/** A write that has begun. */
export interface PlannedWrite {
  readonly key: string;
  readonly value: string;
  /** Call this if the write has succeeded. After a failure the key is never written again: the write may still come. */
  acknowledge(): void;
}

/** A read that has begun. */
export interface PlannedRead {
  readonly key: string;
  /** Whether the read may return this value: the last one that was acknowledged before it began, or a later one. */
  accepts(value: unknown): boolean;
}

/** Keys with the numbers 0 to `keys` - 1. */
export class Dataset {
  readonly #text: string;
  /** By key, the version of the last write that has begun, and of the last that has succeeded. The first one is 0. */
  readonly #begun: Uint32Array;
  readonly #acknowledged: Uint32Array;

  constructor(readonly keys: number, readonly valueBytes: number, text = randomText(OFFSETS + valueBytes)) {
    this.#text = text;
    this.#begun = new Uint32Array(keys);
    this.#acknowledged = new Uint32Array(keys);
  }

  toString(): string {
    return `${this.keys.toLocaleString("en")} keys of ${this.valueBytes} ${
      this.valueBytes === 1 ? "byte" : "bytes"
    }`;
  }

  /** Keys with neighbouring numbers are far apart in byte order, so popular keys do not share blocks. */
  key(number: number): string {
    return `key-${scramble(number).toString(16).padStart(8, "0")}`;
  }

  value(number: number, version = 0): string {
    const offset = valueOffset(scramble(number), version);
    return this.#text.slice(offset, offset + this.valueBytes);
  }

  /** The numbers of all keys in random order (Fisher and Yates). */
  shuffled(): Uint32Array {
    const numbers = new Uint32Array(this.keys);
    for (let i = 1; i < this.keys; i++) {
      const other = Math.floor(Math.random() * (i + 1));
      numbers[i] = numbers[other]!;
      numbers[other] = i;
    }
    return numbers;
  }

  /** The numbers of the keys that have been overwritten. */
  overwritten(): Uint32Array {
    return this.#begun.map((_, number) => number).filter((number) => this.#begun[number]! > 0);
  }

  /**
   * Begins to overwrite the first key from `from` on that has no unacknowledged write. So the versions of a key have
   * one order. @throws {Error} if every key has such a write
   */
  beginWrite(from: number): PlannedWrite {
    for (let step = 0; step < this.keys; step++) {
      const number = (from + step) % this.keys;
      if (this.#begun[number] !== this.#acknowledged[number]) continue;
      const version = ++this.#begun[number]!;
      const acknowledge = () => void (this.#acknowledged[number] = version);
      return { key: this.key(number), value: this.value(number, version), acknowledge };
    }
    throw new Error(
      `each of the ${this.keys} keys has a write that is under way or has failed; use more keys`,
    );
  }

  beginRead(number: number): PlannedRead {
    const oldest = this.#acknowledged[number]!;
    const accepts = (value: unknown) => {
      for (let version = oldest; version <= this.#begun[number]!; version++) {
        if (value === this.value(number, version)) return true;
      }
      return false;
    };
    return { key: this.key(number), accepts };
  }
}
