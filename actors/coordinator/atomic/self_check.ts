/**
 * How a node judges its own leader priority (`actors/dynamo/gossip/leader_priority.ts`).
 *
 * Its peers could not tell whether it is slow or far away: both make its answers late. The node itself can, because
 * only a slow node's timers are late. The judgement gets worse at once, and better only after `RECOVERY_MS`. So a node
 * that recovers whenever it leads nothing does not pass its partitions back and forth all the time.
 *
 * A peak of traffic makes all nodes late and far. If each gave up its partitions, the changes of leader would add to
 * the load. So a saturated node excuses the delay that admission allows. A really slow one falls much further behind.
 */

import { majorityOf } from "../../dynamo/atomic/reading.ts";
import { type DemotionReason, FAR_MS, type LeaderPriority } from "../../dynamo/gossip/leader_priority.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import { preferenceList, type Ring } from "../../dynamo/ring/ring.ts";
import { HELD_UP_MS, NODE_TARGET_MS, RECOVERY_MS } from "../../calls/timeouts.ts";
import type { CoordinatorOptions } from "../common/options.ts";

/** A node is slow if its last `BEATS` beats were `SLOW_MS` late in total. It has then lost a third of about 5 s. */
const BEATS = 16;
const SLOW_MS = 1_500;
/** A beat counts as at most this late, so that one or two long pauses are not enough. */
export const MAX_LATE_MS = SLOW_MS / 3;
/** How late the beats of a saturated node may be, because they wait behind admitted work. */
const SATURATED_MS = 3 * NODE_TARGET_MS;
/** The distance is the median over at most this many of the node's partitions. */
const MAX_PARTITIONS = 15;

export class SelfCheck {
  isStopping = false;
  #hasStarted = false;
  /** How late each recent beat was. */
  readonly #latenessMs: number[] = [];
  #slowUntil = -Infinity;
  #slowDiskUntil = -Infinity;
  #failingUntil = -Infinity;
  #distanceMs = 0;
  #distanceUntil = -Infinity;
  /** The owners of some of this node's partitions. */
  #ownerLists: (readonly NodeId[])[] = [];

  constructor(
    readonly options: Pick<
      CoordinatorOptions,
      "peers" | "isReady" | "isDiskSlow" | "isStoreFailing" | "isSaturated"
    >,
  ) {}

  setRing(ring: Ring): void {
    this.#ownerLists = [];
    for (
      let partition = 0;
      partition < ring.partitions && this.#ownerLists.length < MAX_PARTITIONS;
      partition++
    ) {
      const owners = preferenceList(ring, partition).map(({ id }) => id);
      if (owners.includes(this.options.peers.self)) this.#ownerLists.push(owners);
    }
  }

  /** An own read can stall behind many short syncs. Without a demotion, two owners would then compete. */
  onBeat(lateMs: number, hasOwnReadStalled = false): void {
    const now = this.options.peers.clock.now();
    // Throttled writes pass admission, but they are load as well. And they can outlast a transfer of the leadership.
    const isSaturated = this.options.isSaturated?.() || this.options.peers.isThrottled();
    const ownMs = isSaturated ? Math.max(0, lateMs - SATURATED_MS) : lateMs;
    this.#latenessMs.push(Math.min(ownMs, MAX_LATE_MS));
    if (this.#latenessMs.length > BEATS) this.#latenessMs.shift();
    const totalMs = this.#latenessMs.reduce((sum, ms) => sum + ms);
    // The recovery counts from the last late beat, although the total stays high for longer.
    if (totalMs >= SLOW_MS && ownMs >= SLOW_MS / BEATS) this.#slowUntil = now + RECOVERY_MS;
    const isDiskSlow = hasOwnReadStalled || this.options.isDiskSlow();
    // After a pause of the process, a sync may look old only because its end has not been handled yet.
    if (lateMs <= HELD_UP_MS && isDiskSlow) this.#slowDiskUntil = now + RECOVERY_MS;
    const isBusy = isSaturated || this.#latenessMs.filter((ms) => ms > 0.1 * FAR_MS).length > BEATS / 4;
    const measuredMs = this.#measureDistance(isBusy);
    const isNearer = isMuchMore(this.#distanceMs, measuredMs);
    if (isNearer ? now >= this.#distanceUntil : isMuchMore(measuredMs, this.#distanceMs)) {
      this.#distanceMs = measuredMs;
    }
    if (!isNearer) this.#distanceUntil = now + RECOVERY_MS;
  }

  judge(): LeaderPriority {
    return { demotionReason: this.#findDemotionReason(), distanceMs: this.#distanceMs || undefined };
  }

  #findDemotionReason(): DemotionReason | undefined {
    const now = this.options.peers.clock.now();
    if (this.isStopping) return "stopping";
    if (this.options.isStoreFailing?.()) this.#failingUntil = now + RECOVERY_MS;
    if (now < this.#failingUntil) return "failing-store";
    if (now < this.#slowDiskUntil) return "slow-disk";
    if (now < this.#slowUntil) return "slow";
    this.#hasStarted ||= this.options.isReady();
    return this.#hasStarted ? undefined : "starting";
  }

  /** Returns 0 for a distance that is too short to matter. The recent probes of a busy node have all waited. */
  #measureDistance(isBusy: boolean): number {
    const { peers } = this.options;
    // The first test spares a cluster in one room the sorting.
    if (this.#ownerLists.every((owners) => owners.every((id) => peers.latencyMs(id) < FAR_MS / 4))) return 0;
    const middleOf = (all: number[]) => all.sort((a, b) => a - b)[majorityOf(all.length) - 1]!;
    // An owner that has died keeps its last round trip, which would hide that the others have become distant.
    const intactLists = this.#ownerLists.filter((owners) => owners.every((id) => peers.answers(id)));
    const distanceMs = middleOf(
      (intactLists.length > 0 ? intactLists : this.#ownerLists).map((owners) =>
        middleOf(owners.map((id) => isBusy ? peers.baseMs(id) : peers.distanceMs(id)))
      ),
    );
    return distanceMs > FAR_MS / 2 ? Math.ceil(distanceMs) : 0;
  }
}

/** Smaller differences are not announced. They cannot make one of two equally distant owners look far. */
function isMuchMore(aMs: number, bMs: number): boolean {
  return aMs > 1.25 * bMs + FAR_MS / 4;
}
