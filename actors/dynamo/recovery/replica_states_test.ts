import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { allows, type CopyOperation, type CopyState } from "./replica_states.ts";

const STATES = [
  "unmerged",
  "incomplete",
  "writesBlocked",
  "poisoned",
  "roundsUnknown",
  "unconfirmed",
  "outdated",
] as const;

/** The simple model of the table: one formula for each operation. */
function model(is: Record<CopyState, boolean>): Record<CopyOperation, boolean> {
  const send = !is.outdated && !is.unconfirmed;
  const write = send && !is.roundsUnknown;
  const isSure = !is.poisoned && !is.incomplete && !is.writesBlocked;
  return {
    send,
    write,
    read: send && isSure,
    merge: write && !is.poisoned,
    collect: write && isSure && !is.unmerged,
  };
}

Deno.test("copy states: the table agrees with one formula per operation, in every combination of states", () => {
  for (let bits = 0; bits < 1 << STATES.length; bits++) {
    const entries = STATES.map((state, at) => [state, (bits >> at & 1) === 1]);
    const is = Object.fromEntries(entries) as Record<CopyState, boolean>;
    const copies = { isIn: (state: CopyState, partition: number) => partition === 7 && is[state] };
    for (const [operation, isAllowed] of Object.entries(model(is)) as [CopyOperation, boolean][]) {
      assertEquals(allows(copies, operation, 7), isAllowed, `${operation} in ${JSON.stringify(is)}`);
      assertEquals(allows(copies, operation, 8), true, "a healthy copy allows everything");
    }
  }
});
