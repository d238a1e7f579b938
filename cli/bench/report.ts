import { counted, type Paint, table } from "../common/paint.ts";
import type { Outcomes } from "./streams.ts";
import { type Letter, WORKLOADS } from "./workloads.ts";

export type Measured = ReturnType<typeof summarize>;

export interface BenchReport {
  readonly keys: number;
  readonly valueBytes: number;
  readonly concurrency: number;
  /** The requests per second that the user asked for; null for as many as possible. */
  readonly rate: number | null;
  /** The prefix of the benchmark's keys if some of them still exist; null if all were removed. */
  readonly kept: string | null;
  readonly left: number;
  readonly workloads: readonly Measured[];
}

export function summarize(
  workload: Letter,
  outcomes: ReadonlyMap<string, Outcomes>,
  seconds: number,
  unsent: number, // how many requests were due at the end, but not sent yet, because the cluster was too slow
) {
  const rounded = (value: number) => Math.round(value * 10) / 10;
  const requests = [...outcomes].map(([operation, { latencies, failures }]) =>
    [operation, {
      perSecond: rounded(latencies.count / seconds),
      p50Ms: latencies.quantile(0.5),
      p95Ms: latencies.quantile(0.95),
      p99Ms: latencies.quantile(0.99),
      p999Ms: latencies.quantile(0.999),
      maxMs: latencies.quantile(1),
      failed: Object.fromEntries(failures),
    }] as const
  );
  const count = [...outcomes.values()].reduce((sum, { latencies }) => sum + latencies.count, 0);
  const all = { perSecond: rounded(count / seconds), unsent, requests: Object.fromEntries(requests) };
  return { workload, seconds: rounded(seconds), ...all };
}

/** The report warns if more than this fraction of the scheduled requests were never sent. */
const LATE = 0.01;

const HEADINGS = "workload,request,>per second,>p50 ms,>p95 ms,>p99 ms,>p99.9 ms,>max ms,failed".split(",");

export function reportInWords(
  { keys, valueBytes, concurrency, rate, kept, workloads }: BenchReport,
  paint: Paint,
): string {
  const rows = workloads.flatMap(({ workload, perSecond, requests }) => {
    const kinds = Object.entries(requests);
    const whole = [WORKLOADS[workload].name, "all", number(perSecond)];
    return [
      ...kinds.length > 1 ? [whole] : [],
      ...kinds.map(([operation, { perSecond, p50Ms, p95Ms, p99Ms, p999Ms, maxMs, failed }]) => [
        kinds.length > 1 ? "" : WORKLOADS[workload].name,
        operation,
        number(perSecond),
        ...[p50Ms, p95Ms, p99Ms, p999Ms, maxMs].map((ms) => ms.toFixed(ms < 100 ? 2 : 0)),
        paint.red(Object.entries(failed).map(([code, count]) => `${count} ${code}`).join(", ")),
      ]),
    ];
  });
  const how = rate === null
    ? `${counted(concurrency, "request")} in flight at any time`
    : `${number(rate)} requests per second, at most ${concurrency} in flight; ` +
      "latency is measured from the scheduled start";
  const late = workloads.filter(({ seconds, unsent }) => unsent > LATE * seconds * (rate ?? 0));
  const warnings = late.map(({ workload, unsent }) => {
    const late = `${number(unsent)} scheduled requests were never sent`;
    return paint.yellow(`${WORKLOADS[workload].name}: could not sustain the requested rate: ${late}\n`);
  });
  return [
    `${number(keys)} keys with ${number(valueBytes)} bytes each\n${how}\n\n`,
    table(paint, HEADINGS, rows),
    ...warnings,
    ...kept === null ? [] : [`\nthe benchmark's keys were kept; they begin with ${kept}\n`],
  ].join("");
}

function number(value: number): string {
  return Math.round(value).toLocaleString("en");
}
