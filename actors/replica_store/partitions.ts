/**
 * The state of this node's copies of partitions.
 *
 * A copy is **incomplete** if it may lack acknowledged writes (`actors/dynamo/recovery/incomplete.ts`). It accepts
 * writes, and is backfilled from the other owners. A copy is **outdated** if it may hold values that were deleted since
 * (`actors/dynamo/recovery/outdated.ts`). It accepts no writes, and the store sends nothing from it, until the
 * backfiller replaces it or accepts it as it is. `actors/dynamo/recovery/replica_states.ts` lists all states and what
 * they allow. `damage.ts` handles damaged records.
 *
 * Whenever the store may have lost versions that it created, it takes a new id in version vectors (its writer id).
 * Otherwise it might use the same version number twice (`object.ts`, "The gap rule").
 */

import { assert } from "../../storage/util/assert.ts";
import {
  allows,
  type CopyOperation,
  type CopyState,
  type CopyStates,
} from "../dynamo/recovery/replica_states.ts";
import { EngineError, NOTHING_TO_FLUSH } from "../../storage/engine/engine.ts";
import { DamageHandler } from "./damage.ts";
import { isAlone } from "../dynamo/recovery/last_copy.ts";
import { isGone, sourcesOf } from "../dynamo/ring/moves.ts";
import { preferenceList, type Ring } from "../dynamo/ring/ring.ts";
import { toHex } from "../../storage/util/bytes.ts";
import { IncompletePartitions, type Loss } from "../dynamo/recovery/incomplete.ts";
import { holdsClientData, statsOfClientData } from "./key_counts.ts";
import type { UpkeepIndex } from "./upkeep_index.ts";
import type { ObjectStore } from "./object_store.ts";
import type { ReplicaStoreOptions } from "./options.ts";
import { mayLackWrites } from "../dynamo/recovery/trust.ts";
import { OutdatedCopies } from "../dynamo/recovery/outdated.ts";
import { mayDrop, Ownership, type Placement } from "../dynamo/ring/ownership.ts";
import type {
  Backfilled,
  Losses,
  MoveProgress,
  PartitionSizes,
  ReplicaStoreProtocol,
} from "../messages/store_protocol.ts";
import type { Integrity, StoreRun } from "../messages/removal_protocol.ts";
import type { NodeContext } from "../messages/directory.ts";
import { throwIfBug } from "../../storage/util/expected.ts";

const LOSS_ID_BYTES = 8;
const DROP_RETRY_MS = 10_000;

export class Partitions implements CopyStates {
  readonly ownership: Ownership;
  readonly incomplete: IncompletePartitions;
  readonly outdated: OutdatedCopies;
  /** Whether client writes are refused until the members have agreed on the next ring. */
  writesBlocked: boolean;
  readonly damage: DamageHandler = new DamageHandler(this);
  readonly #dropping = new Set<number>();
  #runId = "";
  /**
   * Resolves when the partitions last handed off have been dropped; null once `onHandedOff` has been scheduled for
   * them.
   */
  #handedOff: Promise<unknown> | null = null;

  constructor(
    readonly options: ReplicaStoreOptions,
    readonly context: NodeContext<ReplicaStoreProtocol>,
    readonly records: ObjectStore,
    readonly index: UpkeepIndex,
  ) {
    const { trust } = options;
    const { missing, lost, outdated, hasDiscarded } = trust.now;
    const { ring, writesBlocked } = options.current();
    this.writesBlocked = writesBlocked;
    this.ownership = new Ownership(options.node, ring);
    this.outdated = new OutdatedCopies(
      outdated === "all" ? [] : outdated,
      (partitions) => trust.note({ kind: "outdated", partitions }),
    );
    this.incomplete = new IncompletePartitions({
      isOwner: (partition) => this.ownership.has(partition),
      sourcesOf: (of, partition) => sourcesOf(of, partition, options.node),
      since: (partition) => this.ownership.since(partition),
      newLossId: () => this.#newId(),
      // Refuse to save after the store has closed, or this could overwrite the list saved by the restarted store.
      saveLost: (partitions, kind) =>
        records.isClosed
          ? Promise.reject(new Error("the store is closed"))
          : trust.note({ kind, partitions, ...this.damage.hasDiscarded && { hasDiscarded: true } }),
      onComplete: () => {
        void trust.note({ kind: "backfilled" });
        // Flush the drops of partitions from the log into immutable files. If a truncated log lost the drop of a
        // partition that has since been fetched again, the outdated copy would reappear.
        this.flush().catch(this.context.crash);
      },
    }, ring);
    this.#rebuildOutdatedTrees();
    this.takeRing(ring);
    this.#runId = this.#newId();
    // While the engine was opening, the node may have learned that its data directory is an old backup.
    if (outdated === "all") this.onOlderCopy();
    else if (missing === "any") this.incomplete.markAllLost();
    else if (missing === "last") {
      this.incomplete.markAllTorn();
      // Partitions that are still moving to this node may lack more than their last writes.
      this.incomplete.markMissing([...this.ownership.incoming]);
    }
    if (hasDiscarded) this.damage.noteDiscarded([...lost, ...this.incomplete.lost]);
    void this.incomplete.markLost([...lost, ...this.outdated.list()]);
    // A single-node cluster has no other owner to backfill from, so clear the "may lack writes" state right away.
    if (isAlone(ring, options.node) && mayLackWrites(trust.now)) void trust.note({ kind: "backfilled" });
  }

  isIn(state: CopyState, partition: number): boolean {
    switch (state) {
      case "unmerged":
        return this.incomplete.needsBackfill(partition) && !this.incomplete.blocksReads(partition);
      case "incomplete":
        return this.incomplete.blocksReads(partition);
      case "writesBlocked":
        return this.writesBlocked;
      case "poisoned":
        return this.records.groups.isPoisoned;
      case "roundsUnknown":
        return !this.options.trust.now.mayTake;
      case "unconfirmed":
        return !this.options.trust.now.isConfirmed;
      case "outdated":
        return this.outdated.has(partition);
    }
  }

  /** Whether this node's copy of a partition allows an operation in its current state. */
  may(operation: CopyOperation, partition: number): boolean {
    return allows(this, operation, partition);
  }

  /** Whether another owner may compare its copy of a partition with this node's copy (anti-entropy). */
  mayCompare(place: Placement): boolean {
    return !this.ownership.isMisplaced(place) && this.may("send", place.partition);
  }

  /** Whether a listing or a comparison of this node's copy of a partition counts towards a quorum. */
  mayList(place: Placement): boolean {
    return this.mayCompare(place) && this.may("read", place.partition);
  }

  /** Whether a partition's tombstones may be collected: the ring is not changing, and this node's copy is healthy. */
  mayCollect({ partition, epoch }: Placement): boolean {
    const { ring } = this.ownership;
    const isAtRest = ring.epoch === epoch && ring.change === null && this.ownership.has(partition);
    return isAtRest && this.may("collect", partition);
  }

  /** The position of this node among the owners of a partition; -1 if this node is not an owner. */
  positionIn(partition: number): number {
    if (partition >= this.ownership.ring.partitions) return -1;
    return preferenceList(this.ownership.ring, partition).findIndex(({ id }) => id === this.options.node);
  }

  /**
   * Reports this store's progress in a membership change. With `isBrief`, the partition lists are left empty, because
   * they can be long and the backfiller polls often.
   */
  progress(isBrief = false): MoveProgress {
    const { ring, receiving } = this.ownership;
    const since = ring.change?.since ?? ring.epoch;
    const runId = this.#reportedRunId;
    if (isBrief) return { epoch: ring.epoch, since, ready: [], incomplete: [], runId };
    const { isPoisoned } = this.records.groups;
    const ready = isPoisoned
      ? []
      : [...receiving].filter((partition) => !this.incomplete.needsBackfill(partition));
    const incomplete = this.incomplete.list().losses.map(({ partition }) => partition);
    const hasLoss = this.options.hasLoss();
    return { epoch: ring.epoch, since, ready, incomplete, runId, ...hasLoss && { hasLoss } };
  }

  /**
   * The run id reported to other nodes, to which a new id signals data loss. Unlike `#runId`, it also changes whenever
   * a scan finds new damage.
   */
  get #reportedRunId(): string {
    return `${this.#runId} ${this.index.trees.damagedPlaces}`;
  }

  partitionSizes(): PartitionSizes {
    const { engine } = this.records;
    if (this.records.isClosed) return { partitions: [], keys: [], bytes: [], diskBytes: [] };
    const { internal } = this.records;
    const { keys: all, liveBytes } = statsOfClientData(engine, internal);
    const partitions = engine.partitions({ mayBeEmpty: true }).filter((partition) =>
      !this.index.trees.isEmpty(partition)
    );
    const keys = partitions.map((partition) => engine.count(partition) - internal.countIn(partition));
    const meanBytes = liveBytes / Math.max(1, all);
    const bytes = partitions.map((partition, at) =>
      keys[at] === 0 ? 0 : Math.round(engine.estimateBytes?.(partition) ?? keys[at]! * meanBytes)
    );
    const stats = engine.stats();
    const diskRatio = Math.max(0, stats.diskBytes - stats.deadBytes) / Math.max(1, stats.liveBytes);
    return {
      partitions,
      keys,
      bytes,
      diskBytes: bytes.map((sizeBytes) => Math.round(sizeBytes * diskRatio)),
    };
  }

  async holdsData(): Promise<boolean> {
    return !this.records.isClosed && await holdsClientData(this.records.engine);
  }

  /**
   * Handles the message `fence`, which blocks or unblocks client writes for a ring change. The store handles no other
   * message until this resolves.
   */
  async fence(raised: boolean, ifEmpty: boolean): Promise<{ holdsData: boolean }> {
    if (!ifEmpty) this.writesBlocked = raised;
    // Votes on the ring also send this message, so check the disk for data only if `ifEmpty` requires it.
    const holdsData = ifEmpty && await this.holdsData();
    if (!ifEmpty || holdsData) return { holdsData };
    this.writesBlocked = raised;
    // An empty cluster reassigns partitions without copying them, so the new owners do not learn the leader terms. A
    // leader that has read under an old term must not write afterwards. Taking a new writer id invalidates all terms of
    // this store.
    const { engine, dots, isClosed } = this.records;
    if (!isClosed && engine.partitions({ mayBeEmpty: true }).length > 0) dots.renew();
    return { holdsData };
  }

  describeRun(): StoreRun {
    const { engine, groups } = this.records;
    const isComplete = this.incomplete.size + this.incomplete.awaited + this.outdated.list().length === 0;
    const isHealthy = isComplete && !groups.isPoisoned && engine.stats().refusing === null;
    return { runId: this.#runId, isHealthy };
  }

  integrity(): Integrity {
    const incomplete = this.incomplete.list().losses.map(({ partition }) => partition)
      .filter((partition) => this.incomplete.blocksReads(partition));
    return {
      incomplete,
      lost: [...this.incomplete.lost],
      damaged: this.records.engine.salvaging?.damaged() ?? [],
      runId: this.#reportedRunId,
      sealed: this.options.gcRounds.sealed,
    };
  }

  losses(): Losses {
    // Report damage even during a membership change, because the change may be waiting for that copy to be salvaged.
    const damaged = this.damage.salvaged ? [] : this.records.engine.salvaging?.damaged() ?? [];
    if (!this.damage.salvaged && damaged.length === 0) this.options.salvageFailures?.clear();
    const incomplete = this.incomplete.list();
    const isFull = incomplete.losses.length > 0 && (this.options.space?.refusal ?? null) !== null;
    return { ...incomplete, outdated: this.outdated.list(), damaged, isFull };
  }

  /** Fetches the partitions that this node gains in a new ring, and drops those that no longer belong to it. */
  takeRing(ring: Ring): void {
    const before = this.ownership.ring;
    if (ring.epoch < before.epoch && ring.clusterId === before.clusterId) return;
    const gained = this.ownership.takeRing(ring);
    const { receiving, incoming } = this.ownership;
    const hasLostData = this.incomplete.lost.size > 0;
    if (ring.change?.gone.length) this.damage.onMembersGone();
    this.incomplete.takeRing(ring, receiving, incoming);
    // If this node has skipped a ring epoch, it may have been restored from an old backup. It then cannot assume that
    // it has already copied the partitions that it gains, and fetches them all.
    const isUnseen = ring.clusterId === before.clusterId && ring.epoch > before.epoch + 1;
    const unfetched = new Set(gained.filter((partition) => isUnseen || incoming.has(partition)));
    const owned = [...unfetched].filter((partition) => !incoming.has(partition));
    if (hasLostData) void this.incomplete.markLost(owned);
    else this.incomplete.markMissing(owned);
    if (this.incomplete.awaited + unfetched.size > 0) this.backfill();
    for (const partition of this.outdated.list()) {
      if (!this.ownership.has(partition)) this.outdated.clear(partition);
    }
    // The engine may still hold outdated records from an earlier time when this node owned these partitions.
    const left = this.records.engine.partitions({ mayBeEmpty: true }).filter((partition) =>
      unfetched.has(partition)
    );
    void this.outdated.add(left);
    const self = this.context.ref("replica_store");
    for (const partition of left) self.tell("resolve", { partition, isRebuilt: true });
    this.dropOthers();
  }

  /**
   * Drops the partitions that no longer belong to this node. Unacknowledged writes in them may be lost. So the store
   * takes a new id in version vectors: with the old id, its later writes would seem to supersede the lost ones.
   */
  dropOthers(): void {
    const { engine, dots, log } = this.records;
    if (this.records.isClosed) return;
    const { node } = this.options;
    const others = engine.partitions({ mayBeEmpty: true }).filter((partition) =>
      !this.#dropping.has(partition) && mayDrop(this.ownership.ring, partition, node)
    );
    if (others.length > 0) {
      assert(
        !others.some((partition) => this.ownership.has(partition)),
        "an old or new owner drops its copy",
      );
      dots.renew();
      this.#handedOff = Promise.all(others.map((partition) => this.#drop(partition))).catch(
        this.context.crash,
      );
      log.info("dropping partitions that this node no longer owns", { partitions: others.length });
    }
    // Call `onHandedOff` only after the membership change has finished. Otherwise the engine would rewrite the same
    // files after each step of the change.
    if (this.ownership.ring.change !== null) return;
    void this.#handedOff?.then(this.options.onHandedOff);
    this.#handedOff = null;
  }

  /** Resolves to false if the partition could not be dropped. */
  async #drop(partition: number): Promise<boolean> {
    const { log } = this.records;
    this.#dropping.add(partition);
    try {
      const dropped = this.records.dropPartition(partition);
      this.index.forget(partition);
      await dropped;
      return true;
    } catch (error) {
      throwIfBug(error);
      if (this.records.isClosed) return false;
      log.warn("a partition could not be dropped yet", { partition, error: String(error) });
      this.context.after(DROP_RETRY_MS, "tidy", {});
      return false;
    } finally {
      this.#dropping.delete(partition);
    }
  }

  /**
   * Flushes the drops of partitions, and all changes up to the log position `mark`, from the log into immutable files
   * (see `Flushing`). Resolves to false if that fails. On a full disk the flush is skipped and counts as a success,
   * because tombstone collection must proceed to free space.
   */
  async flush(mark = NOTHING_TO_FLUSH): Promise<boolean> {
    const { flushing } = this.records.engine;
    if (flushing === undefined || this.options.space?.refusal) return true;
    try {
      await flushing.flushThrough(Math.max(mark, flushing.markDrops()));
      return true;
    } catch (error) {
      throwIfBug(error);
      return error instanceof EngineError && error.code === "full";
    }
  }

  /** Marks all partitions as incomplete and outdated, because the data directory may be an old backup. */
  onOlderCopy(): void {
    this.records.dots.renew();
    this.renewRunId();
    this.incomplete.markAllLost();
    const { engine } = this.records;
    void this.outdated.add(
      engine.partitions({ mayBeEmpty: true }).filter((partition) => this.incomplete.needsBackfill(partition)),
    );
    void this.options.trust.note({ kind: "storeChecked", missing: "any", outdated: this.outdated.list() });
    this.#rebuildOutdatedTrees();
    this.backfill();
  }

  /**
   * Rebuilds the hash trees of outdated copies. The files of a restored directory may have been copied at different
   * times, so the saved trees cannot be trusted.
   */
  #rebuildOutdatedTrees(): void {
    for (const partition of this.outdated.list()) this.index.trees.rebuild(partition);
  }

  /**
   * Whether a backfill may have missed the partition's latest leader term. That can happen only if a majority of the
   * owners are gone or have lost data. So either a majority is gone, or at least one owner knows that it has lost data,
   * and this returns true on that owner.
   */
  mayHaveLostTerm({ partition, lossId }: Loss): boolean {
    if (!this.incomplete.isLatest(partition, lossId)) return false;
    const { ring } = this.ownership;
    const owners = preferenceList(ring, partition);
    return this.incomplete.lost.has(partition) ||
      2 * owners.filter(({ id }) => isGone(ring, id)).length > owners.length;
  }

  /** Called when all missing data of a partition was fetched. Marks it as complete when the data is durable. */
  async onBackfilled(loss: Backfilled): Promise<void> {
    const { partition, lossId } = loss;
    if (!this.incomplete.isLatest(partition, lossId) || !await this.damage.judgeBackfill(loss)) return;
    await this.#afterSync(loss, () => {
      if (this.incomplete.isLatest(partition, lossId)) this.damage.onRepaired(partition);
      this.incomplete.markComplete(partition, lossId);
    });
  }

  /**
   * Called when a copy that may have lost its last writes in a crash has merged with a majority of the owners. Once the
   * merged data is durable, the copy counts towards read quorums again.
   */
  onMergedWithMajority(loss: Loss): Promise<void> {
    return this.#afterSync(loss, () => this.incomplete.makeProvisional(loss.partition, loss.lossId));
  }

  async #afterSync({ partition, lossId }: Loss, then: () => void): Promise<void> {
    const { engine, log } = this.records;
    if (!this.incomplete.isLatest(partition, lossId)) return;
    try {
      await engine.sync();
    } catch (error) {
      throwIfBug(error);
      return log.warn("a backfilled partition is not durable yet", { partition, error: String(error) });
    }
    if (!this.records.isClosed && !this.damage.salvaged?.has(partition)) then();
  }

  /**
   * Drops this node's copy of a partition if it may hold deleted values. The actor `backfiller` then fetches the
   * partition from the other owners.
   */
  async rebuild(partition: number): Promise<void> {
    if (!this.outdated.has(partition) || this.#dropping.has(partition)) return;
    const { dots, log } = this.records;
    dots.renew();
    log.warn("a copy that may be outdated is dropped and fetched again", { partition });
    if (!await this.incomplete.markLost([partition])) return;
    // Do not await the drop, which can take long. The partition refuses writes until the drop has finished.
    void this.#drop(partition).then((isDropped) => {
      if (isDropped) this.keep(partition);
    }).catch(this.context.crash);
  }

  /** Accepts an outdated copy as it is. The actor `backfiller` then merges the other owners' copies into it. */
  keep(partition: number): void {
    this.outdated.clear(partition);
    this.backfill();
  }

  /** Changes the store's run id after a loss of data. This aborts a tombstone collection in progress. */
  renewRunId(): void {
    this.#runId = this.#newId();
  }

  backfill(): void {
    this.context.ref("backfiller").tell("backfill", {});
  }

  #newId(): string {
    return toHex(this.context.environment.random.bytes(LOSS_ID_BYTES));
  }
}
