import fc from "fast-check";
import { assert, assertEquals, assertStrictEquals } from "../runtime/testing/assert.ts";
import { concatBytes } from "../runtime/bytes.ts";
import { LIMITS } from "../runtime/limits.ts";
import {
  ENTRY_BYTES,
  faultOf,
  has,
  join,
  newestMs,
  NONE,
  type ReplacedWrite,
  withWrites,
} from "./replaced.ts";

const idOf = (n: number) => n.toString(16).padStart(32, "0");

const writes = fc.array(
  fc.record({ requestId: fc.nat({ max: 80 }).map(idOf), wallMs: fc.nat({ max: 5 }) }),
  { maxLength: 150, size: "max" },
);

/** The entry of one write in a list, as hex text. */
const entryOf = (write: ReplacedWrite) => withWrites(NONE, [write]).toHex();

/** A simple reference: sort the entries of all writes, and keep the last ones. */
function rememberedOf(writes: readonly ReplacedWrite[]): string[] {
  return [...new Set(writes.map(entryOf))].sort().slice(-LIMITS.replacedRequests);
}

function entriesOf(list: Uint8Array): string[] {
  const count = list.length / ENTRY_BYTES;
  return Array.from(
    { length: count },
    (_, n) => list.subarray(n * ENTRY_BYTES, (n + 1) * ENTRY_BYTES).toHex(),
  );
}

Deno.test("ids of overwritten writes: if merged lists exceed the size limit, the newest ids stay, in any order of merging", () => {
  fc.assert(fc.property(writes, writes, writes, (a, b, c) => {
    const [listA, listB, listC] = [withWrites(NONE, a), withWrites(NONE, b), withWrites(NONE, c)];
    const all = join(join(listA, listB), listC);
    assertEquals(entriesOf(all), rememberedOf([...a, ...b, ...c]));
    assertEquals(join(listC, join(listB, listA)), all);
    assertEquals(faultOf(all), null);
    assertStrictEquals(join(all, listA), all);
    const remembered = new Set(rememberedOf([...a, ...b, ...c]).map((entry) => entry.slice(14)));
    for (let n = 0; n <= 80; n++) {
      assertEquals(has(all, idOf(n)), remembered.has(entryOf({ requestId: idOf(n), wallMs: 0 }).slice(14)));
    }
    assertEquals(newestMs(all), Math.max(0, ...[...a, ...b, ...c].map(({ wallMs }) => wallMs)));
  }));
});

Deno.test("ids of overwritten writes: newestMs() returns the time of the newest write in a list, and 0 for an empty list", () => {
  assertEquals([newestMs(withWrites(NONE, [{ requestId: idOf(1), wallMs: 7 }])), newestMs(NONE)], [7, 0]);
});

Deno.test("ids of overwritten writes: join() and withWrites() do not change their arguments", () => {
  const one = withWrites(NONE, [{ requestId: idOf(1), wallMs: 1 }]);
  const before = one.slice();
  join(one, withWrites(one, [{ requestId: idOf(2), wallMs: 0 }]));
  assertEquals(one, before);
  assert(NONE.length === 0);
});

Deno.test("ids of overwritten writes: has() does not confuse similar request ids", () => {
  const ids = ["a1".repeat(8), "a2".repeat(8)].flatMap((half) => [1, 2].map((n) => half + idOf(n).slice(16)))
    .concat("01".repeat(16), "02".repeat(16));
  for (const requestId of ids) {
    const list = withWrites(NONE, [{ requestId, wallMs: 1 }]);
    assertEquals(ids.filter((id) => has(list, id)), [requestId]);
  }
});

Deno.test("ids of overwritten writes: faultOf() refuses lists that are too long, unsorted or have duplicate entries", () => {
  const entry = (wallMs: number, n = 1) => withWrites(NONE, [{ requestId: idOf(n), wallMs }]);
  const all = Array.from({ length: LIMITS.replacedRequests }, (_, n) => entry(1 + n));
  const [one, two, last] = [entry(1), entry(2), entry(Number.MAX_SAFE_INTEGER)];
  const faults = [[], [one, two, last], all].map((entries) => faultOf(concatBytes(...entries)));
  assertEquals(faults, [null, null, null]);
  const wrong: [Uint8Array[], string][] = [
    [[one, two, one], "out of order"],
    [[one, two, two], "out of order"],
    [[...all, last], `over ${LIMITS.replacedRequests}`],
  ];
  for (const [entries, words] of wrong) {
    const fault = faultOf(concatBytes(...entries));
    assert(fault !== null && fault.includes(words), `${fault} instead of ${words}`);
  }
});
