/**
 * Random numbers that depend only on a seed.
 *
 * Each purpose has its own stream of numbers, which is named by a path (`7/disk/n1`). If all purposes shared one
 * stream, one more number for a node's disk would change all later events in the whole cluster. Then a failing seed
 * could not be reduced to a smaller case. The generator is xoshiro128** (Blackman and Vigna, "Scrambled Linear
 * Pseudorandom Number Generators", 2021).
 */

import { encodeUtf8 } from "../../util/bytes.ts";
import type { Random } from "../environment.ts";
import { murmur3 } from "../../util/murmur3.ts";

/** A deterministic stream of random numbers. */
export class SimulatedRandom implements Random {
  readonly #path: string;
  readonly #state: Uint32Array;

  /** `path` is the seed and the purpose, such as `7/disk/n1`. The same path always gives the same numbers. */
  constructor(path: string) {
    this.#path = path;
    const name = encodeUtf8(path);
    this.#state = Uint32Array.of(murmur3(name, 1), murmur3(name, 2), murmur3(name, 3), murmur3(name, 4) | 1);
  }

  /** Create another stream. The two streams do not affect each other. */
  fork(purpose: string): SimulatedRandom {
    return new SimulatedRandom(`${this.#path}/${purpose}`);
  }

  /** A random number in [0, 1) with 53 random bits. */
  next(): number {
    return ((this.#word() >>> 5) * 2 ** 26 + (this.#word() >>> 6)) / 2 ** 53;
  }

  integer(bound: number): number {
    return Math.floor(this.next() * bound);
  }

  bytes(sizeBytes: number): Uint8Array<ArrayBuffer> {
    const bytes = new Uint8Array(sizeBytes);
    for (let i = 0; i < bytes.length; i++) bytes[i] = this.#word() >>> 24;
    return bytes;
  }

  /** A random number in [low, high). */
  between(low: number, high: number): number {
    return low + this.next() * (high - low);
  }

  /** Returns true with probability `rate`. A rate of 0 consumes no number from the random stream. */
  chance(rate: number): boolean {
    return rate > 0 && this.next() < rate;
  }

  /** A random element of `choices`, which must not be empty. */
  pick<T>(choices: readonly T[]): T {
    return choices[this.integer(choices.length)]!;
  }

  #word(): number {
    const s = this.#state;
    const scrambled = Math.imul(s[1]!, 5);
    const result = Math.imul((scrambled << 7) | (scrambled >>> 25), 9);
    const shifted = s[1]! << 9;
    s[2]! ^= s[0]!;
    s[3]! ^= s[1]!;
    s[1]! ^= s[2]!;
    s[0]! ^= s[3]!;
    s[2]! ^= shifted;
    s[3] = (s[3]! << 11) | (s[3]! >>> 21);
    return result >>> 0;
  }
}
