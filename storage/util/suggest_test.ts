import * as fc from "fast-check";
import { assert, assertEquals } from "./testing/assert.ts";
import { editDistance, nearest } from "./suggest.ts";
import { checkProperty } from "./testing/properties.ts";

/** Computes the distance from its recursive definition, which is slow. It may begin with a swap if `swaps` is true. */
function slowDistance(a: string, b: string, swaps = true): number {
  if (a === "" || b === "") return a.length + b.length;
  const same = a.at(-1) === b.at(-1) ? 0 : 1;
  const [shortA, shortB] = [a.slice(0, -1), b.slice(0, -1)];
  const ways = [
    slowDistance(shortA, b, false) + 1,
    slowDistance(a, shortB, false) + 1,
    slowDistance(shortA, shortB, false) + same,
  ];
  for (let i = 0; swaps && i + 1 < a.length; i++) {
    ways.push(slowDistance([...a].with(i, a[i + 1]!).with(i + 1, a[i]!).join(""), b, false) + 1);
  }
  return Math.min(...ways);
}

const word = fc.string({ unit: fc.constantFrom("a", "b", "c"), maxLength: 6 });

Deno.test("edit distance: it equals that of a slow reference implementation, and is 0 only for equal words", async () => {
  await fc.assert(fc.property(word, word, (a, b) => {
    const distance = editDistance(a, b);
    assertEquals(distance, slowDistance(a, b));
    assertEquals(distance === 1, editDistance(b, a) === 1);
    assertEquals(distance === 0, a === b);
  }));
});

Deno.test("edit distance: planted bug: a distance that counts a swap as two edits is detected", async () => {
  const forgetful = fc.property(word, word, (a, b) => editDistance(a, b) === slowDistance(a, b, false));
  assert((await checkProperty(forgetful, { numRuns: 5000 })).failed);
});

Deno.test("nearest() suggests a known word for a typo or a prefix, and nothing for an unrelated word", () => {
  const known = ["server", "join-cluster", "put", "get", "del", "status", "cluster-state"];
  assertEquals(nearest("stauts", known), "status");
  assertEquals(nearest("PUT", known), "put");
  assertEquals(nearest("join", known), "join-cluster");
  assertEquals(nearest("sever", known), "server");
  assertEquals(nearest("frobnicate", known), undefined);
  assertEquals(nearest("", known), undefined);
});
