import { assertEquals } from "../../storage/util/testing/assert.ts";
import { paint } from "../common/paint.ts";
import { type BenchReport, reportInWords, summarize } from "./report.ts";
import { LatencyHistogram } from "./histogram.ts";

Deno.test("bench: the table has a row for each kind of request, and says whether the cluster fell behind the target rate", () => {
  const latencies = new LatencyHistogram();
  for (let ms = 1; ms <= 100; ms++) latencies.add(ms);
  const outcomes = new Map([
    ["read", { latencies, failures: new Map() }],
    ["update", { latencies, failures: new Map([["timeout", 3]]) }],
  ]);
  const report: BenchReport = {
    ...{ keys: 10_000, valueBytes: 1_000, concurrency: 8, rate: 100, kept: null, left: 0 },
    workloads: [
      summarize("a", outcomes, 10, 700),
      summarize("c", new Map([["read", outcomes.get("read")!]]), 1, 0),
    ],
  };
  assertEquals(reportInWords(report, paint(false)).split("\n"), [
    "10,000 keys with 1,000 bytes each",
    "100 requests a second, at most 8 under way; a latency begins when its request is due",
    "",
    "workload        request  per second  p50 ms  p95 ms  p99 ms  p99.9 ms  max ms  failed",
    "A update heavy  all              20",
    "                read             10   50.02   95.04   99.01       100     100",
    "                update           10   50.02   95.04   99.01       100     100  3 timeout",
    "C read only     read            100   50.02   95.04   99.01       100     100",
    "A update heavy: too slow for this rate: 700 requests were due and not sent",
    "",
  ]);
});
