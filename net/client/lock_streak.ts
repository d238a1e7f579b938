/**
 * Decides when a client that keeps reacquiring a lock must pause, so that other waiters can get it. Pure functions.
 *
 * Waiters poll, so a worker that reacquires a lock right after releasing it would nearly always beat them. The worker
 * cannot see whether anyone is waiting, and pausing after each release would slow it down when nobody is. So a client
 * may reacquire a lock repeatedly for a limited time, called a streak, and then pauses until every waiter has polled.
 * If nobody took the lock during the pause, the next streak is longer.
 */

/** The longest interval at which a waiter polls the lock. */
export const MAX_POLL_MS = 250;
const MIN_STREAK_MS = 250, MAX_STREAK_MS = 4_000;
const MAX_PAUSE_MS = 1_000;

/** One acquisition and release of a lock. The times are on the monotonic clock. */
export interface LockUse {
  readonly token: number;
  readonly calledAt: number;
  readonly takenAt: number;
  readonly releasedAt: number;
}

export interface LockStreak {
  readonly last: LockUse;
  readonly beganAt: number;
  readonly lengthMs: number;
  /** How long the client pauses after this streak, so that waiters can take the lock. */
  readonly pauseMs: number;
}

/** Returns how long a call at `now` waits before it first asks for the lock. */
export function pauseMsAfter(streak: LockStreak | undefined, now: number): number {
  return streak && isInLoop(streak, now) && isOver(streak)
    ? streak.last.releasedAt + streak.pauseMs - now
    : 0;
}

/** Returns the streak to which a call belongs. `before` was the latest streak when the call began. */
export function streakOf(last: LockUse, before: LockStreak | undefined): LockStreak {
  const streak = { last, beganAt: last.takenAt, lengthMs: MIN_STREAK_MS, pauseMs: MAX_POLL_MS };
  if (before && isInLoop(before, last.calledAt) && last.token === before.last.token + 1) {
    if (!isOver(before)) return { ...before, last };
    return { ...streak, lengthMs: Math.min(MAX_STREAK_MS, 4 * before.lengthMs) };
  }
  // A long wait for the lock suggests several waiters. Pausing for most of that time lets them all go first.
  const pauseMs = Math.min(MAX_PAUSE_MS, 0.75 * (last.takenAt - last.calledAt));
  return { ...streak, pauseMs: Math.max(MAX_POLL_MS, pauseMs) };
}

function isOver({ last, beganAt, lengthMs }: LockStreak): boolean {
  return last.releasedAt - beganAt >= lengthMs;
}

/** Whether a call follows the release so soon that a waiter has probably not seen the lock free. */
function isInLoop({ last: { takenAt, releasedAt } }: LockStreak, calledAt: number): boolean {
  return calledAt - releasedAt <= Math.min(MAX_POLL_MS, releasedAt - takenAt);
}
