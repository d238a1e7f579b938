/**
 * `deno task scale` simulates gossip and failure detection alone, in clusters of 10 to 1,000 nodes. `--help`
 * lists the options.
 */

import { defaulted, describeFlags, optional, parseFlags } from "../../../cli/common/flags.ts";
import * as kind from "../../../cli/common/kinds.ts";
import { paint } from "../../../cli/common/paint.ts";
import { RealTerminal, type Terminal } from "../../../cli/common/terminal.ts";
import { Progress } from "../../../cli/common/progress.ts";
import { LIFE, type ScaleJob, type ScaleResult } from "./scale_measure.ts";
import { drawChart, svgOf } from "./scale_plot.ts";
import { chartsOf, Findings, SCALE_LIMITS, tablesOf } from "./scale_report.ts";

const MAX_NODES = 1_024;

const percent: kind.ValueKind<number> = {
  expected: "a percentage from 0 to 99",
  placeholder: "PERCENT",
  fromText: (text) => /^\d{1,2}(\.\d{1,3})?$/.test(text) ? percent.fromJson(Number(text)) : undefined,
  fromJson: (value) => typeof value === "number" && value >= 0 && value <= 99 ? value : undefined,
};

const FLAGS = {
  nodes: defaulted(kind.list(kind.integer(3, MAX_NODES)), [10, 30, 100, 300, 1_000], "Sizes of clusters"),
  seeds: defaulted(
    kind.integer(1, 1_000_000),
    1_000,
    "Changes of the ring at up to 100 nodes, fewer at more; and a fiftieth as many lives, more of few nodes",
  ),
  from: defaulted(kind.integer(0, 1_000_000_000, "SEED"), 1, "The first seed; the others follow"),
  loss: defaulted(kind.list(percent), [0, 1], "Messages lost, in percent"),
  workers: defaulted(kind.integer(1, 256), navigator.hardwareConcurrency, "Measurements taken at once"),
  svg: optional(kind.name("FILE"), "Write the curves to a file"),
};

const USAGE = 2;

if (import.meta.main) Deno.exit(await main(Deno.args, new RealTerminal(Deno.stdout, Deno.stderr, "scale")));

/** Run a command line. Returns the exit code: 0 if all limits are kept, 1 if one is not, 2 for a usage error. */
export async function main(line: readonly string[], terminal: Terminal): Promise<number> {
  if (line.includes("--help") || line.includes("-h")) {
    terminal.out(`deno task scale: gossip and failure detection at scale\n\n${describeFlags(FLAGS)}\n`);
    return 0;
  }
  const parsed = parseFlags(line, FLAGS);
  const problem = parsed.ok ? parsed.words.map((word) => `unexpected argument "${word}"`)[0] : parsed.problem;
  if (!parsed.ok || problem !== undefined) {
    terminal.err(`scale: ${problem}\nscale --help lists the flags\n`);
    return USAGE;
  }
  const { nodes, seeds, from, loss, workers, svg } = parsed.values;
  const losses = loss.map((percent) => percent / 100);
  const findings = nodes.flatMap((nodes) => losses.map((loss) => new Findings(nodes, loss)));
  const jobs = jobsOf(nodes, losses, seeds, from);
  await takeAll(jobs, workers, terminal, (outcome) => {
    findings.find((one) => one.nodes === outcome.nodes && one.loss === outcome.loss)!.add(outcome);
  });
  const colours = paint(terminal.coloured);
  const charts = chartsOf(findings);
  terminal.out(
    `${tablesOf(findings, colours)}\n${charts.map((chart) => drawChart(chart, colours)).join("\n")}\n`,
  );
  if (svg !== undefined) Deno.writeTextFileSync(svg, svgOf(charts));
  const problems = findings.flatMap((one) => one.problems());
  for (const problem of problems) terminal.out(`${colours.red("✗")} ${problem}\n`);
  if (problems.length === 0) {
    const { rounds, falsePerNodeHour } = SCALE_LIMITS;
    const words =
      `at most ${rounds} rounds at p99 up to ${SCALE_LIMITS.nodes} nodes without loss, constant bytes, ` +
      `no false suspicion without loss and at most ${falsePerNodeHour} a node-hour with it`;
    terminal.out(`${colours.green("✓")} ${words}\n`);
  }
  return problems.length === 0 ? 0 : 1;
}

/** List the measurements to take, the longest first. */
export function jobsOf(
  sizes: readonly number[],
  losses: readonly number[],
  seeds: number,
  from: number,
): ScaleJob[] {
  const jobs = sizes.flatMap((nodes) => {
    // The cost of one measurement grows with the square of the nodes. So large clusters are measured less often.
    const fewer = Math.min(1, (100 / nodes) ** 2.3);
    const spreads = Math.max(1, Math.round(seeds * fewer));
    const lives = Math.max(1, Math.round(seeds * fewer * 2 / Math.min(nodes, 100)));
    return losses.flatMap((loss) => [
      ...numbered(spreads, (i): ScaleJob => ({ kind: "spread", nodes, loss, seed: from + i })),
      ...numbered(lives, (i): ScaleJob => ({ kind: "life", nodes, loss, seed: from + i })),
    ]);
  });
  return jobs.sort((a, b) => costOf(b) - costOf(a));
}

function numbered<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

/** Estimate how long a measurement takes, relative to others. */
function costOf(job: ScaleJob): number {
  return job.nodes ** 1.7 * lengthMs(job);
}

function lengthMs({ kind }: ScaleJob): number {
  return kind === "spread" ? 3_000 : LIFE.warmUpMs + LIFE.watchMs;
}

/** Let workers take all measurements, and show a progress bar. */
async function takeAll(
  jobs: readonly ScaleJob[],
  workers: number,
  terminal: Terminal,
  onOutcome: (outcome: ScaleResult) => void,
): Promise<void> {
  const progress = new Progress(terminal);
  const all = jobs.reduce((sum, job) => sum + costOf(job), 0);
  let [next, done, cost] = [0, 0, 0];
  const show = (more: number) => {
    const share = (cost + more) / all;
    progress.show(share, `${done} of ${jobs.length} measurements, ${(100 * share).toFixed(0)} % of the work`);
  };
  const partly = numbered(Math.min(workers, jobs.length), () => 0);
  await Promise.all(partly.map(async (_, index) => {
    const worker = new Worker(new URL("./scale_worker.ts", import.meta.url), { type: "module" });
    try {
      for (let job = jobs[next++]; job !== undefined; job = jobs[next++]) {
        const whole = costOf(job);
        const length = lengthMs(job);
        const outcome = await take(worker, job, (ms) => {
          partly[index] = whole * Math.min(1, ms / length);
          show(partly.reduce((sum, part) => sum + part, 0));
        });
        partly[index] = 0;
        [cost, done] = [cost + whole, done + 1];
        onOutcome(outcome);
      }
    } finally {
      worker.terminate();
    }
  }));
  progress.clear();
}

/** A message of a worker: its progress or its result. */
type Word = { readonly ms: number } | { readonly outcome: ScaleResult };

function take(worker: Worker, job: ScaleJob, onTime: (ms: number) => void): Promise<ScaleResult> {
  const { promise, resolve, reject } = Promise.withResolvers<ScaleResult>();
  worker.onmessage = ({ data }: MessageEvent<Word>) => "ms" in data ? onTime(data.ms) : resolve(data.outcome);
  worker.onerror = (event) => {
    event.preventDefault();
    reject(new Error(`${JSON.stringify(job)}: ${event.message}`));
  };
  worker.postMessage(job);
  return promise;
}
