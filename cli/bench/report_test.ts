import { paint } from "../common/paint.ts";
import { type BenchReport, reportInWords, summarize } from "./report.ts";
import { LatencyHistogram } from "./histogram.ts";

Deno.test("bench: the table has a row for each kind of request, and says whether the cluster fell behind the target rate", async (test) => {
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
  await test.assertSnapshot(reportInWords(report, paint(false)));
});
