/**
 * The index of a table tells which block may have a key. For each block except the first, it has a bound: the shortest
 * prefix of the block's first key that is greater than all keys of the earlier blocks. A bound has only a few bytes,
 * however long the keys are (Bayer and Unterauer, "Prefix B-trees", 1977, section 3).
 *
 * @module
 */

import { ByteWriter } from "../util/byte_writer.ts";
import { concatBytes, putU32, u16At, u32At } from "../util/bytes.ts";
import { Slab } from "../util/slab.ts";
import { compareKeys } from "./table_key.ts";

/** Size of an index entry without its bound: offset of the block, size of the block, length of the bound. */
const ENTRY_BYTES = 10;
const slab = new Slab(4 * 1024, 256);

export class IndexBuilder {
  readonly #bytes = new ByteWriter();
  #count = 0;

  constructor() {
    this.#bytes.u32(0); // the number of blocks, which `finish` sets
  }

  /** Add a block. `bound` is greater than all keys of earlier blocks, and not greater than any key of this block. */
  add(offset: number, sizeBytes: number, bound: Uint8Array): void {
    // The first block gets an empty bound, so that keys before the table's first key also map to this block.
    if (this.#count === 0) bound = bound.subarray(0, 0);
    this.#bytes.u32(offset);
    this.#bytes.u32(sizeBytes);
    this.#bytes.u16(bound.length);
    this.#bytes.bytes(bound);
    this.#count++;
  }

  finish(): Uint8Array {
    putU32(this.#bytes.result, 0, this.#count);
    return this.#bytes.result;
  }
}

/** The shortest prefix of `key` that is greater than the key `before`. The key `before` must be less than `key`. */
export function boundBetween(
  before: Uint8Array,
  beforeBytes: number,
  key: Uint8Array,
  keyBytes: number,
): Uint8Array {
  let shared = 0;
  while (shared < beforeBytes && shared < keyBytes && before[shared] === key[shared]) shared++;
  const bound = slab.take(shared + 1);
  for (let i = 0; i <= shared; i++) bound[i] = key[i]!;
  return bound;
}

/** The in-memory index groups this many blocks, and stores the common prefix of their lower-bound keys only once. */
const GROUP_BLOCKS = 16;

/** An index in memory. It takes some 12 bytes for each block, even if all keys begin with a long prefix. */
export class BlockIndex {
  readonly count: number;
  /**
   * The lower-bound keys of all blocks, concatenated. The first of each group is stored in full, and the others without
   * the group's common prefix.
   */
  readonly #bounds: Uint8Array;
  /**
   * For each block, the offset of its lower-bound key in `#bounds`. An extra final element marks the end of the last
   * key.
   */
  readonly #boundAt: Uint32Array;
  /** For each group, the length of the prefix that its bounds share. */
  readonly #prefixBytes: Uint16Array;
  /**
   * For each block, the file offset at which the previous block ends. An extra final element marks the end of the last
   * block.
   */
  readonly #ends: Uint32Array;
  /**
   * For each block, its file offset. This is the same array as `#ends` if the blocks are contiguous, with no heads
   * (summaries of large records) between them.
   */
  readonly #offsets: Uint32Array;

  /** @param bytes from {@link IndexBuilder.finish} */
  constructor(bytes: Uint8Array) {
    const count = u32At(bytes, 0);
    const boundAt = new Uint32Array(count + 1);
    const ends = new Uint32Array(count + 1);
    this.count = count;
    this.#boundAt = boundAt;
    this.#ends = ends;
    this.#prefixBytes = new Uint16Array(Math.ceil(count / GROUP_BLOCKS));
    const offsets = new Uint32Array(count);
    const bounds = new Uint8Array(bytes.length - count * ENTRY_BYTES);
    let hasHeads = false;
    for (let block = 0, at = 4, to = 0, prefixBytes = 0; block < count; block++) {
      const isFirst = block % GROUP_BLOCKS === 0;
      if (isFirst) {
        prefixBytes = sharedBytes(bytes, at, Math.min(GROUP_BLOCKS, count - block));
        this.#prefixBytes[block / GROUP_BLOCKS] = prefixBytes;
      }
      offsets[block] = u32At(bytes, at);
      ends[block + 1] = offsets[block]! + u32At(bytes, at + 4);
      hasHeads ||= offsets[block] !== ends[block];
      const end = entryEnd(bytes, at);
      for (at += ENTRY_BYTES + (isFirst ? 0 : prefixBytes); at < end; at++) bounds[to++] = bytes[at]!;
      boundAt[block + 1] = to;
    }
    this.#bounds = bounds.slice(0, boundAt[count]);
    this.#offsets = hasHeads ? offsets : ends;
  }

  get memoryBytes(): number {
    const arrays = new Set([this.#bounds, this.#boundAt, this.#prefixBytes, this.#ends, this.#offsets]);
    return arrays.values().reduce((sum, { byteLength }) => sum + byteLength, 0);
  }

  /** Returns the only block that may have a key. It is the last block whose bound is not greater than the key. */
  find(key: Uint8Array, keyBytes: number): number {
    const first = this.#search(0, this.#prefixBytes.length, GROUP_BLOCKS, key, 0, keyBytes);
    const blocks = Math.min(GROUP_BLOCKS, this.count - first);
    const prefixBytes = this.#prefixBytes[first / GROUP_BLOCKS]!;
    const order = compareKeys(
      this.#bounds,
      prefixBytes,
      key,
      Math.min(keyBytes, prefixBytes),
      this.#boundAt[first]!,
    );
    // The key is not less than the group's first bound. So if it does not start with the group's prefix, it is greater
    // than all bounds of the group.
    return order === 0 ? this.#search(first, blocks, 1, key, prefixBytes, keyBytes) : first + blocks - 1;
  }

  bound(block: number): Uint8Array {
    const first = block - block % GROUP_BLOCKS;
    const stored = (bound: number) => this.#bounds.subarray(this.#boundAt[bound], this.#boundAt[bound + 1]);
    if (block === first) return stored(block);
    return concatBytes(stored(first).subarray(0, this.#prefixBytes[first / GROUP_BLOCKS]), stored(block));
  }

  offset(block: number): number {
    return this.#offsets[block]!;
  }

  sizeBytes(block: number): number {
    return this.#ends[block + 1]! - this.#offsets[block]!;
  }

  /**
   * The size of the head frame before a block, which summarizes the block's single large record; 0 if there is none.
   */
  headBytes(block: number): number {
    const gapBytes = this.#offsets[block]! - this.#ends[block]!;
    if (gapBytes === 0) return 0;
    // An empty block marks damage (`rebuild_index.ts`), so a gap next to it consists of damaged bytes and is not a
    // head.
    const isDamaged = this.sizeBytes(block) === 0 || (block > 0 && this.sizeBytes(block - 1) === 0);
    return isDamaged ? 0 : gapBytes;
  }

  /**
   * Binary search over `count` blocks, starting at `first` and `step` apart. Returns the last block whose stored bound
   * is not greater than the key's suffix from `keyAt`. The bound of `first` is never compared.
   */
  #search(
    first: number,
    count: number,
    step: number,
    key: Uint8Array,
    keyAt: number,
    keyBytes: number,
  ): number {
    const bounds = this.#bounds;
    let low = 0;
    let high = count - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      const end = this.#boundAt[first + middle * step + 1]!;
      let at = this.#boundAt[first + middle * step]!;
      let i = keyAt;
      for (; at < end && i < keyBytes && bounds[at] === key[i]; i++) at++;
      if (at === end || (i < keyBytes && bounds[at]! < key[i]!)) low = middle;
      else high = middle - 1;
    }
    return first + low * step;
  }
}

/** The end of the index entry that begins at `at`. */
function entryEnd(bytes: Uint8Array, at: number): number {
  return at + ENTRY_BYTES + u16At(bytes, at + ENTRY_BYTES - 2);
}

/**
 * The length of the prefix that the bounds of `count` entries share. They are sorted, so comparing the first and the
 * last is enough.
 */
function sharedBytes(bytes: Uint8Array, first: number, count: number): number {
  let last = first;
  for (let i = 1; i < count; i++) last = entryEnd(bytes, last);
  const end = entryEnd(bytes, first) - first;
  let at = ENTRY_BYTES;
  while (at < end && bytes[first + at] === bytes[last + at]) at++;
  return at - ENTRY_BYTES;
}
