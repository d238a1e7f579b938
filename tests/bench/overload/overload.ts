/**
 * `deno task bench overload` offers multiples of the capacity at a fixed rate. `tests/bench/README.md` has the method.
 */

import { fileURLToPath, pathToFileURL } from "node:url";
import { booleanFlag, optional, type Values, withDefault } from "../../../cli/common/flags.ts";
import * as kind from "../../../cli/common/kinds.ts";
import { Client } from "../../../net/client/client.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { Fleet } from "../../real_processes/helpers/fleet.ts";
import { freePorts, ROOT, sleep } from "../../real_processes/helpers/harness.ts";
import { connectToRedis } from "../../real_processes/helpers/security.ts";
import { BenchCluster, print, printTable, rounded, say, sum } from "../bench_cluster.ts";
import { median, turnsOf } from "../rounds.ts";
import { describeDisturbance, Turns } from "../turns.ts";
import { httpCaller, nativeCaller, type OverloadCall, redisCaller, VALUE } from "./callers.ts";
import { limitCpu } from "./cpu_quota.ts";
import { AFTER_MS, type CallEnding, type ScheduledCall, summarizePeak, tally } from "./peak.ts";

const PORTS = ["native", "http", "redis"] as const;

export const OVERLOAD_FLAGS = {
  ports: withDefault(kind.list(kind.choice(...PORTS)), [...PORTS], `The ways to the nodes: ${PORTS}`),
  call: withDefault(kind.choice("set", "get", "increment"), "set", "The call: set, get or increment"),
  factors: withDefault(kind.list(kind.number(0.1, 100)), [0.5, 1, 2, 3, 5], "Multiples of the capacity"),
  seconds: withDefault(kind.integer(LIMITS.defaultDeadlineMs / 1000 + 1, 600), 10, "How long a peak lasts"),
  cores: withDefault(kind.number(0.05, 1), 0.25, "The CPU quota of each node"),
  timeline: booleanFlag("Also print the calls that end in each second"),
  checkout: optional(kind.name("DIRECTORY"), "Only compare the calm rate with that of another version"),
};

type OverloadOptions = Values<typeof OVERLOAD_FLAGS>;
type PeakRow = Awaited<ReturnType<typeof measurePeak>>;

const NODES = 3, NATIVE_CLIENTS = 8, REDIS_CONNECTIONS = 24;
const KEYS = 10_000;
/** The calls under way in a closed loop. */
const CONCURRENCY = 256;
/** The warm-up counts calls, because a busy machine needs more time until the code is compiled. */
const WARM_UP_CALLS = 40_000, MAX_WARM_UP_MS = 40_000;
const CAPACITY_MS = 5_000;
/** A closed loop runs this long before its calls count. */
const RAMP_MS = 1_000;
const CALM_ROUNDS = 3, CALM_ROUND_MS = 2_000;
/** The generator has kept its rate if 99 percent of the calls start at most this late. */
const MAX_LAG_MS = 250;

/** A warm cluster, with the clients of one kind of port. */
interface Subject {
  readonly port: string;
  readonly cluster: BenchCluster;
  readonly pids: readonly number[];
  send(): Promise<CallEnding>;
}

export async function benchOverload(options: OverloadOptions): Promise<void> {
  const { call, cores, checkout } = options;
  const rows: PeakRow[] = [];
  for (const port of options.ports) {
    if (port === "http" && call === "increment") print("http is skipped: it has no increment.");
    else if (checkout !== undefined) await compareCalmRates(port, call, checkout);
    else {
      await using stack = new AsyncDisposableStack();
      const subject = await start(stack, port, call, ROOT);
      const capacity = await measureCapacity(subject, cores);
      for (const factor of options.factors) rows.push(await measurePeak(subject, capacity, factor, options));
    }
  }
  if (rows.length === 0) return;
  printTable(rows);
  await draw(rows, options);
}

/** The nodes run the source in `root`. The clients are always those of this checkout. */
async function start(
  stack: AsyncDisposableStack,
  port: string,
  call: OverloadCall,
  root: URL,
): Promise<Subject> {
  say(`${port}: starting and warming ${NODES} nodes`);
  const httpPorts = freePorts(NODES);
  // In order, a few Redis pipelines would not have all their calls in flight, and would understate the capacity.
  const flags = (number: number) => ["--http-port", `${httpPorts[number]}`, "--resp-ordered", "false"];
  const onLog = (line: string) => /a member is slow|requests fail/.test(line) || say(line);
  const cluster = stack.use(
    await BenchCluster.start(NODES, { root, isSecured: true, flags, logLevel: "info", onLog }),
  );
  const { fleet, fleet: { security } } = cluster;
  const connect = async () => stack.use(await Client.connect(fleet.addresses(), security.login));
  const connectRedis = async (number: number) =>
    stack.adopt(await connectToRedis(security, fleet.redisPorts[number % NODES]!), (redis) => redis.close());
  const keys = Array.from({ length: KEYS }, (_, number) => `key-${number}`);
  if (call === "get") {
    await (await connect()).setMany(keys.map((key) => [key, VALUE]), { timeoutMs: LIMITS.deadlineMs });
  }
  const caller = port === "native"
    ? nativeCaller(await Array.fromAsync({ length: NATIVE_CLIENTS }, connect), call)
    : port === "http"
    ? httpCaller(stack, security, httpPorts, call)
    : redisCaller(connectRedis, REDIS_CONNECTIONS, call);
  let number = 0;
  const send = () => caller(++number, keys[number % KEYS]!);
  const subject = { port, cluster, pids: fleet.servers.map(({ pid }) => pid), send };
  const deadline = performance.now() + MAX_WARM_UP_MS;
  while (number < WARM_UP_CALLS && performance.now() < deadline) await runClosedLoop(subject, RAMP_MS);
  if (number < WARM_UP_CALLS) {
    print(`${port}: only ${number} calls warmed the nodes; the machine is too busy.`);
  }
  return subject;
}

async function runClosedLoop({ send }: Subject, durationMs: number) {
  const from = performance.now() + RAMP_MS, to = from + durationMs;
  let [calls, measured] = [0, 0];
  const failures: CallEnding[] = [];
  await Promise.all(Array.from({ length: CONCURRENCY }, async () => {
    for (let now = 0; now < to; calls++) {
      const ending = await send();
      now = performance.now();
      if (ending.outcome !== "good") failures.push(ending);
      else if (now >= from && now < to) measured++;
    }
  }));
  return { perSecond: Math.round(1000 * measured / durationMs), calls, failures };
}

function describeEndings(endings: readonly CallEnding[]): string {
  const codes = Map.groupBy(endings, ({ outcome, code }) => code ? `${outcome} (${code})` : outcome);
  return [...codes].map(([name, all]) => `${all.length} ${name}`).join(", ");
}

async function measureCapacity(subject: Subject, cores: number): Promise<number> {
  await using quota = limitCpu(subject.pids, cores);
  const { perSecond, failures } = await runClosedLoop(subject, CAPACITY_MS);
  const setup = `${cores} cores per node, by ${quota.method}`;
  print(`${subject.port}: the capacity is ${perSecond} calls/s with ${setup}.`);
  if (failures.length > 0) print(`  Calls failed meanwhile: ${describeEndings(failures)}`);
  if (perSecond === 0) throw new Error("no call has succeeded; give the nodes more --cores");
  return perSecond;
}

async function measurePeak(subject: Subject, capacity: number, factor: number, options: OverloadOptions) {
  const { port, cluster: { fleet } } = subject;
  const peakMs = 1000 * options.seconds;
  const countDowns = () =>
    fleet.servers.flatMap(({ err }) => err).filter((line) => /a member is down/.test(line)).length;
  await fleet.whole();
  const downsBefore = countDowns();
  const probes = Array.from(
    { length: options.seconds },
    (_, second) => sleep(1000 * second).then(() => answersStatus(fleet, second % NODES)),
  );
  const rateAt = (ms: number) => capacity * (ms < peakMs ? factor : 0.5);
  const calls = await Promise.all(await runOpenLoop(subject, options.cores, rateAt, peakMs + AFTER_MS));
  const { offered, goodPerSecond, wellAfterMs, lagMs } = summarizePeak(calls, peakMs);
  print(`${port} x ${factor}: ${describeEndings(offered)}`);
  if (options.timeline) {
    const seconds = [...Map.groupBy(calls, ({ endMs }) => Math.ceil(endMs / 1000))];
    printTable(seconds.sort(([a], [b]) => a - b).map(([second, ended]) => ({ second, ...tally(ended) })));
  }
  const { good: _, "p99 ms": p99Ms, ...failures } = tally(offered);
  return {
    port,
    factor,
    "good/s": Math.round(goodPerSecond),
    "% capacity": Math.round(100 * goodPerSecond / capacity),
    "p99 ms": p99Ms,
    ...failures,
    "% in doubt": rounded(100 * failures["in doubt"] / offered.length),
    status: `${(await Promise.all(probes)).filter(Boolean).length}/${probes.length}`,
    down: countDowns() - downsBefore,
    "well after s": wellAfterMs === Infinity ? "not yet" : rounded(wellAfterMs / 1000, 1),
    "kept rate": `${lagMs <= MAX_LAG_MS ? "yes" : "NO"}, lag ${lagMs} ms`,
  };
}

/** Starts each call when it is due. Lifts the quota after the last one, so that a backlog ends soon. */
async function runOpenLoop(
  { port, pids, send }: Subject,
  cores: number,
  rateAt: (ms: number) => number,
  durationMs: number,
): Promise<Promise<ScheduledCall>[]> {
  await using _quota = limitCpu(pids, cores);
  const timeoutMs = port === "redis" ? Infinity : LIMITS.defaultDeadlineMs;
  const startedAt = performance.now();
  const elapsedMs = () => performance.now() - startedAt;
  const timed = async (dueMs: number): Promise<ScheduledCall> => {
    const [startMs, ending, endMs] = [elapsedMs(), await send(), elapsedMs()];
    const isLate = ending.outcome === "good" && endMs - dueMs > timeoutMs;
    return { dueMs, startMs, endMs, ...isLate ? { outcome: "late" } : ending };
  };
  const calls = [];
  for (let dueMs = 0; dueMs < durationMs; await sleep(1)) {
    const untilMs = Math.min(elapsedMs(), durationMs);
    for (; dueMs < untilMs; dueMs += 1000 / rateAt(dueMs)) calls.push(timed(dueMs));
  }
  return calls;
}

/** Asks on a new connection, as `denamo status` does. */
async function answersStatus(fleet: Fleet, number: number): Promise<boolean> {
  try {
    await using client = await fleet.connect(number);
    await client.admin("status", {});
    return true;
  } catch {
    return false;
  }
}

/** Runs the closed loop without a quota, on this version and another one in turn. */
async function compareCalmRates(port: string, call: OverloadCall, checkout: string): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const subjects = {
    "this version": await start(stack, port, call, ROOT),
    [checkout]: await start(stack, port, call, pathToFileURL(`${Deno.realPathSync(checkout)}/`)),
  };
  const results = [];
  using turns = new Turns(Object.values(subjects).map(({ cluster }) => cluster.fleet));
  for (let round = 1; round <= CALM_ROUNDS; round++) {
    for (const [name, subject] of turnsOf(Object.entries(subjects), round)) {
      const cpuMs = async () => sum(await subject.cluster.usage(), "cpuMs");
      const result = await turns.take(subject.cluster.fleet, async () => {
        // A node closes its connections after a suspension, so an unmeasured load lets the callers reconnect.
        await runClosedLoop(subject, RAMP_MS);
        const beforeMs = await cpuMs();
        const figures = await runClosedLoop(subject, CALM_ROUND_MS);
        return { name, ...figures, cpuUs: 1000 * (await cpuMs() - beforeMs) / figures.calls };
      });
      results.push(result);
    }
  }
  printTable([...Map.groupBy(results, ({ name }) => name)].map(([name, all]) => ({
    [`${port} ${call}`]: name,
    "per second": median(all.map(({ perSecond }) => perSecond)),
    "cpu us of the nodes": Math.round(median(all.map(({ cpuUs }) => cpuUs))),
    failed: all.reduce((sum, { failures }) => sum + failures.length, 0),
  })));
  print(describeDisturbance(results));
}

async function draw(
  rows: readonly PeakRow[],
  { call, cores, seconds, factors }: OverloadOptions,
): Promise<void> {
  const { drawSvg } = await import("../paper/chart.ts"); // the other benchmarks do not need the library
  const byPort = [...Map.groupBy(rows, ({ port }) => port)];
  const curvesOf = (figureOf: (row: PeakRow) => number) =>
    Object.fromEntries(byPort.map(([port, all]) => [port, all.map(figureOf)]));
  const svg = drawSvg({
    title: "Successful calls under overload",
    source: "Real processes",
    setup: `${NODES} nodes with ${cores} cores each; ${call} at a fixed rate for ${seconds} s`,
    kind: "load",
    xs: factors,
    panels: [
      { title: "successful calls per second", series: curvesOf((row) => row["good/s"]) },
      { title: "their 99th percentile, seconds", series: curvesOf((row) => row["p99 ms"] / 1000) },
    ],
  });
  const image = new URL("dist/overload.svg", ROOT);
  Deno.mkdirSync(new URL(".", image), { recursive: true });
  Deno.writeTextFileSync(image, `${svg}\n`);
  print(`${fileURLToPath(image)} has the chart.`);
}
