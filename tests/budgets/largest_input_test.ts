/**
 * Gives every Redis command and every HTTP route its largest input, so that a new one cannot forget the budgets.
 * `counted_work_test.ts` checks with the same rows that each command pays for its work.
 */

import { DATA_GROUPS } from "../../net/redis/datatypes/step.ts";
import { COMMANDS } from "../../net/redis/command_table.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { checkPorts, checkSteps } from "./checks.ts";
import { Input, PORT_ROWS, SERVED_ROWS, STEP_ROWS } from "./largest_input.ts";

Deno.test("every Redis command and subcommand has a row", () => {
  const lacking = (names: readonly string[], rows: readonly string[]) =>
    names.filter((name) => !rows.some((row) => `${row} `.startsWith(`${name} `)));
  const steps = Object.values(DATA_GROUPS).flatMap(Object.keys);
  const others = Object.entries(COMMANDS).filter(([name]) => !steps.includes(name))
    .flatMap((
      [name, { subcommands = {} }],
    ) => [name, ...Object.keys(subcommands).map((one) => `${name} ${one}`)]);
  assertEquals([...lacking(steps, [...SERVED_ROWS, ...STEP_ROWS]), ...lacking(others, PORT_ROWS)], []);
});

const input = new Input(1);

Deno.test("the largest value can be read, changed and deleted, and no step gives too large a reply", async () => {
  assertEquals(await checkSteps([...SERVED_ROWS, ...STEP_ROWS], input), []);
});

Deno.test("every route has a row, and the ports answer the largest requests with a limited size", async () => {
  assertEquals(await checkPorts(input), []);
});
