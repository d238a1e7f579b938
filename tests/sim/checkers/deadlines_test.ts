import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { deadlinesAreKept } from "./client_checkers.ts";
import type { ClientOperation } from "./history.ts";

/** Whether `deadlinesAreKept` reports an atomic call that has a timeout of 5 s and takes `endMs` to complete. */
function isLate(verb: string, endMs: number): boolean {
  const call = { id: 1, client: "c0", kind: "atomic", key: "k", value: "v", outcome: "ok", values: [] };
  const operation = { ...call, verb, startMs: 0, endMs, timeoutMs: 5_000 } as unknown as ClientOperation;
  return deadlinesAreKept({ operations: [operation] } as never).length > 0;
}

Deno.test("the call WATCH has the time of two requests, and other calls that of one (seed 396755598)", () => {
  assertEquals([isLate("WATCH", 5_700), isLate("WATCH", 11_000), isLate("INCR", 5_700)], [false, true, true]);
});
