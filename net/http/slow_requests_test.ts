import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { fake } from "../../actors/runtime/testing/fake.ts";
import { type Span, type Traced, Tracer } from "../../actors/runtime/tracing.ts";
import { SlowLog } from "../../actors/kv/slow_log.ts";
import { SlowRequests } from "./slow_requests.ts";

function begin(onSpan: ((span: Span) => void) | null = null) {
  const { environment, clock } = fake();
  const tracer = new Tracer({ node: "127.0.0.1:3001", process: "1", clock });
  tracer.onSpan = onSpan;
  const ref = () => ({ ask: () => Promise.resolve({ members: [] }) });
  const others = { ref: ref as never, self: {} as never };
  const log = new SlowLog(environment);
  const slow = new SlowRequests({ environment, tracer, ...others, onStop: () => {} }, log);
  /** Make a request that takes this long. */
  const request = async (ms: number) => {
    const trace = tracer.begin();
    const { span } = tracer.follow<Traced>("read", trace === undefined ? {} : { trace });
    await clock.advance(ms);
    span?.end();
    if (span) log.add("waiting", ms, () => ({ command: "get", key: undefined, user: undefined, trace }));
    return span !== undefined;
  };
  return { clock, request, slow, tracer };
}

Deno.test("the list of slow requests has the ten slowest, and tracing is on only if the list was requested recently", async () => {
  const { clock, request, slow } = begin();
  assertEquals([await request(5), await slow.list()], [false, []]);
  for (let ms = 1; ms <= 15; ms++) await request(ms);
  await clock.advance(1_000);
  const listed = await slow.list();
  assertEquals(listed.map(([span]) => span!.durationMs), [15, 14, 13, 12, 11, 10, 9, 8, 7, 6]);
  const [whole, step] = listed[0]!;
  assertEquals([whole!.name, step!.name, step!.parentId], ["get", "read", whole!.id]);
  await clock.advance(31_000);
  slow.adjust();
  assertEquals(await request(5), false);
});

Deno.test("with thousands of requests a second, only about ten per second are traced", async () => {
  const { clock, slow, tracer } = begin();
  await slow.list();
  for (let second = 0; second < 5; second++) {
    let traced = 0;
    for (let n = 0; n < 2_000; n++) {
      const trace = tracer.begin();
      if (trace !== undefined) traced++;
      tracer.follow<Traced>("read", trace === undefined ? {} : { trace }).span?.end();
    }
    await clock.advance(1_000);
    slow.adjust();
    if (second > 2) assert(traced >= 5 && traced <= 20, `${traced} traced`);
  }
});

Deno.test("if a node exports traces, listing the slow requests does not change its sampling rate", async () => {
  const sent: string[] = [];
  const { request, slow, tracer } = begin(({ name }) => void sent.push(name));
  await slow.list();
  assertEquals([await request(5), tracer.sample], [false, 0]);
  tracer.follow<Traced>("read", { trace: encodeUtf8("x".repeat(24) + "\x01") }).span!.end();
  assertEquals(sent, ["read"]);
});
