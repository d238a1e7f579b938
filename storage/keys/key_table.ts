/**
 * A hash table that maps keys to their entry numbers. It uses open addressing and linear probing.
 *
 * A slot has two numbers: the hash of a key and its entry number. So a search for a missing key rarely reads more than
 * one cache line. When a key is removed, later slots move back, and no marker is left in the free slot (Knuth, "The Art
 * of Computer Programming", volume 3, section 6.4, algorithm R). So a table never has to be cleaned.
 *
 * @module
 */

import { murmur3 } from "../util/murmur3.ts";
import type { Arena } from "./arena.ts";

/** The hash seed. With the ring's seed, the hashes of all keys in a partition would begin with the same bits. */
const SEED = 0x9747b28c;

/** The hash of a key for a {@link KeyTable}. The key consists of the bytes from `start` to before `end`. */
export function hashKey(bytes: Uint8Array, start = 0, end: number = bytes.length): number {
  return murmur3(bytes, SEED, start, end) | 0;
}

export class KeyTable {
  readonly #arena: Arena;
  /** Two numbers for each slot: the hash of a key, and its entry number plus 1 (0 if the slot is free). */
  #slots = new Int32Array(2 * 8);
  #mask = 7;
  count = 0;

  constructor(arena: Arena) {
    this.#arena = arena;
  }

  find(hash: number, key: Uint8Array): number {
    const slots = this.#slots;
    for (let slot = hash & this.#mask;; slot = (slot + 1) & this.#mask) {
      const entry = slots[2 * slot + 1]! - 1;
      if (entry < 0) return -1;
      if (slots[2 * slot] === hash && this.#arena.hasKey(entry, key)) return entry;
    }
  }

  /** Add an entry. The table must not have its key yet. */
  insert(hash: number, entry: number): void {
    if (4 * (this.count + 1) > 3 * (this.#mask + 1)) this.#grow();
    this.#put(hash, entry);
    this.count++;
  }

  /** Remove an entry. The table must have it. */
  remove(hash: number, entry: number): void {
    const slots = this.#slots;
    const mask = this.#mask;
    let hole = hash & mask;
    while (slots[2 * hole + 1] !== entry + 1) hole = (hole + 1) & mask;
    for (let slot = (hole + 1) & mask; slots[2 * slot + 1] !== 0; slot = (slot + 1) & mask) {
      const home = slots[2 * slot]! & mask;
      // Do not move an entry to a slot before its home slot: lookups start probing at `home`, and would miss it.
      if (((slot - home) & mask) < ((slot - hole) & mask)) continue;
      slots[2 * hole] = slots[2 * slot]!;
      slots[2 * hole + 1] = slots[2 * slot + 1]!;
      hole = slot;
    }
    slots[2 * hole + 1] = 0;
    this.count--;
  }

  /** All entries, in no particular order. */
  entries(): Int32Array {
    const slots = this.#slots;
    const entries = new Int32Array(this.count);
    for (let i = 1, found = 0; i < slots.length; i += 2) if (slots[i] !== 0) entries[found++] = slots[i]! - 1;
    return entries;
  }

  #put(hash: number, entry: number): void {
    let slot = hash & this.#mask;
    while (this.#slots[2 * slot + 1] !== 0) slot = (slot + 1) & this.#mask;
    this.#slots[2 * slot] = hash;
    this.#slots[2 * slot + 1] = entry + 1;
  }

  #grow(): void {
    const old = this.#slots;
    this.#slots = new Int32Array(2 * old.length);
    this.#mask = 2 * this.#mask + 1;
    for (let i = 0; i < old.length; i += 2) if (old[i + 1] !== 0) this.#put(old[i]!, old[i + 1]! - 1);
  }
}
