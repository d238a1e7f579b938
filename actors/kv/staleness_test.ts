import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Stalls } from "../runtime/stalls.ts";
import { type ClientActivity, Staleness } from "./staleness.ts";

const WAITING: ClientActivity = { hasHungUp: false, lastActiveAt: 0 };
const [LOST_KEY, OTHER_KEY] = [Uint8Array.of(1), Uint8Array.of(2)];

/** A node whose cuts take only the majority of `LOST_KEY`, and hold up what has arrived before the time 0. */
function created() {
  const clock = { nowMs: 0, now: () => clock.nowMs, after: () => ({ cancel() {} }) };
  const cutOffs = {
    count: 0,
    wasCutOffSince: (count: number, key?: Uint8Array): boolean => cutOffs.count > count && key === LOST_KEY,
    wasDelayedByCutOff: (arrivedAt: number) => arrivedAt < 0,
  };
  const stalls = new Stalls(clock);
  return { clock, cutOffs, accept: () => new Staleness(stalls, cutOffs) };
}

Deno.test("a stall makes the earlier connections stale, except those whose clients can only listen", () => {
  const { clock, accept } = created();
  const earlier = accept();
  clock.nowMs += 3_000;
  assertEquals([accept().isStale(WAITING), earlier.isStale(WAITING)], [false, true]);
  assertEquals(earlier.isStale({ ...WAITING, outlastsStalls: true }), false);
});

Deno.test("a cut makes the earlier connections stale for the keys that have lost their majority", () => {
  const { cutOffs, accept } = created();
  const earlier = accept();
  cutOffs.count++;
  assertEquals([earlier.isStale(WAITING, LOST_KEY), earlier.isStale(WAITING, OTHER_KEY)], [true, false]);
  assertEquals([earlier.isStaleForSomeKeys(), accept().isStaleForSomeKeys()], [true, false]);
  assertEquals(accept().isStale(WAITING, LOST_KEY), false);
});

Deno.test("a connection is stale if its client has hung up after a long wait, or a cut has held its pipeline up", () => {
  const connection = created().accept();
  const isStale = (client: Partial<ClientActivity>) => connection.isStale({ ...WAITING, ...client });
  assertEquals([isStale({ hasHungUp: true }), isStale({ lastActiveAt: -5_001 })], [false, false]);
  assertEquals(isStale({ hasHungUp: true, lastActiveAt: -5_001 }), true);
  assertEquals([isStale({ pipelineBeganAt: 0 }), isStale({ pipelineBeganAt: -1 })], [false, true]);
});
