/**
 * Planted bugs in atomic changes. Simulated histories catch the obvious bugs. Each subtle bug needs a precise order of
 * messages, which a scripted race in `races.ts` provides.
 *
 * @module
 */

import { LeaderRead } from "../../../actors/coordinator/atomic/leader_operations.ts";
import { Messenger } from "../../../actors/coordinator/common/messenger.ts";
import * as batchModule from "../../../actors/dynamo/atomic/batch.ts";
import * as draftModule from "../../../actors/dynamo/atomic/draft.ts";
import * as leaderModule from "../../../actors/dynamo/atomic/leader.ts";
import * as readingModule from "../../../actors/dynamo/atomic/reading.ts";
import * as objectModule from "../../../actors/dynamo/object/object.ts";
import { isTermKey } from "../../../actors/dynamo/object/stored_key.ts";
import { chooseWinner, NO_TERM, type WriteTime } from "../../../actors/dynamo/object/winner.ts";
import { encodeObject } from "../../../actors/dynamo/object/codec.ts";
import { ReadQuorum } from "../../../actors/dynamo/quorum/read_quorum.ts";
import { PreferenceList } from "../../../actors/dynamo/ring/preference_list.ts";
import { CommitGroups } from "../../../actors/replica_store/commit_groups.ts";
import { Merger } from "../../../actors/replica_store/merger.ts";
import { Terms } from "../../../actors/replica_store/terms.ts";
import { substitute, substituteIn, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { Bug } from "./bug.ts";
import { INFORMED, inRounds, type WrittenPlan } from "./script.ts";
import type { Race } from "./race.ts";
import * as races from "./races.ts";
import { substituteCreate } from "./versions.ts";

/**
 * In every round, two clients `put` concurrent values (siblings), and the first one deletes its own. A third client
 * then appends to the key, which counts as deleted.
 */
const BESIDE_SIBLINGS: WrittenPlan = {
  types: ["shared", "shared", "shared"],
  clients: inRounds(
    { rounds: 3, everyMs: 300 },
    [["put"], ["get", 20], ["del", 90, INFORMED]],
    [["put", 60]],
    [["APPEND", 150]],
  ),
};

/** The bugs in atomic changes that are obvious enough to show in a simulated history, without a scripted race. */
export const ATOMIC_BUGS: readonly Bug[] = [
  {
    name: "a compare-and-set does not compare",
    breaks: "it overwrites a value that its caller never saw",
    plan: {
      types: ["register"],
      clients: inRounds({ rounds: 3, everyMs: 300, keys: 1 }, [["SET", 100]], [["compareAndSet"]]),
    },
    plant: () => substitute(batchModule, () => ({ hasSeenAll: () => true })),
  },
  {
    name: "an append replaces all siblings, not only the winner",
    breaks: "the values of concurrent puts are lost",
    plan: BESIDE_SIBLINGS,
    plant: () => substitute(draftModule, () => ({ chooseKept: () => [] })),
  },
];

/** A deliberate bug, and the scripted race in which the linearizability checker must detect it. */
export interface RaceBug {
  /** What the cluster does wrong. */
  readonly name: string;
  /** The script of the race that exposes the bug. Several bugs may share a script. */
  readonly race: (race: Race) => Promise<void>;
  /** Plants the bug by replacing a function of the nodes. */
  plant(): void;
}

function countAnyRead(): void {
  substitute(
    readingModule,
    ({ countsForRead }) => ({ countsForRead: (answer) => countsForRead(answer, null) }),
  );
}

/**
 * Plants a bug in the source file `caller` only: it treats a value as final whenever a majority returns it, even if the
 * leader of a later term may have missed that value.
 */
function trustEqualAnswers(caller: string): void {
  const { isFinal } = readingModule;
  substituteIn(caller, readingModule, { isFinal: (reading) => isFinal({ ...reading, term: NO_TERM }) });
}

/**
 * Plants a bug: an atomic change should inherit the write time of the value that it modifies, but gets the time that
 * `timeOf` returns instead.
 */
function inherit(timeOf: (original: WriteTime, wallMs: number) => WriteTime): void {
  substitute(draftModule, ({ createChange }) => ({
    createChange(held, draft, dot, wallMs) {
      const created = createChange(held, draft, dot, wallMs);
      if (!created.ok) return created;
      const siblings = created.object.siblings.map((sibling) =>
        sibling.dot === dot && sibling.inherited
          ? { ...sibling, inherited: timeOf(sibling.inherited, sibling.wallMs) }
          : sibling
      );
      return { ...created, object: { ...created.object, siblings } };
    },
  }));
}

/** The subtle bugs in atomic changes, each with the scripted race that exposes it. */
export const RACE_BUGS: readonly RaceBug[] = [
  {
    name: "a leader keeps its term to itself",
    race: races.overtaken,
    plant() {
      countAnyRead();
      substitute(leaderModule, () => ({
        *takeTerm(host, leadership) {
          const claimed = yield* host.claimTerm(leadership.latest);
          if (!claimed.ok) return claimed;
          return leadership.term = claimed.term;
        },
      }));
    },
  },
  {
    name: "an acknowledgement counts although the replica knows a later term",
    race: races.overtaken,
    plant: () => substitute(readingModule, () => ({ countsForWrite: ({ ok }) => ok })),
  },
  {
    name: "the leader's read counts replicas that do not hold its term",
    race: races.readsBesideItsTerm,
    plant: countAnyRead,
  },
  {
    name: "the leader answers from a version of an earlier term, without a rewrite (CASSANDRA-12126)",
    race: races.doomedAtMajority,
    plant: () => trustEqualAnswers("atomic/leader.ts"),
  },
  {
    name: "a read trusts equal answers although a later term has begun",
    race: races.doomedAtMajority,
    plant: () => trustEqualAnswers("coordinator/plain/get_operation.ts"),
  },
  {
    name: "a replica does not mark a late copy",
    race: races.doomedAtMajority,
    plant: () => substitute(readingModule, () => ({ comesLate: () => false })),
  },
  {
    name: "a read returns a plain value that only one replica holds",
    race: races.setAtMinority,
    plant: () =>
      substitute(readingModule, ({ isFinal }) => ({
        isFinal: (reading) => !chooseWinner(reading.object?.siblings ?? [])?.ballot || isFinal(reading),
      })),
  },
  {
    name: "the leader builds on a plain value that only one replica holds",
    race: races.buildsOnMinority,
    plant: () => substitute(leaderModule, () => ({ readBase: (host, term) => host.read(term) })),
  },
  {
    name: "a replica answers an atomic read from a record that is not synced",
    race: races.powerCutAfterRead,
    plant: () => substituteMethod(CommitGroups.prototype, "afterSync", () => (_, then) => then(true)),
  },
  {
    name: "a replica that has lost its disk acknowledges for a leader before it is backfilled",
    race: races.reachesEmptyDisk,
    plant: () => substituteMethod(Terms.prototype, "remembersTerm", () => () => true),
  },
  {
    name: "a backfill does not copy the term",
    race: races.reachesBackfilledDisk,
    plant: () =>
      substituteMethod(
        Merger.prototype,
        "merge",
        (merge) =>
          function (this: Merger, partition, entries, isWanted) {
            return merge.call(this, partition, entries.filter(({ key }) => !isTermKey(key)), isWanted);
          },
      ),
  },
  {
    name: "during a move, a term is written only to the owners that serve reads",
    race: races.termAtOldOwners,
    plant: () =>
      substituteMethod(
        Messenger.prototype,
        "preferenceListOf",
        (preferenceListOf) =>
          function (this: Messenger, key) {
            const place = preferenceListOf.call(this, key);
            if (!isTermKey(key)) return place;
            const atRest = { others: [], recipients: place.replicas };
            return Object.assign(new PreferenceList(place.ring, place.partition, this.self), atRest);
          },
      ),
  },
  {
    name: "during a move, equal answers of the owners that serve reads count as final",
    race: races.readAtOldOwners,
    plant: () => substitute(readingModule, () => ({ areEqual: (haveSameObject) => haveSameObject })),
  },
  {
    name: "during a move, one answer from the other list is enough",
    race: races.readAtOldOwners,
    plant: () =>
      substitute(readingModule, ({ areEqual }) => ({
        areEqual: (haveSameObject, others, answers) => areEqual(haveSameObject, Math.min(1, others), answers),
      })),
  },
  {
    name: "beside a late copy, a timely answer with another object counts",
    race: races.doomedBesideRival,
    plant: () =>
      substituteMethod(ReadQuorum.prototype, "add", (add) =>
        function (this: ReadQuorum, node, answer) {
          const object = this.enough() && answer.ok ? this.response() : null;
          add.call(this, node, object === null ? answer : { ok: true, object: encodeObject(object) });
        }),
  },
  {
    name: "the leader repeats a change after it has created its version",
    race: races.builtUpon,
    plant: () =>
      substitute(leaderModule, ({ commit }) => ({
        *commit(...given) {
          const result = yield* commit(...given);
          return result.ok ? result : { ...result, definite: true };
        },
      })),
  },
  {
    name: "a change builds on a read that began before the change arrived",
    race: races.setBetweenChanges,
    plant() {
      let first: leaderModule.PhaseResult<readingModule.MajorityReading> | undefined;
      substitute(leaderModule, ({ readBase }) => ({
        *readBase(...given) {
          return first ??= yield* readBase(...given);
        },
      }));
    },
  },
  {
    name: "the leader's read leaves out the leader's own store",
    race: races.ownChangeMissed,
    plant: () => substituteMethod(LeaderRead.prototype, "includesSelf", () => () => true),
  },
  {
    name: "a change carries the present time instead of the write time of its value",
    race: races.changeBesideSet,
    plant: () => inherit(({ dot }, wallMs) => ({ dot, wallMs })),
  },
  {
    name: "a change inherits the millisecond of its value, but not the tie-breaker",
    race: races.tiedSets,
    plant: () => inherit(({ wallMs }) => ({ wallMs, dot: { writerId: "f".repeat(32), counter: 1 } })),
  },
  {
    name: "the time of a plain set is raised only above the local copy",
    race: races.setAfterFastClock,
    plant() {
      const { createVersion } = objectModule;
      substituteCreate((local, write) => createVersion(local, { ...write, afterMs: write.afterMs && 0 }));
    },
  },
];
