/**
 * Merges the objects that another owner sends in an exchange (`actors/repair/exchange.ts`). The store accepts more
 * objects only while few of the previous ones wait for a sync. So a slow disk slows the exchanges, and the write of a
 * client shares its sync with little of their data.
 *
 * In a backfill, nearly all keys are new. Consecutive new keys share one write of the engine, so that a leaf of the
 * hash tree is saved once, and not once for each of its keys.
 */

import type { Clock } from "../../storage/env/environment.ts";
import { RETRY_MS } from "../calls/timeouts.ts";
import { NOT_PREFETCHED } from "../../storage/engine/prefetch.ts";
import { compareBytes } from "../../storage/util/bytes.ts";
import { isTermKey } from "../dynamo/object/stored_key.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import type { CommitGroup, Waiter } from "./commit_groups.ts";
import type { ObjectStore } from "./object_store.ts";
import type { PartitionEntry } from "../messages/store_protocol.ts";
import type { ReplicaWrite } from "../messages/key_requests.ts";
import type { Records } from "./records.ts";
import type { MergeAnswer } from "../messages/tree_protocol.ts";

export type Incoming = Waiter & Pick<ReplicaWrite, "partition" | "key" | "object">;

/** Merges an object into the stored object. Returns false if the store refused it. */
export type MergeIntoStore = (
  body: Incoming,
  local: EncodedObject | null,
  incoming: StoredObject,
) => boolean | Promise<boolean>;

/** An incoming object whose key the store does not have yet. */
export interface NewObject {
  readonly body: Incoming;
  readonly incoming: StoredObject;
}

/** `merge` answers "busy" while this many bytes of merged objects wait for a sync. */
export const UNSYNCED_BYTES = 512 * 1024;

export class Merger {
  /** The recent merges, each with the batch of disk writes that contains its last object. */
  #unsynced: { readonly group: CommitGroup | null; readonly sizeBytes: number }[] = [];
  /**
   * `merge` answers "busy" until this time. It is set when the engine throttles a write, so that the sender
   * does not resend objects in vain.
   */
  #busyUntil = -Infinity;

  constructor(
    readonly clock: Pick<Clock, "now">,
    readonly records: Records & Pick<ObjectStore, "groups" | "renewIfAhead">,
    readonly mergeOne: MergeIntoStore,
    /** Stores objects with distinct keys. Returns false if the store refused one. */
    readonly addAll: (partition: number, objects: readonly NewObject[]) => boolean,
  ) {}

  /** Merges objects in their order. Stops as soon as `isWanted` returns false, or an object is refused. */
  merge(
    partition: number,
    entries: readonly PartitionEntry[],
    isWanted: () => boolean,
  ): Promise<MergeAnswer> {
    if (this.#isBusy) return Promise.resolve("busy");
    this.#require([[partition, entries]]);
    return this.#merge(partition, entries, isWanted);
  }

  /**
   * Merges the objects of several partitions with one shared sync. If an object is refused, only the rest of its
   * partition is skipped.
   */
  async mergeAll(
    parts: ReadonlyMap<number, readonly PartitionEntry[]>,
    isWanted: (partition: number) => boolean,
  ): Promise<MergeAnswer> {
    if (this.#isBusy) return "busy";
    this.#require(parts);
    let answer: MergeAnswer = "taken";
    for (const [partition, entries] of parts) {
      const merged = await this.#merge(partition, entries, () => isWanted(partition));
      if (merged === "busy") return merged;
      if (merged === "refused") answer = merged;
    }
    return answer;
  }

  /**
   * Ensures that the records to merge into are prefetched before the first merge.
   *
   * @throws `NOT_PREFETCHED` if the handler must wait for the disk
   */
  #require(parts: Iterable<readonly [number, readonly PartitionEntry[]]>): void {
    const { records, records: { prefetch } } = this;
    if (prefetch === undefined) return;
    for (const [partition, entries] of parts) {
      records.wantTerm(prefetch, partition);
      for (const { key } of entries) if (!prefetch.isSpent) records.wantRead(prefetch, partition, key);
    }
    if (prefetch.wantedBytes > 0) throw NOT_PREFETCHED;
  }

  get #isBusy(): boolean {
    if (this.clock.now() < this.#busyUntil) return true;
    this.#unsynced = this.#unsynced.filter(({ group }) => group?.isSettled === false);
    return this.#unsynced.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) >= UNSYNCED_BYTES;
  }

  async #merge(
    partition: number,
    entries: readonly PartitionEntry[],
    isWanted: () => boolean,
  ): Promise<MergeAnswer> {
    const { records } = this;
    const { overloadedCount } = records.groups;
    const added: NewObject[] = [];
    const flush = () => added.length === 0 || this.addAll(partition, added.splice(0));
    let [done, sizeBytes] = [0, 0];
    for (const { key, object } of entries) {
      const incoming = isWanted() ? records.decode(object) : null;
      if (incoming === null || records.renewIfAhead(incoming.vector)) break;
      // A batch needs distinct keys. A key that is out of ascending order may already be in the batch, so write the
      // batch first.
      if (added.length > 0 && compareBytes(key, added.at(-1)!.body.key) <= 0 && !flush()) break;
      const body = { partition, key, object, correlationId: 0, from: "" };
      const local = records.read(partition, key);
      // A term record is not batched, because the objects after it are checked against it to see if they come from an
      // older term (`late_mark.ts`).
      if (local === null && !isTermKey(key)) added.push({ body, incoming });
      else {
        const stored = flush() && typeof local !== "string" && this.mergeOne(body, local, incoming);
        if (!(stored instanceof Promise ? await stored : stored)) break;
      }
      done++;
      sizeBytes += key.length + object.length;
    }
    const isTaken = flush() && done === entries.length && isWanted();
    if (done > 0) this.#unsynced.push({ group: records.groups.newest, sizeBytes });
    if (isTaken) return "taken";
    if (records.groups.overloadedCount === overloadedCount) return "refused";
    this.#busyUntil = this.clock.now() + RETRY_MS;
    return "busy";
  }
}
