import type { RequestCounts } from "../messages/coordinator_protocol.ts";
import type { Budget } from "../runtime/budget.ts";
import type { KvOutcome } from "./kv_request.ts";
import { CallSampler } from "./call_sampler.ts";
import { Incompatibilities } from "./incompatibilities.ts";
import type { SlowLog } from "./slow_log.ts";

/** Counts durations in buckets. All nodes have the same buckets, so their counts can be added up. */
export class Histogram {
  /** The upper bounds of the buckets, in seconds. One more bucket counts all longer durations. */
  static readonly BOUNDS_S: readonly number[] = [
    ...[0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05],
    ...[0.1, 0.25, 0.5, 1, 2.5, 5, 10],
  ];

  readonly counts: number[] = new Array(Histogram.BOUNDS_S.length + 1).fill(0);
  sumS = 0;

  observe(durationMs: number): void {
    const durationS = durationMs / 1000;
    let bucket = 0;
    while (bucket < Histogram.BOUNDS_S.length && durationS > Histogram.BOUNDS_S[bucket]!) bucket++;
    this.counts[bucket]!++;
    this.sumS += durationS;
  }
}

/**
 * Counts and times the calls of a node's clients, for `/metrics`, `status`, the dashboard and the budget for background
 * work.
 */
export class RequestMetrics {
  /** The number of finished reads for each outcome: `ok`, or the code of a failure. `writes` is the same for writes. */
  readonly reads: Record<string, number> = { ok: 0 };
  readonly writes: Record<string, number> = { ok: 0 };
  /** The number of reads that found several values, left by concurrent writes. */
  siblings = 0;
  /** The number of keys that this node has deleted because they had expired. */
  expiredKeys = 0;
  /** The number of calls that have failed at this node because of a bug. */
  internalErrors = 0;
  /** How long each call took, from its arrival at `Kv` to its outcome. */
  readonly durations: Histogram = new Histogram();
  readonly incompatibilities: Incompatibilities = new Incompatibilities();
  readonly sampler: CallSampler = new CallSampler();

  constructor(readonly budget?: Pick<Budget, "observe">, readonly slow?: SlowLog) {}

  record(among: "reads" | "writes", outcome: KvOutcome, elapsedMs: number): void {
    const counts = among === "writes" ? this.writes : this.reads;
    const name = outcome.ok ? "ok" : outcome.code;
    counts[name] = (counts[name] ?? 0) + 1;
    if (outcome.ok && "values" in outcome && outcome.values.length > 1) this.siblings++;
    this.durations.observe(elapsedMs);
    this.budget?.observe(elapsedMs);
  }

  counts(): RequestCounts {
    const { reads: { ok: gets = 0, ...failures }, writes: { ok: puts = 0, ...failedWrites } } = this;
    for (const [code, count] of Object.entries(failedWrites)) failures[code] = (failures[code] ?? 0) + count;
    return { gets, puts, failures };
  }
}
