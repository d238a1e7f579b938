/** Measures how much slower three nodes become when their data no longer fits in their caches. */

import { sleep } from "../../cli/common/local_node.ts";
import {
  atMost,
  BenchCluster,
  measured,
  mib,
  print,
  printTable,
  rounded,
  say,
  sum,
} from "./bench_cluster.ts";
import { Dataset } from "./dataset.ts";
import { type BenchMix, IN_FLIGHT, nativePort, redisPort, VerifiedLoad } from "./verified_load.ts";

/** The flags of `deno task bench large`. */
export interface LargeOptions {
  /** The number of keys of each dataset. The ratios compare the last dataset with the first. */
  readonly keys: readonly number[];
  /** The size of the values of each dataset. */
  readonly valueBytes: readonly number[];
  /** How long each kind of read is measured. Overwrites get twice as long, so that they include compactions. */
  readonly seconds: number;
  /** The longest wait for the compaction that the fill leaves over. */
  readonly cooldownSeconds: number;
  readonly ports: readonly ("client" | "redis")[];
}

/** The reads come first, so that they all see the same files. */
const MIXES: readonly BenchMix[] = ["get, Zipfian", "get, uniform", "set, uniform"];
/** The large dataset may cost at most this many times the CPU time of the small one. */
const GOALS: Readonly<Record<string, number>> = { "get, uniform": 2.5, "set, uniform": 1.5 };
/** The longest time before a measurement, in which code is compiled and caches fill. */
const WARM_UP_S = 3;

/** `deno task bench large`: a table for each dataset, and their ratios. @throws {Error} if a value was wrong */
export async function large(options: LargeOptions): Promise<void> {
  const tables = [];
  for (const [i, keys] of options.keys.entries()) {
    tables.push(await measureDataset(new Dataset(keys, options.valueBytes[i]!), options));
  }
  if (tables.length < 2) return;
  const [first, last] = [tables[0]!, tables.at(-1)!];
  print(
    `\n${options.keys.at(-1)!.toLocaleString("en")} keys against ${options.keys[0]!.toLocaleString("en")}:`,
  );
  printTable(last.map((row, i) => ({
    port: row.port,
    requests: row.requests,
    "ratio of rates": rounded(row["per second"] / first[i]!["per second"]),
    "of p99": rounded(row["p99 ms"] / first[i]!["p99 ms"]),
    "of CPU time": rounded(row["cpu us"] / first[i]!["cpu us"]),
    goal: atMost(row["cpu us"] / first[i]!["cpu us"], GOALS[row.requests], row.failed + first[i]!.failed),
  })));
}

async function measureDataset(data: Dataset, { seconds, cooldownSeconds, ports: names }: LargeOptions) {
  say(`${data}: starting three nodes`);
  await using cluster = await BenchCluster.start(3);
  const load = await VerifiedLoad.fill(cluster, data);
  const compaction = await cluster.awaitCompaction(cooldownSeconds);
  const ports = { client: [nativePort(load.client)], redis: await redisPorts(cluster) };
  const rows = [];
  for (const mix of MIXES) {
    for (const name of names) {
      const streams = load.start(mix, { ports: ports[name] });
      await sleep(1000 * Math.min(WARM_UP_S, seconds));
      const period = sleep(1000 * seconds * (mix.startsWith("set") ? 2 : 1));
      const [figures, before] = await Promise.all([measured(streams, period), cluster.usage()]);
      const { succeeded, perSecond, p99Ms, failed } = figures;
      const after = await cluster.usage();
      await streams.stop();
      const perRequest = (of: "cpuMs" | "readBytes" | "writtenBytes") =>
        (sum(after, of) - sum(before, of)) / succeeded;
      const perNode = (of: "memoryBytes" | "diskBytes" | "debtBytes") => mib(sum(after, of) / after.length);
      say(`${name} ${mix}: ${perSecond}/s`);
      rows.push({
        port: name,
        requests: mix,
        "per second": perSecond,
        "p99 ms": rounded(p99Ms),
        "cpu us": rounded(1000 * perRequest("cpuMs"), 1),
        "B read": Math.round(perRequest("readBytes")),
        "B written": Math.round(perRequest("writtenBytes")),
        "memory MiB": perNode("memoryBytes"),
        "disk MiB": perNode("diskBytes"),
        "debt MiB": perNode("debtBytes"),
        failed,
      });
    }
  }
  print(
    `\n${data} (${mib(data.sizeBytes)} MiB), ${IN_FLIGHT} requests under way.`,
  );
  print(compaction);
  print("CPU time and bytes of files are per request, for all nodes together. MiB are per node.");
  printTable(rows);
  await load.verify();
  return rows;
}

/** One connection for each request under way, spread over the nodes. */
async function redisPorts(cluster: BenchCluster) {
  const ports = [];
  for (let i = 0; i < IN_FLIGHT; i++) ports.push(redisPort(await cluster.connectRedis(i)));
  return ports;
}
