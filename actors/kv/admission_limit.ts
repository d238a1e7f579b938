/**
 * Estimates how many calls a node may have in flight, and counts their permits. It has no queue and no timer.
 *
 * The limit follows the recent rate of successes (`actors/calls/concurrency_limit.ts`). That rule treats every slow
 * call as a sign of load, which is wrong in two cases:
 *
 * - A call hangs on a dead member. Permits therefore expire: after a few measurement rounds if a fast call shows that
 *   there is no queueing, and otherwise much later.
 * - Disks stall, or all calls contend for one key. Timers and probes are then still on time, which shows that the calls
 *   are not waiting for a CPU. The node has *headroom*, and the limit grows in steps. Late timers never raise the
 *   limit, because a busy node would then admit more calls and become even busier.
 */

import { LIMITS } from "../../storage/util/limits.ts";
import { ConcurrencyLimit, ROUNDS } from "../calls/concurrency_limit.ts";
import { MAX_ALLOWED_DELAY_MS, NODE_TARGET_MS, PROBE_MS, PUNCTUAL_MS, TICK_MS } from "../calls/timeouts.ts";

/** A permit expires after this many measurement rounds at the latest, and then stops counting against the limit. */
const PERMIT_ROUNDS = 4 * ROUNDS;
/** The number of permits that do not count against the limit. */
const EXTRA_PERMITS = 8;
/**
 * When the CPU is busy and calls are slow, the allowance of spare calls (`LIMITS.spareCalls`) is divided by at most
 * this factor, so that a single stall cannot shrink the limit to nothing.
 */
const MAX_SLOWDOWN = 4;
/**
 * The factor by which the headroom (extra calls above the rate-based limit) grows on each tick that finds the CPU free.
 * It is small, because a single tick may be on time by luck.
 */
const HEADROOM_GROWTH = 1.25;

/**
 * Returns how much of the disk's sync latency counts towards the base delay, from which the limit is computed. The
 * limit allows for four times the base delay, and a call waits for two syncs, so half of the latency counts.
 *
 * The result is capped because all calls that wait for one sync resume together: with a higher base they could keep the
 * node busy until it looks dead. For even slower disks, the headroom raises the limit instead.
 */
export function diskBaseMs(syncMs: number): number {
  return Math.min(syncMs / 2, NODE_TARGET_MS);
}

/** A call carries its own permit, which saves an allocation. Only {@link AdmissionLimit} changes these fields. */
export interface PermitHolder {
  /** The measurement round in which the call got its permit; -1 if it has no permit. */
  permitRound: number;
  admittedAt: number;
  /** How many calls this one counts for, because it uses several keys at once. Default: 1. */
  readonly weight?: number;
}

/** Tracks the permits in use and their limit. All times are on the monotonic clock. */
export class AdmissionLimit {
  readonly #byRate: ConcurrencyLimit;
  /** The number of permits in use per round in which they were granted, indexed by `round % PERMIT_ROUNDS`. */
  readonly #permits = new Array<number>(PERMIT_ROUNDS).fill(0);
  /** The oldest round whose permits still count against the limit. Permits from earlier rounds have expired. */
  #oldestRound = 0;
  /** The total number of permits in use, including the extra permits. */
  #inFlight = 0;
  readonly #extraHolders = new Set<PermitHolder>();
  /** How many calls are allowed on top of the rate-based limit because the CPU has spare capacity. */
  #headroomCalls = 0;
  #delayMs = 0;
  /** When the periodic timer last fired late, and when calls were last seen to be slow. */
  #lateAt = -Infinity;
  #slowAt = -Infinity;
  /** Whether timers and probes are delayed by more than half of `NODE_TARGET_MS`, and when this was last checked. */
  #isLagging = false;
  #measuredAt = -Infinity;

  /**
   * @param baseMs returns the shortest recent round trip to the farthest member, plus {@link diskBaseMs}
   * @param maxCalls caps the limit (`actors/node/tuning.ts`)
   * @param queueMs returns how much the recent periodic timers and probes were delayed
   * @param isThrottled returns whether a store has recently made a write of this node wait
   */
  constructor(
    baseMs: () => number = () => 0,
    readonly maxCalls: number = Infinity,
    readonly queueMs: () => number = () => Infinity,
    readonly isThrottled: () => boolean = () => false,
  ) {
    this.#byRate = new ConcurrencyLimit(NODE_TARGET_MS, baseMs);
  }

  get maxInFlight(): number {
    // The allowance of spare calls grows with the latency of distant members and slow disks. When the CPUs are busy,
    // those additional calls would only lengthen the queues, so scale the allowance back. On a slow machine even the
    // normal allowance takes far longer than the allowed delay, so reduce it further.
    const { allowedMs } = this.#byRate;
    const slowMs = Math.min(MAX_SLOWDOWN * allowedMs, Math.max(allowedMs, this.#delayMs));
    const share = this.#isLagging ? NODE_TARGET_MS / slowMs : 1;
    return Math.min(this.maxCalls, this.#byRate.maxInFlight(share * LIMITS.spareCalls) + this.#headroomCalls);
  }

  get isFull(): boolean {
    return this.#inFlight - this.#extraHolders.size >= this.maxInFlight;
  }

  /** A moving average of the time from the grant of a permit until the call succeeds. */
  get delayMs(): number {
    return this.#delayMs;
  }

  /** Whether calls are delayed by a store's write throttle rather than by a busy CPU. */
  isOnlyThrottled(now: number): boolean {
    return this.isThrottled() && this.isCpuFree(now);
  }

  /**
   * The delay below which a tick or probe counts as on time. It is higher while a store is throttled, because the store
   * then compacts at full speed, which makes ticks and probes a little late no matter how few calls are admitted.
   */
  get #punctualMs(): number {
    return this.isThrottled() ? NODE_TARGET_MS : PUNCTUAL_MS;
  }

  /** Whether the recent ticks and probes were on time. */
  isCpuFree(now: number): boolean {
    return now - this.#lateAt > PROBE_MS && this.queueMs() < this.#punctualMs;
  }

  /** Whether calls are slow although the CPU is free. */
  hasHeadroom(now: number): boolean {
    if (this.#inFlight > 0) this.advance(now);
    return now - this.#slowAt < MAX_ALLOWED_DELAY_MS && this.isCpuFree(now);
  }

  /** Grants the call a permit, even if the limit has been reached. */
  grant(call: PermitHolder, now: number): void {
    call.permitRound = this.#byRate.round;
    call.admittedAt = now;
    this.#permits[call.permitRound % PERMIT_ROUNDS]! += call.weight ?? 1;
    this.#inFlight += call.weight ?? 1;
  }

  /** Grants the call one of the few extra permits, which do not count against the limit. False if all are in use. */
  tryGrantExtra(call: PermitHolder, now: number): boolean {
    if (this.#extraHolders.size >= EXTRA_PERMITS || (call.weight ?? 1) > 1) return false;
    this.#extraHolders.add(call);
    this.grant(call, now);
    return true;
  }

  /** Releases the call's permit, which may already have expired. */
  release(call: PermitHolder, hasSucceeded: boolean, now: number): void {
    const { permitRound, weight = 1 } = call;
    if (this.#extraHolders.size > 0) this.#extraHolders.delete(call);
    call.permitRound = -1;
    this.advance(now);
    if (permitRound >= this.#oldestRound) {
      this.#permits[permitRound % PERMIT_ROUNDS]! -= weight;
      this.#inFlight -= weight;
    }
    if (hasSucceeded) this.#onSuccess(now - call.admittedAt, now, weight);
  }

  /** Updates the limit, and expires old permits. */
  advance(now: number): void {
    this.#byRate.advance(now);
    if (now - this.#measuredAt >= TICK_MS) {
      this.#measuredAt = now;
      this.#isLagging = this.queueMs() > NODE_TARGET_MS / 2;
    }
    this.#keepPermitsOf(PERMIT_ROUNDS);
    // Shrink the headroom as slow calls complete, so that it cannot admit a sudden flood of new calls.
    this.#headroomCalls = Math.min(this.#headroomCalls, this.#inFlight);
    const { round } = this.#byRate;
    const recentCalls = this.#permits[round % PERMIT_ROUNDS]! + this.#permits[(round - 1) % PERMIT_ROUNDS]!;
    if (this.#inFlight > recentCalls) this.#slowAt = now;
  }

  /**
   * Grows the headroom if the CPU is free, and otherwise halves it. Called by a timer while calls are waiting; `lateMs`
   * is how late that timer fired.
   */
  onTick(lateMs: number, now: number): void {
    this.advance(now);
    if (lateMs >= this.#punctualMs) this.#lateAt = now;
    const calls = this.isCpuFree(now)
      ? LIMITS.spareCalls + HEADROOM_GROWTH * this.#headroomCalls
      : this.#headroomCalls / 2;
    this.#headroomCalls = Math.min(this.#inFlight, Math.floor(calls));
  }

  #onSuccess(tookMs: number, now: number, weight: number): void {
    this.#byRate.onSuccess(tookMs, now, weight);
    this.#delayMs += (tookMs - this.#delayMs) / 16;
    if (this.#delayMs > NODE_TARGET_MS) this.#slowAt = now;
    if (tookMs < this.#byRate.allowedMs / 2) this.#keepPermitsOf(ROUNDS);
  }

  #keepPermitsOf(rounds: number): void {
    while (this.#oldestRound <= this.#byRate.round - rounds) {
      const lapsed = this.#oldestRound++ % PERMIT_ROUNDS;
      this.#inFlight -= this.#permits[lapsed]!;
      this.#permits[lapsed] = 0;
      for (const call of this.#extraHolders) {
        if (call.permitRound < this.#oldestRound) this.#extraHolders.delete(call);
      }
    }
  }
}
