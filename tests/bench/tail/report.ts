/** Makes the table and the chart of `deno task bench tail` from its figures. */

import type { GoFigures } from "../go_client.ts";
import type { PaperChart } from "../paper/chart.ts";
import { median } from "../rounds.ts";
import { countErrors, rangeOf } from "../ycsb/report.ts";

/** One run of one subject at one rate. */
export interface TailSample extends GoFigures {
  readonly subject: string;
  /** The name of the subject with its version. */
  readonly label: string;
  readonly perSecond: number;
}

/** The content of the JSON file. */
export interface TailReport {
  /** Lines that describe the load and the machine. */
  readonly setup: readonly string[];
  readonly samples: readonly TailSample[];
}

const PERCENTILES = ["p50", "p90", "p99", "p99.9"] as const;

/** For each rate, from the lowest: the runs of each subject that has any. */
function byRate(samples: readonly TailSample[]): { perSecond: number; subjects: TailSample[][] }[] {
  return Array.from(Map.groupBy(samples, ({ perSecond }) => perSecond), ([perSecond, atRate]) => ({
    perSecond,
    subjects: [...Map.groupBy(atRate, ({ subject }) => subject).values()],
  })).sort((a, b) => a.perSecond - b.perSecond);
}

function latenciesMs(runs: readonly TailSample[], percentile: typeof PERCENTILES[number]): number[] {
  return runs.map(({ latencyMs }) => latencyMs[percentile]);
}

/** Divides the p99.9 of each run by that of the other subject's run in the same round, and returns the median. */
function medianRatio(runs: readonly TailSample[], otherRuns: readonly TailSample[]): number {
  const otherMs = latenciesMs(otherRuns, "p99.9");
  return median(latenciesMs(runs, "p99.9").slice(0, otherMs.length).map((ms, round) => ms / otherMs[round]!));
}

/** One row of medians for each rate and subject. */
export function tailRows(samples: readonly TailSample[]): Record<string, string | number>[] {
  return byRate(samples).flatMap(({ perSecond, subjects }) => {
    const etcd = subjects.find((runs) => runs[0]!.subject === "etcd");
    return subjects.map((runs) => ({
      subject: runs[0]!.label,
      "per second": perSecond,
      ...Object.fromEntries(PERCENTILES.map((name) => [name, median(latenciesMs(runs, name)).toFixed(1)])),
      "÷ etcd": etcd === undefined ? "-" : medianRatio(runs, etcd).toFixed(2),
      "each p99.9": latenciesMs(runs, "p99.9").map(Math.round).join(", "),
      "cpu us": median(runs.map(({ cpuUs }) => cpuUs)),
      "peak MiB": median(runs.map(({ peakMib }) => peakMib)),
      errors: countErrors(runs),
    }));
  });
}

export function tailChart({ setup, samples }: TailReport): PaperChart {
  const key = "A bar is the median of the runs, and its line spans the lowest and the highest.";
  return {
    title: "Latency percentiles, with every write synced",
    source: "Real processes",
    setup: [...setup, `${key} Errors: ${countErrors(samples) || "none"}.`].join("\n"),
    kind: "ranges",
    xs: PERCENTILES,
    panels: byRate(samples).map(({ perSecond, subjects }) => {
      const summarize = <T>(summary: (values: number[]) => T) =>
        Object.fromEntries(subjects.map((runs) => [
          runs[0]!.label,
          PERCENTILES.map((name) => summary(latenciesMs(runs, name))),
        ]));
      const title = `Latency in ms at ${perSecond} requests per second (lower is better)`;
      return { title, series: summarize(median), ranges: summarize(rangeOf) };
    }),
  };
}
