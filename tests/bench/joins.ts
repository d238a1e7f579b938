/** Measures the join of a fourth node to three: what clients notice, how long it takes, and the space that it frees. */

import { sleep } from "../../cli/common/local_node.ts";
import {
  atMost,
  BenchCluster,
  measured,
  mib,
  print,
  printTable,
  progress,
  rounded,
  say,
  sum,
} from "./bench_cluster.ts";
import { Dataset } from "./dataset.ts";
import { VerifiedLoad } from "./verified_load.ts";

/** Each key has three replicas, so the fourth node gets this share of the keys, and each old node keeps it. */
const SHARE = 3 / 4;
/** The longest wait for the compaction that the fill leaves over. */
const COMPACTION_S = 60;
/** How often the disk space is noted after the join. */
const DISK_SAMPLES = 6;

/**
 * `deno task bench join`: gets and sets at half of the highest rate, for `seconds` without a join, and then during a
 * join. A request's latency counts from the time at which it was due. Afterwards the cluster is idle for
 * `cooldownSeconds`.
 *
 * @throws {Error} if a value was wrong
 */
export async function joinUnderLoad(data: Dataset, seconds: number, cooldownSeconds: number): Promise<void> {
  await using cluster = await BenchCluster.start(3);
  const load = await VerifiedLoad.fill(cluster, data);
  const compaction = await cluster.awaitCompaction(COMPACTION_S);
  const disks: { when: string; sizeBytes: number }[] = [];
  const noteDisk = async (when: string) =>
    disks.push({ when, sizeBytes: sum((await cluster.usage()).slice(0, 3), "diskBytes") / 3 });
  await noteDisk("after the fill");

  say("measuring the highest rate");
  const flood = load.start("mixed");
  await sleep(100 * seconds); // warm-up
  const highest = await measured(flood, sleep(1000 * seconds));
  await flood.stop();
  say(`measuring half of ${highest.perSecond}/s`);
  const streams = load.start("mixed", { perSecond: highest.perSecond / 2 });
  await sleep(100 * seconds);
  const quiet = await measured(streams, sleep(1000 * seconds));
  await noteDisk("before the join");

  say("a fourth node joins");
  // The start of the process is left out. It would not use the CPU of the other nodes on a machine of its own.
  await cluster.add();
  const busy = await measured(streams, cluster.join());
  const { overdue } = streams;
  await streams.stop();
  await noteDisk("at its end");
  for (let sample = 1; sample <= DISK_SAMPLES && cooldownSeconds > 0; sample++) {
    await sleep(1000 * cooldownSeconds / DISK_SAMPLES);
    await noteDisk(`${rounded(sample * cooldownSeconds / DISK_SAMPLES, 1)} s later`);
    progress.show(sample / DISK_SAMPLES, `each old node has ${mib(disks.at(-1)!.sizeBytes)} MiB on disk`);
  }

  print(`Gets and sets in equal parts, on ${data}.\n${compaction}`);
  const parts = { "highest rate": highest, "half of it": quiet, "during the join": busy };
  printTable(Object.entries(parts).map(([part, figures]) => ({ part, ...figures })));
  const movedBytes = SHARE * data.sizeBytes;
  const rate = rounded(movedBytes / 2 ** 20 / busy.seconds, 1);
  const factor = busy.p99Ms / quiet.p99Ms;
  print(
    `\nThe join multiplied p99 by ${rounded(factor)} (${atMost(factor, 2, quiet.failed + busy.failed)}).`,
  );
  print(`At its end ${overdue} requests were overdue. Their waits are not in p99.`);
  print(`It took ${busy.seconds} s for ${mib(movedBytes)} MiB of keys and values: ${rate} MiB/s.\n`);
  printTable(disks.map(({ when, sizeBytes }) => ({
    "disk of an old node": when,
    MiB: mib(sizeBytes),
    "to after the fill": rounded(sizeBytes / disks[0]!.sizeBytes),
    "to before the join": rounded(sizeBytes / disks[1]!.sizeBytes),
  })));
  print(`An old node keeps ${SHARE} of its keys.`);
  await load.verify();
}

/** `deno task bench join`: the time of a join that moves many partitions, but hardly any data. */
export async function joinManyPartitions(partitions: number): Promise<void> {
  const data = new Dataset(3_000, 1);
  say(`starting three nodes with ${partitions} partitions`);
  await using cluster = await BenchCluster.start(3, { flags: ["--partitions", `${partitions}`] });
  const load = await VerifiedLoad.fill(cluster, data);
  say("a fourth node joins");
  const startedAt = performance.now();
  await cluster.add();
  await cluster.join();
  const seconds = rounded((performance.now() - startedAt) / 1000, 1);
  print(`${partitions.toLocaleString("en")} partitions, ${data}:`);
  print(`A node started and joined in ${seconds} s (${atMost(seconds, 120)}).`);
  await load.verify();
}
