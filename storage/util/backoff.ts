/**
 * Exponential back-off: the wait before a retry doubles with each failure, so that retries do not add to an overload. A
 * part of the wait can be random, so that processes that failed together do not retry together ("equal jitter":
 * Brooker, "Exponential Backoff And Jitter", 2015). `retry` of `@std/async` cannot be used here, because it uses the
 * real clock and `Math.random`.
 */

/** The limits of a wait that doubles with each failure. */
export interface Backoff {
  /** The first wait in milliseconds. Jitter shortens each wait by up to half. */
  readonly minMs: number;
  /** The longest wait in milliseconds. The wait stops doubling when it reaches this limit. */
  readonly maxMs: number;
}

/**
 * Returns the back-off in milliseconds, given the number of `earlier` waits: `minMs` for 0, twice as long for 1, and so
 * on up to `maxMs`. For jitter, pass a random number from 0 to 1 as `chance`: 0 halves the wait, and 1 leaves it
 * unchanged.
 */
export function backoffMs({ minMs, maxMs }: Backoff, earlier: number, chance = 1): number {
  // Cap the exponent: 2 ** 1024 is Infinity, and 0 times Infinity is NaN.
  return Math.min(maxMs, minMs * 2 ** Math.min(earlier, 1023)) * (0.5 + chance / 2);
}
