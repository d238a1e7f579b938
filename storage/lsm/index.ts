/**
 * The index of a table tells which block may have a key. For each block except the first, it has a bound: the shortest
 * prefix of the block's first key that is greater than all keys of the earlier blocks. A bound has only a few bytes,
 * however long the keys are (Bayer and Unterauer, "Prefix B-trees", 1977, section 3).
 *
 * @module
 */

import { ByteWriter } from "../util/byte_writer.ts";
import { putU32, u16At, u32At } from "../util/bytes.ts";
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

export class BlockIndex {
  readonly count: number;
  readonly #bytes: Uint8Array;
  /**
   * For each block, the offset in `#bytes` of its lower bound (separator key). The block's offset and size, and the
   * length of the bound, precede the bound.
   */
  readonly #boundAt: Uint32Array;
  /** For each block, the first six bytes of its lower bound (separator key) as a number, for fast comparisons. */
  readonly #heads: Float64Array;

  /** @param bytes from {@link IndexBuilder.finish}; do not change them afterwards */
  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.count = u32At(bytes, 0);
    this.#boundAt = new Uint32Array(this.count);
    this.#heads = new Float64Array(this.count);
    for (let block = 0, at = 4; block < this.count; block++) {
      at += ENTRY_BYTES;
      this.#boundAt[block] = at;
      this.#heads[block] = headOf(bytes, at, this.#boundBytes(block));
      at += this.#boundBytes(block);
    }
  }

  /** Returns the only block that may have a key. It is the last block whose bound is not greater than the key. */
  find(key: Uint8Array, keyBytes: number): number {
    const heads = this.#heads;
    const head = headOf(key, 0, keyBytes);
    let low = 0;
    let high = this.count - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      const order = heads[middle]! - head ||
        compareKeys(this.#bytes, this.#boundBytes(middle), key, keyBytes, this.#boundAt[middle]!);
      if (order <= 0) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  bound(block: number): Uint8Array {
    const at = this.#boundAt[block]!;
    return this.#bytes.subarray(at, at + this.#boundBytes(block));
  }

  offset(block: number): number {
    return u32At(this.#bytes, this.#boundAt[block]! - ENTRY_BYTES);
  }

  sizeBytes(block: number): number {
    return u32At(this.#bytes, this.#boundAt[block]! - ENTRY_BYTES + 4);
  }

  /** The size of the frame before a block that has the head of the block's only record; 0 if there is none. */
  headBytes(block: number): number {
    return this.offset(block) - (block === 0 ? 0 : this.offset(block - 1) + this.sizeBytes(block - 1));
  }

  #boundBytes(block: number): number {
    return u16At(this.#bytes, this.#boundAt[block]! - 2);
  }
}

/** The first six bytes of a key as a number. Bytes after the end of the key count as zeros. */
function headOf(bytes: Uint8Array, at: number, keyBytes: number): number {
  let head = 0;
  for (let i = 0; i < 6; i++) head = head * 256 + (i < keyBytes ? bytes[at + i]! : 0);
  return head;
}
