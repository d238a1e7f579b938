import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { tailChart, tailRows, type TailSample } from "./report.ts";

function runs(subject: string, perSecond: number, ...tailsMs: number[]): TailSample[] {
  return tailsMs.map((ms) => ({
    ...{ subject, label: subject, perSecond, startedAt: "", seconds: 1, requests: 1, cpuUs: 1, peakMib: 1 },
    latencyMs: { p50: 1, p90: 2, p99: 3, "p99.9": ms, max: ms },
    errors: { timeout: 1 },
    slowest: [],
  }));
}

Deno.test("the tail report compares the runs of the same round and rate, even if the benchmark was interrupted", () => {
  const samples = [...runs("denamo", 800, 50), ...runs("denamo", 400, 30, 200, 9), ...runs("etcd", 400, 20)];
  assertEquals(tailRows(samples).map((row) => [row.subject, row["p99.9"], row["÷ etcd"], row.errors]), [
    ["denamo", "30.0", "1.50", 3],
    ["etcd", "20.0", "1.00", 1],
    ["denamo", "50.0", "-", 1],
  ]);
  assertEquals(tailChart({ setup: [], samples }).panels.map(({ series }) => series), [
    { denamo: [1, 2, 3, 30], etcd: [1, 2, 3, 20] },
    { denamo: [1, 2, 3, 50] },
  ]);
});
