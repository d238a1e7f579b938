import { sleep } from "../../../storage/env/sleep.ts";
import { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { KeyTurns } from "./key_turns.ts";

/** Twenty callers want the same two keys, in alternating order. Returns those that got a turn of `turnMs`, in order. */
function compete(turnMs: number): Promise<number[]> {
  const simulation = new Simulation({ seed: 1 });
  const { clock } = simulation.environment("node");
  const turns = new KeyTurns(clock);
  const keys = [Uint8Array.of(1), Uint8Array.of(2)];
  const served: number[] = [];
  const callers = Array.from({ length: 20 }, async (_, n) => {
    using turn = await turns.take(n % 2 === 0 ? keys : keys.toReversed());
    if (turn === null) return;
    served.push(n);
    await sleep(clock, turnMs);
  });
  return simulation.complete(Promise.all(callers).then(() => served));
}

Deno.test("callers get their turns in the order of their arrival", async () => {
  assertEquals(await compete(100), Array.from({ length: 20 }, (_, n) => n));
});

Deno.test("callers give up after three seconds, even if the turns before them are quick", async () => {
  assertEquals(await compete(900), [0, 1, 2, 3]);
});
