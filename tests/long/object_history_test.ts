/**
 * Tests objects in random histories of writes, reads, exchanges, retries and lost disks. `object_test.ts` tests
 * single operations.
 */

import * as fc from "fast-check";
import { assert, assertEquals, equal } from "../../storage/util/testing/assert.ts";
import { EMPTY_VECTOR } from "../../actors/dynamo/object/version_vector.ts";
import { createVersion, type StoredObject } from "../../actors/dynamo/object/object.ts";
import { liveValues } from "../../actors/dynamo/object/testing/objects.ts";
import { includes, merge } from "../../actors/dynamo/object/merge.ts";
import {
  CORE,
  type Core,
  type HistoryStep,
  objectsOfOneKey,
  ReplicaWorld,
  SENDS_ONLY_THE_NEW_VERSION,
  steps,
  stepsWithRetries,
} from "../../actors/replica_store/testing/history.ts";
import { fails } from "../../storage/util/testing/properties.ts";

const requestsOf = (object: StoredObject | null) =>
  (object?.siblings ?? []).map((sibling) => sibling.requestId).sort();

/** The order in which replicas exchange their objects: all pairs of replicas, shuffled. */
const gossip = fc.shuffledSubarray([0, 1, 2, 3].flatMap((a) => [0, 1, 2, 3].map((b) => [a, b] as const)), {
  minLength: 16,
});

/**
 * Exchanges the objects of the replicas in this order until nothing changes. Calls `check` after each exchange, because
 * a planted bug may double the siblings each time.
 */
function converge(
  world: ReplicaWorld,
  order: readonly (readonly [number, number])[],
  check: () => void,
): void {
  for (let round = 0; round < 10; round++) {
    const before = world.replicas.map((replica) => replica.object);
    for (const [from, to] of order) {
      world.sync(world.replicas[from]!, world.replicas[to]!);
      check();
    }
    if (equal(world.replicas.map((replica) => replica.object), before)) return;
  }
  throw new Error("the exchange never ends");
}

/**
 * Run a history, and then let the replicas exchange their objects until they are equal. Call `check` after each step
 * and at the end.
 */
function play(
  world: ReplicaWorld,
  history: readonly HistoryStep[],
  order: Parameters<typeof converge>[1],
  check: () => void,
) {
  for (const step of history) {
    world.step(step);
    check();
  }
  converge(world, order, check);
  for (const replica of world.replicas) assertEquals(replica.object, world.replicas[0]!.object);
}

/** The siblings are exactly the concurrent writes, on every replica, after every step and at the end. */
function exactSiblings(core: Core, histories = steps) {
  return fc.property(histories, gossip, (history: HistoryStep[], order) => {
    const world = new ReplicaWorld(core);
    const check = () => {
      for (const replica of world.replicas) {
        assertEquals(requestsOf(replica.object), world.current(replica.known));
      }
    };
    play(world, history, order, check);
  });
}

/** The property that a value which was replaced or deleted does not return. */
function nothingReturns(core: Core) {
  return fc.property(steps, (history: HistoryStep[]) => {
    const world = new ReplicaWorld(core);
    for (const step of history) {
      world.step(step);
      for (const { object, known } of world.replicas) {
        const live = (object?.siblings ?? []).filter((sibling) => !sibling.tombstone);
        const current = world.current(known);
        assert(live.every((sibling) => current.includes(sibling.requestId)), "a replaced value is back");
      }
    }
  });
}

Deno.test("object: siblings are exactly the concurrent writes, and replicas that exchange objects become equal", async () => {
  await fc.assert(exactSiblings(CORE), { numRuns: 2000 });
});

Deno.test("object: a value that was replaced or deleted never returns", async () => {
  await fc.assert(nothingReturns(CORE), { numRuns: 1000 });
});

Deno.test("object: of the attempts of a re-sent write, only the latest one stays as a sibling", async () => {
  await fc.assert(exactSiblings(CORE, stepsWithRetries), { numRuns: 2000 });
});

const PLANTED: Record<string, Core> = {
  "a coordinator sends only the new version, not the whole object": SENDS_ONLY_THE_NEW_VERSION,
  "a merge keeps only the clock of one side": {
    ...CORE,
    merge: (a, b) => ({ ...merge(a, b), vector: a.vector }),
  },
  "a merge ignores the clocks": {
    ...CORE,
    merge: (a, b) => merge({ ...a, vector: EMPTY_VECTOR }, { ...b, vector: EMPTY_VECTOR }),
  },
  "a write ignores its context": {
    ...CORE,
    createVersion: (local, write) => createVersion(local, { ...write, context: EMPTY_VECTOR }),
  },
  "a write also replaces siblings that its writer has not seen": {
    ...CORE,
    createVersion: (local, write) =>
      createVersion(local, { ...write, context: local?.vector ?? EMPTY_VECTOR }),
  },
  "a replica that has lost its counter keeps its old id in version vectors (kv679)": {
    ...CORE,
    actorAfterWipe: (actor) => actor,
  },
  "all replicas use the same id in version vectors": {
    ...CORE,
    createVersion: (local, write) =>
      createVersion(local, { ...write, dot: { ...write.dot, writerId: "e".repeat(32) } }),
  },
};

for (const [bug, core] of Object.entries(PLANTED)) {
  Deno.test(`object: planted bug: ${bug}; the test detects it`, async () => {
    assert(await fails(exactSiblings(core)));
  });
}

Deno.test("object: planted bug: a replica forgets tombstones; the test sees a deleted value return", async () => {
  const keep = (object: StoredObject) => liveValues(object).length === 0 ? null : object;
  assert(await fails(nothingReturns({ ...CORE, keep })));
});

/** Changes the first digit of the request ids in an object. They then match no retry marker. */
function withRequests(object: StoredObject, digit: string): StoredObject {
  const siblings = object.siblings.map((sibling) => ({
    ...sibling,
    requestId: digit + sibling.requestId.slice(1),
  }));
  return { ...object, siblings };
}

const PLANTED_IN_RETRIES: Record<string, Core> = {
  "a re-sent attempt gets no retry marker": {
    ...CORE,
    createVersion: (local, write) => createVersion(local, { ...write, attempt: 0 }),
  },
  "a re-sent attempt does not replace the first attempt at its replica": {
    ...CORE,
    createVersion: (local, write) => {
      const outcome = createVersion(local && withRequests(local, "f"), write);
      return outcome.ok ? { ...outcome, object: withRequests(outcome.object, "0") } : outcome;
    },
  },
  "a merge keeps the first attempt of a re-sent write": {
    ...CORE,
    merge: (a, b) => withRequests(merge(withRequests(a, "f"), withRequests(b, "f")), "0"),
  },
};

for (const [bug, core] of Object.entries(PLANTED_IN_RETRIES)) {
  Deno.test(`object: planted bug: ${bug}; the test detects it`, async () => {
    assert(await fails(exactSiblings(core, stepsWithRetries)));
  });
}

Deno.test("object: merge is commutative, associative and idempotent, and includes() tells whether a merge has an effect", async () => {
  await fc.assert(
    fc.property(objectsOfOneKey, fc.nat(), fc.nat(), fc.nat(), (objects, m, n, o) => {
      const [a, b, c] = [m, n, o].map((index) => objects[index % objects.length]!) as [
        StoredObject,
        StoredObject,
        StoredObject,
      ];
      const merged = merge(a, b);
      const [left, right] = [merge(merged, c), merge(a, merge(b, c))];
      assertEquals(left, right);
      assertEquals(merged, merge(b, a));
      assertEquals(merge({ ...a }, a), a);
      assertEquals(merge(merged, a), merged);
      assertEquals(merge(merged, b), merged);
      assert(includes(merged, a) && includes(merged, b) && includes(a, a));
      assertEquals(includes(a, b), equal(merged, a));
      assert(merged.siblings.length > 0);
    }),
    { numRuns: 3000 },
  );
});
