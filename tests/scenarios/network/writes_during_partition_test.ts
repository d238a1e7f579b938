/**
 * Tests the guarantee that a plain write needs only any two machines. Every write on the two-node side of a network
 * partition must succeed, even before failure detection has noticed the partition.
 */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, others } from "../helpers/stage.ts";

const KEYS = others(60).map((index) => `cart${index}`);

for (const [nodes, everyMs] of [[5, 150], [9, 20]] as const) {
  Deno.test(`if two of ${nodes} nodes are cut off with the client, each write with a context succeeds`, async () => {
    for (const seed of others(6)) {
      await onStage({ nodes, seed }, async ({ cluster, world, sleep }) => {
        await using client = await cluster.connect({ to: seed % 2 ? [0, 1] : [0] });
        const written = await Promise.all(KEYS.map((key) => client.put(key, "old")));
        await sleep(1_000);
        world.network.partition([0, 1].map(nodeName), others(nodes, 0, 1).map(nodeName));
        const failures = await Promise.all(KEYS.map(async (key, index) => {
          await sleep(index * everyMs);
          const { context } = written[index]!;
          const write = index % 3 === 0
            ? client.delete(key, { context })
            : client.put(key, "new", { context });
          return await write.then(() => [], (error) => [`after ${index * everyMs} ms: ${error.message}`]);
        }));
        assertEquals(failures.flat(), []);
      });
    }
  });
}
