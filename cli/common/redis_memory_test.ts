import { assertEquals } from "../../storage/util/testing/assert.ts";
import { SourceMemory } from "./redis_memory.ts";

const MIB = 1024 * 1024;

function infoOf(usedMib: number, limitMib: number, evicted = 0): string {
  return `used_memory:${usedMib * MIB}\r\nmaxmemory:${limitMib * MIB}\r\nevicted_keys:${evicted}\r\n`;
}

/** A source whose reply to INFO and whose clock the test sets. */
function sourceWith(info: string) {
  const state = { info, nowMs: 0 };
  return { state, memory: new SourceMemory(info, () => Promise.resolve(state.info), () => state.nowMs) };
}

/** Runs 64 requests, and returns how many of them were in flight at once. */
async function peakOf(memory: SourceMemory, replyBytes: number): Promise<number> {
  let running = 0;
  let peak = 0;
  const send = async () => {
    running++;
    peak = Math.max(peak, running);
    for (let tick = 0; tick < 20; tick++) await Promise.resolve();
    running--;
  };
  await Promise.all(Array.from({ length: 64 }, () => memory.fit(replyBytes, send)));
  return peak;
}

Deno.test("the replies in flight take at most half of the free memory, and a larger reply runs alone", async () => {
  const cases: [info: string, replyBytes: number, peak: number][] = [
    [infoOf(900, 0), 8 * MIB, 64],
    [infoOf(900, 1_000), 200_000, 64],
    [infoOf(990, 1_000), MIB, 4],
    [infoOf(990, 1_000), 8 * MIB, 1],
    [infoOf(1_001, 1_000), 0, 1],
    ["# a server that does not report its memory", 0, 1],
  ];
  for (const [info, replyBytes, peak] of cases) {
    assertEquals(await peakOf(sourceWith(info).memory, replyBytes), peak, info);
  }
});

Deno.test("after a pause, no requests are pipelined until the free memory has been read again", async () => {
  const { state, memory } = sourceWith(infoOf(100, 1_000));
  Object.assign(state, { info: infoOf(1_000, 1_000), nowMs: 5_000 });
  assertEquals(await peakOf(memory, 0), 1);
  Object.assign(state, { info: infoOf(100, 1_000), nowMs: 10_000 });
  assertEquals(await peakOf(memory, 0), 64);
});

Deno.test("evictions are counted from the beginning of the import, also if the counter is reset", async () => {
  const { state, memory } = sourceWith(infoOf(100, 1_000, 50));
  for (const evicted of [53, 0, 4]) {
    state.info = infoOf(1_000, 1_000, evicted);
    await memory.poll();
  }
  assertEquals(memory.evictions, { keys: 7, wasEvicting: false });
});
