/**
 * Tests objects in random histories of writes, reads, exchanges, retries and lost disks. `object_test.ts` tests
 * single operations.
 */

import fc from "fast-check";
import { assert, assertEquals, equal } from "../../actors/runtime/testing/assert.ts";
import { EMPTY_CLOCK } from "../../actors/objects/version_vector.ts";
import { createVersion, type StoredObject } from "../../actors/objects/object.ts";
import { liveValues } from "../../actors/objects/testing/objects.ts";
import { includes, merge } from "../../actors/objects/merge.ts";
import { has, NONE } from "../../actors/objects/replaced.ts";
import {
  CORE,
  type Core,
  objectsOfOneKey,
  SENDS_ONLY_THE_NEW_VERSION,
  type Step,
  steps,
  stepsWithRetries,
  World,
} from "../../actors/replica_store/testing/history.ts";

const requestsOf = (object: StoredObject | null) =>
  (object?.siblings ?? []).map((sibling) => sibling.requestId).sort();

/** Whether a planted bug makes the property fail. The first failure ends the check, so it rarely takes long. */
function found<Ts>(property: fc.IProperty<Ts>): boolean {
  return fc.check(property, { numRuns: 100_000, endOnFailure: true }).failed;
}

/** The order in which replicas exchange their objects: all pairs of replicas, shuffled. */
const gossip = fc.shuffledSubarray([0, 1, 2, 3].flatMap((a) => [0, 1, 2, 3].map((b) => [a, b] as const)), {
  minLength: 16,
});

/** Exchanges the objects of the replicas in this order until nothing changes. */
function converge(world: World, order: readonly (readonly [number, number])[]): void {
  for (let round = 0; round < 10; round++) {
    const before = world.replicas.map((replica) => replica.object);
    for (const [from, to] of order) world.sync(world.replicas[from]!, world.replicas[to]!);
    if (equal(world.replicas.map((replica) => replica.object), before)) return;
  }
  throw new Error("the exchange never ends");
}

/**
 * Run a history, and then let the replicas exchange their objects until they are equal. Call `check` after each step
 * and at the end.
 */
function play(
  world: World,
  history: readonly Step[],
  order: Parameters<typeof converge>[1],
  check: () => void,
) {
  for (const step of history) {
    world.step(step);
    check();
  }
  converge(world, order);
  check();
  for (const replica of world.replicas) assertEquals(replica.object, world.replicas[0]!.object);
}

/** The siblings are exactly the concurrent writes, on every replica, after every step and at the end. */
function exactSiblings(core: Core) {
  return fc.property(steps, gossip, (history: Step[], order) => {
    const world = new World(core);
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
  return fc.property(steps, (history: Step[]) => {
    const world = new World(core);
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

/**
 * Histories with retries: the replicas become equal. No object shows a request twice, or one that it knows to be
 * replaced. No current write is missing, and a replaced write can only return if it was retried.
 */
function retriesTakenOnce(core: Core) {
  return fc.property(stepsWithRetries, gossip, (history: Step[], order) => {
    const world = new World(core);
    const check = () => {
      for (const { object, known } of world.replicas) {
        const present = requestsOf(object);
        assertEquals(present.length, new Set(present).size, "a request twice");
        const isReplaced = (request: string) => object !== null && has(object.replaced, request);
        assert(!present.some(isReplaced), "a request that is known to be replaced");
        const current = world.current(known);
        assert(current.every((request) => present.includes(request)), "a current write is gone");
        const extra = present.filter((request) => !current.includes(request));
        assert(extra.every((request) => world.retried.has(request)), "a replaced write is back");
      }
    };
    play(world, history, order, check);
  });
}

Deno.test("object: siblings are exactly the concurrent writes, and replicas that exchange objects become equal", () => {
  fc.assert(exactSiblings(CORE), { numRuns: 2000 });
});

Deno.test("object: a value that was replaced or deleted never returns", () => {
  fc.assert(nothingReturns(CORE), { numRuns: 1000 });
});

Deno.test("object: a retried write appears only once", () => {
  fc.assert(retriesTakenOnce(CORE), { numRuns: 2000 });
});

const PLANTED: Record<string, Core> = {
  "a coordinator sends only the new version, not the whole object": SENDS_ONLY_THE_NEW_VERSION,
  "a merge keeps only the clock of one side": {
    ...CORE,
    merge: (a, b) => ({ ...merge(a, b), clock: a.clock }),
  },
  "a merge ignores the clocks": {
    ...CORE,
    merge: (a, b) => merge({ ...a, clock: EMPTY_CLOCK }, { ...b, clock: EMPTY_CLOCK }),
  },
  "a write ignores its context": {
    ...CORE,
    createVersion: (local, write) => createVersion(local, { ...write, context: EMPTY_CLOCK }),
  },
  "a write also replaces siblings that its writer has not seen": {
    ...CORE,
    createVersion: (local, write) => createVersion(local, { ...write, context: local?.clock ?? EMPTY_CLOCK }),
  },
  "a replica that has lost its counter keeps its old id in version vectors (kv679)": {
    ...CORE,
    actorAfterWipe: (actor) => actor,
  },
  "all replicas use the same id in version vectors": {
    ...CORE,
    createVersion: (local, write) =>
      createVersion(local, { ...write, dot: { ...write.dot, actor: "e".repeat(32) } }),
  },
};

for (const [bug, core] of Object.entries(PLANTED)) {
  Deno.test(`object: planted bug: ${bug}; the test detects it`, () => {
    assert(found(exactSiblings(core)));
  });
}

Deno.test("object: planted bug: a replica forgets tombstones; the test sees a deleted value return", () => {
  const keep = (object: StoredObject) => liveValues(object).length === 0 ? null : object;
  assert(found(nothingReturns({ ...CORE, keep })));
});

/** Change the request ids of an object, so that it does not recognise retries. */
function disguise(object: StoredObject, digit: string): StoredObject {
  const rename = (request: string) => digit + request.slice(1);
  const siblings = object.siblings.map((sibling) => ({ ...sibling, requestId: rename(sibling.requestId) }));
  return { ...object, siblings, replaced: NONE };
}

/** Restore the request ids that {@link disguise} has changed. */
function reveal(object: StoredObject): StoredObject {
  return { ...disguise(object, "0"), replaced: NONE };
}

/** If no disk is lost, a retry of a replaced write disappears when all replicas have exchanged their objects. */
function retriesLeaveNothing(core: Core) {
  return fc.property(stepsWithRetries, gossip, (history: Step[], order) => {
    const world = new World(core);
    for (const step of history) if (step.kind !== "wipe") world.step(step);
    converge(world, order);
    for (const { object, known } of world.replicas) assertEquals(requestsOf(object), world.current(known));
  });
}

Deno.test("object: an overwritten value that a retry has brought back disappears again once all replicas have synchronised", () => {
  fc.assert(retriesLeaveNothing(CORE), { numRuns: 2000 });
});

Deno.test("object: planted bug: a merge forgets which writes were overwritten earlier; the test detects it", () => {
  /** Keep the list of an object only if one of its siblings survives, as if the list belonged to the sibling. */
  const merged: Core["merge"] = (a, b) => {
    const object = merge(a, b);
    const keeps = (one: StoredObject) =>
      one.siblings.some(({ dot }) => object.siblings.some((s) => s.dot === dot));
    const [mine, theirs] = [keeps(a) ? a.replaced : NONE, keeps(b) ? b.replaced : NONE];
    return { ...object, replaced: merge({ ...a, replaced: mine }, { ...b, replaced: theirs }).replaced };
  };
  assert(found(retriesLeaveNothing({ ...CORE, merge: merged })));
});

Deno.test("object: planted bug: a retried write creates a second version; the test detects it", () => {
  const forgetful: Core = {
    ...CORE,
    createVersion: (local, write) => {
      const outcome = createVersion(local && disguise(local, "f"), write);
      return outcome.ok ? { ...outcome, object: reveal(outcome.object) } : outcome;
    },
  };
  assert(found(retriesTakenOnce(forgetful)));
});

Deno.test("object: planted bug: a merge keeps both copies of a retried write; the test detects it", () => {
  const plain: Core = { ...CORE, merge: (a, b) => reveal(merge(disguise(a, "e"), disguise(b, "f"))) };
  assert(found(retriesTakenOnce(plain)));
});

Deno.test("object: merge is commutative, associative and idempotent, and includes() tells whether a merge has an effect", () => {
  fc.assert(
    fc.property(objectsOfOneKey, fc.nat(), fc.nat(), fc.nat(), (objects, m, n, o) => {
      const [a, b, c] = [m, n, o].map((index) => objects[index % objects.length]!) as [
        StoredObject,
        StoredObject,
        StoredObject,
      ];
      const merged = merge(a, b);
      const [left, right] = [merge(merged, c), merge(a, merge(b, c))];
      assertEquals([left.clock, left.siblings], [right.clock, right.siblings]);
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
