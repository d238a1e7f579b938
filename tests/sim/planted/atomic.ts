/**
 * Planted bugs in atomic changes. Histories catch the coarse ones. Each subtle one has a race (`race.ts`).
 *
 * @module
 */

import { GetOperation } from "../../../actors/coordinator/get_operation.ts";
import { LeadRead } from "../../../actors/coordinator/lead_operations.ts";
import * as batchModule from "../../../actors/dynamo/atomic/batch.ts";
import * as draftModule from "../../../actors/dynamo/atomic/draft.ts";
import * as leadModule from "../../../actors/dynamo/atomic/lead.ts";
import * as readingModule from "../../../actors/dynamo/atomic/reading.ts";
import * as objectModule from "../../../actors/dynamo/object/object.ts";
import { chooseWinner, NO_TERM, type WriteTime } from "../../../actors/dynamo/object/winner.ts";
import { Refill } from "../../../actors/repair/refiller.ts";
import { CommitGroups } from "../../../actors/replica_store/commit_groups.ts";
import { Terms } from "../../../actors/replica_store/terms.ts";
import { SIMULATED_PATH } from "../../../net/cluster/machine.ts";
import { storeDirectory } from "../../../storage/engine/engines.ts";
import { substitute, substituteIn, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { type Bug, TWO_OF_THREE } from "./bug.ts";
import type { Race } from "./race.ts";
import { substituteCreate } from "./versions.ts";

/** Races of clients, without faults. */
const RACING: Bug["plan"] = { kind: "atomic", faults: [], forMs: 15_000, quorum: TWO_OF_THREE };

/** Bugs in atomic changes that histories catch. */
export const ATOMIC_BUGS: readonly Bug[] = [
  {
    name: "a compare-and-set does not compare",
    breaks: "it overwrites a value that its caller never saw",
    plan: RACING,
    plant: () => substitute(batchModule, () => ({ hasSeenAll: () => true })),
  },
  {
    name: "an append replaces all siblings, not only the winner",
    breaks: "the values of concurrent puts are lost",
    plan: RACING,
    plant: () => substitute(draftModule, () => ({ chooseReplaced: ({ read }) => read?.siblings ?? [] })),
  },
];

const STORE = storeDirectory(SIMULATED_PATH, "memory");

/** A known mistake, and the race in which it shows. */
export interface RaceBug {
  /** What the cluster does wrong. */
  readonly name: string;
  /** The script. Several bugs may share one. */
  readonly race: (race: Race) => Promise<void>;
  /** Plants the bug. */
  plant(): void;
}

/** A's change reaches the others after B has taken the term and has made a change of its own. */
async function overtaken(race: Race): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.call("A", "APPEND");
  race.limit("B", "BC");
  await race.call("B", "APPEND");
}

/** B's term reaches C, but B reads A. Then C's earlier change reaches A, which still holds C's term. */
async function readsBesideItsTerm(race: Race): Promise<void> {
  race.limit("C", { changes: "C" });
  await race.call("C", "APPEND");
  race.limit("B", { terms: "BC", reads: "AB", changes: "BC" });
  await race.call("B", "APPEND");
  await race.open("C", { changes: "AC" });
}

/** A's change reaches a majority, and is read there. But B already has a change of a later term, which will win. */
async function doomedAtMajority(race: Race): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.call("A", "APPEND");
  race.limit("B", { terms: "BC", reads: "BC", changes: "B" });
  await race.call("B", "APPEND");
  await race.open("A", { changes: "AC" });
  race.limit("C", "AC");
  await race.call("C", "GET");
}

/** Only A has the value of a SET. One read asks A, and the next one does not. */
async function setAtMinority(race: Race): Promise<void> {
  race.limit("A", { sets: "A" });
  await race.call("A", "SET");
  race.limit("B", "AB");
  await race.call("B", "GET");
  race.limit("C", "BC");
  await race.call("C", "GET");
}

/** A appends to the value of a SET that only A has. Then C appends to the value before it, under a later term. */
async function buildsOnMinority(race: Race): Promise<void> {
  await race.call("A", "SET");
  race.limit("A", { sets: "A", changes: "A" });
  await race.call("A", "SET");
  await race.call("A", "APPEND");
  race.limit("C", "BC");
  await race.call("C", "APPEND");
}

/** A read asks two owners that have not synced a value yet. Then both lose power. */
async function powerCutAfterRead(race: Race): Promise<void> {
  const { cluster, world } = race.stage;
  await race.call("A", "SET");
  const disks = (["A", "B"] as const).map((role) => world.disk(race.machine(role)));
  const synced = disks.map((disk) => disk.snapshot());
  for (const { faults } of disks) Object.assign(faults, { syncMinMs: 5_000, syncMaxMs: 5_000 });
  race.limit("A", { sets: "AB" });
  await race.call("A", "SET");
  race.limit("C", { reads: "AB" });
  await race.call("C", "GET");
  race.limit("C", {});
  for (const role of ["A", "B"] as const) cluster.kill(race.owners[role], { power: true });
  disks.forEach((disk, at) => disk.restore(synced[at]!)); // a power cut may leave a record that was not synced
  await cluster.heal();
}

/** A's change is stuck before it is sent. B makes a change with C, and C loses its disk. Then A's change reaches C. */
async function acknowledgedAfterLoss(race: Race): Promise<void> {
  const { cluster, world, sleep } = race.stage;
  const stall = Promise.withResolvers<void>();
  let isFirst = true;
  substitute(leadModule, ({ commit }) => ({
    *commit(host, draft, round) {
      const stalled = Object.create(host, { create: { value: host.create.bind(host) } });
      stalled.write = function* (...sent: Parameters<typeof host.write>) {
        if (isFirst) isFirst = false, yield stall.promise;
        return yield* host.write(...sent);
      };
      return yield* commit(stalled, draft, round);
    },
  }));
  await race.call("A", "APPEND");
  race.limit("B", "BC");
  await race.call("B", "APPEND");
  let mayRefill = false;
  substituteMethod(Refill.prototype, "run", (run) =>
    async function (this: Refill, losses) {
      if (mayRefill) await run.call(this, losses);
    });
  cluster.kill(race.owners.C);
  const disk = world.disk(race.machine("C"));
  disk.restore(new Map([...disk.snapshot()].filter(([path]) => !path.startsWith(STORE))));
  await cluster.start(race.owners.C);
  await sleep(1_000);
  race.limit("A", { changes: "AC" });
  stall.resolve();
  await sleep(500);
  mayRefill = true;
  await cluster.heal();
}

/** The answers to a read arrive after the old time to live has passed. Meanwhile a client has removed that time. */
async function slowReadOfExtended(race: Race): Promise<void> {
  const { world: { network }, sleep } = race.stage;
  await race.call("A", "SET", 600);
  for (const from of ["B", "C"] as const) network.cut(race.machine(from), race.machine("A"));
  void race.begin("A", "GET");
  await sleep(100);
  await race.call("C", "PERSIST");
  await sleep(650);
  network.heal();
}

/** B builds on A's change, which A has not finished. Then A meets B's term. */
async function builtUpon(race: Race): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.call("A", "APPEND");
  race.limit("B", { reads: "AB" });
  await race.call("B", "APPEND");
}

/** A SET comes between two changes of the same lead. */
async function setBetweenChanges(race: Race): Promise<void> {
  await race.call("A", "DEL");
  await race.call("B", "SET");
  await race.call("A", "DEL");
}

/** A's change is in doubt, and only A has it. It reaches the others, and is read, after A's next read has missed it. */
async function ownChangeMissed(race: Race): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.begin("A", "APPEND");
  const deliver = race.takeStopped();
  race.limit("A", { reads: "BC", changes: "A" });
  await race.call("A", "APPEND");
  deliver();
  race.limit("B", "BC");
  await race.call("B", "GET");
}

/** A change misses a SET that began earlier, and so must come before it. */
async function changeBesideSet(race: Race): Promise<void> {
  await race.call("A", "SET");
  race.limit("B", { sets: "B" });
  await race.call("B", "SET");
  race.limit("A", { reads: "AC" });
  await race.call("A", "APPEND");
}

/** Two SETs get the same write time. A appends to one of them, and its change arrives after a read of the other. */
async function tiedSets(race: Race): Promise<void> {
  race.stage.world.clock(race.machine("A")).skewMs = 60_000;
  // The writer ids decide which SET wins, so both get their turn.
  for (const [first, second] of [["B", "C"], ["C", "B"]] as const) {
    await race.call("A", "SET"); // the next SETs get the millisecond after this one
    race.limit(second, { sets: second });
    await race.call(second, "SET");
    race.limit(first, { reads: `A${first}`, sets: `A${first}` });
    await race.call(first, "SET");
    race.limit("A", { reads: `A${first}`, changes: "A" });
    await race.call("A", "APPEND");
    await race.open(second, "BC");
    await race.call(second, "GET");
    await race.settle();
  }
}

/** A's clock is ahead. C lacks A's value, and replaces it. Then A's unfinished change of that value arrives. */
async function setAfterFastClock(race: Race): Promise<void> {
  race.stage.world.clock(race.machine("A")).skewMs = 60_000;
  race.limit("A", { reads: "AB", sets: "AB", changes: "A" });
  await race.call("A", "SET");
  await race.call("A", "APPEND");
  race.limit("C", "BC");
  await race.call("C", "SET");
}

/** Only A knows that a time to live was removed. The others delete the expired value before A's change arrives. */
async function expiredBesideChange(race: Race): Promise<void> {
  await race.call("A", "SETNX", 700);
  race.limit("A", { changes: "A" });
  await race.call("A", "PERSIST");
  for (const role of ["B", "C"] as const) race.limit(role, "BC");
  await race.stage.sleep(2_500);
}

function countAnyRead(): void {
  substitute(
    readingModule,
    ({ countsForRead }) => ({ countsForRead: (answer) => countsForRead(answer, null) }),
  );
}

/** Lets one file take every reading with equal answers for final. */
function trustEqualAnswers(caller: string): void {
  const { isFinal } = readingModule;
  substituteIn(caller, readingModule, { isFinal: (reading) => isFinal({ ...reading, term: NO_TERM }) });
}

/** Gives each new change another write time than the one that it should inherit. */
function inherit(timeOf: (honest: WriteTime, wallMs: number) => WriteTime): void {
  substitute(draftModule, ({ createChange }) => ({
    createChange(held, draft, dot, wallMs) {
      const created = createChange(held, draft, dot, wallMs);
      if (!created.ok) return created;
      const siblings = created.object.siblings.map((one) =>
        one.dot === dot ? { ...one, inherited: timeOf(one.inherited!, one.wallMs) } : one
      );
      return { ...created, object: { ...created.object, siblings } };
    },
  }));
}

/** Bugs in atomic changes that races catch. */
export const RACE_BUGS: readonly RaceBug[] = [
  {
    name: "a lead keeps its term to itself",
    race: overtaken,
    plant() {
      countAnyRead();
      substitute(leadModule, () => ({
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
    race: overtaken,
    plant: () => substitute(readingModule, () => ({ countsForWrite: ({ ok }) => ok })),
  },
  {
    name: "the lead's read counts replicas that do not hold its term",
    race: readsBesideItsTerm,
    plant: countAnyRead,
  },
  {
    name: "the lead answers from a version of an earlier term, without a rewrite (CASSANDRA-12126)",
    race: doomedAtMajority,
    plant: () => trustEqualAnswers("atomic/lead.ts"),
  },
  {
    name: "a read trusts equal answers although a later term has begun",
    race: doomedAtMajority,
    plant: () => trustEqualAnswers("coordinator/get_operation.ts"),
  },
  {
    name: "a read returns a plain value that only one replica holds",
    race: setAtMinority,
    plant: () =>
      substitute(readingModule, ({ isFinal }) => ({
        isFinal: (reading) => !chooseWinner(reading.object?.siblings ?? [])?.ballot || isFinal(reading),
      })),
  },
  {
    name: "the lead builds on a plain value that only one replica holds",
    race: buildsOnMinority,
    plant: () => substitute(leadModule, () => ({ readBase: (host, term) => host.read(term) })),
  },
  {
    name: "a replica answers an atomic read from a record that is not synced",
    race: powerCutAfterRead,
    plant: () => substituteMethod(CommitGroups.prototype, "afterSync", () => (_, then) => (then(true), true)),
  },
  {
    name: "a replica that has lost its disk acknowledges for a lead before it is refilled",
    race: acknowledgedAfterLoss,
    plant: () => substituteMethod(Terms.prototype, "remembersTerm", () => () => true),
  },
  {
    name: "a read judges expiry when its answers have arrived, not when it began",
    race: slowReadOfExtended,
    plant: () =>
      substituteMethod(
        GetOperation.prototype,
        "onReplicaRead",
        (honest) =>
          function (this: GetOperation, ...answer) {
            honest.apply(Object.assign(this, { begunAt: this.coordinator.nodes.now() }), answer);
          },
      ),
  },
  {
    name: "the lead repeats a change after it has created its version",
    race: builtUpon,
    plant: () =>
      substitute(leadModule, ({ commit }) => ({
        *commit(...given) {
          const result = yield* commit(...given);
          return result.ok ? result : { ...result, definite: true };
        },
      })),
  },
  {
    name: "a change builds on a read that began before the change arrived",
    race: setBetweenChanges,
    plant() {
      let first: leadModule.StepResult<readingModule.MajorityReading> | undefined;
      substitute(leadModule, ({ readBase }) => ({
        *readBase(host, term) {
          return first ??= yield* readBase(host, term);
        },
      }));
    },
  },
  {
    name: "the lead's read leaves out the lead's own store",
    race: ownChangeMissed,
    plant: () => substituteMethod(LeadRead.prototype, "includesSelf", () => () => true),
  },
  {
    name: "a change carries the present time instead of the write time of its value",
    race: changeBesideSet,
    plant: () => inherit(({ dot }, wallMs) => ({ dot, wallMs })),
  },
  {
    name: "a change inherits the millisecond of its value, but not the tie-breaker",
    race: tiedSets,
    plant: () => inherit(({ wallMs }) => ({ wallMs, dot: { writerId: "f".repeat(32), counter: 1 } })),
  },
  {
    name: "the time of a SET is raised only above the local copy",
    race: setAfterFastClock,
    plant() {
      const { createVersion } = objectModule;
      substituteCreate((local, write) => createVersion(local, { ...write, afterMs: write.afterMs && 0 }));
    },
  },
  {
    name: "the tombstone of an expired value does not copy its ballot",
    race: expiredBesideChange,
    plant: () => substitute(objectModule, () => ({ inPlaceOf: (_, tombstone) => tombstone })),
  },
];
