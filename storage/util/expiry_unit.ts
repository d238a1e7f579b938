/**
 * Recognizes a time of expiry in seconds. Read as milliseconds, it lies in the early 1970s, so its value would vanish
 * at once. A time in the future is never a mistake, because the Redis port stores any such time.
 */

/** A smaller number is no recent time in any unit. In seconds, this is the year 2001. */
export const MIN_TIMESTAMP = 1e9;

/** Whether a time that should be in milliseconds is evidently in seconds. */
export function isInSeconds(timeMs: number): boolean {
  // In seconds, this range ends in the year 5138. In milliseconds, it ends in 1973.
  return timeMs >= MIN_TIMESTAMP && timeMs < 1e11;
}
