/**
 * An index of the keys in a replica store: the hash trees, the keys with tombstones or old metadata that can be
 * removed, the times at which values expire, runs of deleted keys, and the numbers of keys. Every write goes through
 * the index, which adds its local records (`local_records.ts`) to the same batch. If these are missing, the tree
 * rebuild (`trees.ts`) reads the objects and creates them again.
 */

import type { Change } from "../../storage/engine/engine.ts";
import { LOCAL } from "../../storage/engine/local.ts";
import { readIsDeleted, readRemovableMs } from "../dynamo/object/upkeep.ts";
import { TimeIndex } from "./time_index.ts";
import { ExpiryIndex } from "./expiry.ts";
import { Listings } from "./listings.ts";
import { LocalRecords } from "./local_records.ts";
import type { Records, Replacement } from "./records.ts";
import type { PartitionEntry, ReplicaStoreProtocol } from "../messages/store_protocol.ts";
import type { SavedTree } from "./saved_leaves.ts";
import { Tallies } from "./tallies.ts";
import { Trees } from "./trees.ts";
import type { NodeContext } from "../messages/directory.ts";
import type { ReplicaStoreOptions } from "./options.ts";

/** The minimum pause between two slices of a hash tree rebuild. A failed slice is retried after `REBUILD_RETRY_MS`. */
const REBUILD_PAUSE_MS = 1;
const REBUILD_RETRY_MS = 1_000;

export type IndexOptions = Pick<
  ReplicaStoreOptions,
  "leafKeys" | "longHistory" | "memory" | "budget" | "space"
>;

export class UpkeepIndex {
  /** The keys that hold only tombstones, or enough old metadata for a cleanup (`actors/dynamo/object/pruning.ts`). */
  readonly removable: TimeIndex;
  readonly expiry: ExpiryIndex;
  readonly trees: Trees;
  readonly listings: Listings;
  readonly tallies: Tallies;
  readonly #local: LocalRecords;
  readonly #timeIndexes: readonly TimeIndex[];
  readonly #budget: ReplicaStoreOptions["budget"];
  #isRebuilding = false;

  /** `records` must pass all its writes to this index. `saved` is the result of `loadTrees`. */
  constructor(
    { leafKeys, longHistory, memory, budget, space }: IndexOptions,
    readonly records: Records,
    readonly context: Pick<NodeContext<ReplicaStoreProtocol>, "after">,
    saved: ReadonlyMap<number, SavedTree>,
    onLeftOut?: (partition: number) => void,
  ) {
    const local = new LocalRecords(records, space);
    this.#local = local;
    this.#budget = budget;
    this.removable = new TimeIndex(local, LOCAL.removable, (record) => readRemovableMs(record, longHistory));
    this.expiry = new ExpiryIndex(records, local);
    this.#timeIndexes = [this.removable, this.expiry.timeIndex];
    this.trees = new Trees({
      leafKeys,
      maxBytes: memory?.trees,
      records,
      local,
      wake: () => this.#rebuildAfter(0),
      onMet: (partition, entries) => this.#onMet(partition, entries),
      onLeftOut,
      onDoubt: (partition) => this.tallies.forget(partition),
    }, saved);
    this.listings = new Listings(records, this.trees);
    this.tallies = new Tallies(this.listings, this.trees, this.expiry.timeIndex);
  }

  /** Writes distinct keys of one partition together with their local records. Throws and rejects like an engine. */
  write(changes: readonly Replacement[]): Promise<void> {
    const items: Change[] = [];
    for (const change of changes) this.#note(change, items);
    const durable = this.trees.write(changes, items);
    for (const change of changes) this.tallies.onWrite(change);
    return durable;
  }

  /** Called when a partition was dropped, or the engine has refused to drop it. */
  forget(partition: number): void {
    this.listings.deleted.forget(partition);
    this.trees.rebuild(partition);
  }

  /**
   * Called after a salvage, whether or not it succeeded. Rewinds the time indexes, because earlier scans may have
   * skipped items that are readable now.
   */
  afterSalvage(): void {
    this.trees.afterSalvage();
    for (const timeIndex of this.#timeIndexes) timeIndex.rewindAll();
  }

  /** Reads a part of the store to fill the index, and schedules the next part. Clients are served in between. */
  rebuildSlice(): void {
    const result = this.trees.rebuildSlice();
    this.#isRebuilding = false;
    const pauseMs = Math.max(REBUILD_PAUSE_MS, this.#budget?.cooldownMs ?? 0);
    if (result !== "done") this.#rebuildAfter(result === "more" ? pauseMs : REBUILD_RETRY_MS);
  }

  #rebuildAfter(delayMs: number): void {
    if (this.#isRebuilding) return;
    this.#isRebuilding = true;
    this.context.after(delayMs, "rebuildSlice", {});
  }

  #onMet(partition: number, entries: readonly PartitionEntry[]): boolean {
    const items: Change[] = [];
    for (const { key, object } of entries) {
      this.#note({ partition, key, record: object, before: null }, items);
    }
    return this.#local.save(items);
  }

  /** Appends the time index updates for a change to `items`. It is harmless if the write is later refused. */
  #note(change: Replacement, items: Change[]): void {
    const { partition, key, record } = change;
    for (const timeIndex of this.#timeIndexes) timeIndex.prepare(change, items);
    if (record !== null && !readIsDeleted(record)) this.listings.deleted.revive(partition, key);
  }
}
