import { assert, assertEquals } from "../util/testing/assert.ts";
import { DEFAULTS } from "./options.ts";
import { delayOf } from "../engine/backlog.ts";
import { pressureOf } from "./write_control.ts";

Deno.test("write control: while the backlog grows, answers to writes are delayed more and more, up to 100 ms", () => {
  const ofLevel0 = (level0Tables: number) => pressureOf(0, level0Tables, DEFAULTS);
  const ofWaiting = (share: number) => pressureOf(share * DEFAULTS.waitingBytes, 0, DEFAULTS);
  assert(ofLevel0(DEFAULTS.level0Tables) <= 0);
  assert(ofWaiting(DEFAULTS.memtableBytes / DEFAULTS.waitingBytes) <= 0);
  assertEquals(ofLevel0(DEFAULTS.level0MaxTables), 1);
  assertEquals(ofWaiting(1), 1);
  for (const pressure of [ofLevel0, (step: number) => ofWaiting(step / 20)]) {
    for (let step = 1; step <= 20; step++) {
      const [before, after] = [delayOf(pressure(step - 1)), delayOf(pressure(step))];
      assert(after >= before && after - before < 20, `from ${before} to ${after} ms`);
    }
  }
  assertEquals([delayOf(-1), delayOf(0), delayOf(1), delayOf(7)], [0, 0, 100, 100]);
});

Deno.test("write control: the delay grows with the bytes of a write, up to 350 ms", () => {
  assertEquals([100, 50_000, 8_000_000].map((sizeBytes) => delayOf(0.2, sizeBytes)), [4, 24, 54]);
  assertEquals([100, 50_000, 8_000_000].map((sizeBytes) => delayOf(7, sizeBytes)), [100, 198, 350]);
});

Deno.test("write control: the delay of writes depends on the larger of two backlogs: the one in memory or the one in level 0", () => {
  const settings = { ...DEFAULTS, level0Tables: 2, level0MaxTables: 3, memtableBytes: 1, waitingBytes: 2 };
  assertEquals(pressureOf(2, 0, settings), 1);
  assertEquals(pressureOf(0, 3, settings), 1);
  assertEquals(pressureOf(1, 2, settings), 0);
});
