/**
 * Tests that expiry and tombstone collection keep up with the load without holding up clients, and that `status`
 * reports a backlog when they fall behind.
 */

import { Remover } from "../../../actors/replica_store/remover.ts";
import type { Client } from "../../../net/client/client.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { answerOf, nodeName, onStage, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";

const MIB = 1024 * 1024;
const node = { storage: { engine: "lsm" } } as const;
const SOON = { gcEveryMs: 500, gcWaitMs: 2_000 };

let serial = 0;

/** Writes new keys of one tag, which expire. */
async function writeSessions(client: Client, count: number, ttlMs = 1_000): Promise<void> {
  await Promise.all(Array.from({ length: 100 }, async () => {
    while (count-- > 0) await client.set(`{sessions}${serial++}`, "v", { ttlMs });
  }));
}

async function tombstonesOf(stage: Stage, index = 0) {
  return (await statusOf(stage, index)).store.tombstones;
}

async function problemsOf(stage: Stage, index = 0): Promise<Map<string, string>> {
  const { problems } = (await statusOf(stage, index)).health;
  return new Map(
    problems.filter(({ code }) => code !== "under-replicated").map(({ code, message }) => [code, message]),
  );
}

Deno.test("20,000 tombstones of one tag make no partition oversized, and are gone after one round", () =>
  onStage({ nodes: 1, node }, async (stage) => {
    await writeSessions(await stage.cluster.connect(), 20_000);
    await stage.until(async () => (await tombstonesOf(stage)).known === 20_000);
    const problems = await problemsOf(stage);
    await stage.sleep(300_000);
    assertEquals([await tombstonesOf(stage), [...problems]], [{ known: 0, collected: 20_000 }, []]);
  }));

Deno.test("reads do not wait for the syncs of tombstone collection", () =>
  onStage({ nodes: 3, node, internals: { tuning: SOON } }, async (stage) => {
    const { clock } = stage.world.environment("harness");
    const client = await stage.cluster.connect();
    await client.set("read", "v", { w: 3 });
    for (const index of [0, 1, 2]) {
      Object.assign(stage.world.disk(nodeName(index)).faults, { syncMinMs: 30, syncMaxMs: 30 });
    }
    const deletes = [];
    let maxMs = 0;
    for (let n = 0; n < 800; n++) {
      deletes.push(client.delete(`k${n}`));
      const startMs = clock.now();
      await client.get("read");
      if (n > 100) maxMs = Math.max(maxMs, clock.now() - startMs);
      await stage.sleep(10);
    }
    await Promise.all(deletes);
    assert((await tombstonesOf(stage)).collected > 0);
    assert(maxMs < 10, `a read took ${maxMs} ms`);
  }));

testWithSubstitutes(
  "writes wait for few removals of tombstones at a time, and collection still keeps up",
  () =>
    onStage({
      nodes: 3,
      node: { storage: { engine: "memory" } },
      internals: { tuning: { ...SOON, gcEveryMs: 8_000 } },
    }, async (stage) => {
      const { world, cluster, sleep } = stage;
      const [client, keys] = [await cluster.connect(), 8_000];
      for (let from = 0; from < keys; from += 100) {
        await Promise.all(others(100).map((n) => client.delete(`k${from + n}`)));
      }
      let [copies, begunMs, maxMs] = [0, Infinity, 0];
      substituteMethod(Remover.prototype, "remove", (original) =>
        function (this: Remover, removal) {
          begunMs = Math.min(begunMs, world.now());
          copies += removal.keys.length;
          world.work(0.1 * removal.keys.length);
          return original.call(this, removal);
        });
      // With slow syncs, a few writes per second leave background work only its least share.
      for (const index of others(3)) {
        Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: 20, syncMaxMs: 20 });
      }
      const writes = [];
      for (; copies < 3 * keys && world.now() < 60_000; await sleep(10)) {
        const startMs = world.now();
        writes.push(
          client.set(`new${serial++}`, "v").then(() => maxMs = Math.max(maxMs, world.now() - startMs)),
        );
      }
      const keysPerS = 1_000 * copies / 3 / (world.now() - begunMs);
      await Promise.all(writes);
      assert(maxMs < 300, `a write took ${maxMs} ms`);
      // A round removes keys for less than half of its time, and must keep up with 1,000 deletes per second.
      assert(keysPerS > 3_000, `${keysPerS} keys were removed per second`);
    }),
);

for (const engine of ["lsm", "bitcask"] as const) {
  Deno.test(`a disk that is full of tombstones is freed, although background work is paused (${engine})`, () =>
    onStage({ nodes: 1, node: { storage: { engine, reserveBytes: 2 * MIB } } }, async (stage) => {
      const client = await stage.cluster.connect();
      const disk = stage.world.disk(nodeName(0));
      await stage.sleep(500); // until the space is reserved
      await writeSessions(client, 6_000);
      await stage.until(async () => (await tombstonesOf(stage)).known === 6_000);
      disk.faults.capacityBytes = disk.usedBytes;
      await client.set("refused", "v").catch(() => {});
      await stage.sleep(20_000); // until all dead space is free, so that only collection can help
      await client.admin("background", { set: { maxBytesPerS: null, isPaused: true } });
      disk.faults.capacityBytes = disk.usedBytes;
      const value = new Uint8Array(engine === "lsm" ? 50_000 : 400_000); // lsm has compressed its tombstones
      const isFull = () => client.set("large", value).then(() => false, () => true);
      assert(await isFull());
      for (let seconds = 0; await isFull(); seconds += 10) {
        assert(seconds < 300, "the disk stays full");
        await stage.sleep(10_000);
      }
      assert((await tombstonesOf(stage)).collected > 0, "something other than collection has made room");
      await stage.until(async () => (await tombstonesOf(stage)).known === 0);
    }));
}

Deno.test("status reports a backlog of tombstones while it grows, and it shrinks although the node keeps restarting", () =>
  onStage({ nodes: 1, node, internals: { tuning: { ...SOON, gcListBytes: 1 } } }, async (stage) => {
    const client = await stage.cluster.connect();
    for (let second = 0; second < 16; second++) {
      await Promise.all([writeSessions(client, 900), stage.sleep(1_000)]);
    }
    assertMatch(
      (await problemsOf(stage)).get("collection-behind") ?? "",
      /backlog of \d+ tombstones is growing/,
    );
    await stage.until(async () => !(await problemsOf(stage)).has("collection-behind"));
    assert((await tombstonesOf(stage)).known > 2_000, "a backlog that shrinks is no problem");
    for (let starts = 0; starts < 20; starts++) {
      stage.cluster.kill(0);
      await stage.cluster.start(0);
      await stage.sleep(10_000);
    }
    assertEquals((await tombstonesOf(stage)).known, 0);
  }));

Deno.test("status names the member that has stalled tombstone collection", () =>
  onStage({ nodes: 2, node }, async (stage) => {
    await writeSessions(await stage.cluster.connect(), 1_000);
    await stage.sleep(5_000);
    stage.cluster.kill(1);
    await stage.sleep(26 * 60_000);
    assertMatch((await problemsOf(stage)).get("collection-behind") ?? "", /stalled: .* down.*:3002/);
    await stage.cluster.start(1);
    await stage.sleep(360_000);
    assertEquals(
      [(await problemsOf(stage)).has("collection-behind"), (await tombstonesOf(stage)).known],
      [false, 0],
    );
  }));

Deno.test("status reports that expiry is behind, until it has caught up", () =>
  onStage({ nodes: 1, node }, async (stage) => {
    const client = await stage.cluster.connect();
    await client.admin("background", { set: { maxBytesPerS: null, isPaused: true } });
    await writeSessions(client, 200);
    await stage.sleep(400_000);
    assertMatch((await problemsOf(stage)).get("expiry-behind") ?? "", /up to 6 min/);
    await client.admin("background", { set: { maxBytesPerS: null, isPaused: false } });
    await stage.sleep(35_000);
    assertEquals([...await problemsOf(stage)], []);
  }));

Deno.test("with zones 60 ms apart, thousands of keys of one tag expire each second", () =>
  onStage(
    { nodes: 3, node, zones: ["a", "b", "c"], roundTripMs: { a: { b: 60, c: 60 }, b: { c: 60 } } },
    async (stage) => {
      const clients = await Promise.all([0, 1, 2].map((index) => stage.cluster.connect({ to: [index] })));
      const pause = (isPaused: boolean) =>
        Promise.all(
          clients.map((client) => client.admin("background", { set: { maxBytesPerS: null, isPaused } })),
        );
      await pause(true);
      await writeSessions(clients[0]!, 4_000);
      await stage.sleep(1_000);
      await pause(false);
      await stage.sleep(2_500);
      assertEquals((await tombstonesOf(stage)).known, 4_000);
    },
  ));

for (const isFallbackFull of [false, true]) {
  Deno.test(`the hints that a full owner refuses do not keep its disk full, and all arrive (${isFallbackFull ? "full" : "healthy"} fallback)`, () => {
    const storage = { reserveBytes: 2 * MIB };
    return onStage(
      { nodes: 4, node: { storage }, internals: { tuning: { gcWaitMs: 20_000 } } },
      async (stage) => {
        const client = await stage.cluster.connect();
        const owners = await replicasOf(client, "sessions");
        const [owner, fallback] = [owners[0]!, others(4, ...owners)[0]!];
        const fill = (index: number) => {
          const disk = stage.world.disk(nodeName(index));
          disk.faults.capacityBytes = disk.usedBytes;
        };
        const name = () =>
          `{sessions}${stage.world.environment("harness").random.bytes(200).toHex()}${serial++}`;
        for (let n = 0; n < 1_500; n++) await client.delete(name());
        let written = 0;
        // The first attempts only make the node free the space of its log.
        for (let attempt = 0; attempt < 4; attempt++) {
          fill(owner);
          await stage.sleep(100);
          for (let n = 0; n < 50; n++) {
            await client.put(`{sessions}live${written++}`, "v".repeat(500), { w: 3 });
          }
          await stage.sleep(5_000);
        }
        if (isFallbackFull) fill(fallback);
        assert((await statusOf(stage, fallback)).hints.count > 0);
        await stage.sleep(300_000); // anti-entropy returns some tombstones while the full owner lags, for a later round
        const { hints } = await statusOf(stage, fallback);
        assertEquals([(await tombstonesOf(stage, owner)).known, hints.count, hints.outdated], [0, 0, 0]);
        while (written-- > 0) {
          assertEquals(await answerOf(stage, client, owner, `{sessions}live${written}`), "found");
        }
      },
    );
  });
}
