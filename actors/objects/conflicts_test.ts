import { assertEquals } from "../runtime/testing/assert.ts";
import { replacedBy, shownValues, unseen } from "./conflicts.ts";
import { NONE } from "./replaced.ts";

/** A sibling that this actor wrote at this time. Its value is the actor's name. */
const sibling = (actor: string, wallMs: number, expiresMs?: number) => ({
  dot: { actor, counter: 1 },
  requestId: "",
  tombstone: false,
  value: new TextEncoder().encode(actor),
  crc32c: 0,
  wallMs,
  ...(expiresMs !== undefined && { expiresMs }),
});

function shown(
  policy: "siblings" | "last-write-wins",
  siblings: ReturnType<typeof sibling>[],
  nowMs: number | null,
) {
  const { values } = shownValues(policy, { clock: [], siblings, replaced: NONE }, () => nowMs);
  return values.map(({ value }) => new TextDecoder().decode(value));
}

Deno.test("conflicts: last-write-wins returns the newest value; at equal times, the greater actor id in the version wins", () => {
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
  const clock = ["a", "b", "c"].map((actor) => ({ actor, counter: 1 }));
  const held = { clock, siblings: [sibling("a", 1), sibling("b", 1), tombstone], replaced: NONE };
  const seen = [{ actor: "a", counter: 1 }];
  const cases = [["siblings", held], ["siblings", null], ["last-write-wins", null], [
    "last-write-wins",
    held,
  ]] as const;
  assertEquals(cases.map(([policy, held]) => replacedBy(policy, seen, held)), [seen, seen, seen, clock]);
  assertEquals(cases.map(([policy, held]) => unseen(policy, { clock: seen }, held)), [0, 0, 0, 1]);
});
