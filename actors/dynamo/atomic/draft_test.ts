import fc from "fast-check";
import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { decodeObject, encodeObject } from "../object/codec.ts";
import { shownValues } from "../object/conflicts.ts";
import { merge } from "../object/merge.ts";
import { hasSeen, type StoredObject } from "../object/object.ts";
import { LEFTOVER_MS, noWriteTimeAt } from "../object/winner.ts";
import { type ChangeDraft, createChange } from "./draft.ts";
import { change, newDot, put, rewrite, set, termNumber, textsOf, winnerOf } from "./testing/versions.ts";

const DRAFT: ChangeDraft = {
  term: termNumber(1),
  read: null,
  next: { value: Uint8Array.of(1) },
  replacesAll: false,
  seen: null,
};

const shown = (object: StoredObject) => textsOf(shownValues("siblings", object, () => 0).values);

Deno.test("draft: a change inherits the write time of its base, and carries the term and a serial number", () => {
  const value = put(null, "v");
  const { dot, wallMs } = value.siblings[0]!;
  const [second] = change(change(value, "1"), "2", { term: termNumber(7) }).siblings;
  assertEquals(second!.inherited, { wallMs, dot });
  assertEquals(second!.ballot, { term: termNumber(7), serial: second!.dot.counter });
  assertEquals(change(null, "1", { wallMs: 7 }).siblings[0]!.inherited, noWriteTimeAt(7));
});

Deno.test("draft: a change replaces the winner and the losing ballots, and an overwrite all that was read", () => {
  const [other, value] = [put(null, "other"), put(null, "v")];
  const read = [other, change(value, "lost"), change(value, "won")].reduce(merge);
  assertEquals(textsOf(change(read, "new").siblings), ["new", "other"]);
  assertEquals(textsOf(change(read, "new", { replacesAll: true }).siblings), ["new"]);
});

Deno.test("draft: a change removes a leftover tombstone, which would beat the write time that it inherits", () => {
  const [late, leftover] = [put(null, "late", { wallMs: 1 }), set(null, null, { wallMs: 2 })];
  const read = [late, leftover, change(null, "1", { wallMs: 2 * LEFTOVER_MS })].reduce(merge);
  assertEquals([winnerOf(read), winnerOf(change(read, "new"))], ["late", "new"]);
});

Deno.test("draft: a version that has reached the lead's store since the read stays, even beside an overwrite", () => {
  const read = set(null, "v");
  const object = change(read, "new", { replacesAll: true, held: set(read, "later") });
  assertEquals([textsOf(object.siblings), winnerOf(object)], [["later", "new"], "later"]);
});

Deno.test("draft: a compare-and-set also replaces what its caller has seen and the lead has not read", () => {
  const read = put(null, "v");
  const unread = put(read, "unread");
  const swap = { replacesAll: true, seen: { vector: unread.vector } };
  assertEquals(textsOf(merge(change(read, "new", swap), unread).siblings), ["new"]);
  assertEquals(textsOf(change(read, "new", { ...swap, held: unread }).siblings), ["new"]);
});

Deno.test("draft: a retry marker in the caller's context removes the first attempt, as a merge would", () => {
  const request = { requestId: "0d".repeat(16) };
  const [first, resent] = [put(null, "v", request), put(null, "v", { ...request, attempt: 256 })];
  const object = change(null, "new", { held: first, seen: { vector: resent.vector } });
  assertEquals([textsOf(object.siblings), merge(object, { ...object })], [["new"], object]);
});

Deno.test("draft: a rewrite changes only the ballot, keeps the siblings of a put, and keeps contexts valid", () => {
  const [other, changed] = [put(null, "other"), change(put(null, "v"), "1", { expiresMs: 9 })];
  const before = merge(other, changed);
  const after = rewrite(rewrite(before, 2), 3);
  const version = after.siblings.find(({ ballot }) => ballot)!;
  assertEquals([version.ballot!.term, version.rewriteOf], [termNumber(3), changed.siblings[0]!.dot]);
  assertEquals(shownValues("siblings", after, () => 0), shownValues("siblings", before, () => 0));
  assert(hasSeen({ vector: changed.vector }, version) && !hasSeen({ vector: other.vector }, version));
});

Deno.test("draft: the limit on siblings refuses a change that adds one, but never a rewrite", () => {
  const held = Array.from({ length: LIMITS.siblings }, () => put(null, "v")).reduce(merge);
  const refused = createChange(held, DRAFT, newDot(), 0);
  assertEquals(!refused.ok && refused.code, "too-many-siblings");
  assert(createChange(held, { ...DRAFT, read: change(null, "1"), next: "same" }, newDot(), 0).ok);
});

Deno.test("draft: a store creates no change with a dot that the object or the caller's context knows", () => {
  const dot = newDot();
  const known = put(null, "v", { dot });
  for (const [held, over] of [[known, {}], [null, { read: known }], [null, { seen: known }]] as const) {
    const refused = createChange(held, { ...DRAFT, ...over }, dot, 0);
    assertEquals(!refused.ok && refused.code, "future-dot");
  }
});

Deno.test("draft: a change of a value with the latest possible time can still be decoded", () => {
  const object = change(put(null, "v", { wallMs: Number.MAX_SAFE_INTEGER }), "1");
  assertEquals(decodeObject(encodeObject(object)), object);
});

Deno.test("draft: an assertion stops a lead whose read lacks its own last change", () => {
  const dot = newDot();
  const first = createChange(null, DRAFT, dot, 0);
  assert(first.ok);
  const next = { ...dot, counter: dot.counter + 1 };
  assertThrows(() => createChange(first.object, DRAFT, next, 0), Error, "lacks its own last change");
  assert(createChange(first.object, { ...DRAFT, read: first.object }, next, 0).ok);
});

Deno.test("draft: whatever a lead has read, its change wins, and takes no value but the winner from readers", () => {
  const step = fc.record({
    is: fc.constantFrom("put", "set", "change", "change", "rewrite", "merge", "merge"),
    ...{ from: fc.nat(), other: fc.nat(), isDelete: fc.boolean() },
    wallMs: fc.constantFrom(1, 2, 2 * LEFTOVER_MS),
  });
  fc.assert(
    fc.property(fc.array(step, { maxLength: 20, size: "max" }), (steps) => {
      const objects = [
        put(null, "a", { wallMs: 1 }),
        put(null, "b", { wallMs: 1 }),
        change(null, "c"),
        change(null, "d", { wallMs: 2 * LEFTOVER_MS }),
      ];
      for (const { is, from, other, isDelete, wallMs } of steps) {
        const read = objects[from % objects.length]!;
        const text = isDelete ? null : `${objects.length}`;
        if (is === "merge") objects.push(merge(read, objects[other % objects.length]!));
        else if (is === "put" || is === "set") {
          objects.push((is === "put" ? put : set)(read, text, { wallMs }));
        } else if (is === "change") {
          const object = change(read, text, { wallMs, term: termNumber(objects.length) });
          assertEquals(winnerOf(object), text ?? "-");
          // A change of an overwritten value hides earlier changes. Plain values always stay.
          const plain = textsOf(read.siblings.filter(({ ballot, tombstone }) => !ballot && !tombstone));
          assert(plain.every((one) => one === winnerOf(read) || shown(object).includes(one)));
          assert(
            shown(object).every((one) => one === text || shown(read).includes(one)),
            "a hidden value returns",
          );
          objects.push(object);
        } else if (read.siblings.every(({ ballot }) => ballot)) {
          objects.push(rewrite(read, objects.length));
          assertEquals([winnerOf(objects.at(-1)!), shown(objects.at(-1)!)], [winnerOf(read), shown(read)]);
        }
        assertEquals(decodeObject(encodeObject(objects.at(-1)!)), objects.at(-1)!);
      }
    }),
    { numRuns: 200 },
  );
});
