/** Repeats two experiments on simulated hardware, because a fast disk and a shared CPU hide their effects. */

import type { SyncPolicy } from "../../../storage/engine/engine.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, others, replicasOf } from "../../scenarios/helpers/stage.ts";
import { meanOf } from "./balance.ts";
import { type ExperimentResult, markdownTable } from "./page.ts";
import { SYNC_INTERVAL_MS } from "./processes.ts";
import { type CallFigures, curvesOf, mapValues, startLoad, takeFigures, totalsOf } from "./recording.ts";

/** A disk with 7,200 revolutions per minute seeks for 4 to 12 ms, and then waits up to 8 ms for the sector. */
const DISKS = {
  SSD: { syncMinMs: 0.1, syncMaxMs: 0.4 },
  "disk of 2007": { syncMinMs: 4, syncMaxMs: 20 },
};
const SYNCS = {
  synced: "always",
  [`buffered for ${SYNC_INTERVAL_MS} ms`]: { intervalMs: SYNC_INTERVAL_MS },
} as const;
const PER_SECOND = 500, WRITING_MS = 10_000, WARM_UP_MS = 500;
const KEYS = 1_000;
const VALUE = "v".repeat(100);

const HOP_NODES = 6, HOP_KEYS = 50;
const ROUND_TRIP_MS = 1;

/** Dynamo, figure 5: synced against buffered writes, by the speed of the disk. */
export async function disks(): Promise<ExperimentResult> {
  const results = mapValues(SYNCS, (): CallFigures[] => []);
  const rows = [];
  for (const [disk, times] of Object.entries(DISKS)) {
    for (const [name, sync] of Object.entries(SYNCS)) {
      const figures = await measureWrites(times, sync);
      results[name]!.push(figures);
      rows.push({
        writes: `${disk}, ${name}`,
        ...totalsOf([figures]),
        "99.9th percentile, ms": figures.p999Ms,
      });
    }
  }
  return {
    chart: {
      title: "Buffered writes on a fast and a slow disk",
      source: "Simulated",
      setup: `3 nodes; ${PER_SECOND} calls/s, all of them writes`,
      kind: "bars",
      xs: Object.keys(DISKS),
      panels: [
        { title: "99.9th percentile, ms", series: curvesOf(results, "p999Ms") },
        { title: "mean, ms", series: curvesOf(results, "meanMs") },
      ],
    },
    findings: [markdownTable(rows)],
  };
}

async function measureWrites(times: typeof DISKS.SSD, sync: SyncPolicy): Promise<CallFigures> {
  let figures!: CallFigures;
  await onStage(
    { nodes: 3, node: { storage: { engine: "memory", sync } } },
    async ({ cluster, world, sleep }) => {
      for (const index of others(3)) Object.assign(world.disk(nodeName(index)).faults, times);
      const client = await cluster.connect();
      const { clock } = world.environment("load");
      const streams = startLoad(clock, PER_SECOND, (n) => client.set(`key:${n % KEYS}`, VALUE));
      await sleep(WARM_UP_MS);
      streams.take();
      await sleep(WRITING_MS);
      await streams.stop();
      figures = takeFigures(streams);
    },
  );
  return figures;
}

/** Dynamo, table 2: the round trips for which a call waits, by the node that receives it. */
export async function hops(): Promise<ExperimentResult> {
  const series: Record<string, number[]> = {};
  await onStage({ nodes: HOP_NODES, node: { storage: { engine: "memory" } } }, async (stage) => {
    const { cluster, world } = stage;
    const { clock } = world.environment("load");
    const client = await cluster.connect();
    const clients = await Promise.all(others(HOP_NODES).map((index) => cluster.connect({ to: [index] })));
    Object.assign(world.network.faults, { delayMinMs: ROUND_TRIP_MS / 2, delayMaxMs: ROUND_TRIP_MS / 2 });
    for (const index of others(HOP_NODES)) {
      Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: 0, syncMaxMs: 0 });
    }
    const roundTripsOf = async (call: () => Promise<unknown>) => {
      const startedAt = clock.now();
      await call();
      return (clock.now() - startedAt) / ROUND_TRIP_MS;
    };
    const sides = {
      "a node that is no owner": (owners: number[]) => clients[others(HOP_NODES, ...owners)[0]!]!,
      "the client chooses an owner": () => client,
    };
    for (const [side, choose] of Object.entries(sides)) {
      const gets: number[] = [], sets: number[] = [];
      for (let n = 0; n < HOP_KEYS; n++) {
        const key = `key:${n}`;
        await client.set(key, VALUE);
        const chosen = choose(await replicasOf(client, key));
        gets.push(await roundTripsOf(async () => assertEquals((await chosen.get(key)).text(), VALUE)));
        sets.push(await roundTripsOf(() => chosen.set(key, VALUE)));
      }
      series[side] = [meanOf(gets), meanOf(sets)];
    }
  });
  return {
    chart: {
      title: "The round trips of a call",
      source: "Simulated",
      setup: `${HOP_NODES} nodes; all messages take equally long, and syncs take no time`,
      kind: "bars",
      xs: ["get", "set"],
      panels: [{ title: "mean latency, in round trips", series }],
    },
    findings: [
      markdownTable(
        Object.entries(series).map(([side, [get, set]]) => ({ "round trips": side, get: get!, set: set! })),
      ),
    ],
  };
}
