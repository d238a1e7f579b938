import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { replacedBy, shownValues, unseen, winningValue } from "./conflicts.ts";

/** A sibling that this writer wrote at this time. Its value is the writer's name. */
const sibling = (writerId: string, wallMs: number, expiresMs?: number) => ({
  dot: { writerId, counter: 1 },
  requestId: "",
  tombstone: false,
  value: new TextEncoder().encode(writerId),
  crc32c: 0,
  wallMs,
  ...(expiresMs !== undefined && { expiresMs }),
});

function shown(
  policy: "siblings" | "last-write-wins",
  siblings: ReturnType<typeof sibling>[],
  nowMs: number | null,
) {
  const { values } = shownValues(policy, { vector: [], siblings }, () => nowMs);
  return values.map(({ value }) => new TextDecoder().decode(value));
}

Deno.test("conflicts: last-write-wins returns the newest value; at equal times, the greater writer id in the version wins", () => {
  for (const siblings of [[sibling("a", 3), sibling("b", 2)], [sibling("b", 2), sibling("a", 3)]]) {
    assertEquals(shown("last-write-wins", siblings, null), ["a"]);
    assertEquals(shown("siblings", siblings, null).sort(), ["a", "b"]);
  }
  for (const siblings of [[sibling("a", 2), sibling("b", 2)], [sibling("b", 2), sibling("a", 2)]]) {
    assertEquals(shown("last-write-wins", siblings, null), ["b"]);
  }
});

Deno.test("conflicts: an expired value is not shown, unless the current time is unknown", () => {
  const siblings = [sibling("a", 1, 100), sibling("b", 1)];
  assertEquals(shown("siblings", siblings, 99), ["a", "b"]);
  assertEquals(shown("siblings", siblings, 100), ["b"]);
  assertEquals(shown("siblings", siblings, null), ["a", "b"]);
  assertEquals(shown("siblings", siblings.slice(0, 1), 100), []);
});

Deno.test("conflicts: with last-write-wins, a write replaces all siblings; those that its client never saw are counted", () => {
  const tombstone = { ...sibling("c", 1), tombstone: true };
  const vector = ["a", "b", "c"].map((writerId) => ({ writerId, counter: 1 }));
  const held = { vector, siblings: [sibling("a", 1), sibling("b", 1), tombstone] };
  const seen = [{ writerId: "a", counter: 1 }];
  const cases = [["siblings", held], ["siblings", null], ["last-write-wins", null], [
    "last-write-wins",
    held,
  ]] as const;
  assertEquals(cases.map(([policy, held]) => replacedBy(policy, seen, held)), [seen, seen, seen, vector]);
  assertEquals(cases.map(([policy, held]) => unseen(policy, { vector: seen }, held)), [0, 0, 0, 1]);
});

/** The value that a reader gets if it expects only one. */
function single(...siblings: ReturnType<typeof sibling>[]) {
  const found = winningValue(shownValues("siblings", { vector: [], siblings }, () => 0));
  return new TextDecoder().decode(found?.value);
}

Deno.test("conflicts: a reader that expects one value gets the newest, even if an older value expires later", () => {
  const [older, newer] = [sibling("a", 1), sibling("b", 2, 50)];
  assertEquals([single(older, newer), single(newer, older)], ["b", "b"]);
});

Deno.test("conflicts: among equally new values, a reader gets the one with the greater dot, whenever it expires", () => {
  for (const expiresMs of [40, 60, undefined]) {
    const [a, b] = [sibling("a", 1, 50), sibling("b", 1, expiresMs)];
    assertEquals([single(a, b), single(b, a)], ["b", "b"]);
  }
});

Deno.test("conflicts: if a delete wins, a reader that expects one value gets none, and others get the siblings", () => {
  const siblings = [sibling("a", 1), sibling("b", 2), { ...sibling("c", 3), tombstone: true }];
  const found = shownValues("siblings", { vector: [], siblings }, () => 0);
  assertEquals([found.values.length, found.winner, found.isDeleted, winningValue(found)], [2, 1, true, null]);
  assertEquals(shown("last-write-wins", siblings, 0), []);
});
