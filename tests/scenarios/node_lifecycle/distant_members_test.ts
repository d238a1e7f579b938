/**
 * An owner ranks lower as a leader if it is much farther away than the median owner. So the distance that one member
 * announces can move leadership between two others. No call may fail because of that.
 */

import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import type { Client } from "../../../net/client/client.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { keysOf } from "../helpers/counter_clients.ts";
import { nodeName, onStage, others, type Stage } from "../helpers/stage.ts";

const NODES = 5;
/** Enough partitions for the owners to occur in many different orders. */
const PARTITIONS = 64;
/** The indexes of the most distant node, and of the node whose distance is the median where both are owners. */
const [FAR, MIDDLE] = [0, 1];

/** Sets each node's round-trip time to the nearby nodes. Between two distant nodes, the longer time applies. */
function spread({ world }: Stage, distancesMs: readonly number[]): void {
  for (const from of others(NODES)) {
    for (const to of others(NODES, from)) {
      const delayMs = Math.max(distancesMs[from] ?? 0, distancesMs[to] ?? 0) / 2;
      if (delayMs === 0) continue;
      const link = world.network.link(nodeName(from), nodeName(to));
      Object.assign(link, { delayMinMs: delayMs, delayMaxMs: 1.05 * delayMs });
    }
  }
}

/** Returns a key for each list of owners that includes both `FAR` and `MIDDLE`. */
async function findKeys({ cluster }: Stage, client: Client): Promise<string[]> {
  const { members, owners } = await client.admin("ring", {});
  const keys = new Map<string, string>();
  for (const key of keysOf(8 * PARTITIONS)) {
    const indexes = owners[partitionOf(encodeUtf8(key), PARTITIONS)]!
      .map((owner) => cluster.indexOf(members[owner]!.address));
    if (indexes.includes(FAR) && indexes.includes(MIDDLE)) keys.set(indexes.join(), key);
  }
  return [...keys.values()];
}

interface Setting {
  readonly seed: number;
  readonly distancesMs: readonly number[];
  /** The nodes through which the counters are incremented. */
  readonly through: readonly number[];
}

/** Increments shared counters during `disturb`, and checks that each call succeeds and counts once. */
function assertNoCallFails(
  { seed, distancesMs, through }: Setting,
  disturb: (stage: Stage) => Promise<void>,
): Promise<void> {
  return onStage({ nodes: NODES, seed, node: { partitions: PARTITIONS } }, async (stage) => {
    const { cluster, sleep } = stage;
    spread(stage, distancesMs);
    await sleep(6_000); // until every member has measured its distance
    const clients = await Promise.all(through.map((index) => cluster.connect({ to: [index] })));
    const keys = await findKeys(stage, clients[0]!);
    const calls = new Map<string, number>();
    const failures: string[] = [];
    let isOver = false;
    const count = async (client: Client, key: string) => {
      while (!isOver) {
        calls.set(key, (calls.get(key) ?? 0) + 1);
        await client.increment(key).catch((error) => failures.push(`${key}: ${error}`));
        await sleep(50);
      }
    };
    const counting = keys.flatMap((key) => clients.map((client) => count(client, key)));
    await sleep(1_500);
    await disturb(stage);
    await sleep(4_000);
    isOver = true;
    await Promise.all(counting);
    assertEquals(failures, []);
    for (const key of keys) assertEquals(await clients[0]!.increment(key, 0), calls.get(key));
  });
}

const RESTARTS: readonly [seed: number, distancesMs: number[], index: number, downMs: number][] = [
  [3, [140, 90], MIDDLE, 1_000],
  [8, [140, 90], MIDDLE, 1_000],
  [6, [140, 90], MIDDLE, 6_000],
  [3, [140, 90], FAR, 1_000],
  [3, [140, 90], 2, 6_000],
  [4, [140, 90], 3, 1_000],
  [5, [140, 90], 4, 1_000],
  [4, [60, 40], MIDDLE, 1_000],
  [3, [250, 150, 40], MIDDLE, 1_000],
];

for (const [seed, distancesMs, index, downMs] of RESTARTS) {
  const setting = `members ${distancesMs.join(", ")} ms away, seed ${seed}`;
  Deno.test(`${setting}: no call fails if node ${index} is restarted after ${downMs} ms`, () =>
    assertNoCallFails({ seed, distancesMs, through: others(NODES, index).slice(0, 3) }, async (stage) => {
      await stage.cluster.stop(index);
      await stage.sleep(downMs);
      await stage.cluster.start(index);
    }));
}

for (const seed of [5, 8]) {
  Deno.test(`seed ${seed}: no call fails if a member's new distance moves leadership between two others`, () =>
    assertNoCallFails({ seed, distancesMs: [140], through: [0, 2, 3] }, (stage) => {
      spread(stage, [140, 90]);
      return stage.sleep(1_000);
    }));
}
