/**
 * The hash tree of one partition. With it, two replicas find out where they differ without reading all their data.
 *
 * Dynamo (section 4.7) keeps a Merkle tree (Merkle 1987, "A Digital Signature Based on a Conventional Encryption
 * Function") for each key range. One comparison shows that two ranges are equal, however large they are. The cost
 * of the tree depends on the keys that a leaf covers:
 * - One leaf per key needs as much memory as the keys themselves.
 * - In Riak, a leaf covers the keys whose hashes are in one slot. They are scattered over the whole partition, so a
 *   node has to read all of it to list them.
 * - Here, a leaf covers a range of the key order, so its keys are found by a short scan.
 *
 * Both replicas must end their leaves at the same keys (the cuts), although neither knows the other's keys. If a leaf
 * ended after every 32nd key, one additional key would move all later cuts. So the keys themselves decide: a leaf ends
 * after a key whose hash is divisible by {@link LEAF_KEYS}. An additional key then divides at most one leaf. This is
 * called content-defined chunking (Manber 1994, "Finding Similar Files in a Large File System"; for trees: Auvolat and
 * Taïani 2019, "Merkle Search Trees").
 *
 * The digest of a leaf is the sum of the hashes of its objects (`digest.ts`). So a write costs one subtraction and one
 * addition, and the digest of a range is the sum of its leaves. The root is the only inner node that is stored.
 *
 * The tree is built from the stored data by a survey, page by page, while writes go on. {@link HashTree.survey} says
 * where to read next, and {@link HashTree.learn} takes the keys that were read.
 * - Writes to a leaf with an unknown digest are ignored, because its keys will be read later.
 * - Between reading a page and passing its keys to `learn`, the store must not accept writes.
 * - If a page ends inside a leaf, the keys that were read become a leaf with a provisional end. That end disappears
 *   when the following keys are learned.
 * - To divide a leaf, its keys must be read again. So a new key that qualifies as a cut divides its leaf only when the
 *   leaf has grown to {@link MAX_KEYS} keys. Until then, two replicas may have different cuts. They compare the ranges
 *   between the cuts that both have.
 * - New keys often ascend, because they contain times or serial numbers. If a new key is the greatest so far and
 *   qualifies as a cut, the last leaf ends there at once. The next leaf is empty, so nothing has to be read.
 *
 * A leaf needs about 200 bytes of memory, or 6 to 7 bytes for each key.
 */

import type { ObjectHash } from "../object/hash.ts";
import { compareBytes, putBytes } from "../../../storage/util/bytes.ts";
import { murmur3 } from "../../../storage/util/murmur3.ts";
import {
  add,
  type Cut,
  type Digest,
  digestOf,
  EMPTY_DIGEST,
  type HashedKey,
  isSameCut,
  isSameDigest,
  isWithin,
} from "./digest.ts";

/** Average number of keys in a leaf when the tree has just been built: a power of two, the same in all replicas. */
export const LEAF_KEYS = 32;
/** A leaf is split when it reaches this many keys, provided that one of its keys qualifies as a leaf boundary. */
const MAX_KEYS = 8 * LEAF_KEYS;
const CUT_SEED = 0x27d4_eb2f;

/** Whether this key qualifies as a leaf boundary. Only the key's hash decides, so all replicas agree. */
export function isCut(key: Uint8Array, leafKeys: number = LEAF_KEYS): boolean {
  return (murmur3(key, CUT_SEED) & (leafKeys - 1)) === 0;
}

/** A range of keys. It begins where the previous leaf ends. */
interface Leaf {
  /** The last key of the leaf. Null if the leaf ends with the partition. */
  upTo: Cut;
  keys: number;
  low: number;
  high: number;
  isKnown: boolean;
  /** Whether the leaf may contain a key that qualifies as a boundary ({@link isCut}), so that it can be split there. */
  hasCut: boolean;
  /** Whether the leaf has become too large, and must be divided when its keys are read from the store again. */
  isDivided: boolean;
}

export class HashTree {
  readonly #leaves: Leaf[];
  /** The number of leaves whose keys must still be read from the store, to learn their digest or to divide them. */
  #unsettled: number;
  /** A copy of the greatest key that was ever added to the tree. The buffer is reused when a greater key arrives. */
  #greatest = new Uint8Array(0);
  /** The sum of all leaves; null if it must be added up again. Anti-entropy asks for all roots in each round. */
  #root: Digest | null = null;

  /** Creates the tree of a partition. Unless `isEmpty` is true, the tree must first learn all the stored keys. */
  constructor(
    isEmpty: boolean,
    readonly leafKeys: number = LEAF_KEYS,
    readonly maxKeys: number = MAX_KEYS,
  ) {
    this.#leaves = [{ ...newLeaf(), isKnown: isEmpty }];
    this.#unsettled = isEmpty ? 0 : 1;
  }

  get leaves(): number {
    return this.#leaves.length;
  }

  /** Whether the tree is complete: the digests of all leaves are known, and no leaf must be divided. */
  get isSettled(): boolean {
    return this.#unsettled === 0;
  }

  /** Called when the object of a key has changed. `before` and `after` are its hashes; null if there is none. */
  change(key: Uint8Array, before: ObjectHash | null, after: ObjectHash | null): void {
    const isGreatest = before === null && this.#raise(key);
    const index = isGreatest ? this.#leaves.length - 1 : this.#indexOf(key);
    const leaf = this.#leaves[index]!;
    if (!leaf.isKnown) return;
    replaceHash(leaf, before, after);
    if (this.#root !== null) replaceHash(this.#root, before, after);
    if ((before === null) === (after === null)) return;
    if (isCut(key, this.leafKeys)) {
      const isEnd = isSameCut(leaf.upTo, key);
      if (isEnd && after === null) return this.#joinNext(index);
      if (isGreatest) {
        leaf.upTo = key.slice();
        this.#leaves.push(newLeaf());
      } else if (!isEnd && after !== null) leaf.hasCut = true;
    }
    if (this.#isToDivide(leaf)) this.#set(leaf, true, true);
  }

  /** Updates the greatest key seen so far. Returns true if `key` is the new greatest key. */
  #raise(key: Uint8Array): boolean {
    if (compareBytes(key, this.#greatest) <= 0) return false;
    if (key.length !== this.#greatest.length) this.#greatest = new Uint8Array(key.length);
    putBytes(this.#greatest, 0, key);
    return true;
  }

  /** Marks the leaf that contains this key as unknown, because its digest may be wrong. Its keys must be read again. */
  doubt(key: Uint8Array): void {
    this.#root = null;
    this.#set(this.#leaves[this.#indexOf(key)]!, false, false);
  }

  /**
   * Finds the first leaf whose keys must be read from the store, to compute its digest or to split it. Returns the key
   * after which the leaf begins, and the leaf's key count (null if unknown). Returns null if there is no such leaf.
   */
  survey(): { readonly after: Cut; readonly keys: number | null } | null {
    if (this.#unsettled === 0) return null;
    const index = this.#leaves.findIndex(({ isKnown, isDivided }) => !isKnown || isDivided);
    const { keys, isKnown } = this.#leaves[index]!;
    return { after: this.#leaves[index - 1]?.upTo ?? null, keys: isKnown ? keys : null };
  }

  /**
   * Rebuilds leaves from a page of keys that was read from the store. `entries` are consecutive keys in order, and
   * start right after the key `after`, which must be a leaf boundary. `isEnd` means that this is the last page. Returns
   * the number of leaves whose digest was wrong and is now corrected.
   */
  learn(after: Cut, entries: readonly HashedKey[], isEnd: boolean): number {
    this.#root = null;
    if (entries.length > 0) this.#raise(entries.at(-1)!.key);
    let wrong = 0;
    let at = after;
    let rest = entries;
    for (let isFirst = true;; isFirst = false) {
      const index = this.#beginningAt(at);
      const leaf = this.#leaves[index];
      if (leaf === undefined) return wrong; // the leaf was joined with the one before it
      const end = rest.findIndex(({ key }) => !isWithin(key, leaf.upTo));
      const inside = end < 0 ? rest : rest.slice(0, end);
      const isWhole = end >= 0 || isEnd || rest.length > 0 && isSameCut(rest.at(-1)!.key, leaf.upTo);
      if (!isWhole) {
        if (isFirst && inside.length > 0) this.#learnPart(index, inside);
        return wrong;
      }
      if (leaf.isKnown && !isSameDigest(leaf, digestOf(inside))) wrong++;
      const leaves = groupIntoLeaves(inside, this.leafKeys);
      const open = leaves.at(-1)!;
      const cut = leaves.at(-2)?.upTo ?? at;
      const isClosed = leaves.length > 1 && isSameCut(cut, leaf.upTo);
      if (isClosed) leaves.pop();
      else open.upTo = leaf.upTo;
      this.#replace(index, leaves, !isClosed && leaf.upTo !== null);
      if (leaf.upTo === null) return wrong;
      // If the leaf's boundary key was deleted, the keys at its end now belong to the next leaf. So continue from
      // `cut`, the last boundary that still exists.
      at = cut;
      rest = rest.slice(inside.length - open.keys);
    }
  }

  /** Rebuilds the first part of a leaf from the keys `inside`. The rest of the leaf becomes a separate leaf. */
  #learnPart(index: number, inside: readonly HashedKey[]): void {
    const found = digestOf(inside);
    const leaves = groupIntoLeaves(inside, this.leafKeys);
    if (leaves.at(-1)!.keys === 0) leaves.pop();
    else leaves.at(-1)!.upTo = inside.at(-1)!.key.slice();
    const rest: Leaf = { ...this.#leaves[index]! };
    // If `inside` has more keys than the whole leaf should have, the leaf's digest is wrong. Then the remaining keys of
    // the leaf must be read from the store, too.
    rest.isKnown &&= found.keys <= rest.keys;
    if (rest.isKnown) add(rest, -found.keys, -found.low, -found.high);
    this.#replace(index, [...leaves, rest]);
  }

  /** The digest of the whole partition. Null if it is not known. */
  digest(): Digest | null {
    this.#root ??= this.#sum(0, this.#leaves.length);
    return this.#root && { ...this.#root };
  }

  /**
   * Returns the digest of each range between adjacent boundaries in `cuts`. A digest is null if it is not computed yet,
   * or if the range does not begin and end at leaf boundaries of this tree.
   */
  digests(cuts: readonly Cut[]): (Digest | null)[] {
    return cuts.slice(1).map((upTo, i) => this.#sum(this.#beginningAt(cuts[i]!), this.#endingAt(upTo)));
  }

  /**
   * Splits a key range into at most `limit` chunks with about the same number of leaves. Returns the boundaries
   * (`cuts`) and the digests of the chunks; a digest is null if unknown. A range that is not aligned with this tree's
   * leaf boundaries is returned as one chunk with a null digest.
   */
  chunks(after: Cut, upTo: Cut, limit: number): { cuts: Cut[]; digests: (Digest | null)[] } {
    const from = this.#beginningAt(after);
    const to = this.#endingAt(upTo);
    if (from >= to || to === Infinity) return { cuts: [after, upTo], digests: [null] };
    const stride = Math.ceil((to - from) / limit);
    const cuts: Cut[] = [after];
    const digests: (Digest | null)[] = [];
    for (let at = from; at < to; at += stride) {
      const end = Math.min(to, at + stride);
      cuts.push(this.#leaves[end - 1]!.upTo);
      digests.push(this.#sum(at, end));
    }
    return { cuts, digests };
  }

  /** Sums the digests of the leaves `from` to `to` - 1. Null if a digest is unknown or an index is Infinity. */
  #sum(from: number, to: number): Digest | null {
    if (from === Infinity || to === Infinity) return null;
    const sum = { ...EMPTY_DIGEST };
    for (let i = from; i < to; i++) {
      const { isKnown, keys, low, high } = this.#leaves[i]!;
      if (!isKnown) return null;
      add(sum, keys, low, high);
    }
    return sum;
  }

  /** The index of the leaf that a key belongs to. */
  #indexOf(key: Uint8Array): number {
    let low = 0;
    let high = this.#leaves.length - 1;
    // Try the last two leaves before the binary search, because new keys often arrive in nearly ascending order.
    for (let tries = 0; tries < 2 && high > 0; tries++, high--) {
      if (!isWithin(key, this.#leaves[high - 1]!.upTo)) return high;
    }
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (isWithin(key, this.#leaves[middle]!.upTo)) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  /** The index of the leaf that begins at this boundary. Infinity if no leaf begins there. */
  #beginningAt(cut: Cut): number {
    if (cut === null) return 0;
    const index = this.#indexOf(cut);
    return isSameCut(this.#leaves[index]!.upTo, cut) ? index + 1 : Infinity;
  }

  /** Whether this key is the last key of a leaf. */
  hasEnd(key: Uint8Array): boolean {
    return this.#beginningAt(key) !== Infinity;
  }

  /** Returns 1 plus the index of the leaf that ends at the boundary `cut`; Infinity if no leaf ends there. */
  #endingAt(cut: Cut): number {
    return cut === null ? this.#leaves.length : this.#beginningAt(cut);
  }

  #isToDivide({ hasCut, keys }: Leaf): boolean {
    return hasCut && keys >= this.maxKeys;
  }

  #set(leaf: Leaf, isKnown: boolean, isDivided: boolean): void {
    this.#unsettled += Number(!isKnown || isDivided) - Number(!leaf.isKnown || leaf.isDivided);
    leaf.isKnown = isKnown;
    leaf.isDivided = isDivided;
  }

  /** Joins a leaf with the next one, because the key that marked the boundary between them was removed. */
  #joinNext(index: number): void {
    const leaf = this.#leaves[index]!;
    const next = this.#leaves[index + 1]!;
    const isKnown = leaf.isKnown && next.isKnown;
    add(next, leaf.keys, leaf.low, leaf.high);
    next.hasCut ||= leaf.hasCut;
    const isDivided = isKnown && (leaf.isDivided || next.isDivided || this.#isToDivide(next));
    this.#set(next, isKnown, isDivided);
    this.#set(leaf, true, false);
    this.#leaves.splice(index, 1);
  }

  /** Replaces the leaf at `index` by `chunks`. If `isOpen`, the last chunk is joined with the leaf that follows it. */
  #replace(index: number, chunks: readonly Leaf[], isOpen = false): void {
    this.#set(this.#leaves[index]!, true, false);
    this.#leaves.splice(index, 1, ...chunks);
    for (const { isKnown, isDivided } of chunks) if (!isKnown || isDivided) this.#unsettled++;
    if (isOpen) this.#joinNext(index + chunks.length - 1);
    const begin = this.#leaves[index - 1]?.upTo;
    if (begin && !isCut(begin, this.leafKeys)) this.#joinNext(index - 1);
  }
}

/** Groups sorted keys into the leaves of a hash tree. The hash of a key decides whether its leaf ends after it. */
function groupIntoLeaves(entries: readonly HashedKey[], leafKeys: number): Leaf[] {
  const leaves = [newLeaf()];
  for (const { key, hash } of entries) {
    const leaf = leaves.at(-1)!;
    add(leaf, 1, hash.low, hash.high);
    if (!isCut(key, leafKeys)) continue;
    leaf.upTo = key.slice();
    leaves.push(newLeaf());
  }
  return leaves;
}

function newLeaf(): Leaf {
  return { ...EMPTY_DIGEST, upTo: null, isKnown: true, hasCut: false, isDivided: false };
}

/** Takes the hash `before` out of a sum, and adds the hash `after`. */
function replaceHash(sum: Digest, before: ObjectHash | null, after: ObjectHash | null): void {
  if (before !== null) add(sum, -1, -before.low, -before.high);
  if (after !== null) add(sum, 1, after.low, after.high);
}
