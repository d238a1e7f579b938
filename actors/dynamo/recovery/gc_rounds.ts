/**
 * Tombstones are removed in numbered rounds, which `actors/repair/tombstone_collector.ts` explains. This module tracks
 * this node's progress. It saves three round numbers on disk, each before the node enters that phase. Only numbers
 * that it adopts from other members take effect at once, and are saved in the background.
 *
 * - `announced`: the node attaches this number, the GC round, to the objects that it creates or reads from its
 *   replica store.
 * - `closed`: the node's hint store has no objects with a lower GC round, and refuses them.
 * - `sealed`: the node's replica store refuses objects with a lower GC round.
 *
 * A node is `sure` if it knows that these numbers are up to date; `actors/dynamo/recovery/trust.ts` decides this. If it
 * is not sure, it copies them from a member that is sure, or else takes the highest numbers once all members
 * have reported theirs. While it waits for the numbers:
 *
 * - A node that has just joined accepts objects. But it does not create new versions as a fallback for other owners:
 *   its `announced` may be too low, so the owners might refuse these versions later.
 * - A node that may have been started from an old copy of its directory accepts no objects.
 */

import { assert } from "../../../storage/util/assert.ts";
import type { NodeId } from "../object/ids.ts";
import type { TrustKeeper } from "./trust.ts";

/**
 * A node's progress in tombstone collection, which runs in numbered rounds. Each field is the last round in which the
 * node began a phase. `announced`: it tags outgoing objects with this number. `closed`: its hint store refuses objects
 * with a lower number. `sealed`: its replica store refuses them, too.
 */
export type Rounds = {
  readonly announced: number;
  readonly closed: number;
  readonly sealed: number;
};

/** A member's progress in tombstone collection. Every gossip message carries the sender's report. */
export interface RoundsReport extends Rounds {
  /** Whether the member knows that its collection round numbers are current. False just after a join or restore. */
  readonly isSure: boolean;
}

export interface GcRoundsOptions {
  readonly node: NodeId;
  readonly known: Rounds;
  readonly trust: TrustKeeper;
  readonly members: () => readonly NodeId[];
  readonly save: (rounds: Rounds) => Promise<void>;
}

/** The progress of a cluster that has never collected a tombstone. */
export const NO_ROUNDS: Rounds = { announced: 0, closed: 0, sealed: 0 };

/**
 * Returns the tombstone collection progress for a member that is restored into a new cluster. The result preserves only
 * whether any tombstones may have been collected, because in that case an outdated copy must not be merged. If the real
 * round numbers were kept, a member restored from an earlier backup would appear to have missed a round, and would drop
 * all its copies.
 */
export function roundsInNewCluster(old: Rounds): Rounds {
  // Use `announced`, because that round may have been sealed while the backup was copying the store.
  const sealed = Math.min(1, old.announced);
  return { announced: 1, closed: sealed, sealed };
}

/**
 * Whether an incoming object is too old to accept, because it could bring back a deleted value. `gcRound` is the
 * tombstone collection round in which the object was read. `sealed` is the oldest round that the store still accepts.
 */
export function predatesRound(gcRound: number, sealed: number): boolean {
  return gcRound < sealed;
}

function isOrdered({ announced, closed, sealed }: Rounds): boolean {
  return sealed <= closed && closed <= announced;
}

/**
 * Asserts that an update preserves sealed <= closed <= announced. The check is skipped if `before` already violates
 * this order, because it may have been read from disk and so does not indicate a bug.
 */
function assertOrderKept(before: Rounds, after: Rounds): void {
  assert(isOrdered(after) || !isOrdered(before), "the phases of tombstone collection are out of order");
}

/** A read-only view of a node's progress in tombstone collection. */
export type GcRoundsView = Pick<GcRounds, keyof Rounds | "report">;

/**
 * Asks the registrar, the actor that owns the node's persistent metadata, to enter a phase of a collection round.
 * Resolves to true once the phase is saved and in effect.
 */
export type EnterPhase<Phase> = (phase: Phase, round: number) => Promise<boolean>;

export class GcRounds {
  #rounds: Rounds;
  /** How many times this node has switched to another cluster. Used to detect a switch during a save. */
  #entries = 0;
  /** Each other member's last reported progress in tombstone collection. Used only while this node catches up. */
  readonly #heard = new Map<NodeId, RoundsReport>();

  constructor(readonly options: GcRoundsOptions) {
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

  /** Starts a tombstone collection round. Returns false if it has already begun, or this node may be out of date. */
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
   * Catches up with the progress of tombstone collection that another member reports. A node is behind only if it
   * joined later or has lost its state, because each phase of a round waits for all members.
   *
   * If this node has unexpectedly missed a whole round, its partitions are marked as outdated. Its disk may be an old
   * snapshot that still holds deleted values.
   */
  hear(from: NodeId, report: RoundsReport): void {
    const { trust } = this.options;
    if (trust.now.isLearningRounds) this.#learn(from, report);
    else if (report.sealed > this.announced) {
      // This node has missed a tombstone collection. Mark its partitions as outdated before it catches up.
      void trust.note({ kind: "missedRound" });
      return;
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
    this.#entries++;
    this.#rounds = NO_ROUNDS;
    this.forgetReports();
  }

  /** Forgets what other members have reported about their progress in tombstone collection. */
  forgetReports(): void {
    this.#heard.clear();
  }

  /**
   * Records a member's progress in tombstone collection. This node adopts the highest reported round numbers once an
   * up-to-date member has reported, or once all other members have.
   */
  #learn(from: NodeId, report: RoundsReport): void {
    this.#heard.set(from, report);
    const others = this.options.members().filter((id) => id !== this.options.node);
    const heard = others.flatMap((id) => this.#heard.get(id) ?? []);
    if (heard.some(({ isSure }) => isSure) || heard.length === others.length) this.#becomeSure(heard);
  }

  #becomeSure(reports: readonly RoundsReport[]): void {
    this.forgetReports();
    const sealed = Math.max(0, ...reports.map((report) => report.sealed));
    this.#adopt({
      announced: Math.max(sealed, ...reports.map((report) => report.announced)),
      closed: sealed,
      sealed,
    });
    void this.options.trust.note({ kind: "learnedRounds" });
  }

  /** Raises this node's tombstone collection round numbers at once, and saves them in the background. */
  #adopt(rounds: Rounds): void {
    const before = this.#rounds;
    this.#raise(rounds);
    assertOrderKept(before, this.#rounds);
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
    const next = { ...this.#rounds, ...rounds };
    assertOrderKept(this.#rounds, next);
    const entries = this.#entries;
    try {
      await this.options.save(next);
    } catch {
      return false;
    }
    // The node switched clusters during the save, so ignore this phase. The saved record is harmless, because it is
    // tagged with the old cluster.
    if (entries !== this.#entries) return false;
    this.#raise(rounds);
    return true;
  }
}
