/**
 * Tests a key whose siblings (concurrent values) together exceed the size limit of a message. Clients must still be
 * able to read, replace and delete them.
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, others, type Stage } from "../helpers/stage.ts";

const KEY = "k";
const SIZE = 7 * 1024 * 1024;

/**
 * Write a value of 7 MiB through each of three nodes while they cannot reach each other. Together these siblings are
 * larger than the largest frame (`LIMITS.frameBytes`).
 */
async function overgrow({ cluster, world, sleep }: Stage): Promise<void> {
  const clients = await Promise.all([0, 1, 2].map((i) => cluster.connect({ to: [i] })));
  for (const i of [0, 1]) world.network.partition([nodeName(i)], others(3, i).map(nodeName));
  for (const [i, client] of clients.entries()) await client.put(KEY, new Uint8Array(SIZE).fill(i), { w: 1 });
  world.heal();
  await sleep(15_000);
}

Deno.test("siblings that together exceed the size limit of a message can be read, and replaced with the context of the read", () =>
  onStage({ nodes: 3, node: { partitions: 1 } }, async (stage) => {
    await overgrow(stage);
    for (const i of [0, 1, 2]) {
      const client = await stage.cluster.connect({ to: [i] });
      for (const r of [3, 2]) {
        const { values } = await client.get(KEY, { r });
        const found = values.map((value) => [value.length, value[0], value[SIZE - 1]]);
        assertEquals(found.sort(), [0, 1, 2].map((fill) => [SIZE, fill, fill]));
      }
    }
    const client = await stage.cluster.connect();
    const key = encodeUtf8(KEY);
    const { replicas } = await client.admin("explain", { key, timeoutMs: 5_000 });
    assertEquals(replicas.map(({ answer, siblings }) => [answer, siblings.length]), [
      ["found", 3],
      ["found", 3],
      ["found", 3],
    ]);
    const { context } = await client.get(KEY);
    await client.put(KEY, "small", { context });
    assertEquals((await client.get(KEY, { r: 3 })).texts(), ["small"]);
  }));

Deno.test("very large siblings survive a delete that has an empty context, and are removed by one with the context of a read", () =>
  onStage({ nodes: 3, node: { partitions: 1 } }, async (stage) => {
    await overgrow(stage);
    const client = await stage.cluster.connect();
    const before = await client.get(KEY);
    await client.delete(KEY, { context: new Uint8Array(0) }); // replaces no value, adds a tombstone
    assertEquals((await client.get(KEY)).values.length, 3);
    await client.delete(KEY, { context: before.context });
    const after = await client.get(KEY, { r: 3 });
    assertEquals(after.values, []);
    assert(after.context.length > 0);
  }));
