import * as fc from "fast-check";
import { assert } from "../../storage/util/testing/assert.ts";
import { SpaceSaving } from "./space_saving.ts";

Deno.test("Space-Saving keeps its size, never counts too much, and misses at most 1 / capacity of the weight", async () => {
  const name = fc.oneof(fc.nat(1), fc.nat(100)).map(String);
  const stream = fc.array(fc.tuple(name, fc.nat(50)), { maxLength: 300, size: "max" });
  await fc.assert(fc.property(fc.integer({ min: 1, max: 16 }), stream, (capacity, calls) => {
    const [sketch, exact] = [new SpaceSaving(capacity), new Map<string, number>()];
    let total = 0;
    for (const [name, bytes] of calls) {
      sketch.add(name, bytes, { calls: 1, bytes, failed: 0 });
      exact.set(name, (exact.get(name) ?? 0) + bytes);
      total += bytes;
    }
    assert(sketch.tallies.size <= capacity);
    for (const [name, bytes] of exact) {
      const missed = bytes - (sketch.tallies.get(name)?.bytes ?? 0);
      assert(missed >= 0 && missed <= total / capacity);
    }
  }));
});
