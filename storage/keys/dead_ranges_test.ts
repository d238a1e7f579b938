import * as fc from "fast-check";
import { assert, assertEquals } from "../util/testing/assert.ts";
import { compareBytes } from "../util/bytes.ts";
import { DeadRanges } from "./dead_ranges.ts";

/** All keys of one to three of these bytes, in order. */
const BYTES = [0, 1, 255];
const KEYS = BYTES.flatMap((a) => [[a], ...BYTES.flatMap((b) => [[a, b], ...BYTES.map((c) => [a, b, c])])])
  .map((bytes) => Uint8Array.from(bytes));

Deno.test("dead ranges: they cover exactly the keys that were added and not revived since", async () => {
  const index = fc.nat({ max: KEYS.length - 1 });
  await fc.assert(
    fc.property(fc.array(fc.tuple(index, fc.option(index, { freq: 2 })), { maxLength: 30 }), (calls) => {
      const ranges = new DeadRanges();
      const isDead = KEYS.map(() => false);
      for (const [a, b] of calls) {
        const [from, to] = [Math.min(a, b ?? a), Math.max(a, b ?? a)];
        if (b === null) ranges.revive(3, KEYS[a]!);
        else ranges.add(3, KEYS[a]!, KEYS[b]!);
        isDead.fill(b !== null, from, to + 1);
      }
      for (const [i, key] of KEYS.entries()) {
        const end = ranges.findEnd(3, key);
        assertEquals([end !== null, ranges.findEnd(4, key)], [isDead[i], null]);
        const begin = ranges.findEnd(3, key, true);
        assert(KEYS.every((key, j) => j > i || begin === null || compareBytes(key, begin) < 0 || isDead[j]));
        assert(KEYS.every((later, j) => j < i || end === null || compareBytes(later, end) > 0 || isDead[j]));
      }
    }),
  );
});

Deno.test("dead ranges: a partition keeps the 64 ranges that were used last", () => {
  const ranges = new DeadRanges();
  const add = (n: number) => ranges.add(0, Uint8Array.of(n), Uint8Array.of(n, 9));
  for (let n = 0; n < 64; n++) add(n);
  add(0);
  add(64);
  assertEquals([0, 1, 2, 64].map((n) => ranges.findEnd(0, Uint8Array.of(n, 1))?.[0]), [0, undefined, 2, 64]);
});
