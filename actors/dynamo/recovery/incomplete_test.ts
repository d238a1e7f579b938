import * as fc from "fast-check";
import { createRing, type Ring } from "../ring/ring.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { type IncompleteOptions, IncompletePartitions } from "./incomplete.ts";

const ids = ["a0".repeat(16), "b0".repeat(16)];
const members = ids.map((id) => ({ id, address: "127.0.0.1:1", zone: "z", weight: 1 }));
const ring: Ring = {
  ...createRing({ clusterId: "ef".repeat(16), cluster: "c", n: 2, partitions: 3, member: members[0]! }),
  members,
  owners: [[0, 1], [0, 1], [0, 1]],
};

function incomplete(newLossId: () => string, more: Partial<IncompleteOptions> = {}) {
  const options = {
    isOwner: () => true,
    sourcesOf,
    since: () => 1,
    newLossId,
    saveLost: () => Promise.resolve(),
    onComplete: () => {},
    ...more,
  };
  return new IncompletePartitions(options, ring);
}

const NONE: ReadonlySet<number> = new Set();

/** The source of every partition: the first member if the epoch is even, otherwise the second. */
function sourcesOf({ epoch }: Ring): string[] {
  return [ids[epoch % 2]!];
}

function counting(): () => string {
  let drawn = 0;
  return () => `loss ${++drawn}`;
}

/** Checks with random events that a backfill repairs only the loss for which it began. */
async function repairsNothingElse(newLossId: () => string): Promise<void> {
  const event = fc.constantFrom("begin", "end", "lose", "ring", "start");
  await fc.assert(
    fc.property(fc.array(event, { maxLength: 12 }), (events) => {
      let state = incomplete(newLossId);
      let epoch = 1;
      let begun = "";
      let lostSince = false;
      let isComplete = true;
      for (const what of events) {
        if (what === "begin") {
          begun = state.list().losses.find(({ partition }) => partition === 0)?.lossId ?? "";
          lostSince = false;
        } else if (what === "end") {
          state.markComplete(0, begun);
          if (!lostSince && begun !== "") isComplete = true;
        } else {
          if (what === "lose") void state.markLost([0]);
          else if (what === "ring") state.takeRing({ ...ring, epoch: ++epoch }, NONE, NONE);
          else {
            state = incomplete(newLossId);
            state.markAllLost();
          }
          if (what !== "ring") isComplete = false;
          lostSince = true;
        }
        assertEquals(state.blocksReads(0), !isComplete);
      }
    }),
    { numRuns: 2_000 },
  ); // only one run in fifteen shows the planted bug below
}

Deno.test("incomplete partitions: recovery from one data loss does not clear a second, later loss", async () => {
  await repairsNothingElse(counting());
});

Deno.test("incomplete partitions: planted bug: all data losses share one id, so one recovery clears them all", async () => {
  await assertRejects(() => repairsNothingElse(() => "the same"));
});

Deno.test("incomplete partitions: markLost() returns false if it cannot record that the partition has lost data", async () => {
  assert(await incomplete(counting()).markLost([0]));
  const saveLost = () => Promise.reject(new Error("no disk"));
  assert(!await incomplete(counting(), { saveLost }).markLost([0]));
});

Deno.test("incomplete partitions: in a cluster of one node, no partition is incomplete", async () => {
  const state = incomplete(counting());
  state.markAllLost();
  assertEquals(state.size, 3);
  state.takeRing({ ...ring, epoch: 2, members: members.slice(0, 1), owners: [[0], [0], [0]] }, NONE, NONE);
  assertEquals(state.size, 0);
  assert(await state.markLost([0]));
  assertEquals(state.size, 0);
});

Deno.test("incomplete partitions: a new ring does not restart the fetching of lost data if the owners stay the same", () => {
  const state = incomplete(counting());
  state.markAllLost();
  const [before] = state.list().losses;
  const again = { ...ring, epoch: 2, owners: [[1, 0], [0, 1], [0, 1]] };
  const same = new IncompletePartitions(
    {
      isOwner: () => true,
      sourcesOf: () => ids,
      since: () => 1,
      newLossId: counting(),
      saveLost: () => Promise.resolve(),
      onComplete: () => {},
    },
    ring,
  );
  same.markAllLost();
  const [lost] = same.list().losses;
  same.takeRing(again, NONE, NONE);
  assertEquals(same.list().losses[0]!.lossId, lost!.lossId);
  same.takeRing({ ...again, epoch: 9 }, NONE, NONE);
  assert(same.list().losses[0]!.lossId !== lost!.lossId, "the owners may have changed in the missed rings");
  state.takeRing(again, NONE, NONE);
  assert(state.list().losses[0]!.lossId !== before!.lossId, "the data must be fetched from other owners");
});

Deno.test("incomplete partitions: a partition that moves to this node is copied once, and does not count as lost data", () => {
  const state = incomplete(counting());
  const moving = new Set([2]);
  const joining = (since: number) => ({
    ...ring,
    epoch: 2 * since,
    change: { since, joining: [], leaving: [], gone: [], moves: [] },
  });
  state.takeRing(joining(1), moving, moving);
  assertEquals([state.size, state.awaited, state.blocksReads(2)], [0, 1, true]);
  state.markComplete(2, state.list().losses[0]!.lossId);
  state.takeRing(joining(1), moving, moving);
  assertEquals(state.blocksReads(2), false);
  state.takeRing(joining(2), moving, moving);
  assertEquals(
    [state.awaited, state.blocksReads(2)],
    [1, true],
    "a copy for an earlier change does not count for this one",
  );
});

Deno.test("incomplete partitions: an owner that must fetch a partition for a ring change still counts towards R, unless it has lost data", async () => {
  const state = incomplete(counting());
  const change = { since: 2, joining: [], leaving: [], gone: [], moves: [] };
  const moving = { ...ring, epoch: 2, change };
  state.takeRing(moving, new Set([0, 1]), NONE);
  assertEquals([state.blocksReads(0), state.needsBackfill(0), state.size], [false, true, 0]);
  await state.markLost([1]);
  assertEquals([state.blocksReads(0), state.blocksReads(1)], [false, true]);
  state.takeRing({ ...moving, epoch: 3, change: null }, NONE, NONE);
  assertEquals([state.needsBackfill(0), state.blocksReads(1)], [false, true]);
  assertEquals([state.size, state.awaited], [1, 0], "the change of the ring no longer waits for the copy");
});

Deno.test("incomplete partitions: after a data loss, `onComplete` is called only when the last lost partition has been fetched again", () => {
  let completions = 0;
  const isOwner = (partition: number) => partition !== 1;
  const state = incomplete(counting(), { isOwner, onComplete: () => void completions++ });
  state.markAllLost();
  const { losses } = state.list();
  assertEquals(losses.map(({ partition }) => partition), [0, 2]);
  const wholesAfter = losses.map(({ partition, lossId }) => {
    state.markComplete(partition, lossId);
    return completions;
  });
  assertEquals(wholesAfter, [0, 1]);
});

Deno.test("incomplete partitions: a replica that has lost data still does not count towards R when a ring change begins", async () => {
  const state = incomplete(counting());
  const has = () => [0, 1, 2].map((partition) => state.blocksReads(partition));
  await state.markLost([0]);
  const change = { since: 2, joining: [], leaving: [], gone: [], moves: [] };
  state.takeRing({ ...ring, epoch: 2, change }, new Set([0, 1, 2]), NONE);
  assertEquals([has(), state.needsBackfill(2)], [[true, false, false], true]);
  state.markComplete(1, state.list().losses.find(({ partition }) => partition === 1)!.lossId);
  state.markMissing([1]);
  assertEquals(has(), [true, true, false]);
  state.markAllLost();
  assertEquals(has(), [true, true, true]);
});

Deno.test("incomplete partitions: a provisional copy counts, and must still be fetched after a cancelled ring change", () => {
  const state = incomplete(counting());
  state.markAllTorn();
  const { lossId } = state.list().losses[0]!;
  state.makeProvisional(0, lossId);
  const change = { since: 2, joining: [], leaving: [], gone: [], moves: [] };
  state.takeRing({ ...ring, epoch: 2, change }, new Set([0, 1, 2]), new Set([2]));
  state.takeRing({ ...ring, epoch: 3 }, NONE, NONE);
  state.makeProvisional(1, lossId); // too late: the partition has other sources now
  assertEquals(state.list().losses.map(({ kind }) => kind), ["provisional", "torn", "missing"]);
  assertEquals([0, 1, 2].map((partition) => state.blocksReads(partition)), [false, true, true]);
});

Deno.test("incomplete partitions: the saved list shrinks, and partitions that are backfilled together share a save", async () => {
  const saved: (readonly number[])[] = [];
  const state = incomplete(counting(), {
    saveLost: (partitions) => Promise.resolve(void saved.push(partitions)),
  });
  await state.markLost([0, 1, 2]);
  for (const { partition, lossId } of state.list().losses.slice(0, 2)) state.markComplete(partition, lossId);
  await undefined;
  assertEquals(saved, [[0, 1, 2], [2]]);
});
