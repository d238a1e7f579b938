import * as fc from "fast-check";
import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { decodeObject, encodeObject } from "../object/codec.ts";
import { shownValues } from "../object/conflicts.ts";
import { merge } from "../object/merge.ts";
import { hasSeen, type StoredObject } from "../object/object.ts";
import { type ChangeDraft, createChange } from "./draft.ts";
import {
  BLIND,
  change,
  expire,
  newDot,
  put,
  rewrite,
  set,
  termNumber,
  textsOf,
  winnerOf,
} from "./testing/versions.ts";

const DRAFT: ChangeDraft = {
  term: termNumber(1),
  read: null,
  next: { value: Uint8Array.of(1) },
  replacesAll: false,
  nowMs: 0,
};

const shown = (object: StoredObject) => textsOf(shownValues(object, () => 0).values);

Deno.test("draft: a change inherits the write time of its base, and carries the term and a serial number", () => {
  const value = put(null, "v");
  const { dot, wallMs } = value.siblings[0]!;
  const [second] = change(change(value, "1"), "2", { term: termNumber(7) }).siblings;
  assertEquals(second!.inherited, { wallMs, dot });
  assertEquals(second!.ballot, { term: termNumber(7), serial: second!.dot.counter });
});

Deno.test("draft: a change replaces the winner and the losing ballots, and an overwrite all that was read", () => {
  const [other, value] = [put(null, "other"), put(null, "v")];
  const read = [other, change(value, "lost"), change(value, "won")].reduce(merge);
  assertEquals(textsOf(change(read, "new").siblings), ["new", "other"]);
  assertEquals(textsOf(change(read, "new", { replacesAll: true }).siblings), ["new"]);
});

Deno.test("draft: a blind change has its own time, above all that it read", () => {
  const [sibling] = change(put(null, "v", { wallMs: 9_000 }), "1", { ...BLIND, wallMs: 7 }).siblings;
  assertEquals([sibling!.inherited, sibling!.wallMs, sibling!.isOverwrite], [undefined, 9_001, true]);
});

/** The ways in which a change starts a new value: what the key holds at `wallMs`, and whether all is replaced. */
const STARTS: Readonly<Record<string, (wallMs: number) => readonly [StoredObject, replacesAll: boolean]>> = {
  "replaces a value": (wallMs) => [set(null, "v", { wallMs }), true],
  "replaces a tombstone": (wallMs) => [set(null, null, { wallMs }), true],
  "counts from a tombstone": (wallMs) => [set(null, null, { wallMs }), false],
  "counts from an expired value": (wallMs) => [set(null, "v", { wallMs, expiresMs: 5 }), false],
};

Deno.test("draft: a change that starts a new value loses to each set after its base, and hides each set before it", () => {
  for (const [name, start] of Object.entries(STARTS)) {
    const earlier = set(null, "earlier", { wallMs: 8_500 });
    const [read, replacesAll] = start(8_500);
    const later = set(null, "later", { wallMs: 8_500 });
    const changed = change(read, "1", { replacesAll, nowMs: 9_000, wallMs: 9_000 });
    assertEquals([shown(merge(changed, earlier)), shown(merge(changed, later))], [["1"], ["later"]], name);
  }
});

Deno.test("draft: a change that starts a new value beats a set from over a second before its read", () => {
  const starts = [...Object.values(STARTS).map((start) => start(1)), [null, true], [null, false]] as const;
  for (const [read, replacesAll] of starts) {
    // The leader has stalled for three seconds since its read.
    const changed = change(read, "1", { replacesAll, nowMs: 9_000, wallMs: 12_000 });
    const winners = [7_999, 8_001].map((wallMs) => winnerOf(merge(changed, set(null, "set", { wallMs }))));
    assertEquals(winners, ["1", "set"]);
  }
});

Deno.test("draft: the second counts from now if the time of the read is unknown, or the clock was set back", () => {
  for (const nowMs of [-Infinity, 60_000]) {
    const [sibling] = change(null, "1", { nowMs, wallMs: 9_000 }).siblings;
    assertEquals(sibling!.inherited?.wallMs, 8_000);
  }
});

Deno.test("draft: a racing delete hides a whole chain of conditional changes", () => {
  let object = set(null, "v", { wallMs: 1 });
  const deleted = set(object, null, { wallMs: 9_000 });
  for (const nowMs of [9_000, 9_001, 9_500, 9_999]) {
    object = change(object, `${nowMs}`, { replacesAll: true, nowMs, wallMs: nowMs });
    assertEquals(shown(merge(object, deleted)), []);
  }
});

Deno.test("draft: a change and a rewrite both clear the losers among concurrent sets", () => {
  const read = merge(set(null, "loser"), set(null, "v"));
  const kept = (
    object: StoredObject,
  ) => [textsOf(object.siblings), object.siblings.some((sibling) => sibling.keepsSiblings)];
  assertEquals(kept(change(read, "new")), [["new"], false]);
  assertEquals(kept(rewrite(read, 2)), [["v"], false]);
});

Deno.test("draft: the tombstone of an expired value ends an extension in doubt, but hides no later set", () => {
  const value = set(null, "v", { expiresMs: 5 });
  const [extended, later, tombstone] = [change(value, "v"), set(value, "later"), expire(value)];
  assertEquals([shown(merge(tombstone, extended)), winnerOf(merge(tombstone, later))], [[], "later"]);
});

Deno.test("draft: a version that has reached the leader's store since the read stays, even beside an overwrite", () => {
  const read = set(null, "v");
  for (const [how, winner] of [[{}, "later"], [{ replacesAll: true }, "later"], [BLIND, "new"]] as const) {
    const object = change(read, "new", { ...how, held: put(read, "later") });
    assertEquals([shown(object), winnerOf(object)], [["later", "new"], winner]);
  }
});

Deno.test("draft: a plain write that replaces a change also ends its rewrites, but no later change", () => {
  const value = change(null, "old");
  const [once, next] = [rewrite(value, 2), change(value, "next")];
  for (const updated of [put(value, "new"), put(once, "new"), put(once, "new", { context: value.vector })]) {
    assertEquals(shown(merge(updated, rewrite(once, 3))), ["new"]);
    assertEquals(shown(change(once, null, { next: "same", held: updated })), ["new"]);
    assertEquals(shown(merge(updated, rewrite(next, 3))), ["new", "next"]);
  }
  assertEquals(shown(merge(put(value, "blind", { context: [] }), once)), ["blind", "old"]);
  assertEquals(put(put(null, "v"), "new").vector.length, 2, "a key without changes gets rewrite markers");
});

Deno.test("draft: a delete with a context also ends the rewrite of a plain write", () => {
  for (const value of [put(null, "old"), set(null, "old")]) {
    assertEquals(merge(put(value, null), rewrite(value, 2)).siblings.map(({ tombstone }) => tombstone), [
      true,
    ]);
  }
});

Deno.test("draft: a rewrite changes only the ballot, keeps the siblings of a put, and keeps contexts valid", () => {
  const [other, changed] = [put(null, "other"), change(put(null, "v"), "1", { expiresMs: 9 })];
  const before = merge(other, changed);
  const after = rewrite(rewrite(before, 2), 3);
  const version = after.siblings.find(({ ballot }) => ballot)!;
  assertEquals([version.ballot!.term, version.rewriteOf], [termNumber(3), changed.siblings[0]!.dot]);
  assertEquals(shownValues(after, () => 0), shownValues(before, () => 0));
  assert(hasSeen({ vector: changed.vector }, version) && !hasSeen({ vector: other.vector }, version));
});

Deno.test("draft: the limit on siblings refuses a change that adds one, but never a rewrite", () => {
  const held = Array.from({ length: LIMITS.siblings }, () => put(null, "v")).reduce(merge);
  const refused = createChange(held, DRAFT, newDot(), 0);
  assertEquals(!refused.ok && refused.code, "too-many-siblings");
  assert(createChange(held, { ...DRAFT, read: change(null, "1"), next: "same" }, newDot(), 0).ok);
});

Deno.test("draft: a store creates no change with a dot that its object or the leader's read knows", () => {
  const dot = newDot();
  const known = put(null, "v", { dot });
  for (const [held, over] of [[known, {}], [null, { read: known }]] as const) {
    const refused = createChange(held, { ...DRAFT, ...over }, dot, 0);
    assertEquals(!refused.ok && refused.code, "future-dot");
  }
});

Deno.test("draft: a change of a value with the latest possible time can still be decoded", () => {
  const object = change(put(null, "v", { wallMs: Number.MAX_SAFE_INTEGER }), "1");
  assertEquals(decodeObject(encodeObject(object)), object);
});

Deno.test("draft: an assertion stops a leader whose read lacks its own last change", () => {
  const dot = newDot();
  const first = createChange(null, DRAFT, dot, 0);
  assert(first.ok);
  const next = { ...dot, counter: dot.counter + 1 };
  assertThrows(() => createChange(first.object, DRAFT, next, 0), Error, "lacks its own last change");
  assert(createChange(first.object, { ...DRAFT, read: first.object }, next, 0).ok);
});

Deno.test("draft: whatever a leader has read, its change wins, and takes no value of a put but the winner from readers", async () => {
  const step = fc.record({
    is: fc.constantFrom("put", "set", "change", "change", "rewrite", "merge", "merge"),
    ...{ from: fc.nat(), other: fc.nat(), isDelete: fc.boolean() },
    wallMs: fc.constantFrom(1, 2, 9_000),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 20, size: "max" }), (steps) => {
      const objects = [
        put(null, "a", { wallMs: 1 }),
        put(null, "b", { wallMs: 1 }),
        change(null, "c"),
        change(null, "d", { wallMs: 9_000 }),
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
          const plain = textsOf(
            read.siblings.filter((sibling) => !sibling.ballot && !sibling.tombstone && !sibling.isOverwrite),
          );
          assert(
            plain.every((plainText) => plainText === winnerOf(read) || shown(object).includes(plainText)),
          );
          assert(
            shown(object).every((shownText) => shownText === text || shown(read).includes(shownText)),
            "a hidden value returns",
          );
          objects.push(object);
        } else {
          objects.push(rewrite(read, objects.length));
          assertEquals([winnerOf(objects.at(-1)!), shown(objects.at(-1)!)], [winnerOf(read), shown(read)]);
        }
        assertEquals(decodeObject(encodeObject(objects.at(-1)!)), objects.at(-1)!);
      }
    }),
    { numRuns: 200 },
  );
});
