import fc from "fast-check";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { TimeQueue } from "./time_queue.ts";

Deno.test("time queue: it behaves like a map that is sorted by time", () => {
  const call = fc.tuple(
    fc.constantFrom("set", "set", "set", "set", "delete", "drop"),
    fc.nat(40),
    fc.nat(30),
  );
  fc.assert(fc.property(fc.array(call, { maxLength: 200, size: "max" }), (calls) => {
    const [queue, twin] = [new TimeQueue(), new Map<string, number>()];
    /** Names from this time on may be missing in the queue. */
    let horizonMs = Infinity;
    for (const [kind, n, atMs] of calls) {
      if (kind === "set") queue.set(`${n}`, atMs), twin.set(`${n}`, atMs);
      else if (kind === "delete") queue.delete(`${n}`), twin.delete(`${n}`);
      else if (n < 4 && queue.sizeBytes > 0) horizonMs = Math.min(horizonMs, queue.dropLaterHalf());
    }
    for (let lastMs = 0; queue.firstMs < Infinity; queue.delete(queue.firstName)) {
      assert(queue.firstMs >= lastMs);
      assertEquals(lastMs = queue.firstMs, twin.get(queue.firstName));
      twin.delete(queue.firstName);
    }
    assertEquals([queue.sizeBytes, [...twin.values()].filter((atMs) => atMs < horizonMs)], [0, []]);
  }));
});
