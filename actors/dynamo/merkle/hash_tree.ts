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
 * The tree is built from the stored data by a tree rebuild, page by page, while writes continue.
 * {@link HashTree.nextToRebuild} says where to read next, and {@link HashTree.learn} takes the keys that were read.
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
 * A leaf needs about 300 bytes of memory. If that is too much, {@link HashTree.coarsen} doubles the number by which the
 * hash of a cut must be divisible. The remaining cuts are cuts of a finer tree, too, so the two can still be compared.
 *
 * The tree notes which leaves have changed, so that its store can save them.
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
  type KeySummary,
} from "./digest.ts";

/** Average number of keys in a leaf when the tree has just been built: a power of two. */
export const LEAF_KEYS = 32;
/** A leaf is split when it reaches this multiple of the average, provided that one of its keys qualifies as a cut. */
const MAX_TIMES = 8;
const MAX_KEYS = MAX_TIMES * LEAF_KEYS;
/**
 * The upper limit for the average number of keys per leaf. {@link HashTree.coarsen} stops doubling the average here.
 */
const MAX_LEAF_KEYS = 2 ** 24;
/** The estimated memory size of a leaf, excluding the bytes of its last key. */
export const LEAF_BYTES = 300;
const CUT_SEED = 0x27d4_eb2f;

/** Whether this key qualifies as a leaf boundary. Only the key's hash decides, so all replicas agree. */
export function isCut(key: Uint8Array, leafKeys: number = LEAF_KEYS): boolean {
  return (murmur3(key, CUT_SEED) & (leafKeys - 1)) === 0;
}

/** A range of keys. It begins where the previous leaf ends. */
export interface Leaf {
  /** The last key of the previous leaf. Null if the leaf begins with the partition. */
  after: Cut;
  /** The last key of the leaf. Null if the leaf ends with the partition. */
  upTo: Cut;
  keys: number;
  low: number;
  high: number;
  /** The number of deleted keys in the leaf. */
  tombstones: number;
  isKnown: boolean;
  /** Whether the leaf may contain a key that qualifies as a boundary ({@link isCut}), so that it can be split there. */
  hasCut: boolean;
  /** Whether the leaf has become too large, and must be divided when its keys are read from the store again. */
  needsSplit: boolean;
}

export class HashTree {
  /** The leaves that have changed since {@link HashTree.onSaved}. A leaf may occur several times. */
  unsavedLeaves: Leaf[] = [];
  /**
   * The end keys of the leaves that were removed since the last save. A leaf in `unsavedLeaves` may have the same end
   * key as a removed leaf.
   */
  readonly removedCuts: Cut[] = [];
  /** The estimated memory size of all leaves except the last one. */
  sizeBytes = 0;
  /** The number of deleted keys. It is exact only if the digests of all leaves are known. */
  tombstones = 0;
  #leaves: Leaf[];
  /** The number of leaves whose keys must still be read from the store, to learn their digest or to divide them. */
  #dirtyLeaves: number;
  /** A copy of the greatest key that was ever added to the tree. The buffer is reused when a greater key arrives. */
  #greatest = new Uint8Array(0);
  /**
   * The cached sum of all leaf digests; null if it must be recomputed. Cached because anti-entropy reads the root of
   * every tree in each round.
   */
  #root: Digest | null = null;

  /** Creates the tree of a partition. Unless `isEmpty` is true, the tree must first learn all the stored keys. */
  constructor(
    isEmpty: boolean,
    public leafKeys: number = LEAF_KEYS,
    readonly maxKeys: number = MAX_KEYS,
  ) {
    this.#leaves = [{ ...newLeaf(), isKnown: isEmpty }];
    this.#dirtyLeaves = isEmpty ? 0 : 1;
  }

  /**
   * Initialises a new tree from its saved leaves. The final leaf, which extends to the end of the partition, may be
   * missing from `leaves`. `greatest` is an upper bound for the keys in that leaf.
   */
  restore(leaves: readonly Leaf[], greatest: Uint8Array): void {
    this.#leaves = leaves.at(-1)?.upTo === null ? [...leaves] : [...leaves, { ...newLeaf(), isKnown: false }];
    this.#dirtyLeaves = 0;
    for (const leaf of this.#leaves) this.#count(leaf, 1);
    this.#raise(greatest);
    this.#raise(this.#leaves.at(-2)?.upTo ?? greatest);
  }

  onSaved(): void {
    this.unsavedLeaves = [];
    if (this.removedCuts.length > 0) this.removedCuts.length = 0;
  }

  /**
   * An upper bound for the keys in all leaves with a known digest. The next update of the tree may overwrite the
   * returned buffer.
   */
  get greatest(): Uint8Array {
    return this.#greatest;
  }

  countKnownKeys(): number {
    return this.#leaves.reduce((sum, { isKnown, keys }) => sum + (isKnown ? keys : 0), 0);
  }

  /**
   * Estimates how many keys of a range are not deleted; null if one of its leaves is not known. The range usually
   * begins inside a leaf, so only half of its first leaf counts.
   */
  estimateLive(after: Cut, upTo: Cut): number | null {
    const end = upTo === null ? this.#leaves.length : this.#indexOf(upTo) + 1;
    const leaves = this.#leaves.slice(after === null ? 0 : this.#indexOf(after), end);
    if (!leaves.every(({ isKnown }) => isKnown)) return null;
    const live = leaves.map(({ keys, tombstones }) => keys - tombstones);
    return Math.round(live.reduce((sum, keys) => sum + keys, 0) - (live[0] ?? 0) / 2);
  }

  /**
   * Saves memory by merging up to `limit` leaves with their neighbours. Only leaves with known digests are merged.
   * Doubles `leafKeys` until a merge is possible.
   */
  coarsen(limit: number): void {
    const leaves = this.#leaves;
    const mayJoin = (index: number) => leaves[index]!.isKnown && leaves[index + 1]?.isKnown === true;
    if (!leaves.some((_, index) => mayJoin(index))) return;
    for (const before = leaves.length;; this.leafKeys *= 2) {
      for (let index = before - 2; index >= 0 && before - leaves.length < limit; index--) {
        if (mayJoin(index) && !isCut(leaves[index]!.upTo!, this.leafKeys)) this.#joinNext(index);
      }
      if (leaves.length < before || this.leafKeys >= MAX_LEAF_KEYS) return;
    }
  }

  get leaves(): number {
    return this.#leaves.length;
  }

  /** Whether the tree is complete: the digests of all leaves are known, and no leaf must be divided. */
  get isClean(): boolean {
    return this.#dirtyLeaves === 0;
  }

  /** Called when the object of a key has changed. `before` and `after` are its hashes; null if there is none. */
  change(key: Uint8Array, before: KeySummary | null, after: KeySummary | null): void {
    const isGreatest = before === null && this.#raise(key);
    const index = isGreatest ? this.#leaves.length - 1 : this.#indexOf(key);
    // Save the leaf even if its digest is unknown, because a power failure may lose the earlier write that marked it as
    // unknown.
    const leaf = this.#touch(index);
    if (!leaf.isKnown) return;
    const deleted = (after?.isDeleted ? 1 : 0) - (before?.isDeleted ? 1 : 0);
    leaf.tombstones += deleted;
    this.tombstones += deleted;
    replaceHash(leaf, before, after);
    if (this.#root !== null) replaceHash(this.#root, before, after);
    if ((before === null) === (after === null)) return;
    if (isCut(key, this.leafKeys)) {
      const isEnd = isSameCut(leaf.upTo, key);
      if (isEnd && after === null) return this.#joinNext(index);
      if (isGreatest) {
        leaf.upTo = key.slice();
        this.sizeBytes += sizeOf(leaf);
        this.#leaves.push(newLeaf());
        this.#touch(index + 1);
      } else if (!isEnd && after !== null) leaf.hasCut = true;
    }
    if (this.#isOverdueForSplit(leaf)) this.#set(leaf, true, true);
  }

  /** Updates the greatest key seen so far. Returns true if `key` is the new greatest key. */
  #raise(key: Uint8Array): boolean {
    if (compareBytes(key, this.#greatest) <= 0) return false;
    if (key.length !== this.#greatest.length) this.#greatest = new Uint8Array(key.length);
    putBytes(this.#greatest, 0, key);
    return true;
  }

  /** Marks the leaf that contains this key as unknown, because its digest may be wrong. Its keys must be read again. */
  markDirty(key: Uint8Array): void {
    this.#root = null;
    this.#set(this.#touch(this.#indexOf(key)), false, false);
  }

  /**
   * Finds the first leaf whose keys must be read from the store, to compute its digest or to split it. Returns the key
   * after which the leaf begins, and the leaf's key count (null if unknown). Returns null if there is no such leaf.
   */
  nextToRebuild(): { readonly after: Cut; readonly keys: number | null } | null {
    if (this.#dirtyLeaves === 0) return null;
    const index = this.#leaves.findIndex(({ isKnown, needsSplit }) => !isKnown || needsSplit);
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
      const isWhole = end >= 0 || isEnd || (rest.length > 0 && isSameCut(rest.at(-1)!.key, leaf.upTo));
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
    for (const { tombstones } of leaves) rest.tombstones = Math.max(0, rest.tombstones - tombstones);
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

  #isOverdueForSplit({ hasCut, keys }: Leaf): boolean {
    return hasCut && keys >= (this.leafKeys > LEAF_KEYS ? MAX_TIMES * this.leafKeys : this.maxKeys);
  }

  /** Notes that the leaf at `index` must be saved, and returns it. */
  #touch(index: number): Leaf {
    const leaf = this.#leaves[index]!;
    leaf.after = index === 0 ? null : this.#leaves[index - 1]!.upTo;
    if (this.unsavedLeaves.at(-1) !== leaf) this.unsavedLeaves.push(leaf);
    return leaf;
  }

  /** Adds a leaf to the totals of the tree if `by` is 1, and subtracts it if `by` is -1. */
  #count(leaf: Leaf, by: number): void {
    if (!leaf.isKnown || leaf.needsSplit) this.#dirtyLeaves += by;
    this.sizeBytes += by * sizeOf(leaf);
    this.tombstones += by * leaf.tombstones;
  }

  /** Replaces the leaf at `index` with the leaves in `chunks`, and updates the tree's totals. */
  #splice(index: number, chunks: readonly Leaf[]): void {
    const old = this.#leaves.splice(index, 1, ...chunks)[0]!;
    this.#count(old, -1);
    this.unsavedLeaves = this.unsavedLeaves.filter((leaf) => leaf !== old);
    this.removedCuts.push(old.upTo);
    for (let i = 0; i < chunks.length; i++) this.#count(this.#touch(index + i), 1);
  }

  #set(leaf: Leaf, isKnown: boolean, needsSplit: boolean): void {
    this.#dirtyLeaves += Number(!isKnown || needsSplit) - Number(!leaf.isKnown || leaf.needsSplit);
    leaf.isKnown = isKnown;
    leaf.needsSplit = needsSplit;
  }

  /** Joins a leaf with the next one, because its last key was removed or does not qualify as a cut. */
  #joinNext(index: number): void {
    const leaf = this.#leaves[index]!;
    const next = this.#leaves[index + 1]!;
    const isKnown = leaf.isKnown && next.isKnown;
    add(next, leaf.keys, leaf.low, leaf.high);
    next.hasCut ||= leaf.hasCut;
    const needsSplit = isKnown && (leaf.needsSplit || next.needsSplit || this.#isOverdueForSplit(next));
    this.#set(next, isKnown, needsSplit);
    next.tombstones += leaf.tombstones;
    this.tombstones += leaf.tombstones;
    this.#splice(index, []);
    this.#touch(index);
  }

  /** Replaces the leaf at `index` by `chunks`. If `isOpen`, the last chunk is joined with the leaf that follows it. */
  #replace(index: number, chunks: readonly Leaf[], isOpen = false): void {
    const old = this.#leaves[index]!;
    // Keep a leaf that has not changed. A transfer reads whole partitions, and must not cause all their leaves to be
    // saved again.
    const isConfirmed = chunks.length === 1 && old.isKnown && !old.needsSplit &&
      isSameDigest(old, chunks[0]!);
    if (!isConfirmed) this.#splice(index, chunks);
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
    if (hash.isDeleted) leaf.tombstones++;
    if (!isCut(key, leafKeys)) continue;
    leaf.upTo = key.slice();
    leaves.push(newLeaf());
  }
  return leaves;
}

function newLeaf(): Leaf {
  return {
    after: null,
    upTo: null,
    keys: 0,
    low: 0,
    high: 0,
    tombstones: 0,
    isKnown: true,
    hasCut: false,
    needsSplit: false,
  };
}

function sizeOf({ upTo }: Leaf): number {
  return upTo === null ? 0 : LEAF_BYTES + upTo.length;
}

/** Subtracts the hash `before` from a digest, and adds the hash `after`. */
function replaceHash(sum: Digest, before: ObjectHash | null, after: ObjectHash | null): void {
  if (before !== null) add(sum, -1, -before.low, -before.high);
  if (after !== null) add(sum, 1, after.low, after.high);
}
