/**
 * The meter of a step cannot show work that a command does not report. So here V8 counts the blocks of code that each
 * row of `largest_input.ts` runs. That makes the code ten times slower for good. So this test has a file of its
 * own, and uses a part of each input and of the limit.
 */

import { Entries } from "../../storage/collections/entries.ts";
import { DATA_GROUPS } from "../../net/redis/datatypes/step.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../storage/util/testing/substitute.ts";
import { BlockCounter } from "./block_counter.ts";
import { checkPorts, checkSteps } from "./checks.ts";
import { Input, SERVED_ROWS, STEP_ROWS } from "./largest_input.ts";

Deno.test("no command or route does more work than it pays for", async (test) => {
  await using counter = await BlockCounter.start();
  const input = new Input(1 / 64);
  await test.step("each step pays at its meter", async () => {
    assertEquals(await checkSteps([...SERVED_ROWS, ...STEP_ROWS], input, counter), []);
  });
  await test.step("each request at a port needs less work than a step", async () => {
    assertEquals(await checkPorts(input, counter), []);
  });
  await test.step("planted bug is caught: LLEN looks at each element without the meter", async () => {
    substituteMethod(DATA_GROUPS.list.llen!, "run", () => (space, [name]) => {
      return Entries.decode(space.key(name!).value()!.value)!.slice().length;
    });
    const faults = await checkSteps(["llen list"], input, counter).finally(removeSubstitutes);
    assert(faults[0]?.includes("blocks for"));
  });
});
