/**
 * The hash trees of a store: one for each partition that holds any keys. Every write updates the tree, and saves the
 * changed leaf (`saved_leaves.ts`). The store builds the leaves that it does not know from the stored records, one
 * slice of consecutive keys at a time. This is called a tree rebuild.
 *
 * The store reads a slice and adds it to the tree while it handles one message, so that no write comes in between. A
 * slice is small, so that clients do not wait long. Damaged records are left out, as if they did not exist. So if
 * another owner has the object, it finds the difference and sends the object.
 *
 * If the disk damages a record after the tree was built, the tree still contains the hash of the original record. So
 * whenever the store lists keys for another owner, it also corrects the tree. If the tree was wrong although no record
 * is damaged, some code has written a record without updating the tree. Such bugs are counted and shown in `status`.
 */

import { type Change, EngineError, type ScanOptions } from "../../storage/engine/engine.ts";
import { NOT_PREFETCHED } from "../../storage/engine/prefetch.ts";
import {
  type Cut,
  type Digest,
  EMPTY_DIGEST,
  encodeDigest,
  type HashedKey,
  isSameCut,
  isWithin,
  type KeySummary,
} from "../dynamo/merkle/digest.ts";
import { HashTree, LEAF_KEYS } from "../dynamo/merkle/hash_tree.ts";
import { encodeHash, objectHash } from "../dynamo/object/hash.ts";
import { equalBytes, toHex } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { LocalRecords } from "./local_records.ts";
import type { Records, Replacement } from "./records.ts";
import { encodeUnsaved, type SavedTree, seedOf } from "./saved_leaves.ts";
import { PAGE_ENTRIES, type PartitionEntry } from "../messages/store_protocol.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import { readIsDeleted } from "../dynamo/object/upkeep.ts";
import {
  type CutDigests,
  type Digests,
  type KeyRequest,
  NO_KEYS,
  type Objects,
  type PartitionRange,
  type TreeStatus,
} from "../messages/tree_protocol.ts";
import type { KeyPage } from "../dynamo/merkle/difference.ts";
import { ifExpected, throwIfBug } from "../../storage/util/expected.ts";

/** How many keys of a partition are read at a time to build its hash tree. `SLICE_BYTES` limits their size. */
const SLICE_ENTRIES = 256;
const SLICE_BYTES = 128 * 1024;
/** The assumed number of keys in a key range that the hash tree has not counted yet. */
const UNKNOWN_ENTRIES = 4 * LEAF_KEYS;
/**
 * Refused writes leave unsaved leaves, which are normally saved with the next write. Once this many have piled up, they
 * get a write of their own. Saving each one immediately would turn every refusal into a disk write.
 */
const MAX_UNSAVED = 8;
/** The approximate maximum number of record bytes that are read to answer one request for keys or objects. */
const PAGE_BYTES = 512 * 1024;
/** The maximum number of damaged records and blocks that the store remembers. */
const DAMAGED_PLACES = 1_024;

export interface TreesParts {
  /** The average number of keys in a leaf. Default: that of {@link HashTree}. */
  readonly leafKeys?: number | undefined;
  /** Limits the memory of all trees' leaves. Above it, leaves of the largest tree are merged. Default: no limit. */
  readonly maxBytes?: number | undefined;
  readonly records: Records;
  readonly local: LocalRecords;
  /** Asks the store to call {@link Trees.rebuildSlice} soon, which reads more keys into the unfinished hash trees. */
  wake(): void;
  /**
   * Called with scanned objects that may not be indexed yet. If it returns false, they are not added to the tree for
   * now.
   */
  onMet(partition: number, entries: readonly PartitionEntry[]): boolean;
  /** Called when a scan skips a damaged record or block for the first time. Other nodes will not get its keys. */
  readonly onLeftOut?: ((partition: number) => void) | undefined;
  /** Called when a tree is discarded or corrected, because its partition may have changed other than by writes. */
  onDoubt?(partition: number): void;
}

type Limits = Pick<ScanOptions, "limit" | "limitBytes" | "fillsPage">;

interface Slice {
  readonly keys: readonly (HashedKey & PartitionEntry)[];
  readonly isEnd: boolean;
  readonly isDamaged: boolean;
}

export class Trees {
  readonly #trees = new Map<number, HashTree>();
  /** The partitions whose hash trees are unfinished: some of their keys still have to be read from the engine. */
  readonly #dirty = new Set<number>();
  /** The partitions in which damaged records were skipped while the hash tree was built. */
  readonly #leftOut = new Set<number>();
  /** The damaged records and blocks that scans have skipped. */
  readonly #damaged = new Set<string>();
  /** The partitions that a salvage (a rewrite of damaged files) is about to change. */
  readonly #salvaged = new Set<number>();
  /** The partitions that still have local records of a discarded tree. Those must be dropped before the next write. */
  readonly #discarded = new Set<number>();
  /** See {@link SavedTree.dirtyMarks}. */
  readonly #dirtyMarks = new Map<number, readonly Change[]>();
  readonly #seed: number;
  /** The memory of all leaves. */
  #sizeBytes = 0;
  #wrong = 0;
  #lastKey: Uint8Array = new Uint8Array(0);
  #lastRecord: EncodedObject = this.#lastKey;
  #lastHash: KeySummary = { low: 0, high: 0 };

  constructor(readonly parts: TreesParts, saved: ReadonlyMap<number, SavedTree> = new Map()) {
    this.#seed = seedOf(parts.records.engine);
    for (const partition of parts.records.engine.partitions()) {
      const { tree = this.#begin(partition, false), dirtyMarks = [] } = saved.get(partition) ?? {};
      this.#trees.set(partition, tree);
      this.#sizeBytes += tree.sizeBytes;
      if (dirtyMarks.length > 0) this.#dirtyMarks.set(partition, dirtyMarks);
      if (!tree.isClean) this.#dirty.add(partition);
    }
    if (this.#dirty.size > 0 || this.#isTooLarge) parts.wake();
  }

  /**
   * Writes distinct keys of one partition, and updates its tree. The changed leaves are appended to the `local`
   * changes, and written in the same batch. Throws and rejects like an engine's `write`.
   */
  write(changes: readonly Replacement[], local: Change[] = []): Promise<void> {
    // Only a faulty peer sends a key this long. A leaf that ends at such a key could never be saved, and would block
    // all writes.
    if (this.parts.local.isDurable && changes.some(({ key }) => key.length >= LIMITS.storedKeyBytes)) {
      throw new RangeError("a key is too long to be saved in the hash tree");
    }
    const { partition } = changes[0]!;
    const tree = this.#of(partition);
    this.#dropDiscarded(partition);
    if (tree.unsavedLeaves.length + tree.removedCuts.length >= MAX_UNSAVED) {
      this.#saveLeftovers(partition, tree);
    }
    const { sizeBytes } = tree;
    for (const { key, before, record } of changes) this.#change(partition, tree, key, before, record);
    try {
      const durable = this.parts.local.write(changes, this.#addUnsaved(partition, tree, local));
      this.#onSaved(partition, tree);
      return durable;
    } catch (error) {
      for (const { key, before, record } of changes) this.#change(partition, tree, key, record, before);
      throw error;
    } finally {
      this.#onChanged(partition, tree, sizeBytes);
    }
  }

  #change(
    partition: number,
    tree: HashTree,
    key: Uint8Array,
    before: Replacement["before"],
    after: Replacement["before"],
  ): void {
    // If scans skipped damaged records, the tree may lack the old record's hash. So rescan the key's range.
    const mayLack = before !== null && this.#leftOut.has(partition);
    if (before === undefined || after === undefined || mayLack) tree.markDirty(key);
    else tree.change(key, before && this.#hashOf(key, before), after && this.#hashOf(key, after));
  }

  /**
   * Saves the leaves left unsaved by refused writes, so that they do not pile up. Throws if the engine refuses this
   * too.
   */
  #saveLeftovers(partition: number, tree: HashTree): void {
    const leaves = this.#addUnsaved(partition, tree, []).map((leaf) => ({ ...leaf, isThrottleExempt: true }));
    this.parts.local.write([], leaves).catch(() => {});
    this.#onSaved(partition, tree);
  }

  /** Saves the leaves that background work has changed. Returns false if the disk currently refuses the write. */
  #save(partition: number, tree: HashTree): boolean {
    const isSaved = this.#tryDropDiscarded(partition) &&
      this.parts.local.save(this.#addUnsaved(partition, tree, []));
    if (isSaved) this.#onSaved(partition, tree);
    return isSaved;
  }

  #addUnsaved(partition: number, tree: HashTree, local: Change[]): Change[] {
    if (!this.parts.local.isDurable) return local;
    // Save the leaves as unknown if damaged records were skipped or a salvage is running. After a restart, those
    // records may be readable again, and the salvage may or may not have completed.
    const isTrusted = !this.#leftOut.has(partition) && !this.#salvaged.has(partition);
    encodeUnsaved(partition, tree, this.#seed, isTrusted, local);
    const dirtyMarks = this.#dirtyMarks.get(partition);
    return dirtyMarks === undefined ? local : local.concat(dirtyMarks);
  }

  #onSaved(partition: number, tree: HashTree): void {
    tree.onSaved();
    this.#dirtyMarks.delete(partition);
  }

  #dropDiscarded(partition: number): void {
    if (!this.#discarded.has(partition)) return;
    this.parts.local.drop(partition);
    this.#discarded.delete(partition);
  }

  #tryDropDiscarded(partition: number): boolean {
    try {
      this.#dropDiscarded(partition);
      return true;
    } catch (error) {
      if (error instanceof EngineError) return false;
      throw error;
    }
  }

  /** Hashes a record. Caches the last hash: the next write to the key must remove that hash from the tree. */
  #hashOf(key: Uint8Array, record: EncodedObject): KeySummary {
    if (!equalBytes(record, this.#lastRecord) || !equalBytes(key, this.#lastKey)) {
      this.#lastHash = summaryOf(key, record);
      this.#lastRecord = record;
      this.#lastKey = key;
    }
    return this.#lastHash;
  }

  /** Discards the tree and the local records of a partition, and builds them again from all of its objects. */
  rebuild(partition: number): void {
    this.#sizeBytes -= this.#trees.get(partition)?.sizeBytes ?? 0;
    this.#leftOut.delete(partition);
    this.parts.onDoubt?.(partition);
    const tree = this.#begin(partition, false);
    this.#tryDropDiscarded(partition);
    if (this.parts.records.engine.count(partition) > 0) return this.#onChanged(partition, tree);
    this.#trees.delete(partition);
    this.#dirty.delete(partition);
  }

  /**
   * Discards the trees of these partitions before a salvage, which may lose objects or local records, or bring older
   * ones back. Resolves to true once the removal of the saved leaves is durable, and to false if the disk fails.
   */
  async beforeSalvage(partitions: readonly number[]): Promise<boolean> {
    const { engine, isClosed } = this.parts.records;
    if (isClosed) return false;
    for (const partition of partitions) {
      this.#salvaged.add(partition);
      this.rebuild(partition);
    }
    if (partitions.some((partition) => this.#discarded.has(partition))) return false;
    return await engine.sync().then(() => true, ifExpected(false));
  }

  afterSalvage(): void {
    for (const partition of this.#salvaged) this.rebuild(partition);
    this.#salvaged.clear();
  }

  /** Schedules a rescan of the key range that contains `key`, because the hash tree may be wrong for this key. */
  markDirty(partition: number, key: Uint8Array): void {
    const tree = this.#of(partition);
    tree.markDirty(key);
    this.#onChanged(partition, tree);
  }

  /** Reads some keys to build the trees. Returns `more` if other keys are left, and `failed` if the disk has failed. */
  rebuildSlice(): "more" | "done" | "failed" {
    const coarsened = this.#coarsen();
    if (coarsened !== "done") return coarsened;
    const [partition] = this.#dirty;
    if (partition === undefined) return "done";
    const tree = this.#trees.get(partition)!;
    const place = tree.nextToRebuild();
    let hasFailed = false;
    if (place !== null) {
      const limit = Math.min(SLICE_ENTRIES, (place.keys ?? SLICE_ENTRIES) + 1);
      const limits = { limit, limitBytes: SLICE_BYTES, fillsPage: true };
      // Skip validating the records only if all leaves are already known, because a slice may extend into the next
      // leaf.
      const slice = this.#read(partition, place.after, limits, tree.digest() !== null);
      hasFailed = slice === null || !this.#learn(partition, place.after, slice);
    }
    // Move an unfinished partition to the back of the queue, so that a large or unreadable one cannot starve the
    // others.
    this.#dirty.delete(partition);
    if (!this.#of(partition).isClean) this.#dirty.add(partition);
    if (hasFailed) return "failed";
    return this.#dirty.size > 0 || this.#isTooLarge ? "more" : "done";
  }

  get #isTooLarge(): boolean {
    return this.#sizeBytes > (this.parts.maxBytes ?? Infinity);
  }

  /** Merges some leaves of the largest tree if the trees exceed their memory limit. Does not read the disk. */
  #coarsen(): "more" | "done" | "failed" {
    if (!this.#isTooLarge) return "done";
    const [partition, tree] = this.#trees.entries().reduce((a, b) => b[1].sizeBytes > a[1].sizeBytes ? b : a);
    if (!this.#save(partition, tree)) return "failed";
    const { sizeBytes } = tree;
    tree.coarsen(SLICE_ENTRIES);
    this.#save(partition, tree);
    this.#onChanged(partition, tree, sizeBytes);
    return tree.sizeBytes < sizeBytes ? "more" : "done";
  }

  /** The digest of a whole partition; null while it is not known. */
  root(partition: number): Uint8Array | null {
    const tree = this.#trees.get(partition);
    return tree === undefined ? EMPTY : encoded(tree.digest());
  }

  chunks({ partition, after, upTo }: PartitionRange, limit: number): CutDigests {
    const { cuts, digests } = this.#of(partition).chunks(after, upTo, limit);
    return { ok: true, cuts, digests: digests.map(encoded) };
  }

  digests(partition: number, cuts: readonly Cut[]): Digests {
    return { ok: true, digests: this.#of(partition).digests(cuts).map(encoded) };
  }

  keys(request: KeyRequest, gcRound = 0): KeyPage {
    const { partition, after, upTo, limit: maxKeys = PAGE_ENTRIES, withObjects } = request;
    const tree = this.#of(partition);
    const expected = tree.chunks(after, upTo, 1).digests[0]?.keys ?? UNKNOWN_ENTRIES;
    const limit = Math.min(PAGE_ENTRIES, maxKeys, expected + 1);
    const slice = this.#read(partition, after, {
      limit,
      limitBytes: request.chunkBytes ?? PAGE_BYTES,
      fillsPage: true,
    });
    if (slice === null) return NO_KEYS;
    this.#learn(partition, after, slice);
    const { isDamaged, isEnd } = slice;
    const inside = slice.keys.filter(({ key }) => isWithin(key, upTo));
    const isAll = isEnd || inside.length < slice.keys.length || inside.length === 0 ||
      isSameCut(inside.at(-1)!.key, upTo);
    // End a full page of keys at a leaf boundary of the hash tree, so that no leaf is split across two pages.
    const end = isAll || maxKeys < PAGE_ENTRIES ? -1 : inside.findLastIndex(({ key }) => tree.hasEnd(key));
    const keys = (end < 0 ? inside : inside.slice(0, end + 1))
      .map(({ key, hash, object }) => ({ key, hash: encodeHash(hash), ...withObjects && { object } }));
    return {
      ok: true,
      keys,
      next: isAll ? null : keys.at(-1)!.key,
      isDamaged,
      ...withObjects && { gcRound },
    };
  }

  /**
   * Reads objects, and skips absent and damaged ones. Stops before an unreadable key, and fails if that is the first,
   * which then counts as `done`.
   */
  objects(partition: number, keys: readonly Uint8Array[], gcRound: number, maxBytes = PAGE_BYTES): Objects {
    const { records } = this.parts;
    records.require(partition, keys, maxBytes);
    const entries: PartitionEntry[] = [];
    let sizeBytes = 0;
    let done = 0;
    for (; done < keys.length && sizeBytes < maxBytes; done++) {
      const key = keys[done]!;
      const object = records.read(partition, key);
      if (typeof object === "string") return { ok: done > 0, entries, done: Math.max(done, 1), gcRound };
      if (object === null || records.decode(object) === null) continue;
      entries.push({ key, object });
      sizeBytes += object.length;
    }
    return { ok: true, entries, done, gcRound };
  }

  /** The number of distinct damaged records and blocks that scans have found. */
  get damagedPlaces(): number {
    return this.#damaged.size;
  }

  /** The number of deleted keys in all trees. It is exact if all leaves are known. */
  get tombstones(): number {
    return this.#trees.values().reduce((sum, tree) => sum + tree.tombstones, 0);
  }

  /** Whether a partition is known to have no keys, not even deleted ones. */
  isEmpty(partition: number): boolean {
    const tree = this.#trees.get(partition);
    return tree === undefined || tree.digest()?.keys === 0;
  }

  /** The number of keys in a partition that are not deleted; null while it is not known. */
  countLive(partition: number): number | null {
    const tree = this.#trees.get(partition);
    if (tree === undefined) return 0;
    const digest = tree.digest();
    return digest && digest.keys - tree.tombstones;
  }

  /** See {@link HashTree.estimateLive}. */
  estimateLive(partition: number, after: Cut, upTo: Cut): number | null {
    return this.#trees.get(partition)?.estimateLive(after, upTo) ?? null;
  }

  describe(): TreeStatus {
    const { engine, isClosed } = this.parts.records;
    let [leaves, unknown, unreadKeys] = [0, 0, 0];
    for (const [partition, tree] of this.#trees) {
      leaves += tree.leaves;
      if (tree.isClean || tree.digest() !== null) continue;
      unknown++;
      if (!isClosed) unreadKeys += Math.max(0, engine.count(partition) - tree.countKnownKeys());
    }
    return { unknown, unreadKeys, leaves, wrong: this.#wrong };
  }

  #of(partition: number): HashTree {
    return this.#trees.get(partition) ?? this.#begin(partition, true);
  }

  /** Creates a new tree for a partition, and schedules the removal of any leaves saved for the old one. */
  #begin(partition: number, isEmpty: boolean): HashTree {
    const tree = new HashTree(isEmpty, this.parts.leafKeys);
    this.#trees.set(partition, tree);
    this.#discarded.add(partition);
    return tree;
  }

  /** Schedules the work that a changed tree needs. `oldBytes` is its memory before the change. */
  #onChanged(partition: number, tree: HashTree, oldBytes = tree.sizeBytes): void {
    this.#sizeBytes += tree.sizeBytes - oldBytes;
    if (tree.sizeBytes > oldBytes && this.#isTooLarge) this.parts.wake();
    if (tree.isClean || this.#dirty.has(partition)) return;
    this.#dirty.add(partition);
    this.parts.wake();
  }

  /** Updates a tree with the keys scanned after the position `after`. Returns false if the disk refuses writes. */
  #learn(partition: number, after: Cut, { keys, isEnd, isDamaged }: Slice): boolean {
    if (isDamaged) this.#leftOut.add(partition);
    const tree = this.#of(partition);
    // Once a leaf is known, its objects are not scanned again. So their other index records must be saved before the
    // leaf.
    const isNew = this.#leftOut.has(partition) || (!tree.isClean && tree.digest() === null);
    if (!this.#save(partition, tree)) return false;
    if (isNew && !this.parts.onMet(partition, keys)) return false;
    const { sizeBytes } = tree;
    const wrong = tree.learn(after, keys, isEnd);
    if (wrong > 0 || isDamaged) this.parts.onDoubt?.(partition);
    if (wrong > 0 && !isNew) this.parts.onMet(partition, keys);
    this.#save(partition, tree);
    this.#onChanged(partition, tree, sizeBytes);
    if (wrong === 0 || this.#leftOut.has(partition)) return true;
    this.#wrong++;
    const message = "a hash tree did not match its partition, and was corrected";
    this.parts.records.log.error(message, { partition });
    return true;
  }

  /**
   * Reads and hashes a batch of records; null on failure. With `isMet`, the records are not checked for
   * damage, because the tree already covers them.
   */
  #read(partition: number, after: Cut, limits: Limits, isMet = false): Slice | null {
    const { records } = this.parts;
    if (records.isClosed) return null;
    let isDamaged = false;
    const skip = (place: string) => {
      isDamaged = true;
      if (!this.#damaged.has(`${partition} ${place}`)) this.parts.onLeftOut?.(partition);
      if (this.#damaged.size < DAMAGED_PLACES) this.#damaged.add(`${partition} ${place}`);
    };
    const onDamaged = (error: EngineError) => {
      skip(error.message);
      records.unreadable(`damaged data of partition ${partition} is left out of its hash tree`, error);
    };
    try {
      const page = records.scan({ partition, ...(after && { after }), ...limits, onDamaged });
      const keys: (HashedKey & PartitionEntry)[] = [];
      for (const { key, record } of page.entries) {
        if (isMet || records.decode(record) !== null) {
          keys.push({ key, hash: summaryOf(key, record), object: record });
        } else skip(toHex(key));
      }
      const last = page.entries.at(-1);
      if (!page.done && keys.length === 0 && last !== undefined) {
        // All records of this page are damaged: continue after them.
        const rest = this.#read(partition, last.key, limits, isMet);
        return rest && { ...rest, isDamaged: true };
      }
      return { keys, isEnd: page.done, isDamaged };
    } catch (error) {
      if (error === NOT_PREFETCHED) throw error;
      throwIfBug(error);
      const fields = { partition, error: String(error) };
      if (!records.isClosed) records.log.warn("a hash tree cannot be built now", fields);
      return null;
    }
  }
}

const EMPTY = encodeDigest(EMPTY_DIGEST);

function summaryOf(key: Uint8Array, record: EncodedObject): KeySummary {
  const { low, high } = objectHash(key, record);
  return { low, high, isDeleted: readIsDeleted(record) };
}

function encoded(digest: Digest | null): Uint8Array | null {
  return digest && encodeDigest(digest);
}
