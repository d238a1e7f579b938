/**
 * `deno task bench ycsb` measures denamo, etcd and redis-server with one client, go-ycsb.
 *
 * The systems take short turns, and are suspended in between (`../turns.ts`). At the end of each turn the benchmark
 * waits until the system is idle, and charges it with the CPU time of that wait.
 */

import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { optional, type Values, withDefault } from "../../../cli/common/flags.ts";
import * as kind from "../../../cli/common/kinds.ts";
import { isInstalled, ROOT } from "../../real_processes/helpers/harness.ts";
import { print, printTable, rounded, say } from "../bench_cluster.ts";
import { buildWithGo, outputOf } from "../rivals.ts";
import { rotationOf } from "../rounds.ts";
import { awaitIdle, cpuMsOf, describeDisturbance, type Disturbance, Turns } from "../turns.ts";
import { warmUpAndRest } from "../warm_up.ts";
import {
  chartOf,
  figureRows,
  ratioRows,
  YCSB_WORKLOADS,
  type YcsbReport,
  type YcsbSample,
  type YcsbWorkload,
} from "./report.ts";
import { denamoSystem, etcdSystem, redisSystem, warmPageCache, type YcsbSystem } from "./systems.ts";

/** With `-tls`, the nodes of a system encrypt what they send to each other. The client never does. */
const SYSTEMS = ["denamo", "etcd", "denamo-tls", "etcd-tls", "redis-server"] as const;

export const YCSB_FLAGS = {
  records: withDefault(kind.integer(1_000, 100_000_000), 100_000, "Records of 1 kB"),
  rounds: withDefault(kind.integer(1, 100), 5, "How often each system runs each workload"),
  seconds: withDefault(kind.number(0.1, 1e6), 3, "How long a system is measured each time"),
  workloads: withDefault(kind.list(kind.choice("a", "b", "c", "f")), ["a", "b", "c", "f"], "Some of a,b,c,f"),
  systems: optional(kind.list(kind.choice(...SYSTEMS)), `Only some of ${SYSTEMS}`),
  mode: withDefault(
    kind.choice("cluster", "single"),
    "cluster",
    "cluster for denamo's Cluster mode, or single for one address",
  ),
  out: withDefault(kind.name("DIRECTORY"), "dist", "Where ycsb.svg and ycsb.json are written"),
  redraw: optional(kind.name("FILE"), "Measure nothing, but print and draw the figures of this ycsb.json"),
};

type YcsbOptions = Values<typeof YCSB_FLAGS>;

const CLIENT = fileURLToPath(new URL("dist/ycsb-client", ROOT));
const THREADS = 64;
/** Loading is not measured, and more threads shorten it. A chunk is loaded again if one of its writes has failed. */
const LOAD = { threads: 128, chunks: 5, tries: 3 };
const WARM_UP_TURN_S = 3;

/** The last line that `main.go` prints. */
interface ClientFigures {
  readonly succeeded: number;
  readonly measured: number;
  readonly p99Ms?: number;
  readonly errors: Record<string, number>;
}

/** Returns the exit code. */
export async function benchYcsb(options: YcsbOptions): Promise<number> {
  const { redraw, out, systems } = options;
  Deno.mkdirSync(out, { recursive: true });
  if (redraw !== undefined) {
    const report: YcsbReport = JSON.parse(Deno.readTextFileSync(redraw));
    const chosen = report.systems.filter(({ name }) => systems?.some((system) => system === name) ?? true);
    if (chosen.length === 0) return refuse(`${redraw} has none of these systems`);
    await show({ ...report, systems: chosen }, out);
    return 0;
  }
  if (Deno.build.os !== "linux") return refuse("ycsb needs Linux, because it reads the CPU time from /proc");
  const missing = ["go", ...(systems ?? SYSTEMS).filter((name) => name === "redis-server")].filter((name) =>
    !isInstalled(name)
  );
  if (missing.length > 0) return refuse(`install ${missing.join(" and ")}; --systems leaves a store out`);
  const report = await measure(options);
  Deno.writeTextFileSync(join(out, "ycsb.json"), `${JSON.stringify(report, null, 2)}\n`);
  await show(report, out);
  print(`${join(out, "ycsb.json")} has the figures.`);
  return 0;
}

/** Prints why a benchmark cannot run, and returns the exit code. */
export function refuse(problem: string): number {
  say(`bench: ${problem}`);
  return 2;
}

async function measure(options: YcsbOptions): Promise<YcsbReport> {
  const { records, rounds, seconds, workloads, mode } = options;
  await buildWithGo("ycsb", CLIENT);
  const [, version] = /go-ycsb v(\S+)/.exec(Deno.readTextFileSync(new URL("go.mod", import.meta.url)))!;
  const samples: (YcsbSample & Disturbance)[] = [];
  const systems: YcsbSystem[] = [];
  await using stack = new AsyncDisposableStack();
  for (const name of options.systems ?? SYSTEMS) {
    say(`starting ${name}`);
    const system = await startSystem(stack, name, options);
    systems.push(system);
    await load(system, records);
    await awaitIdle(system);
  }
  await warmUpAndRest(systems, (system) => runAllWorkloads(system, options));
  using turns = new Turns(systems);
  for (let round = 1; round <= rounds; round++) {
    for (const workload of workloads) {
      for (const system of rotationOf(systems)) {
        const sample = await turns.take(system, () => takeSample(system, workload, options));
        say(`round ${round} of ${rounds}: ${workload.toUpperCase()} ${system.name}: ${sample.perSecond}/s`);
        sayErrors(sample.errors);
        samples.push(sample);
      }
    }
  }
  const setup = [
    `go-ycsb ${version}, ${THREADS} threads, ${records.toLocaleString("en")} records of 1 kB, zipfian, ` +
    `${rounds} × ${seconds} s for each workload.`,
    `The servers and the client share ${navigator.hardwareConcurrency} cores. denamo runs on Deno ` +
    `${Deno.version.deno}, and serves the Redis protocol ${
      mode === "cluster" ? "in Cluster mode" : "at one address"
    }.`,
    describeDisturbance(samples),
  ];
  return { setup, systems: systems.map(({ name, label }) => ({ name, label })), workloads, samples };
}

function startSystem(
  stack: AsyncDisposableStack,
  name: typeof SYSTEMS[number],
  { mode }: YcsbOptions,
): Promise<YcsbSystem> {
  const hasTls = name.endsWith("-tls");
  if (name === "redis-server") return redisSystem(stack);
  if (name.startsWith("etcd")) return etcdSystem(stack, name, hasTls);
  return denamoSystem(stack, name, mode === "cluster", hasTls);
}

/** One turn of the warm-up. Returns the number of calls. */
async function runAllWorkloads(system: YcsbSystem, options: YcsbOptions): Promise<number> {
  let calls = 0;
  for (const workload of options.workloads) {
    const { perSecond } = await takeSample(system, workload, { ...options, seconds: WARM_UP_TURN_S });
    calls += perSecond * WARM_UP_TURN_S;
  }
  return calls;
}

async function runClient(system: YcsbSystem, properties: Record<string, unknown>): Promise<ClientFigures> {
  const args = Object.entries(properties).map(([name, value]) => `${name}=${value}`);
  return JSON.parse((await outputOf(CLIENT, [...system.driver, ...args])).split("\n").at(-1)!);
}

async function load(system: YcsbSystem, records: number): Promise<void> {
  // go-ycsb's zipfian range has one key too many. That key is loaded too, so that every failed read is a real error.
  const recordcount = records + 1;
  const chunkRecords = Math.ceil(recordcount / LOAD.chunks);
  for (let insertstart = 0; insertstart < recordcount; insertstart += chunkRecords) {
    say(`loading ${system.name}: ${Math.round(100 * insertstart / recordcount)} %`);
    const insertcount = Math.min(chunkRecords, recordcount - insertstart);
    const properties = {
      dotransactions: false,
      threadcount: LOAD.threads,
      recordcount,
      insertstart,
      insertcount,
    };
    for (let tries = 1;; tries++) {
      const { succeeded, errors } = await runClient(system, properties);
      if (succeeded === insertcount) break;
      sayErrors(errors);
      if (tries === LOAD.tries) throw new Error(`loading ${system.name} keeps failing`);
    }
  }
}

export function sayErrors(errors: YcsbSample["errors"]): void {
  for (const [message, count] of Object.entries(errors)) say(`  ${count} failed: ${message}`);
}

function runWorkload(system: YcsbSystem, workload: YcsbWorkload, records: number, seconds: number) {
  const { read, update, readmodifywrite } = YCSB_WORKLOADS[workload];
  return runClient(system, {
    seconds,
    operationcount: Number.MAX_SAFE_INTEGER,
    threadcount: THREADS,
    recordcount: records,
    requestdistribution: "zipfian",
    writeallfields: true, // etcd's driver would otherwise replace a record by one of its fields
    readproportion: read,
    updateproportion: update,
    readmodifywriteproportion: readmodifywrite,
  });
}

async function takeSample(
  system: YcsbSystem,
  workload: YcsbWorkload,
  { records, seconds }: YcsbOptions,
): Promise<YcsbSample> {
  await warmPageCache(system.directories);
  const ownCpuMs = cpuMsOf([system]);
  const { succeeded, measured, p99Ms, errors } = await runWorkload(system, workload, records, seconds);
  if (p99Ms === undefined) throw new Error(`${system.name} has served nothing: ${JSON.stringify(errors)}`);
  await awaitIdle(system);
  return {
    system: system.name,
    workload,
    perSecond: Math.round(measured / seconds),
    p99Ms: rounded(p99Ms),
    cpuUs: rounded(1000 * (cpuMsOf([system]) - ownCpuMs) / succeeded, 1),
    errors,
  };
}

async function show(report: YcsbReport, directory: string): Promise<void> {
  print([...report.setup, report.systems.map(({ label }) => label).join("; "), ""].join("\n"));
  for (const rows of [figureRows(report), ratioRows(report)].filter((rows) => rows.length > 0)) {
    printTable(rows);
    print("");
  }
  const { drawSvg } = await import("../paper/chart.ts"); // the other benchmarks do not need the library
  const path = join(directory, "ycsb.svg");
  Deno.writeTextFileSync(path, `${drawSvg(chartOf(report))}\n`);
  print(`Drew ${path}.`);
}
