/**
 * Handles the damaged records of a replica store: has their partitions fetched again, salvages damaged files, and
 * reports a loss that no other owner can repair (`actors/dynamo/recovery/last_copy.ts`).
 *
 * A loss is reported before its evidence is gone. If the node has the only copy, that is before it discards a record.
 * Otherwise it is before a backfill that has found no intact copy makes the partition complete again.
 */

import type { SalvageLoss } from "../../storage/engine/engine.ts";
import { dataPartition, isLocal } from "../../storage/engine/local.ts";
import { ifExpected, isExpected } from "../../storage/util/expected.ts";
import {
  type CopyCondition,
  type CopyFlaws,
  hasOnlyCopy,
  hasOtherOwner,
  isLostForGood,
} from "../dynamo/recovery/last_copy.ts";
import type { Backfilled } from "../messages/store_protocol.ts";
import type { Partitions } from "./partitions.ts";

/** The delay before retrying a salvage that keeps failing, because each attempt reads the damaged files again. */
const SALVAGE_RETRY_MS = 5_000;

export class DamageHandler {
  /** How often the store has met damage in this run. */
  count = 0;
  /**
   * The partitions from which the running salvage (rewrite of damaged files) discards records; null if none is running.
   */
  salvaged: ReadonlySet<number> | null = null;
  #salvageAgainAt = -Infinity;
  /** The partitions that have lost records to damage, or with the whole store, and have not been fetched again. */
  readonly #discarded = new Set<number>();
  /** The partitions in which a scan has skipped a damaged record that is still in the store. */
  readonly #skipped = new Set<number>();
  /** The partitions that a backfill has found lost in this run. The other owners may still have to learn of that. */
  readonly #lostForGood = new Set<number>();
  #report: Promise<boolean> | null = null;
  #hasReported = false;

  constructor(readonly partitions: Partitions) {}

  /** Whether records that the store has discarded have not been fetched again. The journal keeps this flag. */
  get hasDiscarded(): boolean {
    return this.#listDiscarded().length > 0;
  }

  /** Notes that these partitions have lost records, in this run or in an earlier one. */
  noteDiscarded(partitions: Iterable<number>): void {
    for (const partition of partitions) this.#discarded.add(partition);
  }

  /** Marks a partition as incomplete, because a record in it is damaged. Resolves to false if this cannot be saved. */
  onDamaged(partition: number): Promise<boolean> {
    const { incomplete, index } = this.partitions;
    this.count++;
    this.partitions.renewRunId();
    this.noteDiscarded([partition]);
    const wasComplete = !incomplete.blocksReads(partition);
    const isSaved = incomplete.markLost([partition]);
    if (wasComplete) {
      // Recompute the hash tree without the damaged record, so that anti-entropy notices that the record is missing.
      index.trees.rebuild(partition);
      this.partitions.backfill();
    }
    return isSaved;
  }

  /** Like {@link DamageHandler.onDamaged}, for a caller that discards the damaged record if this resolves to true. */
  async beforeDiscard(partition: number): Promise<boolean> {
    return await this.onDamaged(partition) && await this.#reportOnlyCopies([partition]);
  }

  /**
   * Called when a scan skips a damaged record. A loss is reported at once: if a new owner is copying the partition, it
   * will lack the record, and a later salvage would wrongly rely on that owner.
   */
  onSkipped(partition: number): void {
    this.#skipped.add(partition);
    this.#reportOnlyCopies([partition]).catch(this.partitions.context.crash);
  }

  /** Called when members are gone. Damage that was waiting for a repair is a loss if they were the other owners. */
  onMembersGone(): void {
    const { records, context } = this.partitions;
    const unrepaired = [...records.engine.salvaging?.damaged() ?? [], ...this.#listDiscarded()];
    this.#reportOnlyCopies(unrepaired).catch(context.crash);
  }

  /** Describes the copies of this store that are not intact, for a node that fetches from them. */
  describeFlaws(): CopyFlaws {
    const { incomplete, options } = this.partitions;
    if (this.#lostForGood.size > 0 && !options.hasLoss()) this.#lostForGood.clear();
    const missing = incomplete.list().losses.filter(({ kind }) => kind === "missing");
    return {
      partial: missing.map(({ partition }) => partition),
      harmed: [...new Set([...this.#listDiscarded(), ...this.#skipped, ...this.#lostForGood])],
    };
  }

  /** Reports a loss if a backfill has found no intact copy. Resolves to false if the report cannot be saved. */
  async judgeBackfill({ partition, kind, sources }: Backfilled): Promise<boolean> {
    if (sources === undefined || !isLostForGood(this.#conditionOf(partition, kind), sources)) return true;
    this.#lostForGood.add(partition);
    return await this.#reportLoss();
  }

  /** Called when a partition is complete again. */
  onRepaired(partition: number): void {
    this.#discarded.delete(partition);
    this.#skipped.delete(partition);
  }

  /** Tells the engine to rewrite its damaged files. Records that get lost by this are fetched from the other owners. */
  async salvage(): Promise<void> {
    const { records, context, options: { salvageFailures }, index, incomplete } = this.partitions;
    const { clock } = context.environment;
    if (this.salvaged !== null || clock.now() < this.#salvageAgainAt) return;
    this.salvaged = new Set();
    const skipped = [...this.#skipped];
    try {
      await records.salvage({
        hasOtherCopies: (partition) => this.#hasOtherOwner(partition),
        onLoss: (loss) => this.#beforeSalvage(loss),
      });
      for (const partition of skipped) this.#skipped.delete(partition);
    } catch (error) {
      if (!isExpected(error)) return context.crash(error);
      salvageFailures?.add(error);
      if (salvageFailures?.lasting) this.#salvageAgainAt = clock.now() + SALVAGE_RETRY_MS;
      if (!records.isClosed) {
        records.log.warn("damaged files could not be rebuilt yet", { error: String(error) });
      }
    }
    const salvaged = [...this.salvaged];
    this.salvaged = null;
    if (records.isClosed) return;
    index.afterSalvage();
    if (salvaged.length === 0) return;
    // Invalidate all backfills, to or from this node, that began before the salvage discarded the records.
    this.partitions.renewRunId();
    this.noteDiscarded(salvaged);
    void incomplete.markLost(salvaged);
    this.partitions.backfill();
  }

  /**
   * Called before the engine discards damaged records. Marks their partitions as incomplete, and as outdated if older
   * records may return. Resolves to false if the marks cannot be saved; the engine then changes nothing.
   */
  async #beforeSalvage({ lost, uncovered }: SalvageLoss): Promise<boolean> {
    const { records, index, ownership, incomplete, outdated } = this.partitions;
    if (!await index.trees.beforeSalvage(lost.map(dataPartition))) return false;
    if (lost.every(isLocal)) return true;
    records.dots.renew();
    this.partitions.renewRunId();
    this.count++;
    const owned = lost.filter((partition) => ownership.has(partition));
    this.salvaged = new Set(owned);
    this.noteDiscarded(owned);
    if (!await this.#reportOnlyCopies(owned)) return false;
    const shared = uncovered.filter((partition) =>
      ownership.has(partition) && this.#hasOtherOwner(partition)
    );
    const areSaved = await Promise.all([incomplete.markLost(owned), outdated.add(shared)]);
    return !areSaved.includes(false);
  }

  #hasOtherOwner(partition: number): boolean {
    const { ring, node } = this.partitions.ownership;
    return hasOtherOwner(ring, node, partition);
  }

  #listDiscarded(): number[] {
    const { lost } = this.partitions.incomplete;
    return [...this.#discarded].filter((partition) => lost.has(partition));
  }

  #conditionOf(partition: number, kind: Backfilled["kind"]): CopyCondition {
    const hasDiscarded = this.#discarded.has(partition) && this.partitions.incomplete.lost.has(partition);
    if (hasDiscarded || this.#skipped.has(partition)) return "harmed";
    return kind === "missing" ? "partial" : "intact";
  }

  /** Reports a loss if one of these partitions has no other owner. Resolves to false if the report cannot be saved. */
  async #reportOnlyCopies(partitions: readonly number[]): Promise<boolean> {
    const { ring, node } = this.partitions.ownership;
    return !hasOnlyCopy(ring, node, partitions) || await this.#reportLoss();
  }

  /** Marks a loss, once for the thousands of partitions that a backfill may find. Resolves to false if that fails. */
  #reportLoss(): Promise<boolean> {
    const { options } = this.partitions;
    if (this.#hasReported && options.hasLoss()) return Promise.resolve(true);
    this.#hasReported = false;
    this.#report ??= options.reportLoss().then(() => true, ifExpected(false)).then((isSaved) => {
      this.#report = null;
      this.#hasReported = isSaved;
      return isSaved;
    });
    return this.#report;
  }
}
