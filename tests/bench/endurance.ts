/** Measures how a cluster of three nodes behaves over minutes. */

import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { sleep } from "../../cli/common/local_node.ts";
import { BenchCluster, measured, printTable, randomKeys, say } from "./bench_cluster.ts";

const mib = (sizeBytes: number) => Math.round(sizeBytes / 2 ** 20);

/** `deno task bench steady`: overwrites 100,000 keys all the time, and prints the memory and disk of the first node. */
export async function steady(seconds: number, perSecond: number): Promise<void> {
  await using cluster = await BenchCluster.start(3);
  const watcher = await cluster.connect(0);
  const key = () => encodeUtf8(`key-${Math.floor(Math.random() * 100_000)}`);
  const streams = await cluster.write({ connections: 64, key, valueBytes: 100, replace: true, perSecond });
  const rows = [];
  const stepS = seconds / 20;
  for (let step = 1; step <= 20; step++) {
    const { perSecond, failed } = await measured(streams, sleep(1000 * stepS));
    const { process, store } = await watcher.admin("status", {});
    const [memoryMiB, diskMiB] = [mib(process!.residentBytes), mib(store.engine.diskBytes)];
    say(`after ${step * stepS} s: ${memoryMiB} MiB of memory, ${diskMiB} MiB of disk`);
    rows.push({ second: step * stepS, perSecond, failed, memoryMiB, diskMiB });
  }
  await streams.stop();
  printTable(rows);
}

/**
 * `deno task bench join`: the latency of puts at half of the highest rate, first without and then with a join. The keys
 * are new and random, so tables are flushed and compacted. Background work is paused in the first part.
 */
export async function duringJoin(seconds: number): Promise<void> {
  await using cluster = await BenchCluster.start(3);
  const watchers = await Promise.all([0, 1, 2].map((number) => cluster.connect(number)));
  const pause = (isPaused: boolean) =>
    Promise.all(watchers.map((one) => one.admin("background", { set: { isPaused, mostBytesPerS: null } })));
  const load = { connections: 64, key: randomKeys(16), valueBytes: 100 };
  await pause(true);
  say("measuring the highest rate");
  const flood = await cluster.write(load);
  const highest = await measured(flood, sleep(1000 * seconds));
  await flood.stop();
  const streams = await cluster.write({ ...load, perSecond: highest.perSecond / 2 });
  say("measuring half of this rate");
  const quiet = await measured(streams, sleep(1000 * seconds));
  await pause(false);
  say("a fourth node joins");
  const join = async () => {
    await cluster.add();
    for (const until = performance.now() + 4_000 * seconds; performance.now() < until; await sleep(500)) {
      const { alive, moves } = await watchers[0]!.admin("status", {});
      if (alive === 4 && moves === null) return;
    }
    say(`the join has not ended after ${4 * seconds} s`);
  };
  const busy = await measured(streams, join());
  await streams.stop();
  const parts = { "highest rate": highest, "half of it": quiet, "with background work": busy };
  printTable(Object.entries(parts).map(([part, figures]) => ({ part, ...figures })));
}
