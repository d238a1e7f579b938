/** Measures the latency of small requests, alone and beside each client of `neighbours.ts`. */

import { LatencyHistogram } from "../../cli/bench/histogram.ts";
import { eachLine, sleep } from "../../cli/common/local_node.ts";
import type { RedisClient } from "../../net/redis/testing/redis_client.ts";
import { atMost, BenchCluster, print, rounded, say, takePeakMib } from "./bench_cluster.ts";
import { Dataset } from "./dataset.ts";
import { type NeighbourPlan, NEIGHBOURS } from "./neighbours.ts";
import { type BenchPort, nativePort, VerifiedLoad } from "./verified_load.ts";

/** The rows after the calm one, in their order. The join leaves a fourth node, so no neighbour follows it. */
export const NEIGHBOUR_ROWS: readonly string[] = [...Object.keys(NEIGHBOURS), "join"];
/** These neighbours run long steps. They may delay other requests, but must not make them fail. */
const LONG_STEPS = ["endless", "sort", "format"];

const PER_SECOND = 200;
const VALUE_BYTES = 100;
/** The number of keys that get atomic changes. */
const COUNTERS = 1_000;
/** The requests under way at each port during the warm-up. */
const WARM_UP_IN_FLIGHT = 16;
/** A request without an answer fails after this time. */
const REQUEST_TIMEOUT_MS = 30_000;
/** A neighbour is killed if it overruns the time of its row by this much. */
const NEIGHBOUR_TIMEOUT_MS = 300_000;
/** A node may have this much resident memory for each MiB that it is given. */
const RESIDENT_FACTOR = 512 / 400;

/** The flags of `deno task bench neighbours`. */
export interface NeighbourOptions {
  readonly keys: number;
  /** The MiB of each node; 0 leaves the default. */
  readonly memory: number;
  readonly seconds: number;
  readonly rows: readonly string[];
}

interface TailPort extends BenchPort {
  change(key: string): Promise<unknown>;
}

interface TailFigures {
  /** Failed requests count, too. */
  readonly latencies: LatencyHistogram;
  readonly failures: readonly string[];
}

/** `deno task bench neighbours`: prints each row when it ends. @throws {Error} if a node dies */
export async function benchNeighbours({ keys, memory, seconds, rows }: NeighbourOptions): Promise<void> {
  await using cluster = await BenchCluster.start(3, { flags: memory === 0 ? [] : ["--memory", `${memory}`] });
  const data = new Dataset(keys, VALUE_BYTES);
  await VerifiedLoad.fill(cluster, data);
  const ports = await portsOf(cluster);
  await Promise.all(ports.map((port) => warmUp(port, data, seconds)));
  say(await cluster.awaitCompaction(60));
  print(
    `${PER_SECOND} requests a second on ${data}. The peak of the fill was ${await takePeakMib(
      cluster.fleet,
    )} MiB.`,
  );
  printCells("beside", ["p50 ms", "p99 ms", "p99.9 ms", "failed", "peak MiB"], "goals");
  const plan = {
    addresses: cluster.fleet.addresses(),
    redisPorts: cluster.fleet.redisPorts.slice(0, cluster.size),
    keys,
    seconds,
  };
  let goalMs: number | undefined;
  for (const row of ["calm", ...rows]) {
    const { outcome } = row === "calm"
      ? { outcome: sleep(1000 * seconds).then(() => "") }
      : await (row === "join" ? startJoin(cluster) : startNeighbour(row, plan));
    const figures = await measure(ports, data, outcome);
    const [p99Ms, peakMib] = [figures.latencies.quantile(0.99), await takePeakMib(cluster.fleet)];
    const goals = [`no failure: ${figures.failures.length === 0 ? "met" : "missed"}`];
    if (goalMs !== undefined && !LONG_STEPS.includes(row)) goals.push(`p99 ${atMost(p99Ms, goalMs)}`);
    if (memory > 0 && peakMib > 0) {
      goals.push(`peak ${atMost(peakMib, Math.round(memory * RESIDENT_FACTOR))}`);
    }
    goalMs ??= Math.max(100, Math.round(3 * p99Ms));
    printRow(row, figures, peakMib, goals.join("; "), await outcome);
    const dead = cluster.fleet.servers.findIndex(({ alive }) => !alive);
    if (dead >= 0) throw new Error(`n${dead + 1} has died in the row ${row}`);
  }
}

/**
 * Sends gets, sets and atomic changes in turn to each port, until `period` ends. No request waits for another one, and
 * each is timed from the moment when it was due.
 */
async function measure(
  ports: readonly TailPort[],
  data: Dataset,
  period: Promise<unknown>,
): Promise<TailFigures> {
  const [latencies, failures, requests] = [new LatencyHistogram(), [] as string[], [] as Promise<void>[]];
  const timed = async (request: Promise<unknown>, dueAt: number) => {
    const late = Promise.withResolvers();
    const timer = setTimeout(() => late.reject(new Error("no answer")), REQUEST_TIMEOUT_MS);
    await Promise.race([request, late.promise]).catch((error) => failures.push(error.message));
    clearTimeout(timer);
    latencies.add(performance.now() - dueAt);
  };
  let endAt = Infinity;
  const end = () => endAt = performance.now();
  period.then(end, end);
  for (let i = 0, dueAt = performance.now(); dueAt < endAt; i++, dueAt += 1000 / PER_SECOND) {
    while (performance.now() < dueAt) await sleep(Math.max(0, dueAt - performance.now()));
    requests.push(timed(send(ports[i % ports.length]!, data, Math.floor(i / ports.length)), dueAt));
  }
  await Promise.all(requests);
  return { latencies, failures };
}

/** Sends requests at full speed, so that V8 compiles their code. Failures are ignored. */
async function warmUp(port: TailPort, data: Dataset, seconds: number): Promise<void> {
  const endAt = performance.now() + 1000 * seconds;
  await Promise.all(Array.from({ length: WARM_UP_IN_FLIGHT }, async () => {
    for (let round = 0; performance.now() < endAt; round++) await send(port, data, round).catch(() => {});
  }));
}

async function send(port: TailPort, data: Dataset, round: number): Promise<void> {
  const number = Math.floor(Math.random() * data.keys);
  if (round % 3 === 0) {
    const { key, accepts } = data.beginRead(number);
    if (!accepts(await port.get(key))) throw new Error(`the key ${key} has a wrong value`);
  } else if (round % 3 === 1) {
    const { key, value, acknowledge } = data.beginWrite(number);
    await port.set(key, value);
    acknowledge();
  } else await port.change(`counter-${number % COUNTERS}`);
}

/** The native port and the Redis port of each node. A Redis request opens a connection if none is idle. */
async function portsOf(cluster: BenchCluster): Promise<TailPort[]> {
  const ports: TailPort[] = [];
  for (const node of cluster.fleet.servers.keys()) {
    const client = await cluster.connect(node);
    const idle: RedisClient[] = [];
    const ask = async (command: string) => {
      const redis = idle.pop() ?? await cluster.connectRedis(node);
      const reply = await redis.ask(command);
      idle.push(redis);
      if (typeof reply === "string" && reply.startsWith("-")) throw new Error(reply.slice(1));
      return reply;
    };
    ports.push(
      { ...nativePort(client), change: (key) => client.increment(key) },
      {
        get: (key) => ask(`GET ${key}`),
        set: (key, value) => ask(`SET ${key} ${value}`),
        change: (key) => ask(`INCR ${key}`),
      },
    );
  }
  return ports;
}

/** Resolves when the neighbour begins to disturb. Its `outcome` comes when it has ended, and the row's time is over. */
async function startNeighbour(name: string, plan: NeighbourPlan) {
  const program = new URL("./neighbours.ts", import.meta.url).href;
  const process = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--no-prompt", "--allow-net", program, JSON.stringify({ name, ...plan })],
    stdout: "piped",
    signal: AbortSignal.timeout(1000 * plan.seconds + NEIGHBOUR_TIMEOUT_MS),
  }).spawn();
  const prepared = Promise.withResolvers<void>();
  let lastLine = "";
  const output = eachLine(process.stdout, (line) => {
    lastLine = line;
    prepared.resolve();
  });
  await Promise.race([prepared.promise, output]);
  const outcome = Promise.all([process.status, output, sleep(1000 * plan.seconds)]).then(([{ success }]) =>
    success ? lastLine : "THIS ROW IS NOT VALID: the neighbour has crashed or hung"
  );
  return { outcome };
}

/** The start of the process is left out. It would not use the CPU of the other nodes on a machine of its own. */
async function startJoin(cluster: BenchCluster) {
  await cluster.add();
  const startedAt = performance.now();
  const seconds = () => rounded((performance.now() - startedAt) / 1000, 1);
  return { outcome: cluster.join().then(() => `the join took ${seconds()} s`) };
}

function printRow(
  row: string,
  { latencies, failures }: TailFigures,
  peakMib: number,
  goals: string,
  note: string,
) {
  const times = [0.5, 0.99, 0.999].map((share) => latencies.quantile(share).toFixed(1));
  printCells(row, [...times, `${failures.length}/${latencies.count}`, `${peakMib || "-"}`], goals);
  if (note !== "") printCells("", [], note);
  if (failures.length > 0) printCells("", [], `the first failure of the others: ${failures[0]}`);
}

function printCells(first: string, figures: readonly string[], last: string): void {
  print(`${first.padEnd(8)}${figures.map((cell) => cell.padStart(10)).join("")}  ${last}`.trimEnd());
}
