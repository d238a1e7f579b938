/**
 * The state of this node's copies of partitions.
 *
 * A copy is **incomplete** if it may lack acknowledged writes (`actors/dynamo/recovery/incomplete.ts`). It accepts
 * writes, and is backfilled from the other owners. A copy is **outdated** if it may hold values that were deleted since
 * (`actors/dynamo/recovery/outdated.ts`). It accepts no writes, and the store sends nothing from it, until the
 * backfiller replaces it or accepts it as it is. `actors/dynamo/recovery/replica_states.ts` lists all states and what
 * they allow.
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
import { EngineError, NOTHING_TO_FLUSH, type SalvageLoss } from "../../storage/engine/engine.ts";
import { dataPartition, isLocal } from "../../storage/engine/local.ts";
import { hasOnlyCopy, hasOtherOwner, isAlone } from "../dynamo/recovery/last_copy.ts";
import { isGone, sourcesOf } from "../dynamo/ring/moves.ts";
import { preferenceList, type Ring } from "../dynamo/ring/ring.ts";
import { toHex } from "../../storage/util/bytes.ts";
import { IncompletePartitions, type Loss } from "../dynamo/recovery/incomplete.ts";
import { holdsClientData, statsWithoutTerms } from "./key_counts.ts";
import type { UpkeepIndex } from "./upkeep_index.ts";
import type { ObjectStore } from "./object_store.ts";
import type { ReplicaStoreOptions } from "./options.ts";
import { mayLackWrites } from "../dynamo/recovery/trust.ts";
import { OutdatedCopies } from "../dynamo/recovery/outdated.ts";
import { mayDrop, Ownership, type Placement } from "../dynamo/ring/ownership.ts";
import type {
  Losses,
  MoveProgress,
  PartitionSizes,
  ReplicaStoreProtocol,
} from "../messages/store_protocol.ts";
import type { Integrity, StoreRun } from "../messages/removal_protocol.ts";
import type { NodeContext } from "../messages/directory.ts";
import { ifExpected, isExpected, throwIfBug } from "../../storage/util/expected.ts";

const LOSS_ID_BYTES = 8;
const DROP_RETRY_MS = 10_000;
/** The delay before retrying a salvage that keeps failing, because each attempt reads the damaged files again. */
const SALVAGE_RETRY_MS = 5_000;

export class Partitions implements CopyStates {
  readonly ownership: Ownership;
  readonly incomplete: IncompletePartitions;
  readonly outdated: OutdatedCopies;
  /** Whether client writes are refused until the members have agreed on the next ring. */
  writesBlocked: boolean;
  damaged = 0;
  readonly #dropping = new Set<number>();
  #runId = "";
  /**
   * The partitions from which the running salvage (rewrite of damaged files) discards records; null if none is running.
   */
  #salvaged: ReadonlySet<number> | null = null;
  #salvageAgainAt = -Infinity;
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
    const { missing, lost, outdated } = trust.now;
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
          : trust.note({ kind, partitions }),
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
    return { epoch: ring.epoch, since, ready, incomplete, runId };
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
    const terms = this.records.termBytes;
    const { keys: all, liveBytes } = statsWithoutTerms(engine, terms);
    const partitions = engine.partitions({ mayBeEmpty: true }).filter((partition) =>
      !this.index.trees.isEmpty(partition)
    );
    const keys = partitions.map((partition) => engine.count(partition) - Number(terms.has(partition)));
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
    const damaged = this.#salvaged ? [] : this.records.engine.salvaging?.damaged() ?? [];
    if (!this.#salvaged && damaged.length === 0) this.options.salvageFailures?.clear();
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
    // Damage that was waiting for a repair becomes a loss if the other owners are now gone.
    if (ring.change?.gone.length) this.reportLastCopies(this.#listUnrepaired()).catch(this.context.crash);
    this.incomplete.takeRing(ring, receiving, incoming);
    // If this node has skipped a ring epoch, it may have been restored from an old backup. It then cannot assume that
    // it has already copied the partitions that it gains, and fetches them all.
    const isUnseen = ring.clusterId === before.clusterId && ring.epoch > before.epoch + 1;
    const unfetched = new Set(gained.filter((partition) => isUnseen || incoming.has(partition)));
    const owned = [...unfetched].filter((partition) => !incoming.has(partition));
    if (hasLostData) void this.incomplete.markLost(owned);
    else this.incomplete.markMissing(owned);
    if (this.incomplete.awaited + unfetched.size > 0) this.#backfill();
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
    this.#onLoss();
    this.incomplete.markAllLost();
    const { engine } = this.records;
    void this.outdated.add(
      engine.partitions({ mayBeEmpty: true }).filter((partition) => this.incomplete.needsBackfill(partition)),
    );
    void this.options.trust.note({ kind: "storeChecked", missing: "any", outdated: this.outdated.list() });
    this.#rebuildOutdatedTrees();
    this.#backfill();
  }

  /**
   * Rebuilds the hash trees of outdated copies. The files of a restored directory may have been copied at different
   * times, so the saved trees cannot be trusted.
   */
  #rebuildOutdatedTrees(): void {
    for (const partition of this.outdated.list()) this.index.trees.rebuild(partition);
  }

  /** Marks a partition as incomplete, because a record in it is damaged. Resolves to false if this cannot be saved. */
  onDamaged(partition: number): Promise<boolean> {
    this.damaged++;
    this.#onLoss();
    const wasComplete = !this.incomplete.blocksReads(partition);
    const isSaved = this.incomplete.markLost([partition]);
    if (wasComplete) {
      // Recompute the hash tree without the damaged record, so that anti-entropy notices that the record is missing.
      this.index.trees.rebuild(partition);
      this.#backfill();
    }
    return isSaved;
  }

  /** Like {@link Partitions.onDamaged}, for a caller that discards the damaged record if this resolves to true. */
  async beforeDiscard(partition: number): Promise<boolean> {
    return await this.onDamaged(partition) && await this.reportLastCopies([partition]);
  }

  /** Reports a loss if one of these partitions has no other owner. Resolves to false if the report cannot be saved. */
  async reportLastCopies(partitions: readonly number[]): Promise<boolean> {
    const { ring, node } = this.ownership;
    if (!hasOnlyCopy(ring, node, partitions)) return true;
    return await this.options.reportLoss().then(() => true, ifExpected(false));
  }

  /** The partitions that have damaged records, or have discarded some in this run and not fetched them again. */
  #listUnrepaired(): number[] {
    const { salvaging, damageAtOpen } = this.records.engine;
    const hasDiscarded = this.damaged > 0 || damageAtOpen.some(({ kind }) => kind === "corrupt");
    return [...salvaging?.damaged() ?? [], ...hasDiscarded ? this.incomplete.lost : []];
  }

  /** Tells the engine to rewrite its damaged files. Records that get lost by this are fetched from the other owners. */
  async salvage(): Promise<void> {
    const { log } = this.records;
    const { clock } = this.context.environment, { salvageFailures } = this.options;
    if (this.#salvaged !== null || clock.now() < this.#salvageAgainAt) return;
    this.#salvaged = new Set();
    try {
      await this.records.salvage({
        hasOtherCopies: (partition) => hasOtherOwner(this.ownership.ring, this.options.node, partition),
        onLoss: (loss) => this.#beforeSalvage(loss),
      });
    } catch (error) {
      if (!isExpected(error)) return this.context.crash(error);
      salvageFailures?.add(error);
      if (salvageFailures?.lasting) this.#salvageAgainAt = clock.now() + SALVAGE_RETRY_MS;
      if (!this.records.isClosed) {
        log.warn("damaged files could not be rebuilt yet", { error: String(error) });
      }
    }
    const salvaged = [...this.#salvaged];
    this.#salvaged = null;
    if (this.records.isClosed) return;
    this.index.afterSalvage();
    if (salvaged.length === 0) return;
    // Invalidate all backfills, to or from this node, that began before the salvage discarded the records.
    this.#onLoss();
    void this.incomplete.markLost(salvaged);
    this.#backfill();
  }

  /**
   * Called before the engine discards damaged records. Marks their partitions as incomplete, and as outdated if older
   * records may return. Resolves to false if the marks cannot be saved; the engine then changes nothing.
   */
  async #beforeSalvage({ lost, uncovered }: SalvageLoss): Promise<boolean> {
    if (!await this.index.trees.beforeSalvage(lost.map(dataPartition))) return false;
    if (lost.every(isLocal)) return true;
    this.records.dots.renew();
    this.#onLoss();
    this.damaged++;
    const owned = lost.filter((partition) => this.ownership.has(partition));
    this.#salvaged = new Set(owned);
    if (!await this.reportLastCopies(owned)) return false;
    const outdated = uncovered.filter((partition) =>
      this.ownership.has(partition) && hasOtherOwner(this.ownership.ring, this.options.node, partition)
    );
    const areSaved = await Promise.all([this.incomplete.markLost(owned), this.outdated.add(outdated)]);
    return !areSaved.includes(false);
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
  onBackfilled(loss: Loss): Promise<void> {
    return this.#afterSync(loss, () => this.incomplete.markComplete(loss.partition, loss.lossId));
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
    if (!this.records.isClosed && !this.#salvaged?.has(partition)) then();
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
    this.#backfill();
  }

  /** Changes the store's run id after a loss of data. This aborts a tombstone collection in progress. */
  #onLoss(): void {
    this.#runId = this.#newId();
  }

  #backfill(): void {
    this.context.ref("backfiller").tell("backfill", {});
  }

  #newId(): string {
    return toHex(this.context.environment.random.bytes(LOSS_ID_BYTES));
  }
}
