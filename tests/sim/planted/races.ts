/**
 * The scripts of the races that expose the bugs in `atomic.ts`. A, B and C are the three nodes that own the key, and
 * each of them believes that it is the leader. `race.ts` runs the scripts.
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

/** Node A's append reaches the other owners only after node B has started a later term and appended too. */
export async function overtaken(race: Race): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.call("A", "APPEND");
  race.limit("B", "BC");
  await race.call("B", "APPEND");
}

/**
 * Node B announces its term to B and C, but reads from A and B, although node A does not know that term. Then an
 * earlier append by node C reaches A, which still considers C the leader.
 */
export async function readsBesideItsTerm(race: Race): Promise<void> {
  race.limit("C", { changes: "C" });
  await race.call("C", "APPEND");
  race.limit("B", { terms: "BC", reads: "AB", changes: "BC" });
  await race.call("B", "APPEND");
  await race.open("C", { changes: "AC" });
}

/**
 * Creates an append that a majority stores, but that will still be discarded. At first only node A stores its own
 * append. Node B misses it, and appends under a later term, on B alone. Only then does A's append reach node C. Now A
 * and C hold A's append, but B's append will win because of its later term.
 */
async function doom(race: Race): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.call("A", "APPEND");
  race.limit("B", { terms: "BC", reads: "BC", changes: "B" });
  await race.call("B", "APPEND");
  await race.open("A", { changes: "AC" });
}

/** After {@link doom}, a read asks only nodes A and C. Both hold A's append, which B's append will later replace. */
export async function doomedAtMajority(race: Race): Promise<void> {
  await doom(race);
  race.limit("C", "AC");
  await race.call("C", "GET");
}

/**
 * After {@link doom}, a read asks nodes C and A, which hold the append that will be discarded, and then node B, which
 * holds the winning append. Only C has marked its copy as having arrived after a later term. Then B replicates its
 * append, and a second read goes through B.
 */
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

/** A plain `set` reaches only node A. The first read includes A in its quorum, and the second read does not. */
export async function setAtMinority(race: Race): Promise<void> {
  race.limit("A", { sets: "A" });
  await race.set("A");
  race.limit("B", "AB");
  await race.call("B", "GET");
  race.limit("C", "BC");
  await race.call("C", "GET");
}

/**
 * Node A appends to a value that a plain `set` has stored only on A. Node C misses both writes, and appends to the
 * previous value under a later term.
 */
export async function buildsOnMinority(race: Race): Promise<void> {
  await race.set("A");
  race.limit("A", { sets: "A", changes: "A" });
  await race.set("A");
  await race.call("A", "APPEND");
  race.limit("C", "BC");
  await race.call("C", "APPEND");
}

/** A read asks nodes A and B, which have received a new value but not yet synced it to disk. Then both lose power. */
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
  disks.forEach((disk, at) => disk.restore(synced[at]!)); // unsynced data could survive by chance
  await cluster.heal();
}

/**
 * Node A's append is held up before it is sent. Meanwhile node B appends under a later term, with B and C as its
 * majority. Node C then loses its disk, and with it B's term. Finally, A's append reaches C.
 */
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

/** The race of {@link loseDisk}, in which node C is still empty when node A's delayed append arrives. */
export const reachesEmptyDisk = (race: Race) => loseDisk(race, false);

/** The race of {@link loseDisk}, in which node C has refetched its data before node A's delayed append arrives. */
export const reachesBackfilledDisk = (race: Race) => loseDisk(race, true);

/**
 * Replaces node C with a new node D, and pauses the partition move halfway to run `meanwhile`. At that point D has
 * copied the data, but the old owners A, B and C still serve the reads.
 */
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
  await until(() => cluster.nodes.length === 3); // wait until node C has left the cluster
}

/**
 * While node D is replacing node C, a value is written to and read from B and C only. After the move, a read asks A and
 * D, which are a majority of the new owners but did not receive that write.
 */
export async function readAtOldOwners(race: Race): Promise<void> {
  await move(race, async () => {
    race.limit("B", "BC");
    await race.set("B");
    await race.call("B", "GET");
  });
  race.limit("A", "AD");
  await race.call("A", "GET");
}

/**
 * While node D is replacing node C, node B announces a new term to B and C only. After the move, node A appends under
 * its older term with A and D, which are a majority of the new owners and have not heard of B's term.
 */
export async function termAtOldOwners(race: Race): Promise<void> {
  await race.call("A", "APPEND");
  await move(race, async () => {
    race.limit("B", { terms: "BC", reads: "BC", changes: "B" });
    await race.call("B", "APPEND");
  });
  race.limit("A", "AD");
  await race.call("A", "APPEND");
}

/**
 * Node B reads node A's unfinished append, and appends to its result. Node A then learns of B's later term. If A
 * retried its append now, the append would take effect twice.
 */
export async function builtUpon(race: Race): Promise<void> {
  race.limit("A", { changes: "A" });
  await race.call("A", "APPEND");
  race.limit("B", { reads: "AB" });
  await race.call("B", "APPEND");
}

/** Node A deletes the key twice, and between the two deletes node B writes it with a plain `set`. */
export async function setBetweenChanges(race: Race): Promise<void> {
  await race.call("A", "DEL");
  await race.set("B");
  await race.call("A", "DEL");
}

/**
 * Node A's first append times out, and is stored only on A. A's second append reads only from nodes B and C, which lack
 * the first. Then the first append reaches B and C after all, and a client reads it there.
 */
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

/**
 * Node A's append misses a plain `set` that began earlier, but has reached only node B. The append builds on the old
 * value, so it must be ordered before that `set`.
 */
export async function changeBesideSet(race: Race): Promise<void> {
  await race.set("A");
  race.limit("B", { sets: "B" });
  await race.set("B");
  race.limit("A", { reads: "AC" });
  await race.call("A", "APPEND");
}

/** Puts node A's estimate of the cluster's time one minute ahead. */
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

/**
 * Two plain `set`s get the same timestamp. Node A appends to the value of one `set`, but its append reaches the other
 * owners only after a read has seen the value of the other `set`.
 */
export async function tiedSets(race: Race): Promise<void> {
  putClockAhead(race);
  // Writer ids break the tie between the two `set`s, and either node may have the higher id, so try both orders.
  for (const [first, second] of [["B", "C"], ["C", "B"]] as const) {
    await race.set("A"); // A's clock is ahead, so both `set`s below get this timestamp plus 1 ms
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

/**
 * Node A, whose clock is a minute ahead, sets a value and starts to append to it. Node C, which has no copy of that
 * value, overwrites it with a plain `set`. Only then does A's append reach the other owners.
 */
export async function setAfterFastClock(race: Race): Promise<void> {
  putClockAhead(race);
  race.limit("A", { reads: "AB", sets: "AB", changes: "A" });
  await race.set("A");
  await race.call("A", "APPEND");
  race.limit("C", "BC");
  await race.set("C");
}
