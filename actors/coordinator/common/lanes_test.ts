import { LIMITS } from "../../../storage/util/limits.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { CallLanes } from "./lanes.ts";
import { until } from "./operation.ts";
import { operationStage } from "../testing/operation_stage.ts";
import { NO_MEMORY } from "../../calls/large_calls.ts";

const HALF = LIMITS.largeWriteBytes / 2;

function begin() {
  const { operations, tickAt } = operationStage();
  const lanes = new CallLanes(operations);
  const events: string[] = [];
  const ended = new Set<string>();
  function* write(name: string) {
    events.push(name);
    return yield* until(() => ended.has(name), Infinity);
  }
  // Each method returns the writes that have begun or were refused.
  return {
    add(sizes: Record<string, number>, deadline = Infinity, lane: keyof CallLanes = "creating") {
      for (const [name, sizeBytes] of Object.entries(sizes)) {
        const procedure = lanes[lane].withPermit(sizeBytes, deadline, write(name));
        operations.run(procedure, (result) => result === NO_MEMORY && events.push(`${name} refused`));
      }
      return events.splice(0);
    },
    end: (name: string) => (ended.add(name), operations.recheck(), events.splice(0)),
    tickAt: (nowMs: number) => (tickAt(nowMs), events.splice(0)),
  };
}

Deno.test("lanes: large writes begin in the order of their arrival, as room becomes free", () => {
  const { add, end } = begin();
  assertEquals(add({ a: HALF, b: HALF / 2, c: HALF, d: HALF / 2 }), ["a", "b"], "d must not overtake c");
  assertEquals([end("b"), end("b"), end("a")], [["c"], [], ["d"]]);
});

Deno.test("lanes: small writes never wait, and one lane does not wait for the other", () => {
  const { add, end } = begin();
  assertEquals(add({ a: HALF, b: HALF, c: HALF, small: 100 }), ["a", "b", "small"]);
  assertEquals(add({ sent: HALF }, Infinity, "forwarding"), ["sent"]);
  assertEquals([end("small"), end("sent"), end("a")], [[], [], ["c"]]);
});

Deno.test("lanes: a write that gives up waiting lets the next one begin, and never begins itself", () => {
  const { add, end, tickAt } = begin();
  add({ a: HALF, b: HALF / 2, c: HALF }, 100);
  add({ d: HALF / 2 });
  assertEquals([tickAt(99), tickAt(100), end("a")], [[], ["c refused", "d"], []]);
});

Deno.test("lanes: a write that is larger than the limit runs alone", () => {
  const { add, end } = begin();
  assertEquals([add({ a: HALF, huge: 3 * HALF, b: HALF }), end("a"), end("huge")], [["a"], ["huge"], ["b"]]);
});
