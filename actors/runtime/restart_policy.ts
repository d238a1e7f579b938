/**
 * Decides what a supervisor does when a child crashes. These functions are pure.
 *
 * A restart cures most faults of a running system, because they depend on a state that does not occur again. Endless
 * restarts would only hide the other faults. So restarts are limited, as in Erlang/OTP (J. Armstrong, "Making
 * reliable distributed systems in the presence of software errors", 2003, section 5.2): at most `restarts` within any
 * `withinMs`, counted for all children of a supervisor together. If one more restart is needed, the supervisor gives
 * up, and its own parent treats that as a crash.
 *
 * Unlike in OTP, a supervisor waits before each restart, and the wait doubles each time. A part of the wait is random,
 * so that nodes that crashed together do not restart together.
 */

import { type Backoff, backoffMs } from "../../storage/util/backoff.ts";

/**
 * Which children are restarted when one crashes. `one-for-one`: only this child, because the others do not depend
 * on it. `one-for-all`: all children, because they depend on each other. `rest-for-one`: this child and all
 * children that were started after it, because a child may depend on the children before it.
 */
export type Strategy = "one-for-one" | "one-for-all" | "rest-for-one";

/** How many restarts a supervisor may make before it gives up. */
export interface Intensity {
  /** The number of restarts that are allowed within `withinMs`; 0 allows none. */
  readonly restarts: number;
  /** The length of the sliding window in which restarts are counted, in milliseconds. */
  readonly withinMs: number;
}

/** The rules of a supervisor. */
export interface RestartPolicy {
  /** Which children to restart when one crashes. */
  readonly strategy: Strategy;
  /** How many restarts are allowed before the supervisor gives up. */
  readonly intensity: Intensity;
  /** How long to wait before a restart. Default: 10 ms to a second. */
  readonly backoff?: Backoff;
}

/** The times of the recent restarts, oldest first. Restarts that are older than `Intensity.withinMs` are left out. */
export type RestartHistory = readonly number[];

/** The crash of one child. */
export interface ChildFailure {
  /** The index of the child that crashed. */
  readonly child: number;
  /** How many children the supervisor has. */
  readonly children: number;
  /** The time of the crash on the monotonic clock. */
  readonly nowMs: number;
  /** A random number in [0, 1) that varies the wait before the restart. */
  readonly chance: number;
}

/** The reaction of a supervisor to a crash. */
export type Decision =
  /** Stop the children with the indexes [first, end) in reverse order, wait for `delayMs`, and start them in order. */
  | {
    readonly action: "restart";
    readonly first: number;
    readonly end: number;
    readonly delayMs: number;
    readonly history: RestartHistory;
  }
  /** Give up because there were too many restarts, and report a crash to the parent supervisor. */
  | { readonly action: "escalate" };

/** Decide whether the supervisor restarts children or gives up. */
export function decide(policy: RestartPolicy, history: RestartHistory, failure: ChildFailure): Decision {
  const { strategy, backoff = { minMs: 10, maxMs: 1000 } } = policy;
  const { restarts, withinMs } = policy.intensity;
  const recent = history.filter((at) => failure.nowMs - at <= withinMs);
  if (recent.length >= restarts) return { action: "escalate" };
  return {
    action: "restart",
    first: strategy === "one-for-all" ? 0 : failure.child,
    end: strategy === "one-for-one" ? failure.child + 1 : failure.children,
    delayMs: backoffMs(backoff, recent.length, failure.chance),
    history: [...recent, failure.nowMs],
  };
}
