/**
 * Planted bugs in versions: how a node creates, merges and identifies them.
 *
 * @module
 */

import {
  type Dot,
  EMPTY_VECTOR,
  type VersionVector,
  withDot,
} from "../../../actors/dynamo/object/version_vector.ts";
import { createVersion, type Sibling, type StoredObject } from "../../../actors/dynamo/object/object.ts";
import { merge } from "../../../actors/dynamo/object/merge.ts";
import { STORE_PREFIX } from "../../../actors/dynamo/object/ids.ts";
import type { Bug } from "./bug.ts";
import { fault, INFORMED, onEveryKey, type WrittenPlan } from "./script.ts";
import { APART, CALM, NO_HINTS, TORN } from "./timetable.ts";
import { Dots } from "../../../actors/dynamo/object/dots.ts";
import { substitute, substituteIn, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import * as contextModule from "../../../actors/dynamo/object/context.ts";
import * as mergeModule from "../../../actors/dynamo/object/merge.ts";
import * as objectModule from "../../../actors/dynamo/object/object.ts";
import * as objectStoreModule from "../../../actors/replica_store/object_store.ts";
import { Resent } from "../checkers/resent.ts";

type Created = ReturnType<typeof createVersion>;
type Write = Parameters<typeof createVersion>[1];

/** Replaces the function with which the stores create versions. */
export function substituteCreate(create: typeof createVersion): void {
  substituteIn("replica_store/version_creator.ts", objectModule, { createVersion: create });
}

/** Replaces the function with which a replica merges an incoming object into its own. Reads still merge correctly. */
function substituteMerge(wrong: typeof merge): void {
  substituteIn("replica_store/replica_store.ts", mergeModule, { merge: wrong });
}

/** Replaces the function with which the stores decode the context of a write. */
function substituteDecode(decodeSeen: typeof contextModule.decodeSeen): void {
  substituteIn("replica_store/version_creator.ts", contextModule, { decodeSeen });
}

/** Returns a `createVersion` that works as usual, but then passes the resulting object through `change`. */
export function creating(change: (object: StoredObject, write: Write) => StoredObject): typeof createVersion {
  return (local, write): Created => {
    const outcome = createVersion(local, write);
    return outcome.ok ? { ...outcome, object: change(outcome.object, write) } : outcome;
  };
}

/** Returns a `merge` that works as usual, but then passes the merged object through `change`. */
function merging(change: (object: StoredObject) => StoredObject): typeof merge {
  return (a, b) => change(merge(a, b));
}

function isSame(a: Dot, b: Dot): boolean {
  return a.writerId === b.writerId && a.counter === b.counter;
}

/** Sorts the siblings by their dots (writer id and counter), and removes duplicates. */
function sorted(siblings: readonly Sibling[]): Sibling[] {
  const once = siblings.filter(({ dot }, index) =>
    siblings.findIndex((other) => isSame(other.dot, dot)) === index
  );
  return once.sort(({ dot: a }, { dot: b }) =>
    a.writerId < b.writerId ? -1 : a.writerId > b.writerId ? 1 : a.counter - b.counter
  );
}

/** Returns the smallest version vector that covers the dot (writer id and counter) of every sibling. */
function clockOf({ siblings }: StoredObject): VersionVector {
  return siblings.map(({ dot }) => dot).reduce(withDot, EMPTY_VECTOR);
}

/** Keeps only the newly written version, and wrongly drops the concurrent siblings that should stay beside it. */
function alone(object: StoredObject, { dot }: Write): StoredObject {
  const siblings = object.siblings.filter((sibling) => isSame(sibling.dot, dot));
  return siblings.length === 0 ? object : { ...object, siblings };
}

/** A buggy merge that keeps all siblings of both objects, even those that the version vectors show as replaced. */
function mergeWithoutClock(a: StoredObject, b: StoredObject): StoredObject {
  return { ...merge(a, b), siblings: sorted([...a.siblings, ...b.siblings]) };
}

/** Shrinks an object's version vector to cover only its siblings, so that it forgets which writes they replaced. */
function forgetful(object: StoredObject): StoredObject {
  return { vector: clockOf(object), siblings: object.siblings };
}

/** Removes the expiry times of all values. */
function everlasting(object: StoredObject): StoredObject {
  const siblings = object.siblings.map(({ expiresMs: _, ...sibling }) => sibling);
  return { ...object, siblings };
}

/** If the object holds only tombstones, makes it forget which versions the delete replaced. */
function afterDelete(object: StoredObject): StoredObject {
  return object.siblings.every(({ tombstone }) => tombstone) ? forgetful(object) : object;
}

/** If the object has tombstones, makes it forget what they replaced, and drops them if it also has a live value. */
function withoutTombstones(object: StoredObject): StoredObject {
  const live = object.siblings.filter(({ tombstone }) => !tombstone);
  if (live.length === object.siblings.length) return object;
  return forgetful(live.length > 0 ? { ...object, siblings: live } : object);
}

/** Keeps only the sibling with the latest wall time. */
function latest(object: StoredObject): StoredObject {
  const { siblings } = object;
  return { ...object, siblings: [siblings.reduce((a, b) => b.wallMs > a.wallMs ? b : a)] };
}

/** A buggy merge that keeps the first attempt of a retried write as a sibling, instead of dropping it. */
function mergeKeepingAbandoned(a: StoredObject, b: StoredObject): StoredObject {
  const all = [...a.siblings, ...b.siblings];
  const masked = ({ vector, siblings }: StoredObject): StoredObject => ({
    vector,
    siblings: siblings.map((sibling) => ({ ...sibling, requestId: sibling.dot.writerId })),
  });
  const { vector, siblings } = merge(masked(a), masked(b));
  return { vector, siblings: siblings.map(({ dot }) => all.find((sibling) => isSame(sibling.dot, dot))!) };
}

/**
 * Plants a bug: the stores treat every attempt of a write as the first, so a retry is not marked as one. The checkers
 * still get the true attempt numbers. They tolerate some effects of a retried write, and would otherwise report those
 * effects instead of the bug.
 */
function withoutRetryMarkers(): void {
  const attempts = new Map<string, number | undefined>();
  substituteCreate((local, write) => {
    const outcome = createVersion(local, { ...write, attempt: 0 });
    if (outcome.ok) attempts.set(write.requestId, write.attempt);
    return outcome;
  });
  substituteMethod(Resent.prototype, "onCreated", (original) =>
    function (this: Resent, write, atMs) {
      original.call(this, { ...write, attempt: attempts.get(write.requestId) }, atMs);
    });
}

/** Plants a bug: a store reuses the same writer id at every start, even after it has lost its version counter. */
export function withOldActorId(): void {
  substitute(objectStoreModule, (original) => ({
    ObjectStore: class extends original.ObjectStore {
      override readonly dots = new Dots(() => STORE_PREFIX + this.node.slice(STORE_PREFIX.length));
    },
  }));
}

/**
 * Node 2 is down during a delete and a concurrent `put`. Nodes 0 and 1 have restarted before, so both writes have
 * different writer ids than the value that node 2 holds.
 */
const DELETE_MISSED: WrittenPlan = {
  ...NO_HINTS,
  clients: onEveryKey([["put"], ["get", 1_500], ["del", 1_500, INFORMED]], [["put", 2_000]]),
  faults: [fault("kill", 0, 500, 50), fault("kill", 1, 600, 50), fault("kill", 2, 1_000, 3_000)],
};

/** Bugs in creating and merging versions. */
export const VERSION_BUGS: readonly Bug[] = [
  {
    name: "a write ignores its context",
    breaks: "a value that the client has read and replaced stays as a sibling",
    plan: CALM,
    plant: () => substituteDecode(() => ({ vector: [] })),
  },
  {
    name: "a coordinator sends only the new version, without its siblings",
    breaks: "the clock covers the missing siblings, so the other replicas drop them (the gap rule)",
    plan: CALM,
    plant: () => substituteCreate(creating(alone)),
  },
  {
    name: "a damaged context, or one of another key, is treated as no context",
    breaks: "a client that mixes up two keys gets no error, and its write becomes a sibling",
    plan: { clients: onEveryKey([["put"], ["get"], ["put", 0, { badContext: "foreign" }]]) },
    plant: () => substituteDecode((...of) => contextModule.decodeSeen(...of) ?? { vector: EMPTY_VECTOR }),
  },
  {
    name: "a merge drops the expiry times of values",
    breaks: "a value that two replicas have exchanged never expires",
    plan: { clients: onEveryKey([["put", 0, { ttlMs: 500 }], ["put", 0, { ttlMs: 500 }], ["get", 2_000]]) },
    plant: () => substituteMerge(merging(everlasting)),
  },
  {
    name: "a put without a context replaces everything",
    breaks: "concurrent writes are lost on the node that creates the new version (the last write wins)",
    plan: CALM,
    plant: () =>
      substituteCreate((local, write) =>
        createVersion(local, write.context.length > 0 ? write : { ...write, context: local?.vector ?? [] })
      ),
  },
  {
    name: "a delete also removes values that its client has not read",
    breaks: "a concurrent write is deleted",
    plan: CALM,
    plant: () =>
      substituteCreate((local, write) =>
        createVersion(local, write.value !== null ? write : { ...write, context: local?.vector ?? [] })
      ),
  },
  {
    name: "a merge ignores the clocks",
    breaks: "a replaced value comes back from a replica that missed the replacement",
    plan: CALM,
    plant: () => substituteMerge(mergeWithoutClock),
  },
  {
    name: "a replica overwrites its object instead of merging the new one",
    breaks: "an outdated or concurrent object wins because it arrives last",
    plan: APART,
    plant: () => substituteMerge((_, incoming) => incoming),
  },
  {
    name: "a merge keeps only the value with the latest wall time",
    breaks: "concurrent writes are lost, and a clock that may be wrong decides which (Cassandra)",
    plan: CALM,
    plant: () => substituteMerge(merging(latest)),
  },
  {
    name: "a clock is pruned to the dots of the current siblings",
    breaks: "replaced values come back (Dynamo, section 4.4, and Riak prune clocks)",
    plan: CALM,
    plant: () => {
      substituteCreate(creating(forgetful));
      substituteMerge(merging(forgetful));
    },
  },
  {
    name: "a tombstone forgets what it replaced",
    breaks: "the deleted value comes back",
    plan: CALM,
    plant: () => substituteCreate(creating(afterDelete)),
  },
  {
    name: "a merge drops tombstones",
    breaks: "the deleted value comes back",
    plan: DELETE_MISSED,
    plant: () => substituteMerge(merging(withoutTombstones)),
  },
  {
    name: "two coordinators create two versions for the same request",
    breaks: "without a retry marker, a re-sent write appears as two siblings (Riak's put forwarded twice)",
    plan: TORN,
    plant: withoutRetryMarkers,
  },
  {
    name: "a merge keeps the first attempt of a write, despite its retry marker",
    breaks: "a re-sent write stays as two siblings",
    plan: TORN,
    plant: () => substituteMerge(mergeKeepingAbandoned),
  },
  {
    name: "a store that has lost its counter uses its old writer id again",
    breaks: "two writes get the same dot, and one of them vanishes (Riak's kv679)",
    plan: { clients: onEveryKey([["put"], ["put", 4_000]]), faults: [fault("wipe", 0, 1_000, 50)] },
    plant: withOldActorId,
  },
];
