/**
 * Tests a hint on disk that has a correct checksum but invalid content. The node must drop and count that hint, and
 * still deliver the others.
 */

import { decodeHint, encodeHint, type HintRecord } from "../../../actors/replica_store/hint_record.ts";
import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { onStage, others, replicasOf, statusOf } from "../helpers/stage.ts";
import { openEngine } from "../../../storage/open.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";

const KEY = encodeUtf8("k");
const FAULTS: Record<string, Partial<HintRecord>> = {
  "names a partition that the ring lacks": { partition: 16 },
  "names the partition of other keys": { partition: (partitionOf(KEY, 16) + 1) % 16 },
  "has a round number that no message can carry": { gcRound: 2 ** 53 },
  "has an object that cannot be decoded": { object: encodeUtf8("rotten") },
};
/** Another key in the partition of `KEY`. Its hint has the same target and the same fallback. */
const NEIGHBOUR = Array.from({ length: 200 }, (_, n) => `k${n}`)
  .find((key) => partitionOf(encodeUtf8(key), 16) === partitionOf(KEY, 16))!;

for (const [fault, change] of Object.entries(FAULTS)) {
  Deno.test(`a node drops and counts a hint that ${fault}, and delivers the others`, async () => {
    const engines: Engine[] = [];
    const openHints: typeof openEngine = async (...options) => {
      const engine = await openEngine(...options);
      engines.push(engine);
      return engine;
    };
    await onStage({ nodes: 4, internals: opening("hints", openHints) }, async (stage) => {
      const { cluster, until, sleep } = stage;
      const owners = await replicasOf(await cluster.connect(), "k");
      const [away, fallback] = [owners[2]!, others(4, ...owners)[0]!];
      const client = await cluster.connect({ to: [owners[0]!] });
      cluster.kill(away);
      await until(async () => (await statusOf(stage, owners[0]!)).alive === 3);
      for (const key of ["k", NEIGHBOUR]) await client.put(key, "v", { w: 3 });
      const engine = engines.find((engine) => engine.stats().keys > 0)!;
      const slot = engine.partitions()[0]!;
      const hint = decodeHint(engine.get(slot, KEY)!)!;
      await engine.write([{ partition: slot, key: KEY, record: encodeHint({ ...hint, ...change }) }]);
      await cluster.start(away);
      await sleep(30_000);
      const { count, damage, delivered } = (await statusOf(stage, fallback)).hints;
      assertEquals({ count, damage, delivered }, { count: 0, damage: 1, delivered: 1 });
    });
  });
}
