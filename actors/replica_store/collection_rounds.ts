/**
 * Tombstones are removed in numbered rounds, which `actors/repair/collector.ts` explains. This module remembers how far
 * this node has come. It saves three round numbers on disk, each before the node acts on it:
 *
 * - `announced`: the node attaches this number, the stamp, to every object that it sends.
 * - `closed`: the node's hint store has no objects with a lower stamp, and refuses them.
 * - `sealed`: the node's replica store refuses objects with a lower stamp.
 *
 * A node is `sure` if it knows that these numbers are up to date; `actors/node/trust.ts` decides this. If it is not
 * sure, it copies them from a member that is sure, or else asks all members. While it waits for the numbers:
 *
 * - A node that has just joined accepts objects. But it does not create new versions as a stand-in for other owners:
 *   its `announced` may be too low, so the owners might refuse these versions later.
 * - A node that may have been started from an old copy of its directory accepts no objects.
 */

import type { TrustKeeper } from "../node/trust_keeper.ts";
import type { NodeId } from "../objects/ids.ts";

/**
 * A node's progress in tombstone collection, which runs in numbered rounds. Each field is the last round in which the
 * node took one step. `announced`: it tags outgoing objects with this number. `closed`: its hint store refuses objects
 * with a lower number. `sealed`: its replica store refuses them, too.
 */
export type Rounds = {
  readonly announced: number;
  readonly closed: number;
  readonly sealed: number;
};

/** What a member reports about its rounds of tombstone collection, in every gossip message. */
export interface RoundsReport extends Rounds {
  /** Whether these round numbers are up to date. False just after a join, or after a start from an old backup. */
  readonly isSure: boolean;
}

export interface CollectionOptions {
  readonly node: NodeId;
  readonly known: Rounds;
  readonly trust: TrustKeeper;
  readonly members: () => readonly NodeId[];
  readonly save: (rounds: Rounds) => Promise<void>;
}

/** The progress of a cluster that has never collected a tombstone. */
export const NO_ROUNDS: Rounds = { announced: 0, closed: 0, sealed: 0 };

/**
 * Whether an incoming object is too old to accept, because it could bring back a deleted value. `stamp` is the
 * tombstone collection round in which the object was read. `sealed` is the oldest round that the store still accepts.
 */
export function isStale(stamp: number, sealed: number): boolean {
  return stamp < sealed;
}

export class Collection {
  #rounds: Rounds;
  /** Maps each other member to its last report. Used only while this node may have missed rounds of collection. */
  readonly #heard = new Map<NodeId, RoundsReport>();

  constructor(readonly options: CollectionOptions) {
    this.#rounds = options.known;
  }

  get announced(): number {
    return this.#rounds.announced;
  }

  get closed(): number {
    return this.#rounds.closed;
  }

  get sealed(): number {
    return this.#rounds.sealed;
  }

  get #isSure(): boolean {
    return this.options.trust.now.knowsCollected;
  }

  report(): RoundsReport {
    return { ...this.#rounds, isSure: this.#isSure };
  }

  /**
   * Starts a round of tombstone collection. False if `round` has already begun, or this node may have missed rounds.
   */
  announce(round: number): Promise<boolean> {
    return this.#advance(this.#isSure && round > this.announced, { announced: round });
  }

  /** Closes a round of tombstone collection: from now on, the hint store refuses hints from earlier rounds. */
  close(round: number): Promise<boolean> {
    return this.#advance(this.#isSure && round === this.announced, { closed: round });
  }

  /** Seals a round of tombstone collection: from now on, the replica store refuses objects from earlier rounds. */
  seal(round: number): Promise<boolean> {
    return this.#advance(this.#isSure && round === this.closed, { sealed: round });
  }

  /**
   * Catches up with the progress of tombstone collection that another member reports. Skipping steps is safe: a step
   * begins only after all members have finished the previous one. So if this node is behind, it joined later or has
   * lost its state.
   *
   * If this node believed that it was up to date but has missed a whole round, its disk may be an old snapshot, with
   * deleted values whose tombstones are gone. Handshakes do not reveal a snapshot that was made after the node's latest
   * start, because they only compare the starts of its process.
   */
  hear(from: NodeId, report: RoundsReport): void {
    const { trust } = this.options;
    if (trust.now.isLearningRounds) this.#learn(from, report);
    else if (report.sealed > this.announced) {
      // Adopt the newer round numbers only at the next report. The store must first mark its partitions as outdated.
      return void trust.note({ kind: "missedRound" });
    }
    const { closed, sealed } = report;
    if (closed <= this.announced && sealed <= this.sealed) return;
    this.#adopt({ announced: Math.max(closed, sealed), closed: sealed, sealed });
  }

  /** Copies the progress of tombstone collection from the member that has admitted this node to the cluster. */
  learnFrom(report: RoundsReport): void {
    if (this.options.trust.now.isLearningRounds && report.isSure) this.#becomeSure([report]);
  }

  /** Forgets all rounds of tombstone collection, because the node has entered another cluster. */
  enter(): void {
    this.#rounds = NO_ROUNDS;
    this.forgetReports();
  }

  /** Forgets the round numbers that other members have reported, so that only later reports count. */
  forgetReports(): void {
    this.#heard.clear();
  }

  /**
   * Records the round numbers that a member has reported. This node adopts the highest reported numbers when a member
   * that is `sure` has reported, or when all other members have reported.
   */
  #learn(from: NodeId, report: RoundsReport): void {
    this.#heard.set(from, report);
    const others = this.options.members().filter((id) => id !== this.options.node);
    const heard = others.flatMap((id) => this.#heard.get(id) ?? []);
    if (heard.some(({ isSure }) => isSure) || heard.length === others.length) this.#becomeSure(heard);
  }

  #becomeSure(reports: readonly RoundsReport[]): void {
    this.forgetReports();
    const sealed = Math.max(0, ...reports.map((one) => one.sealed));
    this.#adopt({ announced: Math.max(0, ...reports.map((one) => one.announced)), closed: sealed, sealed });
    void this.options.trust.note({ kind: "learnedRounds" });
  }

  /** Raises this node's tombstone collection round numbers at once, and saves them in the background. */
  #adopt(rounds: Rounds): void {
    this.#raise(rounds);
    this.options.save(this.#rounds).catch(() => {}); // if this fails, members report them again after a restart
  }

  #raise({ announced = 0, closed = 0, sealed = 0 }: Partial<Rounds>): void {
    this.#rounds = {
      announced: Math.max(announced, this.announced),
      closed: Math.max(closed, this.closed),
      sealed: Math.max(sealed, this.sealed),
    };
  }

  async #advance(isNext: boolean, rounds: Partial<Rounds>): Promise<boolean> {
    if (!isNext) return false;
    try {
      await this.options.save({ ...this.#rounds, ...rounds });
    } catch {
      return false;
    }
    this.#raise(rounds);
    return true;
  }
}
