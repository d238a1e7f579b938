/**
 * Recognizes a time of expiry in the wrong unit. Read as milliseconds, a time in seconds lies in the early 1970s, so
 * its value would vanish at once. A time in microseconds is tens of thousands of years away, so its value would stay.
 */

/** A smaller number is no recent time in any unit. In seconds, this is the year 2001. */
export const MIN_TIMESTAMP = 1e9;

/** Returns the unit that `timeMs` evidently has instead of milliseconds, or null if there is no such evidence. */
export function findWrongUnit(timeMs: number): "seconds" | "microseconds" | null {
  // In seconds, this range ends in the year 5138. In milliseconds, it ends in 1973.
  if (timeMs >= MIN_TIMESTAMP && timeMs < 1e11) return "seconds";
  // These are the years 2020 to 2127. The range is narrow, because programs use larger numbers to mean "never".
  if (timeMs >= 1.58e15 && timeMs < 4.98e15) return "microseconds";
  return null;
}
