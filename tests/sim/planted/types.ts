/**
 * Planted bugs in values that merge themselves: counters, items under a key, and strings that expire.
 *
 * @module
 */

import { ReadQuorum } from "../../../actors/dynamo/quorum/read_quorum.ts";
import { encodeContext } from "../../../actors/dynamo/object/context.ts";
import { withoutHistory } from "../../../actors/dynamo/object/history.ts";
import {
  createVersion,
  type Sibling,
  type StoredObject,
  type Write,
} from "../../../actors/dynamo/object/object.ts";
import { readStoredKey } from "../../../actors/dynamo/object/stored_key.ts";
import { counted } from "../../../actors/dynamo/object/tally.ts";
import { decodeTally, encodeTally } from "../../../actors/dynamo/object/tally_codec.ts";
import type { KeyType } from "../plans/key_types.ts";
import type { PlannedCall } from "../plans/plan.ts";
import { type Bug, SHORT_MS, TWO_OF_THREE } from "./bug.ts";
import { brittle, fault, withFaults } from "./timetable.ts";
import { creating, substituteCreate, withOldActorId } from "./versions.ts";
import * as keyPages from "../../../actors/coordinator/key_pages.ts";
import { readWith } from "./quorums.ts";
import { PeerTable } from "../../../actors/coordinator/peer_table.ts";
import { substitute, substituteIn, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import * as historyModule from "../../../actors/dynamo/object/history.ts";
import * as expirerModule from "../../../actors/repair/expirer.ts";

/** Plants a bug: if the owners have different versions of a key, a listing fetches only one of them. */
export function fetchOneVersion(): void {
  substitute(keyPages, (honest) => ({
    mergePages: (pages) => {
      const { keys, next } = honest.mergePages(pages);
      return { keys: keys.map(({ key, owners }) => ({ key, owners: owners.slice(0, 1) })), next };
    },
  }));
}

/** Without faults, so that listings succeed. */
const CALM: Bug["plan"] = { kind: "types", faults: [], forMs: SHORT_MS };
/** Each replica lists only two keys at a time. */
const PAGES: Bug["plan"] = { ...CALM, adjust: (plan) => ({ ...plan, pageKeys: 2 }) };

/** A call in a turn: its kind, when it is made, and the time to live that it sets. */
type Turn = readonly [kind: PlannedCall["kind"], atMs: number, ttlMs?: number];

const TURNS = 20;
const TURN_MS = 500;
const KEYS = 4;

/** Clients take turns on a few keys of one type. `turn` has the calls of each client. */
function inTurns(type: KeyType, ...turn: readonly (readonly Turn[])[]): Bug["plan"] {
  const call = (number: number, [kind, atMs, ttlMs]: Turn): PlannedCall => ({
    ...{ kind, atMs: number * TURN_MS + atMs, key: number % KEYS, ...(ttlMs !== undefined && { ttlMs }) },
    ...{ informed: false, quorum: 0, sizeBytes: 0 },
  });
  const clients = turn.map((calls) =>
    Array.from({ length: TURNS }, (_, number) => calls.map((one) => call(number, one))).flat()
  );
  const types = Array.from({ length: KEYS }, () => type);
  return {
    ...CALM,
    quorum: TWO_OF_THREE,
    adjust: (plan) => ({ ...plan, clients, types, keys: KEYS, forMs: TURNS * TURN_MS }),
  };
}

/** Changes the siblings of an object. */
function withSiblings(object: StoredObject, change: (sibling: Sibling) => Sibling): StoredObject {
  return { ...object, siblings: object.siblings.map(change) };
}

/** Creates versions as usual, but from a changed write. */
function writing(change: (write: Write) => Write): void {
  substituteCreate((local, write) => createVersion(local, change(write)));
}

/** Removes the increments that a set or delete has seen. */
function unaware(object: StoredObject, { adds, dot }: Write): StoredObject {
  if (adds) return object;
  return withSiblings(object, (sibling) => {
    const { tally: _, ...rest } = sibling;
    return sibling.dot.writerId === dot.writerId && sibling.dot.counter === dot.counter ? rest : sibling;
  });
}

/** Removes the sums of all other actors. */
function withOwnSum(object: StoredObject, actor: string): StoredObject {
  return withSiblings(object, ({ tally, ...sibling }) => {
    const { changedMs, entries } = tally === undefined ? { changedMs: 0, entries: [] } : decodeTally(tally);
    const own = entries.filter((entry) => entry.writerId === actor);
    return own.length === 0 ? sibling : { ...sibling, tally: encodeTally({ changedMs, entries: own }) };
  });
}

/** Adds up the increments of all stores in one entry, but does not mark them as seen in the other entries. */
function addedUpTwice(object: StoredObject): StoredObject | null {
  const left = withoutHistory(object);
  const [before] = object.siblings;
  if (left === null || before?.tally === undefined || object.siblings.length > 1) return left;
  const known = decodeTally(before.tally).entries;
  return withSiblings(left, ({ tally, ...sibling }) => {
    if (tally === undefined) return sibling;
    const { changedMs, entries } = decodeTally(tally);
    const unmarked = entries.map((entry) =>
      known.find(({ writerId }) => writerId === entry.writerId) ?? entry
    );
    return { ...sibling, tally: encodeTally({ changedMs, entries: unmarked }) };
  });
}

/** Does not see tombstones beside other siblings. So it cannot tell whether the other siblings are older. */
class WithoutTombstones extends ReadQuorum {
  override response(): StoredObject | null {
    const object = super.response();
    const live = object?.siblings.filter(({ tombstone }) => !tombstone) ?? [];
    return object === null || live.length === 0 ? object : { ...object, siblings: live };
  }
}

/** Three clients increment the same counters at the same time, through different nodes. One also sets them. */
const COUNTING = inTurns(
  "counter",
  [["add", 0], ["get", 200]],
  [["add", 0], ["add", 100]],
  [["add", 0], ["put", 100], ["get", 300]],
);

/** Clients increment counters while nodes restart. A store has a new writer id after each start. */
const ADDING = inTurns("counter", [["add", 0], ["get", 200]], [["add", 100]]);
const RESTARTING: Bug["plan"] = {
  ...ADDING,
  adjust: (plan) =>
    withFaults(ADDING.adjust!(plan), [0, 1, 2].map((node) => fault("kill", node, 2_000 + 2_000 * node, 200))),
};

/** A node is down several times. As soon as it is back, it lists items that were changed meanwhile. */
const LISTING = inTurns("item", [["put", 0], ["range", 300]], [["range", 50], ["range", 300]]);
const AWAY: Bug["plan"] = {
  ...LISTING,
  adjust: (plan) =>
    withFaults(LISTING.adjust!(plan), [1, 4, 7].map((atS) => fault("kill", 2, 1_000 * atS, 1_500))),
};

/** Bugs in counters, items and expiry. */
export const TYPE_BUGS: readonly Bug[] = [
  {
    name: "a client reports an unanswered increment as certainly failed",
    breaks: "its caller repeats it, so it counts twice",
    plan: { ...COUNTING, adjust: (plan) => brittle(COUNTING.adjust!(plan)) },
    plant: () => ({ client: { core: { isDefinite: () => true } } }),
  },
  {
    name: "an increment writes the new number as a value",
    breaks: "an increment beside a concurrent write brings the old number back, or is lost",
    plan: COUNTING,
    plant: () =>
      substituteCreate((local, write) => {
        const outcome = createVersion(local, write);
        if (!write.adds || !outcome.ok) return outcome;
        const { tally: _, ...sum } = counted(outcome.object.siblings);
        return { ...outcome, object: { ...outcome.object, siblings: [sum] } };
      }),
  },
  {
    name: "a set of a counter forgets which increments it has seen",
    breaks: "old increments count again as soon as the set meets a concurrent increment",
    plan: COUNTING,
    plant: () => substituteCreate(creating(unaware)),
  },
  {
    name: "an increment keeps only the sum of its own store",
    breaks: "the increments of other stores are lost, also those of the store itself before its last start",
    plan: RESTARTING,
    plant: () =>
      substituteCreate((local, write) =>
        createVersion(local && write.adds ? withOwnSum(local, write.dot.writerId) : local, write)
      ),
  },
  {
    name: "a restarted store adds increments under its old writer id, and has forgotten its sum",
    breaks: "two different sums have the same name, and one of them vanishes",
    plan: RESTARTING,
    plant: withOldActorId,
  },
  {
    name: "increments that were added up in one entry still count in their own entries",
    breaks: "they count twice",
    plan: { ...CALM, from: 8 },
    plant: () => substituteIn("replica_store/remover.ts", historyModule, { withoutHistory: addedUpTwice }),
  },
  {
    name: "an increment does not notice that the counter has expired",
    breaks: "the increment is acknowledged, and gone",
    plan: inTurns("counter", [["put", 0, 100], ["add", 300], ["get", 400]]),
    plant: () => writing(({ nowMs: _, ...write }) => write),
  },
  {
    name: "a change of the time at which a value expires makes the value younger",
    breaks: "it undoes a concurrent SET (connect-redis sends EXPIRE with every request)",
    plan: inTurns("string", [["put", 0], ["put", 100], ["get", 200]], [["expire", 100, 60_000]]),
    plant: () =>
      writing((write) => {
        const { writtenAtMs: _, ...young } = write;
        return write.value === null ? write : young;
      }),
  },
  {
    name: "a delete does not compete by age with other values",
    breaks: "a value is back if its time to live was changed during the delete",
    plan: inTurns("string", [["put", 0], ["del", 100], ["get", 200]], [["expire", 100, 60_000]]),
    plant: () => readWith(WithoutTombstones),
  },
  {
    // Readers do not notice this bug, because the tombstone of an expired value hides no later change. The checkers
    // find the tombstone on the replicas, beside a value that has not expired.
    name: "the expirer trusts its own copy",
    breaks: "a node that was away deletes a value whose time to live was extended meanwhile",
    plan: { kind: "sessions", forMs: 10_000 },
    isUnmended: true,
    plant: () =>
      substitute(
        expirerModule,
        () => ({
          confirmExpiry: ({ key, vector }, _, clusterId) => encodeContext({ vector }, key, clusterId),
        }),
      ),
  },
  {
    name: "an item is in the partition of its own name, instead of its parent's",
    breaks: "listings do not find it",
    plan: CALM,
    plant: () =>
      substituteMethod(PeerTable.prototype, "placeOf", (placeOf) =>
        function (this: PeerTable, key) {
          return placeOf.call(this, readStoredKey(key)?.item?.name ?? key);
        }),
  },
  {
    name: "a listing leaves out the last item of each page",
    breaks: "an item that was there all the time is missing",
    plan: PAGES,
    plant: () =>
      substitute(keyPages, (honest) => ({
        keepExisting: (...of) => {
          const { keys, next } = honest.keepExisting(...of);
          return { keys: next === null ? keys : keys.slice(0, -1), next };
        },
      })),
  },
  {
    name: "a listing uses the answer of one owner, instead of R",
    breaks: "it misses acknowledged items if this owner was away",
    plan: AWAY,
    isUnmended: true,
    plant: () => substitute(keyPages, (honest) => ({ mergePages: ([first]) => honest.mergePages([first!]) })),
  },
  {
    name: "a listing shows the item of any owner, instead of merging them",
    breaks: "replaced and deleted items are shown",
    plan: AWAY,
    isUnmended: true,
    plant: fetchOneVersion,
  },
];
