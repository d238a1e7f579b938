import { assertEquals } from "../../storage/util/testing/assert.ts";
import { ConcurrencyLimit, ROUNDS } from "./concurrency_limit.ts";
import { MAX_ALLOWED_DELAY_MS } from "./timeouts.ts";

/** The limit after 200 calls have succeeded at the time 0. */
function afterCalls(tookMs: number, baseMs = 0): ConcurrencyLimit {
  const limit = new ConcurrencyLimit(100, () => baseMs);
  for (let count = 0; count < 200; count++) limit.onSuccess(tookMs, 0);
  return limit;
}

Deno.test("the concurrency limit is the successes of a round plus the spare calls, and slow calls count less", () => {
  assertEquals([1, 100, 400].map((tookMs) => afterCalls(tookMs).maxInFlight(8)), [208, 208, 58]);
  assertEquals(afterCalls(1).rate, 2);
});

Deno.test("the concurrency limit outlasts a short pause, and closes after a long one", () => {
  const limits = [100 * ROUNDS - 1, 100 * ROUNDS, 1e9].map((now) => {
    const limit = afterCalls(1);
    limit.advance(now);
    return limit.maxInFlight(8);
  });
  assertEquals(limits, [208, 8, 8]);
});

Deno.test("the concurrency limit does not take distance for waiting, up to a bound", () => {
  assertEquals(afterCalls(400, 75).maxInFlight(8), 200 + 4 * 8);
  assertEquals(afterCalls(400, 60_000).allowedMs, MAX_ALLOWED_DELAY_MS);
});
