/** Tests of the checker for calls that are refused because their key has several values. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { conflictsHaveCauses } from "./conflicts.ts";
import { type Call, History } from "./history.ts";
import { racesLeaveNoSiblings } from "./overwrites.ts";

const CONFLICT = { definite: true, message: "-ERR the key has several values (siblings)" };
const PUT = { kind: "put" } as const;
const ADD = { kind: "put", adds: true } as const;
const SET = { kind: "atomic", verb: "SET" } as const;
const PLAIN_SET = { kind: "atomic", verb: "set" } as const;

/** Returns a history in which these writes succeed one after the other, each in `tookMs`, and a `GET` is refused. */
function refusedAfter(
  key: string,
  writes: readonly Pick<Call, "kind" | "verb" | "adds">[],
  tookMs = 1,
): History {
  let nowMs = 0;
  const history = new History(() => nowMs += tookMs);
  const usual = { client: "c", key, quorum: 2, timeoutMs: 5_000 };
  for (const [at, write] of writes.entries()) {
    history.succeed(history.begin({ ...usual, ...write, value: `${at}` }));
  }
  history.fail(history.begin({ ...usual, kind: "atomic", verb: "GET" }), CONFLICT);
  return history;
}

Deno.test("a conflict needs two writes, of which one is plain", () => {
  const count = (history: History) => conflictsHaveCauses(history).length;
  assertEquals(count(refusedAfter("counter0", [PUT, ADD])), 0);
  assertEquals(count(refusedAfter("overwritten0", [PLAIN_SET, SET])), 0);
  assertEquals(count(refusedAfter("counter0", [PUT])), 1);
  assertEquals(count(refusedAfter("counter0", [ADD, ADD])), 1);
  assertEquals(count(refusedAfter("string0", [PUT, PUT])), 1);
  assertEquals(count(refusedAfter("register0", [SET, SET])), 1);
});

Deno.test("quick overwrites and atomic calls cause no conflict, but slow ones may", () => {
  const count = (tookMs: number) =>
    racesLeaveNoSiblings({ ...refusedAfter("overwritten0", [PLAIN_SET, SET], tookMs), n: 3 }).length;
  assertEquals([count(1), count(800)], [1, 0]);
});
