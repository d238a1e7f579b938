/** Gives every Redis command and every HTTP route its largest input. `counted_work_test.ts` uses a part of each. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { checkPorts, checkSteps } from "../checks.ts";
import { Input, SERVED_ROWS, STEP_ROWS } from "../largest_input.ts";

const input = new Input(1);

Deno.test("the largest value can be read, changed and deleted, and no step gives too large a reply", async () => {
  assertEquals(await checkSteps([...SERVED_ROWS, ...STEP_ROWS], input), []);
});

Deno.test("every route has a row, and the ports answer the largest requests with a limited size", async () => {
  assertEquals(await checkPorts(input), []);
});
