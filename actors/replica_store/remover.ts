/**
 * Removes history from the objects of a replica store. History is the data that serves only to recognise older copies
 * of an object, such as tombstones (`actors/dynamo/object/pruning.ts`). There are three phases: list the keys with
 * removable history, report the hashes of their durable objects, and remove the history if all owners have the same
 * hashes. `actors/repair/tombstone_collector.ts` decides when each phase happens.
 */

import { encodeObject } from "../dynamo/object/codec.ts";
import { encodeHash, objectHash } from "../dynamo/object/hash.ts";
import {
  findObsoleteMetadata,
  type ObsoleteMetadata,
  withoutHistory,
  withoutOldHistory,
} from "../dynamo/object/pruning.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import { hasLateMark, withLateMark } from "../dynamo/object/late_mark.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { equalBytes, toHex } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { Agenda } from "./agenda.ts";
import type { Partitions } from "./partitions.ts";
import { PAGE_ENTRIES } from "../messages/store_protocol.ts";
import type { Placement } from "../dynamo/ring/ownership.ts";
import { type Hashes, NO_HASHES, type RemovableKeys, type Removal } from "../messages/removal_protocol.ts";
import type { Records } from "./records.ts";
import type { Dots } from "../dynamo/object/dots.ts";
import { throwIfBug } from "../../storage/util/expected.ts";

export interface RemoverParts {
  readonly objects: Records;
  readonly dots: Pick<Dots, "renew">;
  readonly removable: Agenda;
  readonly partitions: Pick<Partitions, "positionIn" | "mayCollect" | "onDamaged">;
}

/** A record with tombstones or other removable metadata. If the record is damaged, `object` and `hash` are null. */
type RemovableRecord =
  | { readonly record: EncodedObject; readonly object: StoredObject; readonly hash: Uint8Array }
  | { readonly record: EncodedObject; readonly object: null; readonly hash: null };

/** Limits the history (version vector entries) in one `hashes` reply to about 1 MiB. */
const HISTORY_ENTRIES = 32_768;
/** Limits the records of one removal, so that they fit one write of the engine. Later rounds remove the rest. */
const REMOVAL_BYTES = LIMITS.batchBytes / 2;

export class Remover {
  /** The number of deleted keys that were removed since the store started. */
  collected = 0;
  /** For each partition: the time of the first item in its latest list. */
  readonly #firstListedMs = new Map<number, number>();

  constructor(readonly parts: RemoverParts) {}

  /** Answers `listRemovable`. Lists only partitions whose first owner is this node. */
  async list(maxKeys: number, from = 0): Promise<RemovableKeys | null> {
    const { objects, removable, partitions } = this.parts;
    for (let partition = from; partition < LIMITS.partitions && !objects.isClosed; partition++) {
      if (!removable.positions.has(partition) || partitions.positionIn(partition) !== 0) continue;
      try {
        return { partition, keys: await this.#listOne(partition, Math.min(maxKeys, PAGE_ENTRIES)) };
      } catch (error) {
        throwIfBug(error); // also passes `NOT_FETCHED` on
        objects.unreadable("the search for tombstones failed", error);
      }
    }
    return null;
  }

  async #listOne(partition: number, limit: number): Promise<Uint8Array[]> {
    const { objects, removable } = this.parts;
    let keys: Uint8Array[] = [];
    await removable.scan(partition, limit, (items) => {
      keys = items.map(({ key }) => key);
      const [first] = items;
      if (first === undefined) return 0;
      // An item that has outlasted a round may have no object any more. It would then stay for ever.
      if (first.atMs === this.#firstListedMs.get(partition)) {
        objects.require(partition, [first.key]);
        const record = objects.read(partition, first.key);
        if (objects.isSound(record)) removable.confirm(partition, first, record);
      }
      this.#firstListedMs.set(partition, first.atMs);
      return 0;
    });
    return keys;
  }

  /**
   * Returns the hash of each key's object, as soon as the objects are durable. The hash is null unless the object is
   * deleted, or has a long history.
   */
  async hashes(placement: Placement, keys: readonly Uint8Array[], withHistories = false): Promise<Hashes> {
    const { objects, partitions } = this.parts;
    if (!partitions.mayCollect(placement) || objects.isClosed) return NO_HASHES;
    objects.require(placement.partition, keys);
    const hashes: (Uint8Array | null)[] = [];
    const histories: (ObsoleteMetadata | null)[] = [];
    let room = withHistories ? HISTORY_ENTRIES : 0;
    for (const key of keys) {
      const found = this.#find(placement.partition, key);
      if (found?.object === null) await partitions.onDamaged(placement.partition);
      hashes.push(found?.hash ?? null);
      const history = room > 0 && found?.object ? findObsoleteMetadata(found.object) : null;
      if (history !== null) room -= history.vector.length;
      histories.push(history);
    }
    try {
      await objects.engine.sync();
    } catch (error) {
      throwIfBug(error);
      return NO_HASHES;
    }
    return partitions.mayCollect(placement)
      ? { ok: true, hashes, ...(withHistories && { histories }) }
      : NO_HASHES;
  }

  /** Removes tombstones and metadata about replaced writes. Returns how many objects were removed or shortened. */
  async remove({ partition, epoch, keys }: Removal): Promise<{ removed: number }> {
    const { objects, partitions } = this.parts;
    if (!partitions.mayCollect({ partition, epoch })) return { removed: 0 };
    objects.require(partition, keys.map(({ key }) => key));
    const gone: { key: Uint8Array; found: RemovableRecord; left: StoredObject | null }[] = [];
    let rewrittenBytes = 0;
    // An agenda may list a key twice, but its hash must leave the hash tree only once.
    for (const { key, hash, history } of new Map(keys.map((one) => [toHex(one.key), one])).values()) {
      const found = this.#find(partition, key);
      if (found === null) continue;
      if (rewrittenBytes + found.record.length > REMOVAL_BYTES && gone.length > 0) break;
      if (found.object === null || equalBytes(found.hash, hash)) {
        gone.push({ key, found, left: found.object && withoutHistory(found.object) });
      } else if (history !== undefined) {
        const left = withoutOldHistory(found.object, history);
        if (left !== found.object) gone.push({ key, found, left });
      }
      if (gone.at(-1)?.found === found) rewrittenBytes += found.record.length;
    }
    // Removing a damaged record loses its versions. So first mark the partition as incomplete, to fetch them from other
    // replicas. Also take a new writer id: a new version with the old id would seem to have overwritten them.
    const isDamaged = gone.some(({ found }) => found.object === null);
    if (isDamaged) this.parts.dots.renew();
    if (gone.length === 0 || isDamaged && !await partitions.onDamaged(partition)) return { removed: 0 };
    const changes = gone.map(({ key, found, left }) => ({
      partition,
      key,
      record: left && withLateMark(encodeObject(left), hasLateMark(found.record)),
      before: found.object === null ? undefined : found.record,
    }));
    try {
      // Do not wait until the removal is durable. If a crash undoes it, the next garbage collection repeats it.
      objects.write(changes).catch((error) =>
        objects.log.warn("collected tombstones may be back after a restart", { error: String(error) })
      );
    } catch (error) {
      throwIfBug(error);
      objects.log.warn("tombstones cannot be collected now", { partition, error: String(error) });
      return { removed: 0 };
    }
    this.collected += gone.filter(({ left }) => left === null).length;
    return { removed: gone.length };
  }

  #find(partition: number, key: Uint8Array): RemovableRecord | null {
    const { objects, removable } = this.parts;
    const record = objects.read(partition, key);
    if (record === null || typeof record === "string") return null;
    const object = objects.decode(record);
    if (object === null) return { record, object, hash: null };
    if (removable.timeOf(record) === Infinity) return null;
    return { record, object, hash: encodeHash(objectHash(key, record)) };
  }
}
