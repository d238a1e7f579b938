import { fake } from "../../actors/runtime/testing/fake.ts";
import { type Traced, Tracer } from "../../actors/runtime/tracing.ts";
import { type Environment, NetworkError } from "../../storage/env/environment.ts";
import { assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { TraceExport } from "./trace_export.ts";

type Reply = Awaited<ReturnType<Environment["fetch"]>>;

/** Exports to a collector that gives these replies, and then accepts everything. The clock begins at 1,000 ms. */
function exportTo(...replies: (Reply | NetworkError)[]) {
  const { environment, clock, lines } = fake();
  const tracer = new Tracer({ node: "n", process: "1", clock });
  /** The time and the number of spans of each request. */
  const posts: [number, number][] = [];
  const fetch: Environment["fetch"] = (_, { body }) => {
    posts.push([clock.now(), JSON.parse(body).resourceSpans[0].scopeSpans[0].spans.length]);
    const reply = replies.shift() ?? { status: 200 };
    return reply instanceof NetworkError ? Promise.reject(reply) : Promise.resolve(reply);
  };
  const traces = new TraceExport({
    endpoint: "http://a.invalid/",
    tracer,
    environment: { ...environment, fetch },
  });
  traces.keep(clock);
  const record = (count: number) => {
    const trace = new Uint8Array(25).fill(1);
    for (let left = count; left > 0; left--) tracer.follow<Traced>("read", { trace }).span!.end();
  };
  return { clock, lines, posts, traces, record };
}

const pauseOf = (retryAfter: string, status = 429): Reply => ({
  status,
  headers: { "retry-after": retryAfter },
});

Deno.test("spans that the collector rejects in a partial success count as dropped, and its reason is logged", async () => {
  for (
    const [body, exported, logged] of [
      ['{"partialSuccess":{"rejectedSpans":"2","errorMessage":"too old"}}', 3, /2 of 5 .*too old/],
      ['{"partialSuccess":{"rejectedSpans":99}}', 0, /5 of 5 spans were rejected/],
      ['{"partialSuccess":{"errorMessage":"deprecated"}}', 5, /deprecated/],
      ['{"partialSuccess":{}}', 5, /^$/],
      ['{"partialSuccess":{"rejectedSpans":-1}}', 5, /^$/],
      ["OK", 5, /^$/],
    ] as const
  ) {
    const { clock, lines, posts, traces, record } = exportTo({ status: 200, body });
    record(5);
    await clock.advance(60_000);
    assertEquals([traces.status, posts.length], [{ exported, dropped: 5 - exported }, 1], body);
    assertMatch(lines.join(), logged);
  }
});

Deno.test("after Retry-After, the refused spans are sent again with the new ones, and nothing is sent earlier", async () => {
  for (
    const [reply, retriedAt] of [
      [pauseOf("20"), 22_000],
      [pauseOf(new Date(30_000).toUTCString(), 503), 30_000],
      [pauseOf("99999999999"), 3_602_000],
      [pauseOf("soon"), 3_000],
      [{ status: 502 }, 3_000],
    ] as const
  ) {
    const { clock, posts, traces, record } = exportTo(reply);
    record(2);
    await clock.advance(1_500);
    traces.stop(); // as if the actor that runs the export had restarted
    traces.keep(clock);
    record(1);
    await clock.advance(4_000_000);
    assertEquals(posts, [[2_000, 2], [Math.max(retriedAt, 3_500), 3]]);
    assertEquals(traces.status, { exported: 3, dropped: 0 });
  }
});

Deno.test("a batch is dropped after five refusals with growing pauses, or after one that allows no retry", async () => {
  for (const [status, times] of [[429, [2_000, 3_000, 5_000, 9_000, 17_000]], [400, [2_000]]] as const) {
    const { clock, posts, traces, record } = exportTo(...Array(9).fill({ status }));
    record(2);
    await clock.advance(600_000);
    assertEquals([posts.map(([at]) => at), traces.status], [[...times], { exported: 0, dropped: 2 }]);
  }
});

Deno.test("after a refused or broken connection, or a timeout, the spans are sent again with growing pauses", async () => {
  const errors = (["refused", "reset", "timeout"] as const).map((code) => new NetworkError(code, code));
  const { clock, posts, traces, record } = exportTo(...errors);
  record(2);
  await clock.advance(600_000);
  assertEquals(posts, [[2_000, 2], [3_000, 2], [5_000, 2], [9_000, 2]]);
  assertEquals(traces.status, { exported: 2, dropped: 0 });
});

Deno.test("a stopping node sends its last spans, even if it is backing off after a refused connection", async () => {
  const { clock, traces, record } = exportTo(new NetworkError("refused", "refused"));
  record(2);
  await clock.advance(1_500);
  await traces.close();
  assertEquals(traces.status, { exported: 2, dropped: 0 });
});

Deno.test("during a pause, at most 10,000 spans wait, and a stopping node drops them", async () => {
  const { clock, posts, traces, record } = exportTo(pauseOf("60"));
  record(1);
  await clock.advance(1_500);
  record(10_000);
  assertEquals(traces.status.dropped, 1);
  await traces.close();
  assertEquals([posts.length, traces.status], [1, { exported: 0, dropped: 10_001 }]);
});
