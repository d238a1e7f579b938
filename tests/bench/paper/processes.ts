/** The experiments with real processes. Each sends calls at a fixed rate, and checks every value that it reads. */

import { sleep } from "../../../cli/common/local_node.ts";
import { RealClock } from "../../../storage/env/real/clock.ts";
import { BenchCluster, progress, sum } from "../bench_cluster.ts";
import { Dataset } from "../dataset.ts";
import { median, turnsOf } from "../rounds.ts";
import { describeDisturbance, type Disturbance, Turns } from "../turns.ts";
import { MAX_IN_FLIGHT, nativePort, VerifiedLoad } from "../verified_load.ts";
import type { ChartPanel } from "./chart.ts";
import { type ExperimentResult, formatFigure, markdownTable } from "./page.ts";
import {
  type CallFigures,
  curvesOf,
  type LoadWindows,
  mapValues,
  record,
  takeFigures,
  totalsOf,
  WINDOW_S,
} from "./recording.ts";

const KEYS = 10_000;
const VALUE_BYTES = 100;
const MIXES = { get: "get, uniform", set: "set, uniform" } as const;
const WARM_UP_MS = 3_000;
/** The calm time before and after each event. */
const CALM_MS = 8_000;
/** The synced and the buffered cluster take turns. Each turn is one point of a curve, and its start does not count. */
const BUFFERING_ROUNDS = 8, RAMP_UP_MS = 500;
export const SYNC_INTERVAL_MS = 100;
/** The two ways of coordination take turns, so that a disturbance of the machine does not hit only one. */
const ROUNDS = 3, ROUND_MS = 3_000;

const MACHINE = `one machine with ${navigator.hardwareConcurrency} cores (${Deno.build.os})`;

/** Dynamo, figure 4: latency over time. */
export async function latency(perSecond: number): Promise<ExperimentResult> {
  await using cluster = await BenchCluster.start(3);
  const load = await VerifiedLoad.fill(cluster, new Dataset(KEYS, VALUE_BYTES));
  const loads = mapValues(MIXES, (mix) => load.start(mix, { perSecond: perSecond / 2 }));
  const steps = {
    restart: () => cluster.fleet.stop(1).then(() => cluster.fleet.boot(1)),
    kill: () => cluster.fleet.kill(2),
    start: () => cluster.fleet.boot(2),
    join: () => cluster.add(),
  };
  await sleep(WARM_UP_MS);
  const { xs, events, windows } = await record(new RealClock(), loads, 60, async (mark) => {
    for (const [name, step] of Object.entries(steps)) {
      await sleep(CALM_MS);
      mark(name);
      await step();
    }
    await cluster.join();
    mark("joined");
    await sleep(CALM_MS);
  });
  await load.verify();
  const title = "Latency through a restart, a kill and a join";
  const setup = `3 nodes, then 4, on ${MACHINE}; ${formatFigure(perSecond)} calls/s, half of them writes`;
  return {
    chart: {
      title,
      source: "Real processes",
      setup,
      kind: "time",
      xs,
      events,
      panels: latencyPanels(windows),
    },
    findings: [latencyTable("call", windows)],
  };
}

/** Dynamo, figure 5: synced against buffered writes. */
export async function buffering(perSecond: number): Promise<ExperimentResult> {
  await using stack = new AsyncDisposableStack();
  const start = async (sync: string) => {
    const cluster = stack.use(await BenchCluster.start(3, { flags: ["--storage-sync", sync] }));
    return {
      pids: cluster.fleet.pids,
      load: await VerifiedLoad.fill(cluster, new Dataset(KEYS, VALUE_BYTES)),
    };
  };
  const systems = {
    synced: await start("always"),
    [`buffered for ${SYNC_INTERVAL_MS} ms`]: await start(`${SYNC_INTERVAL_MS}`),
  };
  const windows = mapValues(systems, (): (CallFigures & Disturbance)[] => []);
  using turns = new Turns(Object.values(systems));
  const xs = [];
  for (let round = 1; round <= BUFFERING_ROUNDS; round++) {
    progress.show((round - 1) / BUFFERING_ROUNDS, `round ${round} of ${BUFFERING_ROUNDS}`);
    xs.push(round * WINDOW_S);
    for (const [name, system] of turnsOf(Object.entries(systems), round)) {
      const figures = await turns.take(system, async () => {
        const streams = system.load.start(MIXES.set, { perSecond });
        await sleep(RAMP_UP_MS);
        streams.take();
        await sleep(1000 * WINDOW_S);
        await streams.stop();
        return takeFigures(streams);
      });
      windows[name]!.push(figures);
    }
  }
  turns.continueAll();
  for (const { load } of Object.values(systems)) await load.verify();
  const title = "Synced against buffered writes";
  const setup = `3 nodes on ${MACHINE}; ${formatFigure(perSecond)} calls/s, all of them writes`;
  return {
    chart: {
      title,
      source: "Real processes",
      setup,
      kind: "time",
      xs,
      panels: latencyPanels(windows),
    },
    findings: [latencyTable("writes", windows), describeDisturbance(Object.values(windows).flat())],
  };
}

function latencyPanels(windows: LoadWindows): ChartPanel[] {
  return [
    { title: "99.9th percentile, ms", isLogarithmic: true, series: curvesOf(windows, "p999Ms") },
    { title: "mean, ms", series: curvesOf(windows, "meanMs") },
  ];
}

function latencyTable(heading: string, windows: LoadWindows): string {
  return markdownTable(
    Object.entries(windows).map(([name, all]) => ({
      [heading]: name,
      ...totalsOf(all),
      "99.9th percentile of the median point, ms": median(all.map(({ p999Ms }) => p999Ms || Infinity)),
    })),
  );
}

/** Dynamo, table 2: coordination by the client against coordination by any node. */
export async function coordination(perSecond: number): Promise<ExperimentResult> {
  await using cluster = await BenchCluster.start(6);
  const load = await VerifiedLoad.fill(cluster, new Dataset(KEYS, VALUE_BYTES));
  const sides = {
    "any node coordinates": await Promise.all(
      cluster.fleet.servers.map((_, number) => cluster.connect(number)),
    ),
    "the client chooses an owner": [await cluster.connectToAll()],
  };
  const cpuMs = async () => sum(await cluster.usage(), "cpuMs");
  const results = mapValues(sides, (): (CallFigures & { call: string; cpuUs: number })[] => []);
  for (let round = 0; round <= ROUNDS; round++) { // round 0 is the warm-up
    for (const [call, mix] of Object.entries(MIXES)) {
      for (const [side, clients] of turnsOf(Object.entries(sides), round)) {
        progress.show(round / (ROUNDS + 1), `round ${round} of ${ROUNDS}: ${call}, ${side}`);
        const beforeMs = await cpuMs();
        const callers = Array.from(
          { length: MAX_IN_FLIGHT },
          (_, i) => nativePort(clients[i % clients.length]!),
        );
        const streams = load.start(mix, { callers, perSecond });
        await sleep(ROUND_MS);
        await streams.stop();
        const figures = takeFigures(streams);
        const cpuUs = 1000 * (await cpuMs() - beforeMs) / figures.succeeded;
        if (round > 0) results[side]!.push({ ...figures, call, cpuUs });
      }
    }
  }
  await load.verify();
  const xs = Object.keys(MIXES);
  const medians = (figure: "meanMs" | "p999Ms" | "cpuUs") =>
    mapValues(
      results,
      (all) => xs.map((x) => median(all.filter(({ call }) => call === x).map((figures) => figures[figure]))),
    );
  const panels = [
    { title: "mean, ms", series: medians("meanMs") },
    { title: "99.9th percentile, ms", series: medians("p999Ms") },
    { title: "CPU time of all nodes per call, µs", series: medians("cpuUs") },
  ];
  const { calls, failed } = totalsOf(Object.values(results).flat());
  const setup = `6 nodes on ${MACHINE}; ${formatFigure(perSecond)} calls/s; medians of ${ROUNDS} rounds`;
  return {
    chart: {
      title: "Who chooses the coordinator",
      source: "Real processes",
      setup,
      kind: "bars",
      xs,
      panels,
    },
    findings: [`${formatFigure(failed)} of ${formatFigure(calls)} calls failed.`],
  };
}
