/**
 * Tracks the partitions of a replica store that need a backfill, either because they may lack acknowledged writes or
 * because a partition move requires one.
 *
 * The copy of a partition is in exactly one of these states. In all but the first, it needs a backfill.
 *
 * | state         | the copy                                 | counts for R | entered by                            |
 * | ------------- | ---------------------------------------- | ------------ | ------------------------------------- |
 * | complete      | has all that it has acknowledged         | yes          | `markComplete`, `takeRing`            |
 * | `missing`     | is new here, or has lost records         | no           | `markMissing`, `markLost`, `takeRing` |
 * | `torn`        | may lack the last writes before a crash  | no           | `markAllTorn`                         |
 * | `provisional` | was torn, and has merged with a majority | yes          | `makeProvisional`                     |
 * | `staying`     | is intact, but must merge for a move     | yes          | `takeRing`                            |
 *
 * Two flags record why a copy needs its backfill. It may have both, or neither.
 *
 * - It is _lost_ if it is `missing` because it has lost records. The journal keeps the list of these partitions, so
 *   that a restart makes no other partition incomplete.
 * - It is _awaited_ if a change of the ring waits for the backfill. These partitions are counted separately, because a
 *   move is not a fault. Usually this node does not own the partition yet, so its copy is `missing`. But if a partition
 *   gets fewer live owners, each owner that stays must copy it from all former ones, and serves reads meanwhile.
 *
 * An incomplete partition is backfilled from the other owners. Meanwhile the store may restart without its data, the
 * partition may lose more data, or a new ring may name other owners to fetch from. Each of these events gives the
 * partition a new random loss id. A backfill marks the partition as complete only if this id has not changed since the
 * backfill began.
 *
 * A torn tail of the store's log is nearly always a write that a power cut has interrupted, and that nobody has
 * acknowledged. Rarely it is damage to an acknowledged write. If the copy waited for all owners, then one machine that
 * stays down after a power cut would stop all reads. If the copy counted towards read quorums at once, it could hide a
 * write that a running owner still has. So a torn copy counts once it has merged with every reachable owner, provided
 * that these are a majority ({@link mayCountTorn}). It is then provisional: it serves reads, but must still be compared
 * with the other owners. Until then the journal still records the torn tail, so the copy is torn again after a restart.
 */

import type { NodeId } from "../object/ids.ts";
import type { Ring } from "../ring/ring.ts";

/** The state of a partition copy that needs a backfill. The table in the module comment describes each state. */
export type LossKind = "missing" | "torn" | "provisional" | "staying";

/** The result of one attempt to backfill a partition. */
export interface BackfillOutcome {
  /** The owners that serve the partition's reads. */
  readonly owners: readonly NodeId[];
  /** This node, and the nodes whose copies it has merged. Those copies may themselves have lost writes in a crash. */
  readonly merged: readonly NodeId[];
  /** The nodes that have a copy of the partition and are reachable from this node. */
  readonly reachable: readonly NodeId[];
}

/**
 * Whether a copy that may have lost its last writes in a crash (`torn`) may count towards quorums although some owners
 * are down. It must have merged the copies of all reachable nodes, including a majority of the owners.
 */
export function mayCountTorn({ owners, merged, reachable }: BackfillOutcome): boolean {
  const isMerged = (id: NodeId) => merged.includes(id);
  return reachable.every(isMerged) && 2 * owners.filter(isMerged).length > owners.length;
}

export interface IncompleteOptions {
  /** Whether this node owns a partition, or will own it. */
  readonly isOwner: (partition: number) => boolean;
  /** The nodes from which a partition has to be fetched, according to a ring. */
  readonly sourcesOf: (ring: Ring, partition: number) => readonly string[];
  /** The epoch (version of the ring) in which a partition got its current owners. */
  readonly since: (partition: number) => number;
  readonly newLossId: () => string;
  /**
   * Persists the list of partitions that have lost records, so that it survives a restart. `kind` says why the list
   * changed. Rejects if saving fails.
   */
  readonly saveLost: (
    partitions: readonly number[],
    kind: "lostWrites" | "partlyBackfilled",
  ) => Promise<void>;
  readonly onComplete: () => void;
}

export class IncompletePartitions {
  /** The state of each partition that needs a backfill. Complete partitions have no entry. */
  readonly #losses = new Map<number, Pick<Loss, "lossId" | "kind">>();
  /**
   * Maps each partition that this node must copy for a move, whether or not it has been copied yet, to the epoch in
   * which the membership change began.
   */
  readonly #receivingSince = new Map<number, number>();
  /** The partitions that need a backfill because they have lost records. */
  readonly #lost = new Set<number>();
  #lastSave: Promise<unknown> = Promise.resolve();
  #isSaveQueued = false;

  constructor(readonly options: IncompleteOptions, public ring: Ring) {}

  /** The number of partitions that need a backfill, excluding those that are being copied for a membership change. */
  get size(): number {
    return this.#losses.size - this.awaited;
  }

  /** How many partitions this node still has to copy from other nodes because the ring changes. */
  get awaited(): number {
    return [...this.#receivingSince.keys()].filter((partition) => this.#losses.has(partition)).length;
  }

  /** Whether this node's copy of a partition is incomplete, so that reads from it do not count towards R. */
  blocksReads(partition: number): boolean {
    const kind = this.#losses.get(partition)?.kind;
    return kind === "missing" || kind === "torn";
  }

  /** Whether this node still has to copy a partition from other owners. */
  needsBackfill(partition: number): boolean {
    return this.#losses.has(partition);
  }

  /** The partitions that may have lost old acknowledged writes, and not just the last ones before a crash. */
  get lost(): ReadonlySet<number> {
    return this.#lost;
  }

  list(): { readonly ring: Ring; readonly losses: readonly Loss[] } {
    const { since } = this.options;
    const losses = [...this.#losses].map(([partition, loss]) => (
      { partition, ...loss, since: since(partition) }
    ));
    return { ring: this.ring, losses };
  }

  /** Whether `lossId` identifies the partition's latest loss of data. Each loss gets a new id. */
  isLatest(partition: number, lossId: string): boolean {
    return this.#losses.get(partition)?.lossId === lossId;
  }

  /** Marks all partitions as `torn`: they may lack the last writes before a crash. The marks are not persisted. */
  markAllTorn(): void {
    this.#mark(this.#allPartitions(), "torn");
  }

  /** Marks all partitions as `missing` because they have lost records. The marks are not persisted. */
  markAllLost(): void {
    this.#mark(this.#allPartitions(), "missing");
    for (const partition of this.#losses.keys()) this.#lost.add(partition);
  }

  /** Marks partitions that this node has not copied yet as `missing`. The marks are not persisted. */
  markMissing(partitions: readonly number[]): void {
    this.#mark(partitions, "missing");
  }

  /**
   * Marks partitions as `missing` because they have lost records, and persists the marks. The caller may discard their
   * records only after this has returned true.
   */
  async markLost(partitions: readonly number[]): Promise<boolean> {
    const shared = partitions.filter((partition) => this.#canBackfill(partition));
    if (shared.length === 0) return true;
    this.#mark(shared, "missing");
    for (const partition of shared) this.#lost.add(partition);
    return await this.#saveLost("lostWrites");
  }

  /** Marks a partition as complete after a backfill. Ignored if more data was lost since the backfill began. */
  markComplete(partition: number, lossId: string): void {
    if (!this.isLatest(partition, lossId)) return;
    this.#losses.delete(partition);
    const wasLost = this.#lost.delete(partition);
    if (this.#losses.size === 0) this.options.onComplete();
    else if (wasLost) this.#saveLostSoon();
  }

  /**
   * Schedules a save of the list of lost partitions, unless one is already queued. A backfill can complete a thousand
   * partitions at once, and they should share one save.
   */
  #saveLostSoon(): void {
    if (this.#isSaveQueued) return;
    this.#isSaveQueued = true;
    this.#lastSave = this.#lastSave.then(() => {
      this.#isSaveQueued = false;
      return this.#saveLost("partlyBackfilled");
    });
  }

  #saveLost(kind: "lostWrites" | "partlyBackfilled"): Promise<boolean> {
    return this.options.saveLost([...this.#lost], kind).then(() => true, () => false);
  }

  /**
   * Lets a `torn` copy count towards read quorums again. Has no effect if the copy has lost more than the tail of its
   * log, before or during the backfill.
   */
  makeProvisional(partition: number, lossId: string): void {
    if (!this.isLatest(partition, lossId) || this.#losses.get(partition)!.kind !== "torn") return;
    this.#losses.set(partition, { lossId, kind: "provisional" });
  }

  /**
   * Switches to a new ring. If a partition must now be fetched from different nodes, its backfill starts again.
   * `receiving` lists the partitions that this node must copy. `incoming` lists those of them that it does not own yet.
   */
  takeRing(ring: Ring, receiving: ReadonlySet<number>, incoming: ReadonlySet<number>): void {
    const before = this.ring;
    this.ring = ring;
    const lossId = this.options.newLossId();
    this.#forgetHandedOver();
    this.#restartIfSourcesChanged(before, lossId);
    this.#endMoves(receiving);
    this.#beginMoves(receiving, incoming, lossId);
  }

  /** Stops tracking the partitions that this node no longer owns, or that have no other node to backfill from. */
  #forgetHandedOver(): void {
    for (const partition of this.#losses.keys()) {
      if (!this.#canBackfill(partition)) this.#losses.delete(partition);
    }
    const handedOver = [...this.#lost].filter((partition) => !this.#losses.has(partition));
    for (const partition of handedOver) this.#lost.delete(partition);
    if (handedOver.length > 0) void this.#saveLost("lostWrites");
  }

  /**
   * Restarts the backfill of each partition whose source nodes have changed. If this node has skipped a ring version,
   * restarts all backfills, because any source may have changed in between.
   */
  #restartIfSourcesChanged(before: Ring, lossId: string): void {
    const { ring, options: { sourcesOf } } = this;
    const isNext = ring.clusterId === before.clusterId && ring.epoch <= before.epoch + 1;
    for (const [partition, loss] of this.#losses) {
      const isSame = isNext && sourcesOf(before, partition).join() === sourcesOf(ring, partition).join();
      if (!isSame) this.#losses.set(partition, { ...loss, lossId });
    }
  }

  /**
   * Stops tracking the moves that have ended or were cancelled. A copy that needed a backfill only for the move
   * (`staying`) is complete again; other copies still need their backfill.
   */
  #endMoves(receiving: ReadonlySet<number>): void {
    for (const partition of this.#receivingSince.keys()) {
      if (receiving.has(partition)) continue;
      this.#receivingSince.delete(partition);
      if (this.#losses.get(partition)?.kind === "staying") this.#losses.delete(partition);
    }
  }

  /**
   * Marks the partitions in `receiving` as needing a backfill, once per membership change. A backfill that was done for
   * an earlier change does not count.
   */
  #beginMoves(receiving: ReadonlySet<number>, incoming: ReadonlySet<number>, lossId: string): void {
    const since = this.ring.change?.since ?? this.ring.epoch;
    for (const partition of receiving) {
      if (this.#receivingSince.get(partition) === since) continue;
      this.#receivingSince.set(partition, since);
      const kindIfOwned = this.#losses.get(partition)?.kind ?? "staying";
      this.#losses.set(partition, { lossId, kind: incoming.has(partition) ? "missing" : kindIfOwned });
    }
  }

  #mark(partitions: readonly number[], kind: "missing" | "torn"): void {
    const loss = { lossId: this.options.newLossId(), kind };
    for (const partition of partitions) {
      if (this.#canBackfill(partition)) this.#losses.set(partition, loss);
    }
  }

  #allPartitions(): number[] {
    return Array.from({ length: this.ring.partitions }, (_, partition) => partition);
  }

  /** Whether the partition can be fetched from other owners. False for the only member of a cluster. */
  #canBackfill(partition: number): boolean {
    return this.ring.members.length > 1 && this.options.isOwner(partition);
  }
}

/** A partition to fetch from other owners, because data may be missing or the ring changes. */
export interface Loss {
  readonly partition: number;
  readonly kind: LossKind;
  /** A random id that changes whenever the partition loses more data. If it changes, the fetch must start again. */
  readonly lossId: string;
  /** The epoch (version of the ring) in which the partition got its current owners. */
  readonly since: number;
}
