/**
 * Estimates how many calls a node may have in flight, and counts their permits. It has no queue and no timer.
 *
 * The limit follows the recent rate of successes (`actors/calls/concurrency_limit.ts`). That rule takes every slow call
 * for load, which is wrong in two cases:
 *
 * - A call hangs at a dead member. So a permit lapses: after a few rounds if another call shows that there is no queue,
 *   and otherwise much later.
 * - Disks stall, or all calls need one key. Then timers and probes are still on time, which shows that the calls do not
 *   wait for a CPU. The node has *headroom*, and the limit grows in steps. Lag never raises the limit, because a busy
 *   node would then admit more, and get busier still.
 */

import { LIMITS } from "../../storage/util/limits.ts";
import { ConcurrencyLimit, ROUNDS } from "../calls/concurrency_limit.ts";
import { MAX_ALLOWED_DELAY_MS, NODE_TARGET_MS, PROBE_MS, PUNCTUAL_MS, TICK_MS } from "../calls/timeouts.ts";

/** After this many rounds, a permit lapses in any case. */
const PERMIT_ROUNDS = 4 * ROUNDS;
/** The number of permits that do not count against the limit. */
const EXTRA_PERMITS = 8;
/** Slow calls at a busy CPU divide the spare calls by at most this, so that one stall cannot close the limit. */
const MAX_SLOWDOWN = 4;
/** Each tick with a free CPU multiplies the headroom by this. The steps are small, because a tick may be lucky. */
const HEADROOM_GROWTH = 1.25;

/**
 * The part of a sync's time that counts for the base of the limit. The limit allows for four times its base, and a call
 * waits for two syncs. The calls of one sync go on together, so a higher base would let them keep a node busy until it
 * looks dead. Headroom serves disks that are slower still.
 */
export function diskBaseMs(syncMs: number): number {
  return Math.min(syncMs / 2, NODE_TARGET_MS);
}

/** A call carries its own permit, which saves an allocation. Only {@link AdmissionLimit} writes these fields. */
export interface PermitHolder {
  /** The round in which the call got its permit; -1 if it has none. */
  permitRound: number;
  admittedAt: number;
}

/** All times are those of the monotonic clock. */
export class AdmissionLimit {
  readonly #byRate: ConcurrencyLimit;
  /** The permits in use, by the remainders of their rounds. */
  readonly #permits = new Array<number>(PERMIT_ROUNDS).fill(0);
  /** The permits of earlier rounds have lapsed. */
  #oldestRound = 0;
  /** The sum of the permits in use, with the extra ones. */
  #inFlight = 0;
  readonly #extraHolders = new Set<PermitHolder>();
  /** The part of the limit that is due to headroom. */
  #headroomCalls = 0;
  #delayMs = 0;
  /** When a tick was last late, and when calls were last slow. */
  #lateAt = -Infinity;
  #slowAt = -Infinity;
  /** Whether beats and probes wait for over half of the target, and when that was last measured. */
  #isLagging = false;
  #measuredAt = -Infinity;

  /**
   * @param baseMs returns the shortest recent round trip to the farthest member, plus {@link diskBaseMs}
   * @param maxCalls caps the limit (`actors/node/tuning.ts`)
   * @param queueMs returns how late the recent beats and probes were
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
    // Far members and slow disks multiply the spare calls. At busy CPUs these would only lengthen the queues.
    // On a slow machine, even the usual spare calls take far longer than the allowed delay, so they shrink further.
    const { allowedMs } = this.#byRate;
    const slowMs = Math.min(MAX_SLOWDOWN * allowedMs, Math.max(allowedMs, this.#delayMs));
    const share = this.#isLagging ? NODE_TARGET_MS / slowMs : 1;
    return Math.min(this.maxCalls, this.#byRate.maxInFlight(share * LIMITS.spareCalls) + this.#headroomCalls);
  }

  get isFull(): boolean {
    return this.#inFlight - this.#extraHolders.size >= this.maxInFlight;
  }

  /** A moving average of the time from a permit to a success. */
  get delayMs(): number {
    return this.#delayMs;
  }

  /** Whether calls wait for a throttled store, and not for a CPU. */
  isOnlyThrottled(now: number): boolean {
    return this.isThrottled() && this.isCpuFree(now);
  }

  /** A throttled store compacts at full speed, so ticks and probes are a little late however few calls are admitted. */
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

  /** Gives the call a permit, even if the limit is full. */
  grant(call: PermitHolder, now: number): void {
    call.permitRound = this.#byRate.round;
    call.admittedAt = now;
    this.#permits[call.permitRound % PERMIT_ROUNDS]!++;
    this.#inFlight++;
  }

  /** Gives the call one of the few permits that take no room from other calls. Returns false if all are in use. */
  tryGrantExtra(call: PermitHolder, now: number): boolean {
    if (this.#extraHolders.size >= EXTRA_PERMITS) return false;
    this.#extraHolders.add(call);
    this.grant(call, now);
    return true;
  }

  /** Takes back the call's permit, which may have lapsed. */
  release(call: PermitHolder, hasSucceeded: boolean, now: number): void {
    const { permitRound } = call;
    if (this.#extraHolders.size > 0) this.#extraHolders.delete(call);
    call.permitRound = -1;
    this.advance(now);
    if (permitRound >= this.#oldestRound) {
      this.#permits[permitRound % PERMIT_ROUNDS]!--;
      this.#inFlight--;
    }
    if (hasSucceeded) this.#onSuccess(now - call.admittedAt, now);
  }

  /** Brings the limit up to date, and lets old permits lapse. */
  advance(now: number): void {
    this.#byRate.advance(now);
    if (now - this.#measuredAt >= TICK_MS) {
      this.#measuredAt = now;
      this.#isLagging = this.queueMs() > NODE_TARGET_MS / 2;
    }
    this.#keepPermitsOf(PERMIT_ROUNDS);
    // Slow calls that have ended must leave no room for a sudden flood.
    this.#headroomCalls = Math.min(this.#headroomCalls, this.#inFlight);
    const { round } = this.#byRate;
    const recentCalls = this.#permits[round % PERMIT_ROUNDS]! + this.#permits[(round - 1) % PERMIT_ROUNDS]!;
    if (this.#inFlight > recentCalls) this.#slowAt = now;
  }

  /** Grows or halves the headroom. A timer calls this while calls wait, and says how late it has fired. */
  onTick(lateMs: number, now: number): void {
    this.advance(now);
    if (lateMs >= this.#punctualMs) this.#lateAt = now;
    const calls = this.isCpuFree(now)
      ? LIMITS.spareCalls + HEADROOM_GROWTH * this.#headroomCalls
      : this.#headroomCalls / 2;
    this.#headroomCalls = Math.min(this.#inFlight, Math.floor(calls));
  }

  #onSuccess(tookMs: number, now: number): void {
    this.#byRate.onSuccess(tookMs, now);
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
