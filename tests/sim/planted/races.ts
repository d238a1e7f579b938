/**
 * The scripts of the races (`race.ts`) in which the bugs of `atomic.ts` show. A, B and C own the key.
 *
 * @module
 */

import { Messenger } from "../../../actors/coordinator/common/messenger.ts";
import * as operation from "../../../actors/coordinator/common/operation.ts";
import * as leaderModule from "../../../actors/dynamo/atomic/leader.ts";
import { ClusterClock } from "../../../actors/dynamo/gossip/cluster_clock.ts";
import { Backfill } from "../../../actors/repair/backfill.ts";
import { Partitions } from "../../../actors/replica_store/partitions.ts";
import { SIMULATED_PATH } from "../../../net/test_cluster/machine.ts";
import { storeDirectory } from "../../../storage/engine/engines.ts";
import { substitute, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { Race } from "./race.ts";

/** A's change reaches the others after B has taken the term and has made a change of its own. */
export async function overtaken(race: Race): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.call("A", "APPEND");
  race.limit("B", "BC");
  await race.call("B", "APPEND");
}

/** B's term reaches C, but B reads A. Then C's earlier change reaches A, which still holds C's term. */
export async function readsBesideItsTerm(race: Race): Promise<void> {
  race.limit("C", { changes: "C" });
  await race.call("C", "APPEND");
  race.limit("B", { terms: "BC", reads: "AB", changes: "BC" });
  await race.call("B", "APPEND");
  await race.open("C", { changes: "AC" });
}

/** A's change reaches C late, and so a majority. But B already has a change of a later term, which will win. */
async function doom(race: Race): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.call("A", "APPEND");
  race.limit("B", { terms: "BC", reads: "BC", changes: "B" });
  await race.call("B", "APPEND");
  await race.open("A", { changes: "AC" });
}

/** See {@link doom}. The change is read at that majority. */
export async function doomedAtMajority(race: Race): Promise<void> {
  await doom(race);
  race.limit("C", "AC");
  await race.call("C", "GET");
}

/** See {@link doom}. A read asks that majority, and then B, whose copy is timely. The next read begins at B. */
export async function doomedBesideRival(race: Race): Promise<void> {
  await doom(race);
  const order = (["C", "A", "B"] as const).map((role) => race.stage.cluster.node(race.owners[role]).id);
  substituteMethod(
    Messenger.prototype,
    "nextReadOrder",
    (nextReadOrder) =>
      function (this: Messenger, preferenceList) {
        return this.self === order[0] ? order : nextReadOrder.call(this, preferenceList);
      },
  );
  await race.call("C", "GET");
  await race.open("B");
  await race.call("B", "GET");
}

/** Only A has the value of a set. One read asks A, and the next one does not. */
export async function setAtMinority(race: Race): Promise<void> {
  race.limit("A", { sets: "A" });
  await race.set("A");
  race.limit("B", "AB");
  await race.call("B", "GET");
  race.limit("C", "BC");
  await race.call("C", "GET");
}

/** A appends to the value of a set that only A has. Then C appends to the value before it, under a later term. */
export async function buildsOnMinority(race: Race): Promise<void> {
  await race.set("A");
  race.limit("A", { sets: "A", changes: "A" });
  await race.set("A");
  await race.call("A", "APPEND");
  race.limit("C", "BC");
  await race.call("C", "APPEND");
}

/** A read asks two owners that have not synced a value yet. Then both lose power. */
export async function powerCutAfterRead(race: Race): Promise<void> {
  const { cluster, world } = race.stage;
  await race.call("A", "SET");
  const disks = (["A", "B"] as const).map((role) => world.disk(race.nodeName(role)));
  const synced = disks.map((disk) => disk.snapshot());
  for (const { faults } of disks) Object.assign(faults, { syncMinMs: 5_000, syncMaxMs: 5_000 });
  race.limit("A", { changes: "AB" });
  await race.call("A", "SET");
  race.limit("C", { reads: "AB" });
  await race.call("C", "GET");
  race.limit("C", {});
  for (const role of ["A", "B"] as const) cluster.kill(race.owners[role], { power: true });
  disks.forEach((disk, at) => disk.restore(synced[at]!)); // a power cut may leave a record that was not synced
  await cluster.heal();
}

/** A's change is stuck before it is sent. B makes a change with C, and C loses its disk. Then A's change reaches C. */
async function loseDisk(race: Race, isBackfilled: boolean): Promise<void> {
  const { cluster, world, sleep } = race.stage;
  let isStalled = true;
  let isFirst = true;
  substitute(leaderModule, ({ commit }) => ({
    *commit(host, ...given) {
      const stalled = Object.create(host, { create: { value: host.create.bind(host) } });
      stalled.write = function* (...sent: Parameters<typeof host.write>) {
        if (isFirst) isFirst = false, yield* operation.until(() => !isStalled, Infinity);
        return yield* host.write(...sent);
      };
      return yield* commit(stalled, ...given);
    },
  }));
  await race.call("A", "APPEND");
  race.limit("B", "BC");
  await race.call("B", "APPEND");
  let mayBackfill = isBackfilled;
  substituteMethod(Backfill.prototype, "run", (run) =>
    async function (this: Backfill, losses) {
      if (mayBackfill) await run.call(this, losses);
    });
  cluster.kill(race.owners.C);
  const disk = world.disk(race.nodeName("C"));
  const store = storeDirectory(SIMULATED_PATH, "lsm");
  disk.restore(new Map([...disk.snapshot()].filter(([path]) => !path.startsWith(store))));
  await cluster.start(race.owners.C);
  await sleep(2_500);
  race.limit("A", { changes: "AC" });
  isStalled = false;
  await sleep(500);
  mayBackfill = true;
  await cluster.heal();
}

/** See {@link loseDisk}. C is still empty when the change arrives. */
export const reachesEmptyDisk = (race: Race) => loseDisk(race, false);

/** See {@link loseDisk}. C has been backfilled when the change arrives. */
export const reachesBackfilledDisk = (race: Race) => loseDisk(race, true);

/** D takes the place of C. `meanwhile` runs when D has its copy, while A, B and C still serve the reads. */
async function move({ stage, owners }: Race, meanwhile: () => Promise<void>): Promise<void> {
  const { cluster, sleep, until } = stage;
  let isHeld = true;
  substituteMethod(Partitions.prototype, "progress", (progress) =>
    function (this: Partitions) {
      return { ...progress.call(this), ...(isHeld && { ready: [] }) };
    });
  await cluster.start(3);
  await using client = await cluster.connect({ to: [3] });
  await client.admin("replace", { known: cluster.node(owners.A).address, old: cluster.node(owners.C).id });
  await sleep(3_000);
  await meanwhile();
  isHeld = false;
  await until(() => cluster.nodes.length === 3); // C has left
}

/** During a move, only B and C get a value, and it is read there. Afterwards A and D are a majority. */
export async function readAtOldOwners(race: Race): Promise<void> {
  await move(race, async () => {
    race.limit("B", "BC");
    await race.set("B");
    await race.call("B", "GET");
  });
  race.limit("A", "AD");
  await race.call("A", "GET");
}

/** During a move, only B and C get B's term. Afterwards A and D, which hold A's term, are a majority. */
export async function termAtOldOwners(race: Race): Promise<void> {
  await race.call("A", "APPEND");
  await move(race, async () => {
    race.limit("B", { terms: "BC", reads: "BC", changes: "B" });
    await race.call("B", "APPEND");
  });
  race.limit("A", "AD");
  await race.call("A", "APPEND");
}

/** B builds on A's change, which A has not finished. Then A meets B's term. */
export async function builtUpon(race: Race): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.call("A", "APPEND");
  race.limit("B", { reads: "AB" });
  await race.call("B", "APPEND");
}

/** A set comes between two changes of the same leader. */
export async function setBetweenChanges(race: Race): Promise<void> {
  await race.call("A", "DEL");
  await race.set("B");
  await race.call("A", "DEL");
}

/** A's change is in doubt, and only A has it. It reaches the others, and is read, after A's next read has missed it. */
export async function ownChangeMissed(race: Race): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.begin("A", "APPEND");
  const deliver = race.takeStopped();
  race.limit("A", { reads: "BC", changes: "A" });
  await race.call("A", "APPEND");
  deliver();
  race.limit("B", "BC");
  await race.call("B", "GET");
}

/** A change misses a set that began earlier, and so must come before it. */
export async function changeBesideSet(race: Race): Promise<void> {
  await race.set("A");
  race.limit("B", { sets: "B" });
  await race.set("B");
  race.limit("A", { reads: "AC" });
  await race.call("A", "APPEND");
}

/** A's estimate of the cluster's time is a minute ahead. */
function putClockAhead({ stage, owners }: Race): void {
  const { id } = stage.cluster.node(owners.A);
  substituteMethod(
    ClusterClock.prototype,
    "wallMs",
    (original) =>
      function (this: ClusterClock, ownMs, nowMs) {
        return this.self === id ? ownMs + 60_000 : original.call(this, ownMs, nowMs);
      },
  );
}

/** Two sets get the same write time. A appends to one of them, and its change arrives after a read of the other. */
export async function tiedSets(race: Race): Promise<void> {
  putClockAhead(race);
  // The writer ids decide which set wins, so both orders are tried.
  for (const [first, second] of [["B", "C"], ["C", "B"]] as const) {
    await race.set("A"); // the next sets get the millisecond after this one
    race.limit(second, { sets: second });
    await race.set(second);
    race.limit(first, { reads: `A${first}`, sets: `A${first}` });
    await race.set(first);
    race.limit("A", { reads: `A${first}`, changes: "A" });
    await race.call("A", "APPEND");
    await race.open(second, "BC");
    await race.call(second, "GET");
    await race.settle();
  }
}

/** A's clock is ahead. C lacks A's value, and replaces it. Then A's unfinished change of that value arrives. */
export async function setAfterFastClock(race: Race): Promise<void> {
  putClockAhead(race);
  race.limit("A", { reads: "AB", sets: "AB", changes: "A" });
  await race.set("A");
  await race.call("A", "APPEND");
  race.limit("C", "BC");
  await race.set("C");
}
