/** Makes the records that a `set` of each document would leave in a store: objects, leaves and times of expiry. */

import { HashTree, LEAF_BYTES, LEAF_KEYS } from "../../../actors/dynamo/merkle/hash_tree.ts";
import { objectHash } from "../../../actors/dynamo/object/hash.ts";
import { defaultMemoryBytes, divideMemory } from "../../../actors/node/memory.ts";
import { encodeItem } from "../../../actors/replica_store/time_index.ts";
import { encodeUnsaved, seedOf } from "../../../actors/replica_store/saved_leaves.ts";
import type { Change } from "../../../storage/engine/engine.ts";
import { LOCAL, localPartition } from "../../../storage/engine/local.ts";
import { encodeObject } from "../../../actors/dynamo/object/codec.ts";
import { STORE_PREFIX } from "../../../actors/dynamo/object/ids.ts";
import * as layout from "../../../actors/dynamo/object/layout.ts";
import { putU32, putU64 } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { OFFSETS, scramble, valueOffset } from "../dataset.ts";
import { type DataPlan, expiryOf, KEY_BYTES, putKey, VALUE_BYTES } from "./documents.ts";

/** A record of a store. Its bytes are valid only until the next record is made. */
export interface FillRecord {
  readonly partition: number;
  readonly key: Uint8Array;
  readonly record: Uint8Array;
}

/** The parts of a new hash tree that are saved, as plain data that can be written to a file. */
export type TreeLeaves = Pick<HashTree, "unsavedLeaves" | "removedCuts" | "greatest" | "leafKeys" | "leaves">;

/** The share of their memory that the trees may fill. The rest allows for chance, so that no node coarsens a tree. */
const TREES_FULLNESS = 0.98;
/** Where the sibling begins in an object with one writer. */
const SIBLING_AT = layout.OBJECT_BYTES + layout.VECTOR_ENTRY_BYTES;
const WRITTEN_MS = Date.UTC(2024, 0);

function template(more: { readonly expiresMs?: number }): Uint8Array {
  const dot = { writerId: STORE_PREFIX.padEnd(2 * layout.ID_BYTES, "1"), counter: 1 };
  const requestId = "1".repeat(2 * layout.ID_BYTES);
  const value = new Uint8Array(VALUE_BYTES);
  const sibling = { dot, requestId, tombstone: false, value, crc32c: 0, wallMs: 0, ...more };
  return encodeObject({ vector: [dot], siblings: [{ ...sibling, isOverwrite: true }] }).slice();
}

/** Changes the fields of an encoded object in place, which is several times as fast as encoding each one. */
export class RecordMaker {
  readonly #key = new Uint8Array(KEY_BYTES);
  readonly #lasting = template({});
  readonly #expiring = template({ expiresMs: 1 });
  /** The checksums of the values by their offsets; 0 until one is needed. */
  readonly #checksums = new Uint32Array(OFFSETS);

  /** @param text the values are slices of it */
  constructor(readonly data: DataPlan, readonly text: Uint8Array) {}

  make(partition: number, id: number): FillRecord {
    const expiresMs = expiryOf(this.data, id);
    const record = expiresMs === Infinity ? this.#lasting : this.#expiring;
    const offset = valueOffset(id);
    const value = this.text.subarray(offset, offset + VALUE_BYTES);
    putKey(this.#key, 0, id);
    putU64(record, layout.VECTOR_AT + layout.ID_BYTES, id + 1);
    putU64(record, SIBLING_AT + 2, id + 1);
    putU32(record, SIBLING_AT + layout.CRC_AT, this.#checksums[offset] ||= crc32c(value));
    putU64(record, SIBLING_AT + layout.TIME_AT, WRITTEN_MS + scramble(id));
    for (let at = 4; at < layout.ID_BYTES; at += 4) {
      putU32(record, SIBLING_AT + layout.REQUEST_AT + at, scramble(id + at));
    }
    if (expiresMs < Infinity) putU64(record, SIBLING_AT + layout.SIBLING_BYTES, expiresMs);
    record.set(value, record.length - VALUE_BYTES);
    return { partition, key: this.#key, record };
  }

  /**
   * Builds the tree of a partition from its sorted ids. A node coarsens one tree at a time until all fit its memory, so
   * some trees have leaves twice as large as the others. `position`, from 0 to 1, decides which kind this tree is.
   */
  buildTree(ids: Uint32Array, position: number): TreeLeaves {
    const maxLeaves = TREES_FULLNESS * divideMemory(defaultMemoryBytes(null)).trees /
      (LEAF_BYTES + KEY_BYTES);
    const meanKeys = this.data.keys / maxLeaves;
    const coarseKeys = 2 ** Math.ceil(Math.log2(meanKeys));
    const fineShare = coarseKeys / meanKeys - 1;
    const tree = new HashTree(true, Math.max(LEAF_KEYS, position < fineShare ? coarseKeys / 2 : coarseKeys));
    for (const id of ids) {
      const { key, record } = this.make(0, id);
      tree.change(key, null, objectHash(key, record));
    }
    const { unsavedLeaves, removedCuts, greatest, leafKeys, leaves } = tree;
    return { unsavedLeaves, removedCuts, greatest, leafKeys, leaves };
  }

  /** Yields the local records that say when the values of a partition expire, in order. `ids` are sorted. */
  *expiryItems(of: number, ids: Uint32Array): Generator<FillRecord, void> {
    const { firstExpiryMs } = this.data;
    const [partition, key, record] = [localPartition(of, LOCAL.expiring), this.#key, new Uint8Array(0)];
    // One number holds the time and the index, because numbers sort much faster than pairs.
    const packed = new Float64Array(ids).map((id, i) =>
      (expiryOf(this.data, id) - firstExpiryMs) * ids.length + i
    );
    for (const number of packed.filter(Number.isFinite).sort()) {
      const id = ids[number % ids.length]!;
      putKey(key, 0, id);
      yield { partition, key: encodeItem({ atMs: expiryOf(this.data, id), key }), record };
    }
  }
}

/** Returns the local records of a new tree in order. They are valid only in the store with this id. */
export function savedLeaves(partition: number, tree: TreeLeaves, storeId: string): FillRecord[] {
  const changes: Change[] = [];
  encodeUnsaved(partition, tree as HashTree, seedOf({ storeId }), true, changes);
  return changes.filter((change): change is FillRecord => change.record !== null);
}
