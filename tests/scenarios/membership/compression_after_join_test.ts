/**
 * A node that has joined must store its data about as compactly as the member that sent the data. The risk is that the
 * new node receives its keys in sorted order, so compaction could move its SSTables between levels without ever
 * rewriting and compressing them.
 */

import type { EngineOpener } from "../../../actors/node/stores.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert } from "../../../storage/util/testing/assert.ts";
import { onStage, others } from "../helpers/stage.ts";
import { isAtRest } from "../helpers/membership_under_load.ts";

const SIZES = {
  memtableBytes: 32_768,
  segmentBytes: 32_768,
  tableBytes: 32_768,
  levelBytes: 16_384,
  level0Tables: 2,
  manifestBytes: 8_192,
};
const [BATCHES, BATCH_KEYS, VALUE_BYTES] = [100, 15, 3_000];

Deno.test("a joined node takes at most 1.3 times the disk space of its source for values that compress", () => {
  const engines: Engine[] = [];
  const open: EngineOpener = async (name, options, store) => {
    const opened = await openEngine(name, { ...options, ...SIZES });
    if (store === "data") engines.push(opened);
    return opened;
  };
  return onStage({
    nodes: 1,
    machines: 2,
    node: { storage: { engine: "lsm" } },
    internals: { openEngine: open },
  }, async ({ cluster, world, sleep }) => {
    await using client = await cluster.connect({ to: [0] });
    const value = () => world.random.bytes(VALUE_BYTES / 6).toHex().padEnd(VALUE_BYTES);
    for (const batch of others(BATCHES)) {
      await Promise.all(others(BATCH_KEYS).map((n) => client.set(`${n} of ${batch}`, value())));
      await sleep(200);
    }
    await cluster.start(1, { seeds: cluster.addresses });
    for (let waits = 0; !await isAtRest(client, 2); waits++) {
      assert(waits < 300, "the join ends");
      await sleep(1_000);
    }
    await sleep(10_000);
    // Both nodes have every key.
    const [source, joined] = [engines[0]!.stats(), engines.at(-1)!.stats()];
    assert(engines.length > 1 && joined.keys >= BATCHES * BATCH_KEYS);
    assert(
      joined.diskBytes <= 1.3 * source.diskBytes,
      `${joined.diskBytes} bytes, and ${source.diskBytes} at the source`,
    );
    assert(source.diskBytes < BATCHES * BATCH_KEYS * VALUE_BYTES / 2, "most values are compressed");
  });
});
