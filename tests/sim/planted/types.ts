/**
 * Planted bugs in counters, items under a key, and strings that expire.
 *
 * @module
 */

import { commands } from "../../../actors/dynamo/atomic/testing/commands.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { readStoredKey } from "../../../actors/dynamo/object/stored_key.ts";
import type { KeyType } from "../plans/key_types.ts";
import type { PlannedCall } from "../plans/plan.ts";
import { type Bug, SHORT_MS, TWO_OF_THREE } from "./bug.ts";
import { brittle, fault, withFaults } from "./timetable.ts";
import * as keyPages from "../../../actors/coordinator/key_pages.ts";
import { PeerTable } from "../../../actors/coordinator/peer_table.ts";
import { substitute, substituteIn, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import * as conflictsModule from "../../../actors/dynamo/object/conflicts.ts";
import * as expirerModule from "../../../actors/repair/expirer.ts";
import * as givingUp from "../../../net/client/giving_up.ts";

/** Plants a bug: if the owners have different versions of a key, a listing uses only one of them. */
export function fetchOneVersion(): void {
  substitute(keyPages, (honest) => ({
    mergePages: (pages) => {
      const { keys, next } = honest.mergePages(pages);
      return { keys: keys.map((one) => ({ ...one, objects: one.objects.slice(0, 1) })), next };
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

/** Three clients increment the same counters at the same time, through different nodes. One also sets them. */
const COUNTING = inTurns(
  "counter",
  [["add", 0], ["get", 200]],
  [["add", 0], ["add", 100]],
  [["add", 0], ["put", 100], ["get", 300]],
);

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
    plan: { ...COUNTING, from: 8, adjust: (plan) => brittle(COUNTING.adjust!(plan)) },
    plant: () => substitute(givingUp, () => ({ isDefinite: () => true })),
  },
  {
    name: "an increment does not notice that the counter has expired",
    breaks: "the increment is acknowledged, and gone",
    plan: inTurns("counter", [["put", 0, 100], ["add", 300], ["get", 400]]),
    plant: () => {
      const { shownValues } = conflictsModule;
      substituteIn("atomic/batch.ts", conflictsModule, {
        shownValues: (policy, object) => shownValues(policy, object, () => null),
      });
    },
  },
  {
    name: "the expirer trusts its own copy",
    breaks: "a node that was away deletes a value whose time to live was extended meanwhile",
    plan: { kind: "sessions", forMs: 10_000 },
    isUnmended: true,
    plant: () =>
      substitute(expirerModule, () => ({
        async expire(context, key) {
          const change = commands(`DEL ${decodeUtf8(key)}`);
          const body = {
            key,
            change,
            patient: false,
            timeoutMs: 1_000,
            createBy: context.environment.clock.now() + 1_000,
          };
          await context.ref("lead").ask("change", body, { timeoutMs: 1_000 }).catch(() => null);
        },
      })),
  },
  {
    name: "an item is in the partition of its own name, instead of its parent's",
    breaks: "listings do not find it",
    plan: CALM,
    plant: () =>
      substituteMethod(PeerTable.prototype, "placeOf", (placeOf) =>
        function (this: PeerTable, key) {
          return placeOf.call(this, readStoredKey(key)?.item ?? key);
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
