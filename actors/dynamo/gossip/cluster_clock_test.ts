import * as fc from "fast-check";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { ClusterClock } from "./cluster_clock.ts";

const NOW = 5_000;
const TIME = 1_700_000_000_000;
const YEARS = 10 * 365 * 86_400_000;

function clockOf(members: Record<string, number>): ClusterClock {
  const clock = new ClusterClock("self");
  clock.setMembers(["self", ...Object.keys(members)]);
  for (const [node, wallMs] of Object.entries(members)) clock.hear(node, wallMs, NOW);
  return clock;
}

Deno.test("FAULTS 34: if one of three clocks is ten years off, even this node's own, the time is still correct", () => {
  for (const wrong of [TIME - YEARS, TIME + YEARS]) {
    assertEquals(clockOf({ b: TIME, c: wrong }).wallMs(TIME, NOW), TIME);
    assertEquals(clockOf({ b: TIME, c: TIME }).wallMs(wrong, NOW), TIME);
  }
});

Deno.test("cluster clock: if the clocks of two members differ, the earlier time is used", () => {
  assertEquals(clockOf({ b: TIME + YEARS }).wallMs(TIME, NOW), TIME);
  assertEquals(clockOf({ b: TIME }).wallMs(TIME + YEARS, NOW), TIME);
});

Deno.test("cluster clock: if two of three members report very different times, the time is unknown until the third member reports", () => {
  for (const wrong of [TIME - 300_000, TIME + YEARS]) {
    const clock = clockOf({ b: wrong });
    clock.setMembers(["self", "b", "c"]);
    assertEquals(clock.wallMs(TIME, NOW), null);
    clock.hear("c", TIME + 1, NOW);
    assertEquals(clock.wallMs(TIME, NOW), wrong < TIME ? TIME : TIME + 1);
  }
  for (const [apartMs, wallMs] of [[5_000, TIME], [5_001, null]] as const) {
    const clock = clockOf({ b: TIME + apartMs });
    clock.setMembers(["self", "b", "c"]);
    assertEquals(clock.wallMs(TIME, NOW), wallMs, `${apartMs} ms apart`);
  }
});

Deno.test("cluster clock: it advances with the monotonic clock, even if this node's own clock jumps", () => {
  const clock = clockOf({ b: TIME, c: TIME });
  assertEquals(clock.wallMs(TIME + YEARS, NOW + 1_000), TIME + 1_000);
});

Deno.test("cluster clock: the error that a delayed message causes is corrected by the next faster message", () => {
  const clock = clockOf({ b: TIME - 30_000, c: TIME - 30_000 });
  clock.hear("b", TIME + 10, NOW + 10);
  clock.hear("c", TIME + 10, NOW + 10);
  assertEquals(clock.wallMs(TIME, NOW), TIME);
});

Deno.test("cluster clock: at first, the time is unknown until a majority of the members have reported their clocks", () => {
  const clock = new ClusterClock("self");
  clock.setMembers(["self", "b", "c", "d", "e"]);
  clock.hear("x", TIME, NOW);
  clock.hear("b", TIME, NOW);
  assertEquals(clock.wallMs(TIME, NOW), null);
  clock.hear("c", TIME, NOW);
  assertEquals(clock.wallMs(TIME, NOW), TIME);
  clock.setMembers(["self", "b", "d", "e"]);
  assertEquals(clock.wallMs(TIME, NOW), null, "half of the members are not a majority");
  clock.setMembers(["self"]);
  assertEquals(clock.wallMs(TIME + 1, NOW), TIME + 1);
});

Deno.test("cluster clock: after two seconds, two of five clocks are enough if they agree, but one never is", () => {
  for (
    const [other, expected] of [[TIME, TIME + 2_000], [TIME + YEARS, null], [TIME - 9_000, null]] as const
  ) {
    const clock = clockOf({ b: other });
    const after = (ms: number) => clock.wallMs(TIME + ms, NOW + ms);
    clock.setMembers(["self", "b", "c", "d", "e"]);
    assertEquals([after(1_999), after(2_000)], [null, expected]);
    clock.setMembers(["self", "c", "d", "e"]);
    assertEquals(after(2_000), null);
  }
});

Deno.test("cluster clock: the time is unknown if the median of the clocks is before 2020", () => {
  const BOOT = 10_000;
  const earliest = Date.UTC(2020, 0, 1);
  assertEquals([earliest - 1, earliest].map((ms) => clockOf({}).wallMs(ms, NOW)), [null, earliest]);
  assertEquals(clockOf({}).wallMs(BOOT, NOW), null);
  assertEquals(clockOf({ b: BOOT, c: BOOT }).wallMs(TIME, NOW), null);
  assertEquals(clockOf({ b: TIME, c: TIME }).wallMs(BOOT, NOW), TIME);
});

Deno.test("cluster clock: a backlog of old gossip does not set the time back, whether it arrives at once or slowly", () => {
  for (const gapMs of [0, 1, 100, 400]) {
    const clock = clockOf({ b: TIME, c: TIME });
    for (let n = 1; n <= 60; n++) {
      const elapsedMs = 30_000 + n * gapMs;
      for (const node of ["b", "b", "c", "c"]) clock.hear(node, TIME + n * 500, NOW + elapsedMs);
      assertEquals(clock.wallMs(TIME + elapsedMs, NOW + elapsedMs), TIME + elapsedMs);
    }
  }
});

Deno.test("cluster clock: it follows clocks that were set back within two seconds, however often members gossip", () => {
  for (const gapMs of [10, 500]) {
    const clock = clockOf({ b: TIME + YEARS, c: TIME + YEARS });
    for (let ms = gapMs; ms <= 2_000; ms += gapMs) {
      for (const node of ["b", "c"]) clock.hear(node, TIME + ms, NOW + ms);
    }
    assertEquals(clock.wallMs(TIME + 2_000, NOW + 2_000), TIME + 2_000);
  }
});

Deno.test("the time is the lower median of all clocks, also after members have left", async () => {
  const time = fc.integer({ min: TIME - 9, max: TIME + 9 });
  await fc.assert(fc.property(time, fc.array(time), fc.nat(10), (own, others, staying) => {
    const median = (times: number[]) => [own, ...times].sort((a, b) => a - b)[times.length >> 1];
    const clock = clockOf(Object.fromEntries(others.entries()));
    assertEquals(clock.wallMs(own, NOW), median(others));
    clock.setMembers(["self", ...Object.keys(others).slice(0, staying)]);
    assertEquals(clock.wallMs(own, NOW), median(others.slice(0, staying)));
  }));
});

/** The clock of the node `a1`. A node's first letter names its machine. */
function clockOnMachines(): ClusterClock {
  const clock = new ClusterClock("a1");
  clock.setMembers(["a1", "a2", "b1", "b2", "b3", "b4", "c1"], (node) => node[0]!);
  return clock;
}

Deno.test("cluster clock: the nodes of one machine neither confirm each other nor outvote other machines", () => {
  const clock = clockOnMachines();
  clock.hear("a2", TIME, NOW);
  assertEquals(clock.wallMs(TIME + 9_000, NOW + 9_000), null);
  for (const node of ["b1", "b2", "b3", "b4"]) clock.hear(node, TIME + YEARS, NOW);
  assertEquals(clock.wallMs(TIME, NOW), null);
  clock.hear("c1", TIME, NOW);
  assertEquals(clock.wallMs(TIME, NOW), TIME);
});

Deno.test("cluster clock: a node that stopped before its machine's clock was corrected no longer speaks for it", () => {
  const clock = clockOnMachines();
  clock.hear("b1", TIME, NOW);
  clock.hear("b2", TIME + YEARS, NOW + 1_000);
  clock.hear("b1", TIME + 2_000, NOW + 2_000);
  assertEquals(clock.wallMs(TIME + 2_000, NOW + 2_000), TIME + 2_000);
});
