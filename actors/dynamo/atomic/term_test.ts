import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { decodeObject, encodeObject } from "../object/codec.ts";
import { merge } from "../object/merge.ts";
import type { StoredObject } from "../object/object.ts";
import { NO_TERM, type Term } from "../object/winner.ts";
import { createTerm, isTermOf, laterTerm, minTermAt, termOf } from "./term.ts";

const STORES = ["ffaa", "ffbb", "ffcc"].map((name) => name.repeat(8));
const [A, B] = STORES as [string, string];

let issued = 0;

function take(held: StoredObject | null, writerId: string, above: Term = NO_TERM): StoredObject {
  const created = createTerm(held, above, { writerId, counter: ++issued }, 1.5);
  assert(created.ok, created.ok ? "" : created.message);
  return decodeObject(encodeObject(created.object));
}

Deno.test("a term is a number and the writer id of the store that made it", () => {
  assertEquals(termOf(null), NO_TERM);
  const term = termOf(take(null, A));
  assertEquals(term, `0000000000000001${A}`);
  assertEquals([isTermOf(term, A), isTermOf(term, B), isTermOf(NO_TERM, A)], [true, false, false]);
});

Deno.test("a store takes the term back from its rival, although it has had a term before", () => {
  assertEquals(termOf(take(take(take(null, A), B), A)), `0000000000000003${A}`);
});

Deno.test("a new term is later than a term that the store has only heard of", () => {
  assertEquals(termOf(take(take(null, A), A, `00000000000000ff${B}`)), `0000000000000100${A}`);
});

Deno.test("a store creates no term with a dot that the term object knows", () => {
  const held = take(null, A);
  const created = createTerm(held, NO_TERM, held.vector[0]!, 0);
  assertEquals(!created.ok && created.code, "future-dot");
});

Deno.test("the numbers of terms never begin again at 0", () => {
  const created = createTerm(null, "f".repeat(48), { writerId: A, counter: 1 }, 0);
  assertEquals(!created.ok && created.code, "internal");
});

Deno.test("a value of another size under a term key is no term", () => {
  const { vector, siblings: [version] } = take(null, A);
  assertEquals(termOf({ vector, siblings: [{ ...version!, value: new Uint8Array(25).fill(255) }] }), NO_TERM);
});

Deno.test("in any order of claims and merges, a store holds the latest term that has reached it", async () => {
  const steps = fc.array(fc.tuple(fc.nat(2), fc.option(fc.nat(2), { freq: 2 })), {
    maxLength: 30,
    size: "max",
  });
  await fc.assert(fc.property(steps, (steps) => {
    const held: (StoredObject | null)[] = [null, null, null];
    const model = [NO_TERM, NO_TERM, NO_TERM];
    const taken = new Set<Term>();
    for (const [at, from] of steps) {
      if (from === null) {
        const term = termOf(held[at] = take(held[at]!, STORES[at]!));
        assert(term > model[at]! && !taken.has(term) && isTermOf(term, STORES[at]!));
        taken.add(model[at] = term);
      } else if (held[from]) {
        held[at] = merge(held[at] ?? held[from], held[from]);
        model[at] = laterTerm(model[at]!, model[from]!);
      }
      assertEquals(held.map(termOf), model);
    }
  }));
});

Deno.test("a term of a later ring is later than a lost one, whatever the clocks say", async () => {
  const time = fc.double({ min: -1e15, max: 1e15, noNaN: true });
  await fc.assert(fc.property(fc.nat(8_000_000), time, time, (epoch, thenMs, nowMs) => {
    const lost = termOf(take(take(null, B, minTermAt(epoch, thenMs)), B));
    assert(termOf(take(null, A, minTermAt(epoch + 1, nowMs))) > lost);
  }));
});

Deno.test("within one ring, a term is later than a lost one that began a second before", () => {
  const thenMs = Date.UTC(2100, 0);
  const lost = termOf(take(take(null, B, minTermAt(7, thenMs)), B));
  assert(termOf(take(null, A, minTermAt(7, thenMs + 1_000))) > lost);
});
