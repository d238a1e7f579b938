/**
 * Tests atomic changes while the leader's actors crash, and while disks are full. No increment may count twice and no
 * call may hang, and another owner must take over from a leader that has no disk space.
 */

import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { LeaderRouter } from "../../../actors/coordinator/atomic/leader_router.ts";
import type { ActorName } from "../../../actors/messages/directory.ts";
import type { Client } from "../../../net/client/client.ts";
import { failureOf, nodeName, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";
import { Counting, hasFailed, keysOf, maxTerms, onAtomicStage, redisAt } from "../helpers/counter_clients.ts";

const KIB = 1024;
const RESERVED = { storage: { reserveBytes: 1024 * KIB } } as const;

/** Crashes an actor of the leader, or of another owner, at many points of a change. */
function crashAgainAndAgain(actor: ActorName): Promise<void> {
  return onAtomicStage({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const client = await cluster.connect();
    const [leader, second] = await replicasOf(client, "k0") as [number, number];
    for (const index of others(3)) {
      Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: 2, syncMaxMs: 3 });
    }
    const counting = new Counting(stage, keysOf(2), 2);
    for (let round = 0; round < 12; round++) {
      await counting.startAt(others(3));
      await sleep(20 + round / 2);
      cluster.node(round % 4 === 3 ? second : leader).crash(actor);
      await sleep(40);
      await counting.stop();
      await sleep(5_000); // so that the supervisor does not give up
    }
    const longestMs = Math.max(...counting.counts.map(({ begunMs, endedMs }) => endedMs - begunMs));
    assert(counting.counts.some(hasFailed) || maxTerms(stage.terms) > 1, "no crash has hit the leader");
    // The crashed leader may have passed a change on. So the failure waits for the lease, which for Redis is the
    // deadline.
    assert(longestMs < (actor === "coordinator" ? 5_100 : 2_500), `a call has taken ${longestMs} ms`);
    await counting.startAt(others(3));
    await counting.assertSucceeds(100);
    await counting.assertCounted(client);
  });
}

for (const actor of ["coordinator", "replica_store"] as const) {
  Deno.test(`if the actor ${actor} crashes in the middle of changes, numbers stay unique, and no call hangs`, () =>
    crashAgainAndAgain(actor));
}

/** Crashes the leader while all owners sync a forwarded increment. */
function crashDuringSync(): Promise<void> {
  return onAtomicStage({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const client = await cluster.connect();
    const [leader, second] = await replicasOf(client, "k") as [number, number];
    const redis = await redisAt(stage, second);
    await redis.ask("INCR k");
    await sleep(100);
    for (const index of others(3)) {
      Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: 100, syncMaxMs: 100 });
    }
    const incremented = redis.ask("INCR k");
    await sleep(50);
    cluster.node(leader).crash("coordinator");
    await incremented;
    assertEquals(await textsOf(client, "k"), ["2"], "the increment did not count once");
  });
}

Deno.test("planted bug: a change in doubt goes on to the next owner, and counts twice", async () => {
  await crashDuringSync();
  substituteMethod(
    LeaderRouter.prototype,
    "deliver",
    (original) =>
      function* (this: LeaderRouter, node, change) {
        const outcome = yield* original.call(this, node, change);
        return outcome.ok ? outcome : { ...outcome, definite: true, declined: "unable" };
      },
  );
  await assertRejects(crashDuringSync, Error, "did not count once");
});

/** Limits the disk of a node to its present contents and `leftBytes` more. */
function fill({ world }: Stage, index: number, leftBytes = 0): void {
  const disk = world.disk(nodeName(index));
  disk.faults.capacityBytes = disk.usedBytes + leftBytes;
}

async function textsOf(client: Client, key: string): Promise<string[]> {
  return (await client.get(key, { linearizable: true })).texts();
}

for (const leftBytes of [0, 100 * KIB]) {
  Deno.test(`if the leader's disk has ${leftBytes} bytes left, the next owner leads until there is space again`, () =>
    onAtomicStage({ nodes: 3, node: RESERVED }, async (stage) => {
      const { cluster, world, sleep, terms } = stage;
      await sleep(500); // until the space is reserved
      const [client, redis] = [await cluster.connect(), await redisAt(stage, 0)];
      const leader = (await replicasOf(client, "k"))[0]!;
      await client.increment("k");
      fill(stage, leader, leftBytes);
      // Small values and deletes still fit, and must not bring the term back to the full disk.
      for (let round = 0; round < 8; round++) {
        assertEquals(await redis.ask(`SETRANGE k ${200 * KIB} x`), 200 * KIB + 1);
        assertEquals(await redis.pipeline(["DEL k", "INCR k", "INCR k", "GET k"]), [1, 1, 2, "2"]);
        await sleep(200);
      }
      assertEquals(terms.length, 2);
      world.disk(nodeName(leader)).faults.capacityBytes = Infinity;
      await sleep(70_000);
      assertEquals(await client.increment("k"), 3);
      assertEquals(terms.slice(2).map(({ node }) => node), [cluster.node(leader).id]);
    }));
}

for (const isLeaderLost of [false, true]) {
  Deno.test(`if all disks are full${isLeaderLost ? " and a node is down" : ""}, atomic reads and deletes work`, () =>
    onAtomicStage({ nodes: 3, node: RESERVED }, async (stage) => {
      const { cluster, world, sleep, terms, until } = stage;
      await sleep(500);
      const keys = keysOf(16);
      const [client, redis] = [await cluster.connect({ to: [0] }), await redisAt(stage, 1)];
      for (const key of keys) await client.increment(key);
      await sleep(100);
      for (const index of others(3)) fill(stage, index);
      if (isLeaderLost) cluster.kill(2);
      await sleep(100);
      const termsBefore = terms.length;
      for (const [n, key] of keys.entries()) {
        const { definite, message } = await failureOf(client.increment(key));
        assert(definite, message);
        assertMatch(message, /full/);
        assertEquals([await textsOf(client, key), await redis.ask(`GET ${key}`)], [["1"], "1"]);
        assertEquals(await redis.ask(`SET ${key} other NX`), null);
        const { context } = await client.get(key, { linearizable: true });
        if (n % 2) assertEquals(await redis.ask(`DEL ${key}`), 1);
        else assert((await client.compareAndSet(key, null, { context })).isWritten);
        assertEquals(await textsOf(client, key), []);
      }
      assertEquals(maxTerms(terms.slice(termsBefore)), isLeaderLost ? 1 : 0);
      for (const index of others(3)) world.disk(nodeName(index)).faults.capacityBytes = Infinity;
      for (const index of others(isLeaderLost ? 2 : 3)) {
        await until(async () => !(await statusOf(stage, index)).state.startsWith("full"));
      }
      for (const key of keys) assertEquals(await client.increment(key), 1);
    }));
}
