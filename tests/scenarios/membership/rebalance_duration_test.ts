/**
 * Measures how long changes of several members take in simulated time, when all nodes have the same rate limit for
 * transfers. The duration and the transferred bytes must stay within a fixed factor of their theoretical minimums.
 *
 * The minimum duration is the time that the busiest receiver needs to get its bytes, or the time that the surviving old
 * members need to send equal shares of all bytes, whichever is longer. `SHOW_TIMES=1` prints the measurements.
 */

import { transfersBetween } from "../../../actors/dynamo/ring/plan.ts";
import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert } from "../../../storage/util/testing/assert.ts";
import { onStage, statusOf } from "../helpers/stage.ts";
import { Machines } from "../helpers/multi_node_machines.ts";

const PARTITIONS = 128, VALUES = 8, VALUE_BYTES = 16_000;
const PARTITION_BYTES = VALUES * VALUE_BYTES;
const BYTES_PER_S = 120_000;

const ROWS: readonly (readonly [name: string, layout: string, founders: number, prepare: Preparation])[] = [
  ["growing from 12 to 16", "aaaabbbbccccdddd", 12, (machines) => grow(machines, 12)],
  ["growing from 3 to 24", "abc".repeat(8), 3, (machines) => grow(machines, 3)],
  ["replacing 4 of 12", "aaaabbbbcccc", 12, async (machines) => {
    const indexes = machines.on("c"), ids = await machines.lose(...indexes);
    for (const index of indexes) await machines.start(index);
    return () => Promise.all(indexes.map((index, at) => machines.replace(ids[at]!, index)));
  }],
  ["force-removing 4 of 16", "aaaabbbbccccdddd", 16, async (machines) => {
    const ids = await machines.lose(...machines.on("d"));
    return () => machines.succeed("forceRemove", { ids });
  }],
  ["a leave of 4 of 16", "aaaabbbbccccdddd", 16, (machines) => {
    const ids = machines.idsOf(machines.on("d"));
    return Promise.resolve(() => machines.succeed("leave", { ids }));
  }],
];

/** Prepares the nodes, and returns the function that begins the change. */
type Preparation = (machines: Machines) => Promise<() => Promise<unknown>>;

async function grow(machines: Machines, founders: number): ReturnType<Preparation> {
  await machines.addStaged(...[...machines.layout].keys().drop(founders));
  return () => machines.succeed("rebalance", {});
}

/** Returns equally many keys of each partition. */
function evenKeys(): string[] {
  const tags = new Map<number, number>();
  for (let tag = 0; tags.size < PARTITIONS; tag++) {
    tags.set(partitionOf(encodeUtf8(`${tag}`), PARTITIONS), tag);
  }
  return [...tags.values()].flatMap((tag) => Array.from({ length: VALUES }, (_, at) => `{${tag}}${at}`));
}

for (const [name, layout, founders, prepare] of ROWS) {
  const factor = name.startsWith("force-removing") ? 2 : 1.5; // the time of a forced removal varies with the seed
  Deno.test(`${name} takes at most ${factor} times the least possible time, and 1.1 times the necessary bytes`, () =>
    Machines.play(
      { layout, founders, node: { partitions: PARTITIONS }, onStage },
      async (stage, machines) => {
        const { clock, random } = stage.world.environment("harness");
        const client = await stage.cluster.connect({ to: [0] }), value = random.bytes(VALUE_BYTES);
        for (const key of evenKeys()) await client.put(key, value, { w: 3 });
        const before = await client.admin("ring", {});
        const begin = await prepare(machines);
        const running = machines.idsOf(machines.running);
        await machines.setBudget({ maxBytesPerS: BYTES_PER_S, isPaused: false }, ...machines.running);
        const begunAt = clock.now();
        await begin();
        while ((await client.admin("status", {})).moves !== null) await stage.sleep(100);
        const tookS = (clock.now() - begunAt) / 1000;
        const after = await client.admin("ring", {}), transfers = transfersBetween(before, after);
        const busiest = Math.max(
          ...Map.groupBy(transfers, ({ to }) => to).values().map(({ length }) => length),
        );
        const senders = before.members.filter(({ id }) => running.includes(id)).length;
        const leastS = Math.max(busiest, transfers.length / senders) * PARTITION_BYTES / BYTES_PER_S;
        // Only the shares of the members that join or leave must move.
        const [lostShare, gainedShare] = [[before, after], [after, before]].map(([own, other]) =>
          own!.members.filter(({ id }) => !other!.members.some((member) => member.id === id)).length /
          own!.members.length
        );
        const necessaryBytes = Math.max(lostShare!, gainedShare!) * 3 * PARTITIONS * PARTITION_BYTES;
        await stage.sleep(5_000);
        let bytes = 0;
        for (const index of machines.running) bytes += (await statusOf(stage, index)).copies.fetchedBytes;
        const figures = `${tookS.toFixed(1)} s, least ${leastS.toFixed(1)} s; ` +
          `${(bytes / necessaryBytes).toFixed(2)} times the necessary bytes\n`;
        if (Deno.env.has("SHOW_TIMES")) Deno.stdout.writeSync(encodeUtf8(figures));
        assert(tookS <= factor * leastS && bytes <= 1.1 * necessaryBytes && bytes >= necessaryBytes, figures);
      },
    ));
}
