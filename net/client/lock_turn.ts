/**
 * Decides when a client leaves a lock to the waiters. Pure.
 *
 * Waiters poll. A worker that takes a lock again right after its release would nearly always be faster. It cannot see
 * the waiters, and a pause after each release would slow down a worker that is alone. So a client may take a lock
 * again and again for one turn, and then pauses until every waiter has polled. If nobody has used the pause, the next
 * turn is longer.
 */

/** The longest time between two reads of a waiter. */
export const MAX_POLL_MS = 250;
const MIN_TURN_MS = 250, MAX_TURN_MS = 4_000;
const MAX_PAUSE_MS = 1_000;

/** One call that has held a lock. The times are on the monotonic clock. */
export interface LockUse {
  readonly token: number;
  readonly calledAt: number;
  readonly takenAt: number;
  readonly releasedAt: number;
}

export interface LockTurn {
  readonly last: LockUse;
  readonly beganAt: number;
  readonly lengthMs: number;
  /** The pause after this turn. */
  readonly pauseMs: number;
}

/** Returns how long a call at `now` waits before it first asks for the lock. */
export function pauseMsAfter(turn: LockTurn | undefined, now: number): number {
  return turn && isInLoop(turn, now) && isOver(turn) ? turn.last.releasedAt + turn.pauseMs - now : 0;
}

/** Returns the turn to which a call belongs. `before` was the latest turn when the call began. */
export function turnOf(last: LockUse, before: LockTurn | undefined): LockTurn {
  const turn = { last, beganAt: last.takenAt, lengthMs: MIN_TURN_MS, pauseMs: MAX_POLL_MS };
  if (before && isInLoop(before, last.calledAt) && last.token === before.last.token + 1) {
    if (!isOver(before)) return { ...before, last };
    return { ...turn, lengthMs: Math.min(MAX_TURN_MS, 4 * before.lengthMs) };
  }
  // A long wait suggests several waiters. A pause of most of that time lets them all go first.
  const pauseMs = Math.min(MAX_PAUSE_MS, 0.75 * (last.takenAt - last.calledAt));
  return { ...turn, pauseMs: Math.max(MAX_POLL_MS, pauseMs) };
}

function isOver({ last, beganAt, lengthMs }: LockTurn): boolean {
  return last.releasedAt - beganAt >= lengthMs;
}

/** Whether a call follows the release so soon that a waiter has probably not seen the lock free. */
function isInLoop({ last: { takenAt, releasedAt } }: LockTurn, calledAt: number): boolean {
  return calledAt - releasedAt <= Math.min(MAX_POLL_MS, releasedAt - takenAt);
}
