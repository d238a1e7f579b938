import { assertEquals } from "../../storage/util/testing/assert.ts";
import { FairQueue } from "./fair_queue.ts";

/** A queue whose calls arrive at the times 0, 1, 2 and so on. The first letter of a call's name is its client. */
function queueOf(names: string) {
  const calls = names.split(" ").map((name) => ({ name, client: name[0] }));
  const queue = new FairQueue<typeof calls[number]>();
  calls.forEach((call, at) => queue.add(call, () => {}, at));
  const takeAll = () => Array.from({ length: queue.length }, () => queue.take(100)[0].name).join(" ");
  return { queue, calls, takeAll };
}

Deno.test("fair queue: clients take turns, and the calls of each keep their order", () => {
  assertEquals(queueOf("a1 a2 a3 a4 b1 b2 c1").takeAll(), "a1 b1 c1 a2 b2 a3 a4");
});

Deno.test("fair queue: a removed call is never taken, and its client keeps its place while it has others", () => {
  const { queue, calls, takeAll } = queueOf("a1 a2 b1 c1");
  for (const at of [0, 0, 2]) queue.remove(calls[at]!);
  assertEquals([queue.hasCallOf("a"), queue.hasCallOf("b"), takeAll()], [true, false, "a2 c1"]);
});

Deno.test("fair queue: a client counts as served at its turn, and not when it adds a call", () => {
  const { queue, calls } = queueOf("a1 a2 b1 b2");
  queue.take(50);
  assertEquals(calls.map((call) => queue.servedAt(call)), [null, 50, 2, 2]);
});
