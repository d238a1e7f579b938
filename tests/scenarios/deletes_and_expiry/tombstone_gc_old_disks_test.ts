/**
 * Tests nodes that start from an older copy or snapshot of their disk after tombstones were garbage-collected. No
 * deleted value may reappear.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { nodeName, onStage, type Stage } from "../helpers/stage.ts";
import { isAtRest } from "../helpers/membership_under_load.ts";

const internals = { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } };
const KEYS = Array.from({ length: 30 }, (_, n) => `k${n}`);

/** Copies the disk of a node. Returns a function that starts the node from this copy, and waits for its backfill. */
function copyDisk({ cluster, world, sleep }: Stage, index: number): () => Promise<void> {
  const copy = world.disk(nodeName(index)).snapshot();
  return async () => {
    cluster.kill(index);
    world.disk(nodeName(index)).restore(copy);
    await cluster.start(index);
    await sleep(15_000);
  };
}

async function deleteAndCollect({ sleep }: Stage, client: Client): Promise<void> {
  for (const key of KEYS) await client.delete(key, { w: 3 });
  await sleep(15_000);
}

async function assertDeleted(client: Client): Promise<void> {
  for (const key of KEYS) assertEquals((await client.get(key, { r: 3 })).texts(), []);
}

Deno.test("deleted values stay deleted if two nodes start from older copies, one after the other", () =>
  onStage({ nodes: 3, internals }, async (stage) => {
    const { cluster, sleep } = stage;
    const client = await cluster.connect({ to: [0] });
    for (const key of KEYS) await client.put(key, "old", { w: 3 });
    // The copy of node 2 remembers a start of node 1. Node 1 neither has this start in its copy, nor is told of it.
    const restores = [];
    for (const index of [1, 2, 1]) {
      await cluster.stop(index);
      restores.push(copyDisk(stage, index));
      await cluster.start(index);
      await sleep(5_000);
    }
    await deleteAndCollect(stage, client);
    for (const restore of restores.slice(0, 2)) await restore();
    await assertDeleted(client);
  }));

for (const [index, node] of ["the first node of a cluster", "a node"].entries()) {
  Deno.test(`deleted values stay deleted if ${node} starts from a snapshot that was made during its last run`, () =>
    onStage({ nodes: 3, internals }, async (stage) => {
      const client = await stage.cluster.connect({ to: [0] });
      for (const key of KEYS) await client.put(key, "old", { w: 3 });
      const restore = copyDisk(stage, index);
      await deleteAndCollect(stage, client);
      await restore();
      await assertDeleted(client);
    }));
}

Deno.test("a node that starts from a snapshot shows no deleted value, not even in its first milliseconds", () =>
  onStage({ nodes: 3, internals }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const client = await cluster.connect({ to: [0] });
    for (const key of KEYS) await client.put(key, "old", { w: 3 });
    const copy = world.disk(nodeName(1)).snapshot();
    await deleteAndCollect(stage, client);
    cluster.kill(1);
    world.disk(nodeName(1)).restore(copy);
    await cluster.start(1);
    const shown: string[] = [];
    const requests = [];
    for (const through of [await cluster.connect({ to: [1] }), client]) {
      for (let ms = 0; ms < 600; ms += 2) {
        const read = sleep(ms).then(() => through.get(KEYS[ms % KEYS.length]!, { r: 2 }));
        requests.push(read.then((found) => shown.push(...found.texts())));
      }
    }
    const outcomes = await Promise.allSettled(requests);
    assert(outcomes.some(({ status }) => status === "fulfilled"));
    assertEquals(shown, []);
  }));

Deno.test("deleted values stay deleted if a node starts from a snapshot that was made while it joined", () =>
  onStage({ nodes: 3, internals }, async (stage) => {
    const { cluster, until } = stage;
    const client = await cluster.connect({ to: [0] });
    for (const key of KEYS) await client.put(key, "old".repeat(300), { w: 3 });
    await cluster.start(3);
    const joiner = await cluster.connect({ to: [3] });
    await joiner.admin("background", { set: { maxBytesPerS: 3_000, isPaused: false } });
    assert((await joiner.admin("join", { known: cluster.node(0).address }, { timeoutMs: 40_000 })).ok);
    await until(async () => {
      const { owners, members } = await joiner.admin("ring", {});
      return owners.flat().some((at) => members[at]!.id === cluster.node(3).id);
    });
    const restore = copyDisk(stage, 3);
    assert((await joiner.admin("status", {})).moves !== null, "the snapshot was made after the join");
    await until(() => isAtRest(client, 4));
    await deleteAndCollect(stage, client);
    await restore();
    await assertDeleted(client);
  }));
