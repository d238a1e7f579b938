/**
 * Every Redis command needs a row with its largest input, so that a new one cannot forget the budgets.
 * `full_size_test.ts` runs the rows, and `counted_work_test.ts` checks that each command pays for its work.
 */

import { DATA_GROUPS } from "../../net/redis/datatypes/step.ts";
import { COMMANDS } from "../../net/redis/commands/command_table.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { PORT_ROWS, SERVED_ROWS, STEP_ROWS } from "./largest_input.ts";

Deno.test("every Redis command and subcommand has a row", () => {
  const lacking = (names: readonly string[], rows: readonly string[]) =>
    names.filter((name) => !rows.some((row) => `${row} `.startsWith(`${name} `)));
  const steps = Object.values(DATA_GROUPS).flatMap(Object.keys);
  const others = Object.entries(COMMANDS).filter(([name]) => !steps.includes(name))
    .flatMap((
      [name, { subcommands = {} }],
    ) => [name, ...Object.keys(subcommands).map((subcommand) => `${name} ${subcommand}`)]);
  assertEquals(
    [...lacking(steps, [...SERVED_ROWS, ...STEP_ROWS]), ...lacking(others, PORT_ROWS)],
    [],
    "add a row for each of these commands to tests/budgets/largest_input.ts",
  );
});
