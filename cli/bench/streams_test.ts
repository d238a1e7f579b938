import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { FakeClock } from "../../actors/runtime/testing/fake.ts";
import { type OnEnded, type Send, Streams } from "./streams.ts";

/** Answers requests after this many milliseconds. */
function answering(clock: FakeClock, latencyMs: () => number, failure: string | null = null): Send {
  return (ended: OnEnded) => void clock.after(latencyMs(), () => ended("read", failure));
}

Deno.test("benchmark: with no target rate, a client sends its next request when the last one is answered", async () => {
  const clock = new FakeClock();
  const streams = new Streams(clock);
  for (let stream = 0; stream < 3; stream++) streams.add(answering(clock, () => 5));
  await clock.advance(100);
  const { latencies, failures } = streams.take().get("read")!;
  assertEquals([latencies.count, failures.size, Math.round(latencies.quantile(1))], [60, 0, 5]);
  const stopped = streams.stop();
  await clock.advance(5);
  await stopped;
  assertEquals(streams.outcomes.get("read")!.latencies.count, 3, "the last request of each stream");
  await clock.advance(100);
  assertEquals(streams.outcomes.get("read")!.latencies.count, 3);
});

Deno.test("benchmark: with a target rate, latency is measured from when a request was due", async () => {
  const clock = new FakeClock();
  const streams = new Streams(clock, 100);
  let answerMs = 1;
  for (let stream = 0; stream < 2; stream++) streams.add(answering(clock, () => answerMs));
  await clock.advance(1_000);
  const calm = streams.take().get("read")!.latencies;
  assert(Math.abs(calm.count - 100) <= 1 && calm.quantile(1) < 1.1);
  answerMs = 500; // both streams wait for half a second, and 50 requests become due
  await clock.advance(20);
  answerMs = 0.1;
  await clock.advance(980);
  const { latencies } = streams.take().get("read")!;
  assert(latencies.count >= 98, `${latencies.count}: the late requests are sent, too`);
  assert(latencies.quantile(0.75) > 200, `${latencies.quantile(0.75)}: a quarter of them waited for long`);
  assertEquals(streams.overdue, 0);
});

Deno.test("benchmark: requests that were due but never sent are counted", async () => {
  const clock = new FakeClock();
  const streams = new Streams(clock, 100);
  streams.add(answering(clock, () => 100)); // a tenth of the rate
  await clock.advance(1_000);
  assert(Math.abs(streams.overdue - 90) <= 1, String(streams.overdue));
});

Deno.test("benchmark: failures are counted by error code, and a pause follows each", async () => {
  const clock = new FakeClock();
  const streams = new Streams(clock);
  streams.add(answering(clock, () => 0, "overloaded"));
  await clock.advance(95);
  const { latencies, failures } = streams.take().get("read")!;
  assertEquals([latencies.count, failures.get("overloaded")], [0, 10]);
});
