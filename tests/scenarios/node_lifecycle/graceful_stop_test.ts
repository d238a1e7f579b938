/**
 * A node that is stopped gracefully must finish the requests in flight, direct its clients to other nodes, and exit by
 * its deadline, so that a rolling restart fails no call (see `actors/node/drain.ts`).
 * `tests/real_processes/node_lifecycle/rolling_restart_test.ts` tests rolling restarts with real processes.
 */

import { DRAIN_MS, HANG_UP_MS, REDIS_HANG_UP_MS } from "../../../actors/calls/timeouts.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { simulated } from "../../../net/redis/testing/simulated.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, startAlone } from "../helpers/stage.ts";

/** Stops a node, and returns how much simulated time that took. */
async function timeStop(cluster: Cluster, index: number): Promise<number> {
  const { clock } = cluster.simulation!.environment("harness");
  const begunAt = clock.now();
  await cluster.stop(index);
  return clock.now() - begunAt;
}

Deno.test("no call of a distant client fails while five nodes restart in turn", () =>
  onStage({ nodes: 5 }, async ({ cluster, world, sleep }) => {
    Object.assign(world.network.faults, { delayMinMs: 5, delayMaxMs: 30 });
    const client = await cluster.connect();
    let isOver = false;
    const counting = Promise.allSettled(Array.from({ length: 12 }, async (_, key) => {
      for (let next = 1; !isOver; next++) {
        if (key < 8) assertEquals(await client.increment(`k${key}`), next);
        else await client.set(`k${key}`, "v", { ttlMs: 60_000 });
      }
    }));
    for (let index = 0; index < 5; index++) {
      await sleep(1_500);
      await cluster.stop(index);
      await cluster.start(index);
    }
    isOver = true;
    assertEquals(
      (await counting).flatMap((result) => result.status === "rejected" ? `${result.reason}` : []),
      [],
    );
  }));

Deno.test("a call waits for a new connection if the node at the client's only address is stopping", () =>
  onStage({}, async ({ cluster }) => {
    const client = await cluster.connect({ to: [0] });
    const restarted = cluster.stop(0).then(() => cluster.start(0));
    assertEquals(await client.increment("k"), 1);
    await restarted;
  }));

Deno.test("a client prefers other nodes to one that has not heard from its cluster yet", () =>
  onStage({}, async (stage) => {
    await stage.cluster.stop(0);
    await startAlone(stage, 0);
    const client = await stage.cluster.connect();
    const { clock } = stage.world.environment("harness");
    const begunAt = clock.now();
    await Promise.all([..."abcdefgh"].map((key) => client.increment(key)));
    assert(clock.now() - begunAt < 500, `the calls took ${clock.now() - begunAt} ms`);
  }));

Deno.test("a stopping node serves HTTP until three checks have failed that are two seconds apart, as HAProxy's are", () =>
  simulatedHttp({ seed: 1, node: { partitions: 16 } }, async (send, cluster) => {
    await cluster.sleep(5_000);
    for (const index of [0, 1]) assertEquals((await send(index, "GET", "/readyz")).status, 200);
    const stopped = timeStop(cluster, 0);
    for (let check = 0; check < 3; check++) {
      await cluster.sleep(2_100);
      assertEquals((await send(0, "GET", "/readyz")).status, 503);
      for (const headers of [{}, { "if-match": "*" }]) {
        assertEquals((await send(0, "PUT", `/v1/keys/k${check}`, { body: "v", headers })).status, 204);
      }
    }
    assert(await stopped < 8_000);
    await cluster.start(0);
    await cluster.sleep(60_000);
    assert(await timeStop(cluster, 1) < 1_000, "an old question delays no stop");
  }));

Deno.test("idle clients do not delay a stop", () =>
  simulated(1, async (connect, cluster) => {
    await (await cluster.connect({ to: [0] })).set("k", "v");
    await (await connect(0)).ask("PING");
    await cluster.sleep(REDIS_HANG_UP_MS);
    assert(await timeStop(cluster, 0) < 100);
  }));

Deno.test("a stopping node answers the whole pipeline that it has begun, and runs no later command", () =>
  simulated(2, async (connect, cluster) => {
    const client = await connect(0);
    await client.write(encodeUtf8("INCR k\r\nINCR"));
    assertEquals(await client.read(), 1);
    const stopped = cluster.stop(0);
    await cluster.sleep(200);
    await client.write(encodeUtf8(" k\r\n"));
    // A closed socket would answer the first of these commands with a reset, and the second write would fail.
    for (let late = 0; late < 2; late++) {
      await cluster.sleep(200);
      await client.write(encodeUtf8("INCR k\r\n"));
    }
    assertEquals(await client.read(), 2);
    await assertRejects(() => client.read(), Error, "closed");
    await stopped;
    assertEquals(await (await connect(1)).ask("GET k"), "2");
  }));

for (const isCluster of [false, true]) {
  const kind = isCluster ? "Cluster" : "Sentinel";
  Deno.test(`a transaction ends at a stopping node, and meanwhile no node sends ${kind} clients there`, () =>
    simulated(3, async (connect, cluster) => {
      await cluster.sleep(5_000);
      const clients = await Promise.all([0, 1, 2].map(connect));
      const ids = clients.map((_, index) => cluster.node(index).id);
      const askAll = async (command: string) =>
        (await Promise.all(clients.map((client) => client.ask(command)))).map(String);
      const question = isCluster ? "CLUSTER SLOTS" : "SENTINEL MASTERS";
      const [watching, before] = [await askAll("WATCH k"), await askAll(question)];
      const master = ids.findIndex((id, at) =>
        watching[at] === "OK" && before.every((line) => line.includes(id))
      );
      const stopped = cluster.stop(master);
      await cluster.sleep(200);
      assertEquals((await askAll(question)).filter((line) => line.includes(ids[master]!)), []);
      assertEquals(await clients[master]!.pipeline(["MULTI", "INCR k", "EXEC"]), ["OK", "QUEUED", [1]]);
      await stopped;
    }, { cluster: isCluster }));
}

Deno.test("a returning node names a master to Sentinel clients only when it has heard from its cluster", () =>
  simulated(4, async (connect, cluster) => {
    await cluster.stop(0);
    cluster.simulation!.network.partition([nodeName(0)], [nodeName(1), nodeName(2)]);
    await cluster.start(0);
    const client = await connect(0);
    const findMaster = () => client.ask("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
    assertEquals(await findMaster(), null);
    cluster.simulation!.heal();
    while (await findMaster() === null) await cluster.sleep(1);
    assertEquals(await client.ask("SET k v EX 60"), "OK");
  }));

Deno.test("a stopping node waits until a slow peer has read its last messages", () =>
  simulated(5, async (connect, cluster) => {
    const { network } = cluster.simulation!;
    const client = await connect(0);
    await client.ask("MULTI"); // holds the stop back until the leadership transfer is over
    let hasStopped = false;
    const stopped = cluster.stop(0).then(() => hasStopped = true);
    await cluster.sleep(200);
    network.cut(nodeName(0), nodeName(2));
    client.close();
    await cluster.sleep(HANG_UP_MS / 2);
    assert(!hasStopped);
    network.reconnect(nodeName(0), nodeName(2));
    await cluster.sleep(100);
    assert(hasStopped);
    await stopped;
  }));

Deno.test("a client that never hangs up and a member that hangs delay a stop only until its deadline", () =>
  simulated(6, async (connect, cluster) => {
    const client = await connect(0);
    await client.ask("MULTI");
    const sending = assertRejects(async () => {
      for (;; await cluster.sleep(100)) await client.write(encodeUtf8("PING\r\n"));
    });
    cluster.simulation!.network.partition([nodeName(0)], [nodeName(1)]);
    assert(await timeStop(cluster, 0) < DRAIN_MS + 100);
    await sending;
  }));

Deno.test("a Redis client that is busy for three seconds still gets its last reply from a stopping node", () =>
  simulated(5, async (connect, cluster) => {
    const client = await connect(0);
    await client.write(encodeUtf8("INCR k\r\n"));
    await cluster.sleep(100);
    const stopped = cluster.stop(0);
    await cluster.sleep(3_000);
    for (let late = 0; late < 2; late++) {
      await client.write(encodeUtf8("PING\r\n"));
      await cluster.sleep(100);
    }
    assertEquals(await client.read(), 1);
    await stopped;
  }));

Deno.test("the stop of another node does not hold publishers up", () =>
  simulated(6, async (connect, cluster) => {
    const client = await connect(0);
    const simulation = cluster.simulation!;
    await (await connect(1)).ask("SUBSCRIBE c");
    await client.ask("PUBLISH c x");
    const stopped = cluster.stop(1);
    for (const endAt = simulation.now() + 500; simulation.now() < endAt;) {
      const begunAt = simulation.now();
      await client.pipeline(["PUBLISH c x", "PUBSUB NUMSUB c"]);
      assert(simulation.now() - begunAt < 200, `a publisher waited for ${simulation.now() - begunAt} ms`);
    }
    await stopped;
  }));
