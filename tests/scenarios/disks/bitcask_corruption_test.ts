/**
 * A bit flips in the active segment of a bitcask store while another member is down. The damage must affect only the
 * partition of the corrupted record: reads of all other partitions must succeed, even after the node restarts.
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { answerOf, nodeName, onStage, statusOf } from "../helpers/stage.ts";

const KEYS = Array.from({ length: 96 }, (_, n) => `k${n}`);
const OPTIONS = {
  nodes: 3,
  node: { storage: { engine: "bitcask" } },
  internals: { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } },
} as const;

for (const end of ["stop", "kill"] as const) {
  Deno.test(`with one member down, a flipped bit fails no read in another partition after a ${end} (bitcask)`, () =>
    onStage(OPTIONS, async (stage) => {
      const { cluster, world, until, sleep } = stage;
      const client = await cluster.connect({ to: [0] });
      for (const key of ["deleted", ...KEYS]) await client.put(key, `value of ${key}.`, { w: 3 });
      await client.delete("deleted", { context: (await client.get("deleted")).context, w: 3 });
      await until(async () => await answerOf(stage, client, 1, "deleted") === "missing");
      cluster.kill(2);
      const disk = world.disk(nodeName(1)), path = "data/bitcask/0000000001.seg";
      disk.flipBit(
        path,
        new TextDecoder("latin1").decode(disk.snapshot().get(path)!).lastIndexOf("value of k0."),
      );
      await until(async () => await answerOf(stage, client, 1, "k0") !== "found");
      await sleep(12_000);
      await cluster[end](1);
      await cluster.start(1);
      await sleep(12_000);
      const partitionOf = async (key: string) =>
        (await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 100 })).partition;
      const damaged = await partitionOf("k0");
      for (const key of KEYS) {
        if (await partitionOf(key) === damaged) continue;
        assertEquals((await client.get(key)).texts(), [`value of ${key}.`]);
      }

      await cluster.start(2);
      await until(async () => await answerOf(stage, client, 1, "k0") === "found");
      await until(async () => (await statusOf(stage, 1)).store.incomplete === 0);
      assertEquals((await client.get("deleted", { r: 3 })).texts(), []);
    }));
}
