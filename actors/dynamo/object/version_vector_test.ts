import * as fc from "fast-check";
import {
  assert,
  assertEquals,
  assertStrictEquals,
  assertThrows,
} from "../../../storage/util/testing/assert.ts";
import {
  compareDots,
  counterOf,
  covers,
  descends,
  type Dot,
  EMPTY_VECTOR,
  join,
  type VersionVector,
  withDot,
} from "./version_vector.ts";
import { clockOf } from "./testing/objects.ts";

const ACTORS = ["0a", "0b", "1c", "2d"];
const dot = fc.record({ writerId: fc.constantFrom(...ACTORS), counter: fc.integer({ min: 1, max: 4 }) });
const vector = fc.array(dot, { maxLength: 6 }).map((dots) => clockOf(...dots));

/** The simple reference: the set of all dots that the vector covers. */
function model(vector: VersionVector): Set<string> {
  const seen = new Set<string>();
  for (const { writerId, counter } of vector) for (let n = 1; n <= counter; n++) seen.add(`${writerId}:${n}`);
  return seen;
}

const name = (dot: Dot) => `${dot.writerId}:${dot.counter}`;

Deno.test("version vector: each operation gives the same result as a set operation on all versions (dots) that the vectors contain", async () => {
  await fc.assert(
    fc.property(vector, vector, dot, (a, b, d) => {
      const [x, y] = [model(a), model(b)];
      assertEquals(model(join(a, b)), x.union(y));
      assertEquals(covers(a, d), x.has(name(d)));
      assertEquals(model(withDot(a, d)), x.union(model([d])));
      assertEquals(descends(a, b), y.isSubsetOf(x));
      assertEquals(
        counterOf(a, d.writerId),
        Math.max(0, ...a.filter((e) => e.writerId === d.writerId).map((e) => e.counter)),
      );
    }),
    { numRuns: 2000 },
  );
});

Deno.test("version vector: results are sorted without duplicates, and if nothing changes, the same array is returned", async () => {
  await fc.assert(
    fc.property(vector, vector, dot, (a, b, d) => {
      for (const result of [a, join(a, b), withDot(a, d)]) {
        for (let i = 1; i < result.length; i++) assert(result[i - 1]!.writerId < result[i]!.writerId);
      }
      if (descends(a, b)) assertStrictEquals(join(a, b), a);
      else if (descends(b, a)) assertStrictEquals(join(a, b), b);
      if (covers(a, d)) assertStrictEquals(withDot(a, d), a);
    }),
  );
});

Deno.test("version vector: join is commutative, associative and idempotent", async () => {
  await fc.assert(fc.property(vector, vector, vector, (a, b, c) => {
    assertEquals(join(a, b), join(b, a));
    assertEquals(join(join(a, b), c), join(a, join(b, c)));
    assertStrictEquals(join(a, a), a);
    assertStrictEquals(join(a, EMPTY_VECTOR), a);
  }));
});

Deno.test("version vector: compareDots() orders versions (dots) by writer, then by counter", () => {
  const dots = [{ writerId: "b", counter: 1 }, { writerId: "a", counter: 10 }, { writerId: "a", counter: 9 }];
  assertEquals(dots.toSorted(compareDots).map(name), ["a:9", "a:10", "b:1"]);
});

Deno.test("version vector: a counter is a whole number from 1 to 2^53-1", () => {
  for (const counter of [0, -1, 1.5, NaN, Infinity, 2 ** 53]) {
    assertThrows(() => withDot(EMPTY_VECTOR, { writerId: "a", counter }), RangeError);
  }
  assertEquals(counterOf(clockOf({ writerId: "a", counter: 2 ** 53 - 1 }), "a"), 2 ** 53 - 1);
});
