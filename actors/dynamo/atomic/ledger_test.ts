import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { changeLedger, decodeLedger, type LedgerChange } from "./ledger.ts";
import { attemptNumber } from "./testing/versions.ts";

const commit = (number: number, floor = 0, finished: number[] = []): LedgerChange => (
  { kind: "commit", attempt: attemptNumber(number), floor, finished }
);
const decide = (number: number): LedgerChange => ({ kind: "decide", attempt: attemptNumber(number) });

/** Runs the changes on an empty ledger. */
function run(...changes: LedgerChange[]) {
  let value: Uint8Array | null = null;
  const verdicts = changes.map((change) => {
    const { isCommitted, next } = changeLedger(value, change);
    value = next ?? value;
    return isCommitted;
  });
  return {
    verdicts,
    pages: decodeLedger(value).map(({ floor, committed, aborted }) => [floor, committed, aborted]),
  };
}

Deno.test("ledger: the first commit or decision fixes an attempt's fate, however often either is repeated", () => {
  assertEquals(run(commit(1), decide(1), commit(1)).verdicts, [true, true, true]);
  assertEquals(run(decide(1), commit(1), decide(1)).verdicts, [false, false, false]);
});

Deno.test("ledger: below the floor, only the attempts that it still lists count as committed", () => {
  const { verdicts, pages } = run(
    commit(1),
    commit(2),
    decide(3),
    decide(6),
    commit(5, 5, [1]),
    decide(1),
    decide(2),
  );
  assertEquals([verdicts.slice(-2), pages], [[false, true], [[5, [2, 5], [6]]]]);
  assertEquals(run(commit(5, 5), commit(4), commit(6, 2), commit(3)).verdicts, [true, false, true, false]);
});

Deno.test("ledger: each run of a coordinator has its own numbers and its own floor", () => {
  const other = { ...commit(1), attempt: { ...attemptNumber(1), run: "f".repeat(16) } };
  assertEquals(run(decide(1), commit(9, 9), other).verdicts, [false, true, true]);
});
