import * as fc from "fast-check";
import { Queue } from "./queue.ts";
import { assertEquals, assertRejects, assertThrows } from "../../storage/util/testing/assert.ts";

/** Run the same random operations on a queue and on an array, and compare the results. */
async function behavesLikeAnArray(make: (capacity: number) => Queue<number>): Promise<void> {
  const step = fc.oneof(
    { weight: 3, arbitrary: fc.constant("offer" as const) },
    { weight: 1, arbitrary: fc.constant("force" as const) },
    { weight: 2, arbitrary: fc.constant("take" as const) },
  );
  const steps = fc.array(step, { maxLength: 200, size: "max" });
  await fc.assert(fc.property(fc.integer({ min: 1, max: 80 }), steps, (capacity, steps) => {
    const queue = make(capacity);
    const model: number[] = [];
    steps.forEach((step, item) => {
      if (step === "take") return assertEquals(queue.take(), model.shift());
      if (step === "force") queue.force(item);
      else assertEquals(queue.offer(item), model.length < capacity);
      if (step === "force" || model.length < capacity) model.push(item);
      assertEquals(queue.length, model.length);
    });
    while (model.length > 0) assertEquals(queue.take(), model.shift());
    assertEquals(queue.take(), undefined);
  }));
}

Deno.test("a queue behaves like an array with a limit", async () => {
  await behavesLikeAnArray((capacity) => new Queue(capacity));
});

Deno.test("planted bug: later items overtake the first one in a queue; the test detects it", async () => {
  class Overtaking extends Queue<number> {
    override take(): number | undefined {
      const first = super.take();
      if (this.length !== 3) return first;
      const second = super.take();
      if (first !== undefined) this.force(first);
      return second;
    }
  }
  await assertRejects(() => behavesLikeAnArray((capacity) => new Overtaking(capacity)));
});

Deno.test("planted bug: a queue ignores its limit; the test detects it", async () => {
  await assertRejects(() => behavesLikeAnArray(() => new Queue(Infinity)));
});

Deno.test("creating a queue with a capacity below 1 throws an error", () => {
  for (const capacity of [0, -1, NaN]) assertThrows(() => new Queue(capacity), RangeError);
});
