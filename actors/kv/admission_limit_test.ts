import { assertEquals } from "../../storage/util/testing/assert.ts";
import { PUNCTUAL_MS, TICK_MS } from "../calls/timeouts.ts";
import { AdmissionLimit, type PermitHolder } from "./admission_limit.ts";

const newCall = (): PermitHolder => ({ permitRound: -1, admittedAt: 0 });

/** Grants permits until the limit is full, and returns their calls. */
function fill(limit: AdmissionLimit, now: number): PermitHolder[] {
  const calls = [];
  limit.advance(now);
  while (!limit.isFull) {
    const call = newCall();
    limit.grant(call, now);
    calls.push(call);
  }
  return calls;
}

Deno.test("admission limit: successes raise the limit for a few rounds, and failures do not", () => {
  const limit = new AdmissionLimit();
  fill(limit, 0).forEach((call, at) => limit.release(call, at < 10, 20));
  assertEquals([limit.maxInFlight, fill(limit, 1_000).length], [42, 32]);
});

Deno.test("admission limit: extra permits are few, and take no room from other calls", () => {
  const limit = new AdmissionLimit();
  limit.advance(0);
  const granted = Array.from({ length: 20 }, newCall).filter((call) => limit.tryGrantExtra(call, 0));
  assertEquals([granted.length, fill(limit, 0).length], [8, 32]);
  limit.release(granted[0]!, false, 0);
  assertEquals([limit.isFull, limit.tryGrantExtra(newCall(), 0)], [true, true]);
});

Deno.test("admission limit: a permit lapses, and the end of its call then makes no more room", () => {
  const limit = new AdmissionLimit();
  const hanging = fill(limit, 0);
  assertEquals([500, 1_000, 1_500, 2_000].map((now) => fill(limit, now).length), [0, 0, 0, 32]);
  limit.release(hanging[0]!, false, 2_000);
  assertEquals(limit.isFull, true);
});

Deno.test("admission limit: the headroom grows while ticks are on time, and halves after a late one", () => {
  const limit = new AdmissionLimit(() => 0, Infinity, () => 0);
  const limits = [0, 0, PUNCTUAL_MS, 0].map((lateMs, tick) => {
    fill(limit, tick * TICK_MS);
    limit.onTick(lateMs, (tick + 1) * TICK_MS);
    return limit.maxInFlight;
  });
  assertEquals(limits, [64, 96, 64, 48]);
});

Deno.test("admission limit: beside a throttled store it grows unless ticks are 100 ms late, and otherwise unless 10 ms", () => {
  for (
    const [isThrottled, lateMs, grows] of [
      [false, 9, true],
      [false, 10, false],
      [true, 99, true],
      [true, 100, false],
    ] as const
  ) {
    const limit = new AdmissionLimit(() => 0, Infinity, () => lateMs, () => isThrottled);
    for (let now = 0; now < 500; now += 50) {
      while (!limit.isFull) limit.grant({ permitRound: -1, admittedAt: 0 }, now);
      limit.onTick(lateMs, now);
    }
    assertEquals(limit.maxInFlight > 256, grows);
  }
});
