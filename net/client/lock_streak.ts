/**
 * Decides when a client leaves a lock to the waiters. Pure.
 *
 * Waiters poll. A worker that takes a lock again right after its release would nearly always be faster. It cannot see
 * the waiters, and a pause after each release would slow down a worker that is alone. So a client may take a lock
 * again and again for one streak, and then pauses until every waiter has polled. If nobody has used the pause, the next
 * streak is longer.
 */

/** The longest time between two reads of a waiter. */
export const MAX_POLL_MS = 250;
const MIN_STREAK_MS = 250, MAX_STREAK_MS = 4_000;
const MAX_PAUSE_MS = 1_000;

/** One call that has held a lock. The times are on the monotonic clock. */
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
  /** The pause after this streak. */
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
  // A long wait suggests several waiters. A pause of most of that time lets them all go first.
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
