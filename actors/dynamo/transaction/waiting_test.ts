import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { AtomicChange } from "../atomic/change.ts";
import { attemptNumber } from "../atomic/testing/versions.ts";
import { compareTurns, mayWound, yieldsToHold } from "./waiting.ts";

const aged = (beganUs: number) => ({ ...attemptNumber(1), beganUs });
const ADD = { kind: "increment", amount: "1", isWhole: true } as const;
const READ = { kind: "part", checks: [], changes: [], showsValues: true } as const;
const FINISH = { kind: "finish", attempt: aged(9), isCommitted: true } as const;
const prepare = (beganUs: number): AtomicChange => ({ ...READ, changes: [ADD], attempt: aged(beganUs) });

Deno.test("only an older transaction aborts the holder of a key", () => {
  const waiters = [prepare(4), { ...READ, attempt: aged(4) }, prepare(5), prepare(6), READ, ADD];
  assertEquals(waiters.map((change) => mayWound(change, aged(5))), [true, true, false, false, false, false]);
  assertEquals(mayWound(prepare(5), { beganUs: 5, run: "f".repeat(16) }), true);
});

Deno.test("a hold delays only younger writes, so neither the reader nor a writer can starve", () => {
  const yields = (change: AtomicChange, arrivedUs: number) => yieldsToHold(change, arrivedUs, aged(5));
  assertEquals([yields(ADD, 6), yields(prepare(6), 0)], [true, true]);
  assertEquals(
    [yields(ADD, 4), yields(prepare(4), 9), yields(READ, 9), yields(FINISH, 9)],
    [false, false, false, false],
  );
});

Deno.test("a batch runs finishes, then reads, then single changes in their order, then prepares from the oldest on", () => {
  const subtract = { ...ADD, amount: "-1" };
  const sorted = [prepare(7), ADD, prepare(3), subtract, READ, FINISH].sort(compareTurns);
  assertEquals(sorted, [FINISH, READ, ADD, subtract, prepare(3), prepare(7)]);
});
