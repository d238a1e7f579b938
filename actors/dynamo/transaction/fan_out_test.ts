import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Procedure } from "../atomic/leader.ts";
import { forEachKey } from "./fan_out.ts";

const singles = (count: number) => new Array<number>(count).fill(1);

/** Runs 600 tasks that end one by one, in their order. Returns the result, and how many tasks started together. */
function runInOrder(stopAt: number | null, slowAt: number | null = null) {
  let nowMs = 0;
  const paused: Procedure<void>[] = [];
  const waves = [0];
  let isWoken = false;
  const all = forEachKey(
    {
      now: () => nowMs,
      spawn(procedure) {
        if (!procedure.next().done) paused.push(procedure);
      },
      *wait(onWaiting) {
        onWaiting(() => isWoken = true);
        yield;
        return true;
      },
    },
    [...new Array(600).keys()],
    function* (item) {
      waves[waves.length - 1]!++;
      yield;
      waves.push(0);
      if (item === slowAt) nowMs += 1_000;
      return item === stopAt ? "stopped" : null;
    },
  );
  all.next();
  while (!isWoken) paused.shift()!.next();
  const result = all.next().value;
  while (paused.length > 0) paused.shift()!.next();
  return { result, waves: waves.filter((count) => count > 0) };
}

Deno.test("the keys of a large transaction start in waves", () => {
  assertEquals(runInOrder(null), { result: null, waves: [128, ...singles(127), 129, 128, 88] });
});

Deno.test("after a key has stopped the round, no further wave starts", () => {
  assertEquals(runInOrder(130), { result: "stopped", waves: [128, ...singles(127), 129] });
});

Deno.test("after a slow key, only 128 keys are in flight", () => {
  assertEquals(runInOrder(null, 5), { result: null, waves: [128, ...singles(472)] });
});
