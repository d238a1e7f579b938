/**
 * Tests that health reports name a slow member or a hung disk within 10 s, but not a member that is merely far away.
 * Also tests that key listings are not held up by a hung, slow or distant replica.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { LogLine } from "../../../storage/env/simulated/simulation.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import { type SendToNode, simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { simulated } from "../../../net/redis/testing/simulated.ts";
import { nodeName, onStage } from "../helpers/stage.ts";

const ALL = [0, 1, 2];
const SMALL = { partitions: 16, logLevel: "info" } as const;

function setSyncMs(cluster: Cluster, index: number, syncMs: number): void {
  Object.assign(cluster.simulation!.disk(nodeName(index)).faults, { syncMinMs: syncMs, syncMaxMs: syncMs });
}

/** Puts the third node at a round trip of 140 ms from the others. */
function moveFarAway({ simulation }: Cluster): void {
  for (const near of ["node1", "node2"]) {
    for (const link of [simulation!.network.link(near, "node3"), simulation!.network.link("node3", near)]) {
      Object.assign(link, { delayMinMs: 70, delayMaxMs: 70 });
    }
  }
}

/** Lets the third node pause for `pauseMs` of every `periodMs`. */
async function throttle(cluster: Cluster, forMs: number, pauseMs = 500, periodMs = 600): Promise<void> {
  for (let ms = periodMs; ms <= forMs; ms += periodMs) {
    cluster.simulation!.pauseNode("node3");
    await cluster.sleep(pauseMs);
    cluster.simulation!.resumeNode("node3");
    await cluster.sleep(periodMs - pauseMs);
  }
}

/** Asserts that `health`, `status` and the dashboard of every node report only this problem of the third node. */
async function assertHealth(cluster: Cluster, code: string | null): Promise<void> {
  const expected = code === null ? ["healthy"] : ["degraded", `${code} ${cluster.node(2).address}`];
  for (const index of ALL) {
    await using client = await cluster.connect({ to: [index] });
    const { health } = await client.admin("status", {});
    for (
      const { severity, problems } of [
        health,
        await client.admin("health", {}),
        await client.admin("overview", {}),
      ]
    ) {
      assertEquals([severity, ...problems.map(({ code, member }) => `${code} ${member}`)], expected);
    }
  }
}

function assertAllLogOnce(cluster: Cluster, lines: readonly LogLine[], message: string): void {
  const found = lines.filter((line) => line.message === message).map((
    { node, fields },
  ) => [node, fields.member]);
  assertEquals(found.sort(), ALL.map((index) => [nodeName(index), cluster.node(2).address]));
}

function readiness(send: SendToNode, nodes = ALL): Promise<number[]> {
  return Promise.all(nodes.map(async (index) => (await send(index, "GET", "/readyz")).status));
}

Deno.test("a member that runs for 100 ms of every 600 is named in every health report and log within 10 s, until it recovers", () => {
  const lines: LogLine[] = [];
  return onStage({ nodes: 3, node: SMALL, onLog: (line) => lines.push(line) }, async ({ cluster, sleep }) => {
    await throttle(cluster, 10_000);
    await assertHealth(cluster, "member-slow");
    assertAllLogOnce(cluster, lines, "a member is slow");
    await sleep(16_000);
    await assertHealth(cluster, null);
    assertAllLogOnce(cluster, lines, "a member is no longer slow");
  });
});

for (const [pauseMs, periodMs] of [[900, 2_000], [140, 160]]) {
  Deno.test(`a member that pauses for ${pauseMs} ms of every ${periodMs} is named within 10 s`, () =>
    onStage({ nodes: 3, node: SMALL }, async ({ cluster }) => {
      await throttle(cluster, 10_000, pauseMs, periodMs);
      await assertHealth(cluster, "member-slow");
    }));
}

for (const syncMs of [310, 990]) {
  Deno.test(`an idle member whose syncs take ${syncMs} ms is named within 10 s, whenever that begins`, async () => {
    for (let startMs = 10_000; startMs < 12_000; startMs += 400) {
      const lines: LogLine[] = [];
      await onStage(
        { nodes: 3, node: SMALL, onLog: (line) => lines.push(line) },
        async ({ cluster, sleep }) => {
          await sleep(startMs);
          setSyncMs(cluster, 2, syncMs);
          await sleep(10_000);
          assertAllLogOnce(cluster, lines, "a member is slow");
          await assertHealth(cluster, "disk-slow");
        },
      );
    }
  });
}

for (
  const [engine, sync, writes] of [
    ["lsm", "always", true],
    ["lsm", "always", false],
    ["bitcask", { intervalMs: 100 }, true],
    ["memory", "never", true],
  ] as const
) {
  const setting = `${engine}, sync ${JSON.stringify(sync)}, ${writes ? "with writes" : "idle"}`;
  Deno.test(`a disk that hangs for 150 s is named within 10 s, and its node is not ready (${setting})`, () => {
    const lines: LogLine[] = [];
    const node = { ...SMALL, storage: { engine, sync } };
    return simulatedHttp({ seed: 1, node, onLog: (line) => lines.push(line) }, async (send, cluster) => {
      const client = await cluster.connect({ to: [0] });
      // The collection of this tombstone will make the store wait for the disk.
      await client.set("deleted", "v");
      await client.delete("deleted");
      await cluster.sleep(3_000);
      setSyncMs(cluster, 2, 150_000);
      for (const waitMs of [10_000, 130_000]) {
        if (writes) await client.set("k", "v");
        await cluster.sleep(waitMs);
        await assertHealth(cluster, "disk-slow");
        assertAllLogOnce(cluster, lines, "a member is slow");
        assertEquals(await readiness(send), [200, 200, 503]);
      }
      assertMatch((await send(2, "GET", "/metrics")).text, /^denamo_disk_sync_age_seconds 1[34]\d/m);
      setSyncMs(cluster, 2, 1);
      await cluster.sleep(165_000); // a sync that has begun takes its 150 s
      await assertHealth(cluster, null);
      assertAllLogOnce(cluster, lines, "a member is no longer slow");
      assertEquals(await readiness(send), [200, 200, 200]);
      assertMatch(
        (await send(2, "GET", "/metrics")).text,
        /^denamo_disk_sync_duration_seconds_sum (150|300)\./m,
      );
    });
  });
}

Deno.test("nodes whose disks hang are ready again when the last good member is gone", () =>
  simulatedHttp({ seed: 1, node: SMALL }, async (send, cluster) => {
    for (const index of [1, 2]) setSyncMs(cluster, index, 30_000);
    await cluster.sleep(10_000);
    assertEquals(await readiness(send), [200, 503, 503]);
    cluster.kill(0);
    await cluster.sleep(4_000);
    assertEquals(await readiness(send, [1, 2]), [200, 200]);
    cluster.simulation!.heal();
  }));

Deno.test("a node reports its status while its vote on a ring change waits for a disk that hangs", () =>
  onStage({ nodes: 4 }, async ({ cluster, sleep }) => {
    const [good, hung] = [await cluster.connect({ to: [0] }), await cluster.connect({ to: [2] })];
    setSyncMs(cluster, 2, 30_000);
    const leaving = good.admin("leave", { confirmed: true }).catch(() => {});
    await sleep(10_000);
    const { health } = await hung.admin("status", {});
    assert(health.problems.some(({ code }) => code === "disk-slow"));
    await leaving;
  }));

Deno.test("one long pause of a process during a sync makes neither the member nor its disk slow", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    setSyncMs(cluster, 2, 250);
    await (await cluster.connect({ to: [0] })).set("k", "v");
    world.pauseNode("node3");
    await sleep(1_500);
    world.resumeNode("node3");
    await sleep(3_000);
    await assertHealth(cluster, null);
  }));

Deno.test("a member that is only far away is healthy, and its round trip is a metric", () =>
  simulatedHttp({ seed: 1, node: SMALL }, async (send, cluster) => {
    moveFarAway(cluster);
    await cluster.sleep(20_000);
    await assertHealth(cluster, null);
    assertMatch(
      (await send(0, "GET", "/metrics")).text,
      /^denamo_peer_round_trip_seconds\S+:3003"} 0\.1[34]/m,
    );
  }));

// --- listings ---------------------------------------------------------------------------------------------

/** Asserts that `fault` with the third node delays no listing at the first node by `maxMs`. */
function assertListsWithin(
  kind: "SCAN" | "list",
  maxMs: number,
  fault: (cluster: Cluster) => unknown,
): Promise<void> {
  return simulated(1, async (connect, cluster) => {
    const world = cluster.simulation!;
    const [redis, client] = [await connect(0), await cluster.connect({ to: [0] })];
    const keys = [..."abcdefgh"].map((tag) => `{${tag}}`);
    for (const key of keys) await redis.ask(`SET ${key} v`);
    const scan = async () => (await redis.ask("SCAN 0 COUNT 1000") as string[][])[1]!;
    const ranges = () =>
      Array.fromAsync(
        keys,
        async (prefix) => (await Array.fromAsync(client.list({ prefix })))[0]!.key,
      );
    const timeListing = async () => {
      const begunAt = world.now();
      assertEquals((await (kind === "SCAN" ? scan() : ranges())).sort(), keys);
      return world.now() - begunAt;
    };
    await cluster.sleep(3_000);
    const usualMs = await timeListing();
    await fault(cluster);
    const delayMs = await timeListing() - usualMs;
    assert(delayMs < maxMs, `the listing took ${delayMs} ms longer`);
    world.heal();
  });
}

for (const kind of ["SCAN", "list"] as const) {
  Deno.test(`${kind} waits for a hung node only about as long as a get does`, () =>
    assertListsWithin(kind, 60, (cluster) => cluster.simulation!.pauseNode("node3")));

  Deno.test(`${kind} waits neither for a far replica nor for a slow one`, async () => {
    await assertListsWithin(kind, 10, async (cluster) => {
      moveFarAway(cluster);
      await cluster.sleep(5_000);
    });
    await assertListsWithin(kind, 10, async (cluster) => {
      await throttle(cluster, 5_000);
      cluster.simulation!.pauseNode("node3");
    });
  });
}

Deno.test("SCRIPT LOAD does not wait for a member that is known to hang", () =>
  simulated(1, async (connect, cluster) => {
    const [world, redis] = [cluster.simulation!, await connect(0)];
    world.pauseNode("node3");
    await cluster.sleep(3_500);
    const begunAt = world.now();
    assertMatch(await redis.ask("SCRIPT LOAD return") as string, /^\w{40}$/);
    assert(world.now() - begunAt < 10);
    world.heal();
  }));
