/**
 * Measures how much the nodes read from disk while a member catches up after an outage. The cost must be proportional
 * to the writes that the member has missed, and not to the size of the store.
 */

import { isCut } from "../../../actors/dynamo/merkle/hash_tree.ts";
import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import { WriteQuorum } from "../../../actors/dynamo/quorum/write_quorum.ts";
import * as exchangeModule from "../../../actors/repair/exchange.ts";
import { HintWait } from "../../../actors/repair/hint_wait.ts";
import { DEFAULTS } from "../../../storage/lsm/options.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertRejects } from "../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { nodeName } from "../helpers/stage.ts";
import {
  AWAY,
  countRepairs,
  endOutage,
  keyOf,
  onFilledStage,
  OUTAGES,
  overwrite,
  type StoreOptions,
  untilCaughtUp,
  VALUE_BYTES,
} from "../helpers/missed_writes.ts";

const MISSED_WRITES = 200;
/** As on a real node, whose trees have a fixed share of the memory, the larger store has larger leaves. */
const SMALL = { keys: 2_000, partitions: 16, tuning: { leafKeys: 32 } };
const LARGE = { keys: 20_000, partitions: 16, tuning: { leafKeys: 256 } };
/** The size of a stored value with its key and metadata. */
const RECORD_BYTES = VALUE_BYTES + 100;

function keysFrom(first: number, count: number): string[] {
  return Array.from({ length: count }, (_, n) => keyOf(first + n));
}

/** Returns the bytes that all nodes read to catch up, for each kind of outage and each port. */
async function measureCatchUps(options: StoreOptions): Promise<Map<string, number>> {
  const costs = new Map<string, number>();
  await onFilledStage(options, async (stage) => {
    for (const [outage, begin] of Object.entries(OUTAGES)) {
      for (const port of ["native", "Redis"] as const) {
        await begin(stage);
        await stage.sleep(2_000);
        await overwrite(stage, port, keysFrom(costs.size * MISSED_WRITES, MISSED_WRITES));
        await stage.sleep(20_000);
        await endOutage(stage);
        const before = stage.read.bytes;
        await untilCaughtUp(stage);
        costs.set(`${outage} with a ${port} client`, stage.read.bytes - before);
      }
    }
  });
  return costs;
}

async function assertCostFollowsWrites(nodes: number): Promise<void> {
  const small = await measureCatchUps({ ...SMALL, nodes });
  const large = await measureCatchUps({ ...LARGE, nodes });
  for (const [outage, smallBytes] of small) {
    const largeBytes = large.get(outage)!;
    assert(smallBytes > 0, `nothing was read after ${outage}`);
    assert(
      largeBytes <= 2 * smallBytes,
      `the cost grows: ${smallBytes} and ${largeBytes} bytes after ${outage}`,
    );
  }
}

for (const nodes of [3, 5]) {
  Deno.test(`on ${nodes} nodes, catching up reads at most twice as much if the store is ten times as large`, () =>
    assertCostFollowsWrites(nodes));
}

testWithSubstitutes(
  "planted bug: owners note no missed keys, and the cost of catching up grows with the store",
  () => {
    substituteMethod(WriteQuorum.prototype, "skipped", () => () => []);
    return assertRejects(() => assertCostFollowsWrites(3), Error, "the cost grows");
  },
);

/** Lets the delivery of missed keys take many rounds of anti-entropy, which must not search for them. */
function deliverSlowly(): Promise<void> {
  return onFilledStage({ ...SMALL, nodes: 3 }, async (stage) => {
    await stage.cluster.stop(AWAY);
    await overwrite(stage, "native", keysFrom(0, SMALL.keys));
    for (const index of [0, 1]) {
      await using client = await stage.cluster.connect({ to: [index] });
      await client.admin("background", { set: { maxBytesPerS: 64 * 1024, isPaused: false } });
    }
    await endOutage(stage);
    await untilCaughtUp(stage);
    const repairs = await countRepairs(stage);
    assert(repairs === 0, `anti-entropy repaired ${repairs} keys`);
  });
}

Deno.test("anti-entropy waits for missed keys while their delivery makes progress", deliverSlowly);

testWithSubstitutes(
  "planted bug: anti-entropy does not wait for missed keys, and searches for the same writes",
  () => {
    substituteMethod(HintWait.prototype, "mustWait", () => () => Promise.resolve(false));
    return assertRejects(deliverSlowly, Error, "anti-entropy repaired");
  },
);

/**
 * Returns the size of the leaves that contain the `missed` keys, in a tree with `leafKeys` keys per leaf on average.
 */
function sizeOfLeaves({ keys, partitions, tuning }: StoreOptions, missed: readonly string[]): number {
  let sizeBytes = 0;
  for (
    const inPartition of Map.groupBy(keysFrom(0, keys), (key) => partitionOf(encodeUtf8(key), partitions))
      .values()
  ) {
    const leaves: string[][] = [[]];
    for (const key of inPartition.sort()) {
      leaves.at(-1)!.push(key);
      if (isCut(encodeUtf8(key), tuning.leafKeys)) leaves.push([]);
    }
    sizeBytes += RECORD_BYTES *
      leaves.filter((leaf) => leaf.some((key) => missed.includes(key))).flat().length;
  }
  return sizeBytes;
}

/**
 * Large leaves mean few missed keys, whose cost varies much with the timing. So this takes the mean of several seeds.
 */
async function repairWithoutList(leafKeys: number): Promise<void> {
  const options = { nodes: 3, keys: 40_000, partitions: 32, tuning: { leafKeys, missedKeysBytes: 0 } };
  const missed = keysFrom(0, Math.round(options.keys / leafKeys / 2));
  const seeds = Math.ceil(250 / missed.length);
  let repairs = 0;
  let readBytes = 0;
  for (let seed = 1; seed <= seeds; seed++) {
    await onFilledStage({ ...options, seed }, async (stage) => {
      await stage.cluster.stop(AWAY);
      await overwrite(stage, "native", missed);
      // With the same slow disk everywhere, the exchanges of all three nodes overlap.
      for (const index of stage.all) stage.world.disk(nodeName(index)).readMs = 20;
      await endOutage(stage);
      const before = stage.read.bytes;
      await untilCaughtUp(stage);
      repairs += await countRepairs(stage);
      readBytes += stage.read.bytes - before;
    });
  }
  const repairsPerKey = repairs / seeds / missed.length;
  assert(repairsPerKey >= 1 && repairsPerKey <= 1.2, `${repairsPerKey} repairs per key`);
  // Both owners read each leaf that differs. Transferring and merging its object costs a few more blocks.
  const scannedBytes = readBytes / seeds - missed.length * 4 * DEFAULTS.blockBytes;
  const factor = scannedBytes / (2 * sizeOfLeaves(options, missed));
  assert(
    factor <= (leafKeys < 512 ? 1.35 : 1.45),
    `the nodes read ${factor} times the size of the differing leaves`,
  );
}

for (const leafKeys of [32, 128, 512]) {
  Deno.test(`without a list of missed keys, each key is repaired about once, and little is read beyond its leaf of ${leafKeys} keys`, () =>
    repairWithoutList(leafKeys));
}

testWithSubstitutes(
  "planted bug: all owners repair the partitions in the same order, and repair keys twice",
  () => {
    substitute(exchangeModule, (original) => ({
      shuffled: (items) => [...items],
      exchange: (options) => original.exchange({ ...options, random: undefined }),
    }));
    return assertRejects(() => repairWithoutList(32), Error, "repairs per key");
  },
);
