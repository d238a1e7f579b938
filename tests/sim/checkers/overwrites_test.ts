/** Tests the checkers of keys that get atomic calls, `set` and `delete`, with hand-written histories. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { type AtomicVerb, type ClientOperation, History } from "./history.ts";
import { changesUndoNoOverwrite, racesLeaveNoSiblings } from "./overwrites.ts";

/** One acknowledged call: its start time, end time, command, and further fields. */
type Line = readonly [number, number, AtomicVerb, Partial<ClientOperation>?];

/** Returns how many violations the two checkers find. */
function countFindings(lines: readonly Line[], wrongClocks = false): number {
  const history = new History(() => 0);
  const operations = lines.map(([startMs, endMs, verb, more]): ClientOperation => ({
    ...history.begin({ client: "c", kind: "atomic", verb, key: "overwritten0", quorum: 2, timeoutMs: 5_000 }),
    ...{ startMs, endMs, outcome: "ok", ...more },
  }));
  const facts = { operations, n: 3, clockErrorMs: 50, wrongClocks };
  return changesUndoNoOverwrite(facts).length + racesLeaveNoSiblings(facts).length;
}

/** SET XX races with a delete, and then a read returns `found`. */
function logout(found: Partial<ClientOperation>, deletion: Partial<ClientOperation> = {}): Line[] {
  return [
    [0, 1, "set", { value: "+a" }],
    [10, 20, "SETXX", { value: "+b", values: ["OK"] }],
    [10, 20, "delete", deletion],
    [2_000, 2_001, "get", found],
  ];
}

const SURVIVED = { values: ["+b"] };

Deno.test("a change that undoes a racing delete is found, whether it wins or remains as a sibling", () => {
  assertEquals([{}, SURVIVED, { losers: ["+b"] }].map((found) => countFindings(logout(found))), [0, 1, 1]);
});

Deno.test("a key is judged only until an overwrite is disturbed, and only if the clocks are right", () => {
  const disturbed: Partial<ClientOperation>[] = [
    { outcome: "unknown" },
    { saidSloppy: true },
    { isDisturbed: true },
    { quorum: 1 },
    { endMs: 1_010 },
  ];
  for (const how of disturbed) {
    assertEquals(countFindings(logout(SURVIVED, how)), 0);
    assertEquals(countFindings([...logout(SURVIVED), [3_000, 3_001, "delete", { ...how, endMs: 4_000 }]]), 1);
  }
  assertEquals(countFindings(logout(SURVIVED), true), 0);
});

Deno.test("a blind SET may lose to an earlier set only within the error of the clocks", () => {
  const setAt = (atMs: number): Line[] => [
    [0, 1, "set", { value: "+a" }],
    [atMs, atMs + 1, "SET", { value: "+b", values: ["OK"] }],
    [500, 501, "GET", { values: ["+a"] }],
  ];
  assertEquals([countFindings(setAt(50)), countFindings(setAt(200))], [0, 1]);
});
