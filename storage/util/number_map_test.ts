import * as fc from "fast-check";
import { NumberMap } from "./number_map.ts";
import { assertEquals } from "./testing/assert.ts";

/** Many of these keys share a bucket, and some are negative or have more than 32 bits. */
const anyKey = fc.tuple(fc.integer({ min: -20, max: 20 }), fc.constantFrom(1, 64, 2 ** 32)).map(([a, b]) =>
  a * b
);

Deno.test("a NumberMap has the same entries as a Map after any sets and deletes", async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(anyKey, fc.option(fc.nat())), { size: "large" }), (changes) => {
      const [map, model] = [new NumberMap<number>(), new Map<number, number>()];
      for (const [key, value] of changes) {
        assertEquals(map.get(key), model.get(key));
        if (value === null) {
          assertEquals(map.delete(key), model.get(key));
          model.delete(key);
        } else {
          map.set(key, value);
          model.set(key, value);
        }
      }
      const keys = [...model.keys()].sort((a, b) => a - b);
      assertEquals(
        [map.size, map.keys(), [...map.values()]],
        [model.size, keys, keys.map((key) => model.get(key))],
      );
    }),
  );
});

Deno.test("a loop over a NumberMap skips the values that are deleted or added during the loop", () => {
  const map = new NumberMap<number>();
  for (const key of [1, 2, 3]) map.set(key, key);
  const seen = [];
  for (const value of map.values()) {
    seen.push(value);
    map.delete(2);
    map.set(4, 4);
  }
  assertEquals(seen, [1, 3]);
});
