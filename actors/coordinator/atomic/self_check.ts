/**
 * Determines this node's own leader priority (`actors/dynamo/gossip/leader_priority.ts`).
 *
 * Its peers cannot tell whether it is slow or far away, because both delay its answers. The node itself can,
 * because only a slow node's timers fire late. The priority drops immediately, but rises again only after
 * `RECOVERY_MS`. This keeps leadership from flapping if a node is slow only under the load of leading, and so
 * seems to recover as soon as it steps down.
 *
 * A traffic peak makes all nodes look slow and distant. If they all stepped down, the leader changes would add to the
 * load. So a saturated node ignores the delay that admission control allows. A node that is really slow falls much
 * further behind.
 */

import { majorityOf } from "../../dynamo/atomic/reading.ts";
import { type DemotionReason, FAR_MS, type LeaderPriority } from "../../dynamo/gossip/leader_priority.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import { preferenceList, type Ring } from "../../dynamo/ring/ring.ts";
import { HELD_UP_MS, NODE_TARGET_MS, RECOVERY_MS } from "../../calls/timeouts.ts";
import type { CoordinatorOptions } from "../common/options.ts";

/**
 * A node counts as slow if the last `BEATS` ticks of its probe timer were late by `SLOW_MS` in total. That means that
 * it was stalled for a third of the last 5 s or so.
 */
const BEATS = 16;
const SLOW_MS = 1_500;
/** A single timer tick counts as at most this late, so that one or two long pauses do not mark the node as slow. */
export const MAX_LATE_MS = SLOW_MS / 3;
/** On a saturated node, this much lateness of each timer tick is ignored, because ticks queue behind admitted work. */
const SATURATED_MS = 3 * NODE_TARGET_MS;
/** A saturated node starts calls all the time. If it starts none for this long, it was stalled rather than busy. */
const STALLED_MS = 4 * NODE_TARGET_MS;
/** This node's latency to the other owners is estimated as the median over at most this many of its partitions. */
const MAX_PARTITIONS = 15;

export class SelfCheck {
  isStopping = false;
  #hasStarted = false;
  /** How late each recent tick of the probe timer was. */
  readonly #latenessMs: number[] = [];
  /** When the last call or timer tick began, and the longest gap between two of them since the last tick. */
  #activeAt = Infinity;
  #maxGapMs = 0;
  #slowUntil = -Infinity;
  #slowDiskUntil = -Infinity;
  #failingUntil = -Infinity;
  #distanceMs = 0;
  #distanceUntil = -Infinity;
  /** The owner lists of a sample of this node's partitions, used to estimate its latency to the other owners. */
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

  /** Continues with the distance that this node had before its restart, until it has had time to measure it again. */
  resumeDistance(distanceMs: number): void {
    this.#distanceMs = distanceMs;
    this.#distanceUntil = this.options.peers.clock.now() + RECOVERY_MS;
  }

  /** Called when a call begins. */
  onActive(nowMs: number): void {
    this.#maxGapMs = Math.max(this.#maxGapMs, nowMs - this.#activeAt);
    this.#activeAt = nowMs;
  }

  /**
   * Called at each tick of the probe timer. `hasOwnReadStalled` marks the disk as slow even if no single sync is slow,
   * because a local read can stall behind many short syncs. Without a demotion, two owners would then compete to lead.
   */
  onBeat(lateMs: number, hasOwnReadStalled = false): void {
    const now = this.options.peers.clock.now();
    this.onActive(now);
    const isBusyWithCalls = this.#maxGapMs < STALLED_MS && this.options.isSaturated?.();
    this.#maxGapMs = 0;
    // Throttled writes count as saturation too: they get through admission control, but are still load, and they can
    // take longer than a leadership transfer waits.
    const isSaturated = isBusyWithCalls || this.options.peers.isThrottled();
    const ownMs = isSaturated ? Math.max(0, lateMs - SATURATED_MS) : lateMs;
    this.#latenessMs.push(Math.min(ownMs, MAX_LATE_MS));
    if (this.#latenessMs.length > BEATS) this.#latenessMs.shift();
    const totalMs = this.#latenessMs.reduce((sum, ms) => sum + ms);
    // Extend the demotion only if this tick itself was late. Recovery is thus timed from the last late tick, although
    // the total stays high for longer.
    if (totalMs >= SLOW_MS && ownMs >= SLOW_MS / BEATS) this.#slowUntil = now + RECOVERY_MS;
    const isDiskSlow = hasOwnReadStalled || this.options.isDiskSlow();
    // Ignore the disk right after a process pause: a sync may look slow only because its completion is not handled yet.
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

  /**
   * Estimates the round-trip time from this node to a majority of a partition's owners; 0 if it is too short to matter.
   * A busy node uses the long-term minimum, because all its recent probes include queueing delay.
   */
  #measureDistance(isBusy: boolean): number {
    const { peers } = this.options;
    // Fast path: skip the sorting below if all owners are nearby, as in a single data center.
    if (this.#ownerLists.every((owners) => owners.every((id) => peers.latencyMs(id) < FAR_MS / 4))) return 0;
    const middleOf = (all: number[]) => all.sort((a, b) => a - b)[majorityOf(all.length) - 1]!;
    // Prefer partitions whose owners all respond. A dead owner keeps its last round-trip time, which would hide that
    // the remaining owners are far away.
    const intactLists = this.#ownerLists.filter((owners) => owners.every((id) => peers.answers(id)));
    const distanceMs = middleOf(
      (intactLists.length > 0 ? intactLists : this.#ownerLists).map((owners) =>
        middleOf(owners.map((id) => isBusy ? peers.baseMs(id) : peers.distanceMs(id)))
      ),
    );
    return distanceMs > FAR_MS / 2 ? Math.ceil(distanceMs) : 0;
  }
}

/**
 * Whether distance `aMs` exceeds `bMs` by enough to be announced. A smaller difference cannot make one of two equally
 * distant owners look far away.
 */
function isMuchMore(aMs: number, bMs: number): boolean {
  return aMs > 1.25 * bMs + FAR_MS / 4;
}
