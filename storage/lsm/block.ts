/**
 * Reads and writes data blocks. `storage/FORMAT.md` has the grammar. A block is a part of a larger array: it begins at
 * the offset `from`, and ends before the offset `to`.
 *
 * A key in a block is stored without the first bytes that it shares with the key before it. So a search has to read the
 * keys in order. But it need not build whole keys. It only compares two numbers: how many first bytes the previous key
 * shares with the current key, and how many it shares with the wanted key (compare Manber and Myers, "Suffix Arrays",
 * 1990, section 2). The previous key is always less than the wanted key, so:
 *
 * - If the first number is greater, the current key is less than the wanted key, too. The search continues.
 * - If the second number is greater, the current key is greater than the wanted key. So the block lacks the wanted key.
 * - If the numbers are equal, the search compares the other bytes of the current key with the wanted key.
 *
 * @module
 */

import { ByteWriter } from "../util/byte_writer.ts";
import { putVarint, u32At, varintAt, varintBytes } from "../util/bytes.ts";
import { REMOVED } from "./cursor.ts";
import { compareKeys, longKeyBuffer, shortKeyBuffer, TABLE_KEY_BYTES } from "./table_key.ts";

function entriesEnd(bytes: Uint8Array, to: number): number {
  return to - 4 - 4 * u32At(bytes, to - 4);
}

/**
 * Finds where to begin searching for `key`: the last restart point (an entry stored with its whole key) whose key is
 * not greater than `key`. If there is none, returns the first restart point.
 */
function lastRestart(bytes: Uint8Array, from: number, to: number, key: Uint8Array, keyBytes: number): number {
  const restarts = entriesEnd(bytes, to);
  let low = 0;
  let high = u32At(bytes, to - 4) - 1;
  while (low < high) {
    const middle = (low + high + 1) >>> 1;
    const at = from + u32At(bytes, restarts + 4 * middle) + 1; // skip the number of shared bytes, which is 0
    const length = varintAt(bytes, at);
    if (compareKeys(bytes, length, key, keyBytes, at + varintBytes(length)) <= 0) low = middle;
    else high = middle - 1;
  }
  return from + u32At(bytes, restarts + 4 * low);
}

/**
 * Find a key in a block. Returns the offset of its value, or -1 if the block does not have the key. The value is the
 * length of the record plus 1 as a varint, and then the record. If the key was removed, the value is only the varint 0.
 */
export function findInBlock(
  bytes: Uint8Array,
  from: number,
  to: number,
  key: Uint8Array,
  keyBytes: number,
): number {
  const end = entriesEnd(bytes, to);
  let at = lastRestart(bytes, from, to, key, keyBytes);
  let matched = 0; // how many first bytes the previous key has in common with `key`
  while (at < end) {
    const shared = varintAt(bytes, at);
    at += varintBytes(shared);
    const length = varintAt(bytes, at);
    at += varintBytes(length);
    if (shared < matched) return -1;
    if (shared === matched) {
      let i = 0;
      while (i < length && matched < keyBytes && bytes[at + i] === key[matched]) {
        i++;
        matched++;
      }
      if (i === length) {
        if (matched === keyBytes) return at + length;
      } else if (matched === keyBytes || bytes[at + i]! > key[matched]!) return -1;
    }
    at += length;
    const tag = varintAt(bytes, at);
    at += varintBytes(tag) + (tag === 0 ? 0 : tag - 1);
  }
  return -1;
}

const NO_BLOCK = new Uint8Array(0);

/** Reads the entries of a block in order. The fields describe the current entry, as in a `Cursor`. */
export class BlockIterator {
  key: Uint8Array = shortKeyBuffer();
  keyBytes = 0;
  bytes: Uint8Array = NO_BLOCK;
  recordAt = 0;
  recordBytes = 0;
  #at = 0;
  #end = 0;

  /** Begin to read a block. {@link BlockIterator.next} then goes to the first entry. */
  enter(bytes: Uint8Array, from: number, to: number): void {
    this.bytes = bytes;
    this.#at = from;
    this.#end = entriesEnd(bytes, to);
  }

  /** Begin to read a block at the first entry with `key` or a greater key. Returns false if there is no such entry. */
  enterAt(bytes: Uint8Array, from: number, to: number, key: Uint8Array, keyBytes: number): boolean {
    this.enter(bytes, from, to);
    this.#at = lastRestart(bytes, from, to, key, keyBytes);
    while (this.next()) if (compareKeys(this.key, this.keyBytes, key, keyBytes) >= 0) return true;
    return false;
  }

  /** Whether the block has another entry. */
  get hasNext(): boolean {
    return this.#at < this.#end;
  }

  /** Go to the next entry of the block. Returns false if there is none. */
  next(): boolean {
    const { bytes } = this;
    let at = this.#at;
    if (at >= this.#end) return false;
    const shared = varintAt(bytes, at);
    at += varintBytes(shared);
    const length = varintAt(bytes, at);
    at += varintBytes(length);
    const keyBytes = shared + length;
    if (keyBytes > this.key.length) this.key = longKeyBuffer(this.key);
    const { key } = this;
    for (let i = shared; i < keyBytes; i++) key[i] = bytes[at++]!;
    const tag = varintAt(bytes, at);
    at += varintBytes(tag);
    this.keyBytes = keyBytes;
    this.recordAt = at;
    this.recordBytes = tag - 1;
    this.#at = tag === 0 ? at : at + tag - 1;
    return true;
  }
}

const RESTART_INTERVAL = 16;
/** An entry takes at most this many bytes in addition to its key and its record, for three varints. */
const ENTRY_OVERHEAD_BYTES = 15;

export class BlockBuilder extends ByteWriter {
  entries = 0;
  #restarts: number[] = [];
  /** A buffer whose first bytes are the last added key. It stays valid after {@link BlockBuilder.finish}. */
  readonly lastKey: Uint8Array = new Uint8Array(TABLE_KEY_BYTES);
  lastKeyBytes = 0;

  constructor() {
    super(16 * 1024);
  }

  /** Size of the block that {@link BlockBuilder.finish} would return. */
  get sizeBytes(): number {
    return this.next + 4 * this.#restarts.length + 4;
  }

  /** The largest number of bytes that one more entry can add to the block. */
  static entryBytes(keyBytes: number, recordBytes: number): number {
    return keyBytes + recordBytes + ENTRY_OVERHEAD_BYTES;
  }

  /** Add an entry; keys must be added in ascending order. The record is copied from `from`, starting at `recordAt`. */
  add(key: Uint8Array, keyBytes: number, from: Uint8Array, recordAt: number, recordBytes: number): void {
    const length = recordBytes === REMOVED ? 0 : recordBytes;
    const maxBytes = BlockBuilder.entryBytes(keyBytes, length);
    if (this.next + maxBytes > this.target.length) this.grow(maxBytes);
    const bytes = this.target;
    const { lastKey } = this;
    let shared = 0;
    if (this.entries % RESTART_INTERVAL === 0) this.#restarts.push(this.next);
    else {
      const maxShared = keyBytes < this.lastKeyBytes ? keyBytes : this.lastKeyBytes;
      while (shared < maxShared && key[shared] === lastKey[shared]) shared++;
    }
    let at = putVarint(bytes, this.next, shared);
    at = putVarint(bytes, at, keyBytes - shared);
    for (let i = shared; i < keyBytes; i++) {
      const byte = key[i]!;
      lastKey[i] = byte;
      bytes[at++] = byte;
    }
    at = putVarint(bytes, at, recordBytes + 1);
    if (length > 0) bytes.set(from.subarray(recordAt, recordAt + length), at);
    this.next = at + length;
    this.lastKeyBytes = keyBytes;
    this.entries++;
  }

  /** Complete the block and empty the builder. The result is valid until the next entry is added. */
  finish(): Uint8Array {
    for (const restart of this.#restarts) this.u32(restart);
    this.u32(this.#restarts.length);
    const block = this.result;
    this.clear();
    this.entries = 0;
    this.#restarts = [];
    return block;
  }
}
