/**
 * `deno task bench tail` measures the latency percentiles of a calm cluster, beside those of etcd.
 *
 * The subjects take turns, and are suspended in between (`../turns.ts`).
 */

import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { optional, type Values, withDefault } from "../../../cli/common/flags.ts";
import * as kind from "../../../cli/common/kinds.ts";
import { ROOT } from "../../real_processes/helpers/harness.ts";
import { BenchCluster, print, printTable, say } from "../bench_cluster.ts";
import {
  buildGoClient,
  canRunGoClient,
  type GoTarget,
  redisTarget,
  sendLoad,
  writeAllKeys,
} from "../go_client.ts";
import { ETCD, startEtcd } from "../rivals.ts";
import { rotationOf } from "../rounds.ts";
import { awaitIdle, describeDisturbance, type Disturbance, Turns } from "../turns.ts";
import { warmUpAndRest } from "../warm_up.ts";
import { commitOf, directoriesOf, versionOf, warmPageCache } from "../ycsb/systems.ts";
import { refuse, sayErrors } from "../ycsb/ycsb.ts";
import { tailChart, type TailReport, tailRows, type TailSample } from "./report.ts";

const SUBJECTS = ["denamo", "etcd", "checkout", "v8-flags"] as const;
type TailSubject = typeof SUBJECTS[number];

export const TAIL_FLAGS = {
  keys: withDefault(kind.integer(1, 100_000_000), 30_000, "Keys with values of 1 kB"),
  rates: withDefault(kind.list(kind.integer(1, 1e6)), [800, 400], "Requests per second, in this order"),
  seconds: withDefault(kind.number(0.1, 1e6), 40, "How long a rate is measured each time"),
  runs: withDefault(kind.integer(1, 100), 5, "How many turns each subject has; the medians are shown"),
  checkout: optional(kind.name("DIRECTORY"), "Another version of denamo, as a further subject"),
  "v8-flags": optional(kind.name("FLAGS"), "This version with additional V8 flags, as a further subject"),
  subjects: optional(kind.list(kind.choice(...SUBJECTS)), `Only some of ${SUBJECTS}`),
  out: withDefault(kind.name("DIRECTORY"), "dist", "Where tail.svg and tail.json are written"),
  redraw: optional(kind.name("FILE"), "Measure nothing, but print and draw the figures of this tail.json"),
};

type TailOptions = Values<typeof TAIL_FLAGS>;

const WARM_UP_TURN_S = 8;
/** Each turn begins with an unmeasured load, in which the subject finishes recovering from its suspension. */
const RAMP_UP_S = 2;

/** Returns the exit code. */
export async function benchTail(options: TailOptions): Promise<number> {
  Deno.mkdirSync(options.out, { recursive: true });
  if (options.redraw !== undefined) return await show(options.redraw, options);
  if (!canRunGoClient()) return refuse("tail needs Linux and the program go");
  const isGiven = (name: TailSubject) => name === "denamo" || name === "etcd" || options[name] !== undefined;
  const subjects = options.subjects ?? SUBJECTS.filter(isGiven);
  const missing = subjects.find((name) => !isGiven(name));
  if (missing !== undefined) return refuse(`the subject ${missing} needs --${missing}`);
  const path = join(options.out, "tail.json");
  await measure(subjects, options, path);
  return await show(path, options);
}

/** Saves the report at `path` after each sample. */
async function measure(subjects: readonly TailSubject[], options: TailOptions, path: string): Promise<void> {
  const { keys, rates, seconds, runs } = options;
  await buildGoClient();
  const setup = [
    `open loop, half writes, ${keys.toLocaleString("en")} keys of 1 kB, ${seconds} s for each run.`,
    `Three nodes and the client share ${navigator.hardwareConcurrency} cores. denamo runs on Deno ` +
    `${Deno.version.deno}, and serves the Redis protocol.`,
  ];
  const samples: (TailSample & Disturbance)[] = [];
  const mix = { keys, writeShare: 0.5 };
  await using stack = new AsyncDisposableStack();
  const clusters = [];
  for (const subject of subjects) {
    const { label, target, directories } = await start(stack, subject, options);
    say(`filling ${label}`);
    await writeAllKeys(target, keys);
    await awaitIdle(target);
    clusters.push({ subject, label, target, directories });
  }
  await warmUpAndRest(clusters, async ({ target, directories }) => {
    await warmPageCache(directories);
    const { requests } = await sendLoad(target, { ...mix, seconds: WARM_UP_TURN_S });
    await awaitIdle(target);
    return requests;
  });
  using turns = new Turns(clusters.map(({ target }) => target));
  for (let run = 1; run <= runs; run++) {
    for (const perSecond of rates) {
      for (const { subject, label, target, directories } of rotationOf(clusters)) {
        say(`run ${run} of ${runs}: ${label}`);
        const figures = await turns.take(target, async () => {
          await warmPageCache(directories);
          await sendLoad(target, { ...mix, seconds: RAMP_UP_S, perSecond });
          return await sendLoad(target, { ...mix, seconds, perSecond });
        });
        samples.push({ subject, label, perSecond, ...figures });
        const report: TailReport = { setup: [...setup, describeDisturbance(samples)], samples };
        Deno.writeTextFileSync(path, `${JSON.stringify(report)}\n`);
        say(`  ${perSecond}/s: p50 ${figures.latencyMs.p50} ms, p99.9 ${figures.latencyMs["p99.9"]} ms`);
        sayErrors(figures.errors);
      }
    }
  }
}

async function start(
  stack: AsyncDisposableStack,
  subject: TailSubject,
  { checkout, "v8-flags": v8Flags }: TailOptions,
): Promise<{ label: string; target: GoTarget; directories: string[] }> {
  if (subject === "etcd") {
    const { urls, pids, directories } = await startEtcd(stack);
    return {
      label: `etcd ${await versionOf(ETCD)}`,
      target: { protocol: "etcd", addresses: urls, pids },
      directories,
    };
  }
  const root = subject === "checkout" ? pathToFileURL(`${Deno.realPathSync(checkout!)}/`) : ROOT;
  // Deno adds these flags to those of the node.
  const runtimeFlags = subject === "v8-flags" ? [`--v8-flags=${v8Flags}`] : [];
  const { fleet } = stack.use(await BenchCluster.start(3, { root, runtimeFlags }));
  const label = subject === "v8-flags" ? `with ${v8Flags}` : `${subject} ${await commitOf(root)}`;
  return { label, target: redisTarget(fleet), directories: directoriesOf(fleet) };
}

/** Prints and draws the report at `path`. Returns the exit code. */
async function show(path: string, { subjects, out }: TailOptions): Promise<number> {
  const { setup, samples: all }: TailReport = JSON.parse(Deno.readTextFileSync(path));
  const samples = (subjects ?? SUBJECTS).flatMap((name) => all.filter(({ subject }) => subject === name));
  if (samples.length === 0) return refuse(`${path} has none of these subjects`);
  print(`Medians, with latencies in ms: ${setup.join("\n")}\n`);
  printTable(tailRows(samples));
  const { drawSvg } = await import("../paper/chart.ts"); // the other benchmarks do not need the library
  const picture = join(out, "tail.svg");
  Deno.writeTextFileSync(picture, `${drawSvg(tailChart({ setup, samples }))}\n`);
  print(`\nDrew ${picture}. ${path} has each run, with the times of its slowest requests.`);
  return 0;
}
