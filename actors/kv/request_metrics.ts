import type { GetOutcome } from "../messages/coordinator_protocol.ts";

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

/** Counts the requests of a node's clients, for the metrics. */
export class RequestMetrics {
  /** The number of finished reads for each outcome: `ok`, or the code of a failure. `writes` is the same for writes. */
  readonly reads: Record<string, number> = { ok: 0 };
  readonly writes: Record<string, number> = { ok: 0 };
  /** The number of reads that found several values, left by concurrent writes. */
  siblings = 0;
  /** The number of keys that this node has deleted because they had expired. */
  expiredKeys = 0;
  /** How long the coordinator of this node took for each request. */
  readonly durations: Histogram = new Histogram();

  count(
    isWrite: boolean,
    outcome: GetOutcome | { readonly ok: true } | { readonly ok: false; readonly code: string },
  ): void {
    const counts = isWrite ? this.writes : this.reads;
    const name = outcome.ok ? "ok" : outcome.code;
    counts[name] = (counts[name] ?? 0) + 1;
    if (outcome.ok && "values" in outcome && outcome.values.length > 1) this.siblings++;
  }
}
