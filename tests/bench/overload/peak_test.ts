/** Tests the figures of `deno task bench overload`. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { AFTER_MS, type ScheduledCall, summarizePeak } from "./peak.ts";

const PEAK_MS = 10_000;

/** The rate and the recovery of ten calls a second. They succeed at once, unless `change` says otherwise. */
function figuresOf(change: (dueMs: number) => Partial<ScheduledCall>): number[] {
  const calls = Array.from({ length: (PEAK_MS + AFTER_MS) / 100 }, (_, at): ScheduledCall => {
    const dueMs = 100 * at;
    return { outcome: "good", dueMs, startMs: dueMs, endMs: dueMs, ...change(dueMs) };
  });
  const { goodPerSecond, wellAfterMs } = summarizePeak(calls, PEAK_MS);
  return [goodPerSecond, wellAfterMs];
}

Deno.test("bench overload: neither a good start nor a backlog that is served later hides a collapse", () => {
  assertEquals(figuresOf(() => ({})), [10, 0]);
  assertEquals(figuresOf((ms) => ms >= 5_000 && ms <= 12_000 ? { outcome: "in doubt" } : {}), [0, 2_000]);
  assertEquals(figuresOf(() => ({ endMs: PEAK_MS + AFTER_MS })), [0, Infinity]);
});
