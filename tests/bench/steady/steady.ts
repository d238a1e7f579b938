/** `deno task bench steady`: shows whether tombstones, disk space and memory level off while keys keep expiring. */

import { LatencyHistogram } from "../../../cli/bench/histogram.ts";
import { Streams } from "../../../cli/bench/streams.ts";
import { optional, type Values, withDefault } from "../../../cli/common/flags.ts";
import * as kind from "../../../cli/common/kinds.ts";
import { Client } from "../../../net/client/client.ts";
import { RealClock } from "../../../storage/env/real/clock.ts";
import { Fleet } from "../../real_processes/helpers/fleet.ts";
import { sleep } from "../../real_processes/helpers/harness.ts";
import { measured, print, printTable, progress, rounded, say } from "../bench_cluster.ts";
import { benchBacklog } from "./backlog.ts";
import { chartOf, DRAIN_MINUTES, judgeSteady, PERIODS, rowsOf, type SteadyReport, TTL_S } from "./report.ts";
import { describeSample, isDrained, watchFleet } from "./samples.ts";

export const STEADY_FLAGS = {
  minutes: withDefault(kind.number(0.05, 1e4), 30, "How long the load lasts"),
  rate: optional(
    kind.integer(1, 1e6),
    "New keys per second (default 1,000, or half the capacity if that is less)",
  ),
  "drain-minutes": withDefault(kind.number(0, 1e4), DRAIN_MINUTES, "The longest wait for the last tombstone"),
  out: withDefault(kind.name("DIRECTORY"), "dist", "Where steady.svg and steady.json are written"),
  redraw: optional(kind.name("FILE"), "Measure nothing, but print and draw the figures of this steady.json"),
  backlog: optional(
    kind.integer(1, 1e8),
    "Instead, let one small node collect so many tombstones in one tag",
  ),
};

type SteadyOptions = Values<typeof STEADY_FLAGS>;
/** Writes a new key. Resolves to the error code, or to null if the write succeeds. */
type WriteSession = () => Promise<string | null>;

const MAX_RATE = 1_000;
const CAPACITY = { streams: 128, warmUpMs: 8_000, measuredMs: 8_000 };
/** One timer sends all writes that are due, which costs less than a timer for each. */
const TICK_MS = 5;
/** The rate rises evenly for this long, because new processes are slow until V8 has compiled their code. */
const RAMP_S = 10;
const SAMPLES_PER_SAVE = 30;

export async function benchSteady(options: SteadyOptions): Promise<void> {
  const { backlog, out, redraw } = options;
  if (backlog !== undefined) return await benchBacklog(backlog);
  Deno.mkdirSync(out, { recursive: true });
  const report: SteadyReport = redraw === undefined
    ? await measure(options)
    : JSON.parse(Deno.readTextFileSync(redraw));
  printTable(rowsOf(report));
  for (const line of judgeSteady(report)) print(line);
  const { drawSvg } = await import("../paper/chart.ts"); // the other benchmarks do not need the library
  Deno.writeTextFileSync(`${out}/steady.svg`, drawSvg(chartOf(report)));
  print(`${out}/steady.svg has the chart.`);
}

async function startCluster(stack: AsyncDisposableStack): Promise<{ fleet: Fleet; write: WriteSession }> {
  const fleet = stack.use(await Fleet.start({ isSecured: true, onLog: say }));
  const client = stack.use(await Client.connect(fleet.addresses(), fleet.security.login));
  let count = 0;
  const write = () => {
    const id = crypto.randomUUID();
    const key = count++ % 3 === 0 ? `{shared}:${id}` : `session:${id}`;
    return client.set(key, id.padEnd(100, id), { ttlMs: TTL_S * 1000 })
      .then(() => null, (error) => String(error.code ?? error));
  };
  return { fleet, write };
}

/** Returns the writes per second of a cluster of its own, so that the burst leaves no backlog in the measured one. */
async function measureCapacity(): Promise<number> {
  say("measuring the capacity");
  await using stack = new AsyncDisposableStack();
  const { write } = await startCluster(stack);
  const streams = new Streams(new RealClock());
  for (let n = 0; n < CAPACITY.streams; n++) {
    streams.add((ended) => write().then((code) => ended("set", code)));
  }
  await sleep(CAPACITY.warmUpMs);
  const { perSecond } = await measured(streams, sleep(CAPACITY.measuredMs));
  await streams.stop();
  say(`the capacity is ${perSecond} writes per second`);
  return perSecond;
}

/** Writes at the report's rate, however slow the answers are. Returns a list that gets each latency in ms. */
function startLoad(stack: AsyncDisposableStack, write: WriteSession, report: SteadyReport): number[] {
  const { rate, loadS, failures } = report;
  const latencies: number[] = [];
  const startedAt = performance.now();
  let sent = 0;
  const timer = setInterval(() => {
    const now = performance.now();
    const elapsedS = Math.min(loadS, (now - startedAt) / 1000);
    if (elapsedS === loadS) clearInterval(timer);
    const due = rate * (elapsedS < RAMP_S ? elapsedS ** 2 / (2 * RAMP_S) : elapsedS - RAMP_S / 2);
    for (; sent < due; sent++) {
      write().then((code) => {
        if (code === null) latencies.push(performance.now() - now);
        else failures[code] = (failures[code] ?? 0) + 1;
      });
    }
  }, TICK_MS);
  stack.defer(() => clearInterval(timer));
  return latencies;
}

async function measure(options: SteadyOptions): Promise<SteadyReport> {
  const capacity = options.rate === undefined ? await measureCapacity() : null;
  const rate = options.rate ?? Math.min(MAX_RATE, Math.ceil(capacity! / 2));
  const loadS = options.minutes * 60, endS = loadS + options["drain-minutes"] * 60;
  const report: SteadyReport = { rate, capacity, loadS, samples: [], latencies: {}, failures: {} };
  const periods = Object.entries(PERIODS).map(([name, phases]) => ({
    name,
    phases,
    all: new LatencyHistogram(),
  }));
  const save = () => {
    for (const { name, all } of periods.filter(({ all }) => all.count > 0)) {
      const [p50Ms, p99Ms] = [rounded(all.quantile(0.5)), rounded(all.quantile(0.99))];
      report.latencies[name] = { writes: all.count, p50Ms, p99Ms };
    }
    Deno.writeTextFileSync(`${options.out}/steady.json`, JSON.stringify(report));
  };
  await using stack = new AsyncDisposableStack();
  const { fleet, write } = await startCluster(stack);
  stack.defer(save);
  say(`writing ${rate} keys per second for ${options.minutes} minutes`);
  const latencies = startLoad(stack, write, report);
  for await (const sample of watchFleet(fleet)) {
    const sorted = Float64Array.from(latencies.splice(0)).sort();
    for (const { phases, all } of periods) {
      if (phases.includes(sample.phase)) sorted.forEach((ms) => all.add(ms));
    }
    const p99Ms = sorted.length === 0 ? null : rounded(sorted[Math.floor(0.99 * sorted.length)]!);
    if (report.samples.push({ ...sample, p99Ms }) % SAMPLES_PER_SAVE === 0) save();
    if (sample.atS >= endS || sample.atS > loadS + TTL_S && isDrained(sample)) break;
    progress.show(sample.atS / endS, describeSample(sample) + (p99Ms === null ? "" : `, p99 ${p99Ms} ms`));
  }
  return report;
}
