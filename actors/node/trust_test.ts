import { assertEquals } from "../runtime/testing/assert.ts";
import type { Ring } from "../ring_manager/ring.ts";
import type { Damage } from "../../storage/engine.ts";
import { simulatedWorld } from "../../storage/testing/worlds.ts";
import { openNodeJournal } from "./node_journal.ts";
import { NO_TRUST, type SavedTrust, savedTrust, Trust, trustFacts, trustInStore } from "./trust.ts";

const ALL_WELL: SavedTrust = { mayVote: true, missing: "nothing", knowsCollected: true, outdated: [] };

/** Returns what is read from a journal in which these changes were saved. */
function read(...changes: Partial<SavedTrust>[]): SavedTrust {
  const facts = new Map(changes.flatMap(trustFacts));
  return savedTrust({ get: (name) => facts.get(name) ?? null });
}

Deno.test("trust: when one field is saved, the other fields keep their saved values", () => {
  assertEquals(read(), ALL_WELL);
  assertEquals(read(NO_TRUST), NO_TRUST);
  assertEquals(read(NO_TRUST, ALL_WELL), ALL_WELL);
  assertEquals(read(NO_TRUST, { mayVote: true }), { ...NO_TRUST, mayVote: true });
  assertEquals(read({ missing: "last" }, { outdated: [3, 700] }), {
    ...ALL_WELL,
    missing: "last",
    outdated: [3, 700],
  });
});

Deno.test("trust: if a store is damaged or was replaced, its data counts as incomplete or outdated", () => {
  const damage = (kind: Damage["kind"]): Damage => ({ kind, path: "", offset: 0, detail: "" });
  const store = { damage: [], partitions: [1, 2, 3], hadStore: true, isTheSame: true };
  const trustAfter = (
    found: Partial<typeof store> | { damage: Damage[] },
    saved: Partial<SavedTrust> = {},
  ) => {
    const { missing, outdated } = trustInStore({ ...ALL_WELL, ...saved }, { ...store, ...found });
    return [missing, outdated];
  };
  assertEquals(trustAfter({}), ["nothing", []]);
  assertEquals(trustAfter({ damage: [damage("rebuilt")] }), ["nothing", []]);
  assertEquals(trustAfter({ damage: [damage("torn-tail")] }), ["last", []]);
  assertEquals(trustAfter({ damage: [damage("corrupt")] }), ["any", [1, 2, 3]]);
  assertEquals(trustAfter({ hadStore: false, isTheSame: false }), ["nothing", []], "the first start");
  assertEquals(trustAfter({ isTheSame: false, partitions: [] }), ["any", []], "the store was wiped");
  assertEquals(trustAfter({}, { missing: "last" }), ["last", []]);
  assertEquals(trustAfter({ damage: [damage("torn-tail")] }, { missing: "any" }), ["any", []]);
  assertEquals(trustAfter({}, { outdated: [2, 9] }), ["nothing", [2]], "the store no longer has partition 9");
  assertEquals(trustAfter({}, { outdated: "all" }), ["nothing", [1, 2, 3]]);
});

Deno.test("a node stops voting on ring changes if another member remembers a start of this node that the node's journal lacks", async () => {
  const world = simulatedWorld(1);
  const options = world.place();
  const journal = await world.settle(openNodeJournal(options));
  const ring = { members: [{ id: journal.identity }] } as unknown as Ring;
  const trust = new Trust(journal, () => ring, options.log);
  const start = { startNumber: 7, bootId: "f".repeat(16) };
  assertEquals([trust.knows(start), trust.mayVote, trust.isConfirmed], [false, true, true]);
  const saved = trust.onForgotten(start);
  assertEquals([trust.knows(start), trust.mayVote], [true, false]);
  await world.settle(saved);
  assertEquals([trust.knows(start), trust.knows({ ...start, startNumber: 9 })], [true, false]);
});
