/** Makes the tables and the chart of `deno task bench ycsb` from its figures. */

import { median } from "../rounds.ts";
import type { PaperChart } from "../paper/chart.ts";

/** The shares of the operations in YCSB's workloads. */
export const YCSB_WORKLOADS = {
  a: { title: "A: 50 % updates", read: 0.5, update: 0.5, readmodifywrite: 0 },
  b: { title: "B: 5 % updates", read: 0.95, update: 0.05, readmodifywrite: 0 },
  c: { title: "C: only reads", read: 1, update: 0, readmodifywrite: 0 },
  f: { title: "F: 50 % read-modify-write", read: 0.5, update: 0, readmodifywrite: 0.5 },
};

export type YcsbWorkload = keyof typeof YCSB_WORKLOADS;

/** The figures of one system for one workload in one round. */
export interface YcsbSample {
  readonly system: string;
  readonly workload: YcsbWorkload;
  readonly perSecond: number;
  readonly p99Ms: number;
  /** The CPU time of all servers per operation, with the background work that follows. */
  readonly cpuUs: number;
  /** How many operations failed, by message. */
  readonly errors: Readonly<Record<string, number>>;
}

/** The content of the JSON file. */
export interface YcsbReport {
  /** Lines that describe the load and the machine. */
  readonly setup: readonly string[];
  readonly systems: readonly { readonly name: string; readonly label: string }[];
  readonly workloads: readonly YcsbWorkload[];
  /** In the order of their measurement. */
  readonly samples: readonly YcsbSample[];
}

const FIGURES = [
  { figure: "perSecond", heading: "per second", title: "Operations per second (higher is better)" },
  { figure: "p99Ms", heading: "p99 ms", title: "p99 latency in ms (lower is better)" },
  {
    figure: "cpuUs",
    heading: "cpu us",
    title: "CPU time of all servers per operation in µs (lower is better)",
  },
] as const;

function samplesOf({ samples }: YcsbReport, system: string, workload: YcsbWorkload): YcsbSample[] {
  return samples.filter((sample) => sample.system === system && sample.workload === workload);
}

export function countErrors(samples: readonly Pick<YcsbSample, "errors">[]): number {
  return samples.flatMap(({ errors }) => Object.values(errors)).reduce((sum, count) => sum + count, 0);
}

export function rangeOf(values: readonly number[]): [number, number] {
  return [Math.min(...values), Math.max(...values)];
}

/** One cell for each figure, with the median, the lowest and the highest of its values. */
function cellsOf(valuesOf: (figure: typeof FIGURES[number]["figure"]) => number[]): Record<string, string> {
  const format = (value: number) => value.toLocaleString("en", { maximumSignificantDigits: 3 });
  return Object.fromEntries(FIGURES.map(({ figure, heading }) => {
    const values = valuesOf(figure);
    return [heading, `${format(median(values))} (${rangeOf(values).map(format).join(" to ")})`];
  }));
}

/** One row for each workload and system. */
export function figureRows(report: YcsbReport): Record<string, string | number>[] {
  return report.workloads.flatMap((workload) =>
    report.systems.map(({ name }) => {
      const samples = samplesOf(report, name, workload);
      return {
        "median (range)": `${workload.toUpperCase()} ${name}`,
        ...cellsOf((figure) => samples.map((sample) => sample[figure])),
        errors: countErrors(samples),
      };
    })
  );
}

/**
 * Divides the first system's figures by those of each other, round by round. The
 * two systems with TLS are compared with each other.
 */
export function ratioRows(report: YcsbReport): Record<string, string>[] {
  const [first, ...others] = report.systems.map(({ name }) => name);
  const pairs = others.map((other) =>
    [other === "etcd-tls" && others.includes("denamo-tls") ? "denamo-tls" : first!, other] as const
  );
  return pairs.flatMap(([first, other]) =>
    report.workloads.map((workload) => {
      const [ours, theirs] = [samplesOf(report, first, workload), samplesOf(report, other, workload)];
      return {
        ratio: `${workload.toUpperCase()} ${first} ÷ ${other}`,
        ...cellsOf((figure) => ours.map((sample, round) => sample[figure] / theirs[round]![figure])),
      };
    })
  );
}

export function chartOf(report: YcsbReport): PaperChart {
  const { setup, systems, workloads, samples } = report;
  const failures = systems.flatMap(({ name }) => {
    const count = countErrors(samples.filter(({ system }) => system === name));
    return count > 0 ? [`${count} at ${name}`] : [];
  });
  const key = "A bar is the median of the rounds, and its line spans the lowest and the highest.";
  return {
    title: "YCSB, with every write synced",
    source: "Real processes",
    setup: [...setup, `${key} Errors: ${failures.join(", ") || "none"}.`].join("\n"),
    kind: "ranges",
    xs: workloads.map((workload) => YCSB_WORKLOADS[workload].title),
    panels: FIGURES.map(({ figure, title }) => {
      const summarize = <T>(summary: (values: number[]) => T) =>
        Object.fromEntries(systems.map(({ name, label }) => [
          label,
          workloads.map((workload) =>
            summary(samplesOf(report, name, workload).map((sample) => sample[figure]))
          ),
        ]));
      return { title, series: summarize(median), ranges: summarize(rangeOf) };
    }),
  };
}
