import { assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { fake } from "../../actors/runtime/testing/fake.ts";
import { Cluster } from "../test_cluster/cluster.ts";
import { Histogram, RequestMetrics } from "../../actors/kv/request_metrics.ts";
import { measureDelays, type Metrics, metricsText, nodeMetrics, portMetrics } from "./metrics.ts";

Deno.test("metrics: requests are counted by operation and outcome, and by how long they took", async () => {
  await using cluster = await Cluster.inProcess({ nodes: 1, seed: 1 });
  const known = await cluster.run(async () => await (await cluster.connect()).admin("status", {}));
  const status = { ...known, health: { ...known.health, severity: "failing" } } as const;
  const requests = new RequestMetrics();
  const value = { value: new Uint8Array(0), crc32c: 0, writtenMs: 0 };
  const context = new Uint8Array(0);
  requests.record("reads", { ok: true, values: [value, value], context }, 0.2);
  requests.record("reads", { ok: true, values: [], context }, 1);
  requests.record("writes", { ok: false, code: "quorum-unmet", message: "", definite: true }, 3);
  requests.record("writes", { ok: true, context }, 20_000);
  const text = metricsText({
    ...nodeMetrics(status),
    ...portMetrics(requests, new Histogram(), { waiting: 0, maxInFlight: 32, isShedding: false }),
  });
  for (
    const line of [
      "denamo_members 1",
      "denamo_request_memory_waiting 0",
      "denamo_severity 2",
      'denamo_problems{code="under-replicated"} 1',
      'denamo_requests_total{operation="read",outcome="ok"} 2',
      'denamo_requests_total{operation="write",outcome="quorum-unmet"} 1',
      "denamo_sibling_reads_total 1",
      'denamo_request_duration_seconds_bucket{le="0.0005"} 1',
      'denamo_request_duration_seconds_bucket{le="0.001"} 2',
      'denamo_request_duration_seconds_bucket{le="0.005"} 3',
      'denamo_request_duration_seconds_bucket{le="10"} 3',
      'denamo_request_duration_seconds_bucket{le="+Inf"} 4',
      "denamo_request_duration_seconds_count 4",
    ]
  ) assertEquals(text.split("\n").filter((other) => other === line), [line]);
  assertMatch(text, /^# TYPE denamo_requests_total counter$/m);
  assertMatch(text, /^# TYPE denamo_request_duration_seconds histogram$/m);
});

/** Returns a sentence for each metric whose type contradicts its name or its value. */
function findWrongTypes(metrics: Metrics): string[] {
  return Object.entries(metrics).flatMap(([name, [type, , value]]) => {
    const isTotal = name.endsWith("_total");
    if (type === "counter" && !isTotal) return `${name} is a counter, so its name must end with _total`;
    if (type !== "counter" && isTotal) return `${name} ends with _total, so it must be a counter`;
    const isHistogram = value instanceof Histogram;
    return isHistogram === (type === "histogram") ? [] : `the value of ${name} does not suit a ${type}`;
  });
}

Deno.test("metrics: the name of every counter ends with _total, and no other name does", async () => {
  await using cluster = await Cluster.inProcess({ nodes: 1, seed: 1 });
  const status = await cluster.run(async () => await (await cluster.connect()).admin("status", {}));
  const admission = { waiting: 0, maxInFlight: 32, isShedding: false };
  assertEquals(findWrongTypes(nodeMetrics(status)), []);
  assertEquals(findWrongTypes(portMetrics(new RequestMetrics(), new Histogram(), admission)), []);
});

Deno.test("planted bug is caught: a metric's type contradicts its name or its value", () => {
  const metrics: Metrics = {
    retries_total: ["counter", "", 1],
    retries: ["counter", "", 1],
    keys_total: ["gauge", "", 1],
    delay_seconds: ["gauge", "", new Histogram()],
  };
  assertEquals(findWrongTypes(metrics), [
    "retries is a counter, so its name must end with _total",
    "keys_total ends with _total, so it must be a counter",
    "the value of delay_seconds does not suit a gauge",
  ]);
});

Deno.test("metrics: the delay of the event loop is measured by how late a timer runs", async () => {
  const { clock } = fake();
  const { delays, stop } = measureDelays(clock);
  await clock.advance(1_250);
  clock.jump(2_000);
  await clock.advance(500);
  stop();
  assertEquals(clock.pending, 0);
  const late = delays.counts.flatMap((count, at) => count === 0 ? [] : [[Histogram.BOUNDS_S[at], count]]);
  assertEquals(late, [[0.0005, 17], [2.5, 1]]);
});

Deno.test("metrics: a block of 250 ms shows as a delay of the event loop, whenever it begins", async () => {
  for (let beginMs = 0; beginMs < 500; beginMs += 30) {
    const { clock } = fake();
    const { delays } = measureDelays(clock);
    await clock.advance(beginMs);
    clock.jump(250);
    await clock.advance(500);
    assertEquals(delays.counts[Histogram.BOUNDS_S.indexOf(0.25)], 1, `after ${beginMs} ms`);
  }
});
