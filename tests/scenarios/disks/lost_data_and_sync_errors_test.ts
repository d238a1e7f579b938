/**
 * A store loses its data, runs out of space, fails to sync or is slow. It must not count towards a quorum for data that
 * it may not have, so that clients still find every acknowledged write.
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { failureOf, nodeName, type Stage, statusOf } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import * as backfillModule from "../../../actors/repair/backfill.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

async function stateOf({ cluster }: Stage, index: number): Promise<string> {
  await using client = await cluster.connect({ to: [index] });
  return (await client.admin("status", {})).state;
}

async function answerOf({ cluster }: Stage, client: Client, index: number, key: string): Promise<string> {
  const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 });
  return replicas.find(({ address }) => address === cluster.node(index).address)!.answer;
}

/**
 * Nodes 1 and 2 (by index) restart with empty stores, and node 1 cannot reach node 0, which has all writes. Until the
 * network is whole again, node 1 must report that its data is incomplete.
 */
function emptyWithoutSource(): Promise<void> {
  return onStageWithPast(
    { nodes: 3, node: { partitions: 1, storage: { persist: false } } },
    async (stage) => {
      const { cluster, world, sleep, until } = stage;
      const client = await cluster.connect({ to: [0, 1] });
      for (let n = 0; n < 20; n++) await client.put(`k${n}`, `v${n}`);
      cluster.kill(2);
      cluster.kill(1);
      await cluster.start(1);
      world.network.partition([nodeName(1)], [nodeName(0)]);
      await cluster.start(2);
      await sleep(60_000); // time for many attempts to fetch the data
      assertEquals(await stateOf(stage, 1), "incomplete");
      const empty = await cluster.connect({ to: [1] });
      assertEquals((await failureOf(empty.get("k1", { timeoutMs: 500 }))).definite, true);
      assertEquals(await answerOf(stage, empty, 1, "k1"), "incomplete");
      world.heal();
      await until(async () => await stateOf(stage, 1) === "serving" && await stateOf(stage, 2) === "serving");
      for (let n = 0; n < 20; n++) assertEquals((await empty.get(`k${n}`, { r: 3 })).texts(), [`v${n}`]);
    },
  );
}

Deno.test("with persist: false, a restarted node reports incomplete data until it has fetched all data again", () =>
  emptyWithoutSource());

testWithSubstitutes(
  "planted bug: an empty node ignores that it could not fetch its data, and claims to have all of it",
  async () => {
    substitute(backfillModule, () => ({ chooseSources: (_, losses) => losses.map(() => []) }));
    const error = await emptyWithoutSource().then(() => null, (error: unknown) => error);
    assertMatch(String(error), /serving|incomplete/);
  },
);

Deno.test("with persist: false, reads with R = 2 find every acknowledged write, although nodes restart empty", () =>
  onStageWithPast({ nodes: 3, node: { storage: { persist: false } } }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    const client = await cluster.connect({ to: [0] });
    for (let round = 0; round < 6; round++) {
      const empty = 1 + round % 2;
      const behind = 3 - empty;
      world.network.partition([nodeName(behind)], [nodeName(0), nodeName(empty)]);
      await client.put("k", `v${round}`, { context: (await client.get("k", { timeoutMs: 8_000 })).context });
      cluster.kill(empty);
      world.heal();
      await cluster.start(empty);
      const through = await cluster.connect({ to: [behind] });
      // Data that the network partition held back is still arriving. So read at once, and again later.
      for (let read = 0; read < 5; read++) {
        const answer = await through.get("k", { timeoutMs: 300 }).then((got) => got.texts(), () => null);
        if (answer !== null) assertEquals(answer, [`v${round}`]);
        await sleep(20);
      }
      await until(async () => await stateOf(stage, empty) === "serving");
    }
  }));

/** Stop a node properly, call `between`, and start the node again. */
async function restart({ cluster }: Stage, index: number, between: () => void): Promise<void> {
  await cluster.stop(index);
  between();
  await cluster.start(index);
}

/** Remove the files of a store, but not its directory. */
function wipeStore({ world }: Stage, index: number): void {
  const { disk } = world.environment(nodeName(index));
  const paths = [...world.disk(nodeName(index)).snapshot().keys()].filter((path) =>
    path.startsWith("data/lsm/")
  );
  for (const path of paths.sort().reverse()) disk.remove(path);
}

/**
 * Checks that the node `lost` notices when `lose` takes its data. Only `lost` and node 0 have the newest write, and
 * then node 0 is cut off. `lost` must report `incomplete`, so that its answers do not count and no read with R = 2
 * returns the old value. When the network is whole again, `lost` must get the write back.
 */
async function assertNoticed(stage: Stage, lost: number, lose: () => Promise<void>): Promise<void> {
  const { cluster, world, sleep, until } = stage;
  const behind = 3 - lost;
  const client = await cluster.connect({ to: [0] });
  await client.put("k", "old", { w: 3 });
  // The node `behind` gets only the old value.
  world.network.partition([nodeName(behind)], [nodeName(0), nodeName(lost)]);
  await client.put("k", "new", { context: (await client.get("k", { timeoutMs: 8_000 })).context });
  await lose();
  world.heal();
  world.network.partition([nodeName(0)], [nodeName(behind), nodeName(lost)]);
  assertEquals(await stateOf(stage, lost), "incomplete");
  const through = await cluster.connect({ to: [behind] });
  for (let read = 0; read < 20; read++) {
    const answer = await through.get("k", { timeoutMs: 300 }).then((got) => got.texts(), () => null);
    if (answer !== null) assertEquals(answer, ["new"]);
    await sleep(20);
  }
  assertEquals(await answerOf(stage, through, lost, "k"), "incomplete");
  world.heal();
  await until(async () => await stateOf(stage, lost) === "serving");
  assertEquals(await answerOf(stage, client, lost, "k"), "found");
  assertEquals((await client.get("k", { r: 3 })).texts(), ["new"]);
}

Deno.test("FAULTS 51: a node notices that the files of its store are gone, although the directory still exists", () =>
  onStageWithPast(
    { nodes: 3 },
    (stage) => assertNoticed(stage, 2, () => restart(stage, 2, () => wipeStore(stage, 2))),
  ));

Deno.test("FAULTS 51: a node with a wiped store reports incomplete data, even after restarts, until all data is back", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, world } = stage;
    const client = await cluster.connect({ to: [0] });
    await client.put("k", "v", { w: 3 });
    world.network.partition([nodeName(2)], [nodeName(0), nodeName(1)]); // it can fetch nothing
    await restart(stage, 2, () => wipeStore(stage, 2));
    for (let run = 0; run < 3; run++) {
      assertEquals(await stateOf(stage, 2), "incomplete");
      cluster.kill(2, { power: true });
      await cluster.start(2);
    }
    world.heal();
    await stage.until(async () => await stateOf(stage, 2) === "serving");
    assertEquals(await answerOf(stage, client, 2, "k"), "found");
    await restart(stage, 2, () => {});
    assertEquals(await stateOf(stage, 2), "serving");
  }));

Deno.test("a node that is switched to persist: false and back notices that its old files have missed writes", () => {
  const storage = { persist: true, engine: "memory" as const };
  return onStageWithPast({ nodes: 3, node: { storage } }, async (stage) => {
    const { cluster, until } = stage;
    const client = await cluster.connect({ to: [0, 1] });
    await client.put("k", "older", { w: 3 });
    await restart(stage, 2, () => storage.persist = false);
    assertEquals(await stateOf(stage, 2), "incomplete");
    await until(async () => await stateOf(stage, 2) === "serving");
    assertEquals(await answerOf(stage, client, 2, "k"), "found");
    await assertNoticed(stage, 2, () => restart(stage, 2, () => storage.persist = true));
  });
});

Deno.test("with persist: true, a killed node has all its data as soon as it runs again", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster } = stage;
    const client = await cluster.connect({ to: [0] });
    await client.put("k", "v", { w: 3 });
    cluster.kill(2); // a power cut could damage the last record, and the node would ask the others first
    await cluster.start(2);
    assertEquals(await stateOf(stage, 2), "serving");
    // The node answers once another member has confirmed its data directory, and fetches nothing.
    await stage.until(async () => await answerOf(stage, client, 2, "k") === "found");
    assertEquals((await statusOf(stage, 2)).copies.fetchedBytes, 0);
  }));

Deno.test("FAULTS 36: a node with a full disk acknowledges no write until it has space, while the others serve", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    const client = await cluster.connect({ to: [0] });
    await client.put("k", "v");
    world.disk(nodeName(2)).faults.capacityBytes = 0;
    const full = await cluster.connect({ to: [2] });
    for (let n = 0; n < 10; n++) await full.put(`k${n}`, "w", { timeoutMs: 2_000 });
    const error = await failureOf(full.put("j", "w", { w: 3, timeoutMs: 1_000 }));
    assertEquals(error.definite, false);
    assertMatch(await stateOf(stage, 2), /^full: /);
    world.disk(nodeName(2)).faults.capacityBytes = Infinity;
    await until(async () => await stateOf(stage, 2) === "serving");
    await full.put("j", "x", { w: 3, context: (await full.get("j")).context });
    await sleep(500);
    cluster.kill(2, { power: true });
    await cluster.start(2);
    await until(() => client.get("j", { r: 3 }).then(() => true, () => false));
    assertEquals((await client.get("j", { r: 3 })).texts(), ["x"]);
  }));

Deno.test("FAULTS 38: after a failed sync, a replica counts neither towards W nor towards R until its node restarts", () =>
  onStageWithPast({ nodes: 3, seed: 5 }, async (stage) => {
    const { cluster, world, until } = stage;
    const client = await cluster.connect({ to: [0] });
    await client.put("k", "v");
    world.disk(nodeName(2)).faults.syncErrorRate = 1;
    const error = await failureOf(
      client.put("k", "w", { w: 3, timeoutMs: 1_000, context: (await client.get("k")).context }),
    );
    assertEquals(error.definite, false);
    assertMatch(await stateOf(stage, 2), /^poisoned: /);
    assertEquals(await answerOf(stage, client, 2, "k"), "incomplete");
    assertEquals((await failureOf(client.get("k", { r: 3, timeoutMs: 1_000 }))).code, "quorum-unmet");
    assertEquals((await client.get("k")).texts(), ["w"]);
    const through = await cluster.connect({ to: [2] });
    await through.put("k2", "v");
    world.disk(nodeName(2)).faults.syncErrorRate = 0;
    const { actors } = await through.admin("status", {});
    assertEquals(actors.find(({ name }) => name === "replica_store")!.restarts, 0);
    cluster.kill(2, { power: true });
    await cluster.start(2);
    await until(async () => await answerOf(stage, client, 2, "k") === "found");
    assertEquals((await client.get("k", { r: 3 })).texts(), ["w"]);
    await client.put("k", "x", { w: 3, context: (await client.get("k")).context });
    assert(cluster.nodes.length === 3);
  }));

Deno.test("FAULTS 49: one slow disk does not delay writes", () =>
  onStageWithPast({ nodes: 3, seed: 7 }, async ({ cluster, world }) => {
    Object.assign(world.disk(nodeName(2)).faults, { syncMinMs: 900, syncMaxMs: 1_000 });
    const client = await cluster.connect({ to: [0, 1] });
    const began = world.now();
    for (let n = 0; n < 20; n++) await client.put(`k${n}`, "v");
    assert(world.now() - began < 200);
  }));
