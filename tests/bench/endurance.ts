/** Measures whether a cluster of three nodes needs ever more memory or disk while the same keys are overwritten. */

import { sleep } from "../../cli/common/local_node.ts";
import { BenchCluster, measured, mib, print, printTable, rounded, say } from "./bench_cluster.ts";
import type { Dataset } from "./dataset.ts";
import { judgeTrend } from "./trend.ts";
import { VerifiedLoad } from "./verified_load.ts";

const ROWS = 20;
/** The time between two samples is at most this. */
const SAMPLE_MS = 2_000;
const FIGURES = { memory: "memoryBytes", disk: "diskBytes", debt: "debtBytes" } as const;

/**
 * `deno task bench steady`: overwrites the keys in random order, as fast as possible or `perSecond` times a second.
 * Prints the course of memory, disk and compaction debt, and whether each levels off.
 *
 * @throws {Error} if a key has a wrong value at the end
 */
export async function steady(data: Dataset, minutes: number, perSecond?: number): Promise<void> {
  await using cluster = await BenchCluster.start(3);
  const load = await VerifiedLoad.fill(cluster, data);
  const streams = load.start("set, uniform", { perSecond });
  const rowMs = minutes * 60_000 / ROWS;
  const samplesPerRow = Math.ceil(rowMs / SAMPLE_MS);
  const series = Object.entries(FIGURES).map(([name, of]) => ({ name, of, samples: [] as number[] }));
  const startedAt = performance.now();
  const sampleRow = async (row: number) => {
    for (let sample = 1; sample <= samplesPerRow; sample++) {
      await sleep(Math.max(0, startedAt + rowMs * (row + sample / samplesPerRow) - performance.now()));
      const nodes = await cluster.usage();
      for (const { of, samples } of series) samples.push(Math.max(...nodes.map((node) => node[of])));
    }
  };
  const rows = [];
  for (let row = 0; row < ROWS; row++) {
    const { perSecond, p99Ms, failed } = await measured(streams, sampleRow(row));
    const ranges = series.map(({ name, samples }) => {
      const own = samples.slice(-samplesPerRow);
      return [`${name} MiB`, `${mib(Math.min(...own))} to ${mib(Math.max(...own))}`] as const;
    });
    const minute = rounded((row + 1) * minutes / ROWS);
    say(`minute ${minute}: ${perSecond}/s, ${ranges.map((range) => range.join(" ")).join(", ")}`);
    rows.push({
      minute,
      "per second": perSecond,
      "p99 ms": rounded(p99Ms),
      failed,
      ...Object.fromEntries(ranges),
    });
  }
  await streams.stop();
  print(`Overwrites of ${data}. Each sample is that of the node that uses most.`);
  printTable(rows);
  print("");
  printTable(series.map(({ name, samples }) => {
    const { verdict, middle, last, tolerated } = judgeTrend(samples);
    const means = { "middle third": mib(middle), "last third": mib(last) };
    return { "mean MiB": name, ...means, "tolerated growth": mib(tolerated), verdict };
  }));
  await load.verify();
}
