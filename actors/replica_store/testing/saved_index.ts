/**
 * Opens the index of a store without a node, and checks its local records against the objects.
 *
 * @module
 */

import { type Engine, EngineError, type Entry } from "../../../storage/engine/engine.ts";
import { LOCAL, localPartition } from "../../../storage/engine/local.ts";
import { toHex, u64At } from "../../../storage/util/bytes.ts";
import { digestOf, isSameDigest, isWithin } from "../../dynamo/merkle/digest.ts";
import { decodeObject } from "../../dynamo/object/codec.ts";
import { expiresAt } from "../../dynamo/object/conflicts.ts";
import { objectHash } from "../../dynamo/object/hash.ts";
import { isDeleted } from "../../dynamo/object/pruning.ts";
import { fake } from "../../runtime/testing/fake.ts";
import { Records } from "../records.ts";
import { loadTrees, type SavedTree } from "../saved_leaves.ts";
import { type IndexOptions, UpkeepIndex } from "../upkeep_index.ts";

/** Returns an index whose tree rebuild runs only when the caller asks for it. */
export function indexOver(
  engine: Engine,
  options: IndexOptions = {},
  saved: ReadonlyMap<number, SavedTree> = new Map(),
): UpkeepIndex {
  const { clock, log } = fake().environment;
  const records = new Records(engine, log, clock, { write: (changes) => index.write(changes) });
  const index: UpkeepIndex = new UpkeepIndex(options, records, { after: () => ({ cancel() {} }) }, saved);
  return index;
}

/** Like {@link indexOver}, with the saved trees of an engine. */
export async function openIndex(engine: Engine, options: IndexOptions = {}): Promise<UpkeepIndex> {
  return indexOver(engine, options, await loadTrees(engine));
}

/**
 * Describes each known leaf on the disk that lacks the digest of the records in its range, or one of whose deleted or
 * expiring keys is in no time index. Skips partitions that cannot be read. Nothing may write meanwhile.
 */
export async function findStaleLeaves(engine: Engine): Promise<string[]> {
  const found: string[] = [];
  for (const [partition, saved] of await loadTrees(engine)) {
    try {
      found.push(
        ...(checkTree(engine, partition, saved)).map((what) => `partition ${partition}: ${what}`),
      );
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
    }
  }
  return found;
}

function checkTree(engine: Engine, partition: number, { tree }: SavedTree): string[] {
  const entries = readAll(engine, partition);
  const removable = new Set(
    (readAll(engine, localPartition(partition, LOCAL.removable))).map(({ key }) => toHex(key.subarray(8))),
  );
  const expiring = new Set(
    (readAll(engine, localPartition(partition, LOCAL.expiring)))
      .map(({ key }) => `${u64At(key, 0)} ${toHex(key.subarray(8))}`),
  );
  const { cuts, digests } = tree.chunks(null, null, tree.leaves);
  const found: string[] = [];
  let tombstones = 0;
  for (const [leaf, digest] of digests.entries()) {
    const end = entries.findIndex(({ key }) => !isWithin(key, cuts[leaf + 1]!));
    const inside = entries.splice(0, end < 0 ? entries.length : end);
    if (digest === null) continue;
    const hashed = inside.map(({ key, record }) => ({ key, hash: objectHash(key, record) }));
    if (!isSameDigest(digest, digestOf(hashed))) return [`leaf ${leaf} has another digest than its records`];
    for (const { key, record } of inside) {
      const object = decodeObject(record);
      const atMs = expiresAt(object);
      if (isDeleted(object)) tombstones++;
      if (isDeleted(object) && !removable.has(toHex(key))) {
        found.push(`the tombstone ${toHex(key)} is not listed`);
      }
      if (atMs < Infinity && !expiring.has(`${atMs} ${toHex(key)}`)) {
        found.push(`${toHex(key)} never expires`);
      }
    }
  }
  if (tree.digest() !== null && tombstones !== tree.tombstones) found.push("the tombstones are miscounted");
  return found;
}

function readAll(engine: Engine, partition: number): Entry[] {
  const entries: Entry[] = [];
  for (;;) {
    const after = entries.at(-1)?.key;
    const page = engine.scan({ partition, ...after && { after }, limit: 1_000, limitBytes: 1 << 20 });
    entries.push(...page.entries);
    if (page.done) return entries;
  }
}
