/**
 * Saves and loads the leaves of hash trees as local (unreplicated) records. `storage/FORMAT.md`, "Local records", has
 * the layout.
 *
 * After a restart, a saved leaf either matches the objects in its key range exactly, or is treated as unknown and
 * rebuilt:
 * - Each write of an object also writes its leaf, so a crash keeps both or neither.
 * - A power failure may destroy one write but keep later ones. The engine then removes the affected leaves, and writes
 *   dirty marks that force a rescan (`storage/lsm/gap.ts`).
 * - A leaf has a checksum of the key after which it begins. So it is unknown if the leaf before it is missing.
 * - That checksum also covers the store's id, which changes if opening the store reveals lost data.
 */

import { type Change, type Engine, EngineError, type Entry } from "../../storage/engine/engine.ts";
import { withPrefetch } from "../../storage/engine/prefetch.ts";
import { DIRTY_MARK, LOCAL, localPartition } from "../../storage/engine/local.ts";
import { encodeUtf8, putBytes, putU32, u32At } from "../../storage/util/bytes.ts";
import { murmur3 } from "../../storage/util/murmur3.ts";
import { Slab } from "../../storage/util/slab.ts";
import { type Cut, decodeDigest } from "../dynamo/merkle/digest.ts";
import { HashTree, type Leaf } from "../dynamo/merkle/hash_tree.ts";

/** A leaf is saved under `INNER` followed by its upper bound. A partition's last leaf has no bound, and uses `LAST`. */
const INNER = 1;
const LAST = Uint8Array.of(2);
/** The positions of the fields in a record. The digest comes first. */
const [TOMBSTONES_AT, START_AT, FLAGS_AT, LEAF_BITS_AT, GREATEST_AT] = [12, 16, 20, 21, 22];
const [KNOWN, HAS_CUT, NEEDS_SPLIT] = [1, 2, 4];
const PAGE = { limit: 4_096, limitBytes: 512 * 1024 };
/** How many trees are loaded concurrently at startup, to hide the latency of a slow disk. */
const TREES_AT_ONCE = 16;
const NOTHING = new Uint8Array(0);

const slab = new Slab(64 * 1024, 4_096);

export interface SavedTree {
  readonly tree: HashTree;
  /**
   * The changes that delete the dirty marks (requests for a rescan) which were applied to the tree when it was loaded.
   * Write them together with the tree's next changes.
   */
  readonly dirtyMarks: readonly Change[];
}

/** Returns the seed for the checksums of an engine's leaves, derived from its store id. */
export function seedOf({ storeId }: Pick<Engine, "storeId">): number {
  return murmur3(encodeUtf8(storeId ?? ""));
}

/** Appends the records of a tree's unsaved leaves to `into`. Unless `isTrusted`, they are saved as unknown. */
export function encodeUnsaved(
  of: number,
  tree: HashTree,
  seed: number,
  isTrusted: boolean,
  into: Change[],
): void {
  const partition = localPartition(of, LOCAL.leaves);
  for (const cut of tree.removedCuts) into.push({ partition, key: keyOf(cut), record: null });
  for (const leaf of tree.unsavedLeaves) {
    const { after, upTo, keys, low, high, isKnown } = leaf;
    const record = slab.take(GREATEST_AT + (upTo === null ? tree.greatest.length : 0));
    putU32(record, putU32(record, putU32(record, 0, keys), low), high);
    putU32(record, TOMBSTONES_AT, leaf.tombstones);
    putU32(record, START_AT, murmur3(after ?? NOTHING, seed));
    record[FLAGS_AT] = (isKnown && isTrusted ? KNOWN : 0) | (leaf.hasCut ? HAS_CUT : 0) |
      (leaf.needsSplit ? NEEDS_SPLIT : 0);
    record[LEAF_BITS_AT] = 31 - Math.clz32(tree.leafKeys);
    if (upTo === null) putBytes(record, GREATEST_AT, tree.greatest);
    // An empty partition is never dropped, so delete its only leaf record instead of leaving it on disk.
    const isEmpty = tree.leaves === 1 && keys === 0;
    into.push({ partition, key: keyOf(upTo), record: isEmpty ? null : record });
  }
}

/**
 * Loads the saved trees, except those that are unreadable or have no valid leaf. Nothing may write to the engine until
 * this resolves.
 */
export async function loadTrees(engine: Engine): Promise<Map<number, SavedTree>> {
  const trees = new Map<number, SavedTree>();
  if (engine.localRecords === undefined) return trees;
  const seed = seedOf(engine);
  const left = engine.partitions().values();
  await Promise.all(Array.from({ length: TREES_AT_ONCE }, async () => {
    for (const partition of left) {
      const local = localPartition(partition, LOCAL.leaves);
      try {
        const saved = decodeTree(local, await readAll(engine, local), seed);
        if (saved !== null) trees.set(partition, saved);
      } catch (error) {
        if (!(error instanceof EngineError)) throw error;
      }
    }
  }));
  return trees;
}

async function readAll(engine: Engine, partition: number): Promise<Entry[]> {
  const entries: Entry[] = [];
  for (;;) {
    const after = entries.at(-1)?.key;
    const page = await withPrefetch((prefetch) =>
      engine.scan({ partition, ...after && { after }, ...PAGE, prefetch })
    );
    entries.push(...page.entries);
    if (page.done) return entries;
  }
}

function decodeTree(partition: number, entries: readonly Entry[], seed: number): SavedTree | null {
  const leaves: Leaf[] = [];
  const dirtyMarks: Change[] = [];
  let greatest: Uint8Array = NOTHING;
  let leafBits = 0;
  for (const { key, record } of entries) {
    if (key[0] === DIRTY_MARK) {
      dirtyMarks.push({ partition, key, record: null });
      continue;
    }
    const after = leaves.at(-1)?.upTo ?? null;
    const { keys, low, high } = decodeDigest(record);
    const flags = u32At(record, START_AT) === murmur3(after ?? NOTHING, seed) ? record[FLAGS_AT]! : 0;
    leaves.push({
      after,
      upTo: key[0] === INNER ? key.slice(1) : null,
      keys,
      low,
      high,
      tombstones: u32At(record, TOMBSTONES_AT),
      isKnown: (flags & KNOWN) !== 0,
      hasCut: (flags & HAS_CUT) !== 0,
      needsSplit: (flags & NEEDS_SPLIT) !== 0,
    });
    leafBits = Math.max(leafBits, record[LEAF_BITS_AT]!);
    greatest = record.subarray(GREATEST_AT);
  }
  if (!leaves.some(({ isKnown }) => isKnown)) return null;
  const tree = new HashTree(false, 2 ** leafBits);
  tree.restore(leaves, greatest);
  for (const { key } of dirtyMarks) tree.markDirty(key.subarray(1));
  return { tree, dirtyMarks };
}

function keyOf(upTo: Cut): Uint8Array {
  if (upTo === null) return LAST;
  const key = slab.take(1 + upTo.length);
  key[0] = INNER;
  putBytes(key, 1, upTo);
  return key;
}
