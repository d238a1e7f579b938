import type { PutRequest } from "../messages/coordinator_protocol.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { fake } from "../runtime/testing/fake.ts";
import { RequestMetrics } from "./request_metrics.ts";
import { Kv, type KvContext, type KvOptions } from "./kv.ts";

/** Create the `Kv` of a port. `sent` are the requests that the coordinator got. */
function created(options: Partial<KvOptions> = {}) {
  const { environment, clock } = fake();
  const sent: PutRequest[] = [];
  const tell = (_: string, body: PutRequest) => (sent.push(body), "sent");
  const context = {
    environment,
    self: { address: { node: "n1", actor: "redis_port" } },
    tracer: { begin: () => undefined },
    ref: () => ({ tell }),
  } as unknown as KvContext;
  const metrics = new RequestMetrics();
  return { kv: new Kv(context, { sealKeys: () => [], metrics, ...options }), clock, sent, metrics };
}

Deno.test("writes that replace all values of a key run one after the other; a write that is still waiting at its deadline fails", async () => {
  const { kv, clock, sent } = created();
  const put = (value: string) =>
    kv.putAsync(null, encodeUtf8("k"), encodeUtf8(value), { kind: "set", timeoutMs: 100 });
  const outcomes = [put("1"), put("2"), put("3")];
  await clock.advance(60);
  assertEquals(sent.length, 1);
  kv.onAnswer({ correlationId: sent[0]!.correlationId, outcome: { ok: true, context: Uint8Array.of(1) } });
  await clock.advance(60);
  assertEquals(sent.map(({ value }) => value), [encodeUtf8("1"), encodeUtf8("2")]);
  kv.onAnswer({ correlationId: sent[1]!.correlationId, outcome: { ok: true, context: Uint8Array.of(2) } });
  assertEquals(await Promise.all(outcomes), [
    { ok: true, context: Uint8Array.of(1) },
    { ok: true, context: Uint8Array.of(2) },
    {
      ok: false,
      code: "overloaded",
      message: "too many writes of this key at the same time; try again",
      definite: true,
    },
  ]);
});

Deno.test("reads that arrive while their key is being read wait, and are then combined into one new read", async () => {
  const { kv, clock, sent } = created();
  const get = () => kv.getAsync(null, encodeUtf8("k"));
  const first = get();
  await clock.advance(1);
  const later = [get(), get(), get()];
  await clock.advance(1);
  assertEquals(sent.length, 1);
  const answerWith = async (text: string) => {
    const values = [{ value: encodeUtf8(text), writtenMs: 1, crc32c: 0 }];
    kv.onAnswer({
      correlationId: sent.at(-1)!.correlationId,
      outcome: { ok: true, values, context: new Uint8Array(0) },
    });
    await clock.advance(1);
  };
  await answerWith("old");
  assertEquals(sent.length, 2);
  await answerWith("new");
  const texts = (await Promise.all([first, ...later])).map((outcome) =>
    outcome.ok && decodeUtf8(outcome.values[0]!.value)
  );
  assertEquals(texts, ["old", "new", "new", "new"]);
});

const KEY = encodeUtf8("k");
const WRITTEN = { ok: true, context: Uint8Array.of(1) } as const;

Deno.test("queued writes of a key take turns, and get no seal if their clients see no context", async () => {
  const { kv, clock, sent, metrics } = created({ sealKeys: () => [KEY] });
  const outcomes: unknown[] = [];
  const reply = { ignoresContext: true, answer: (outcome: unknown) => outcomes.push(outcome) };
  for (const value of ["1", "2", "3"]) kv.put(null, KEY, encodeUtf8(value), { kind: "set" }, reply);
  for (const at of [0, 1, 2]) {
    assertEquals(sent.length, at + 1);
    kv.onAnswer({ correlationId: sent[at]!.correlationId, outcome: WRITTEN });
    await clock.advance(1);
  }
  assertEquals(sent.map(({ value }) => decodeUtf8(value!)), ["1", "2", "3"]);
  assertEquals([outcomes, metrics.writes], [[WRITTEN, WRITTEN, WRITTEN], { ok: 3 }]);
});

Deno.test("the write of a client that manages its writes is sent at once, with the client's id, attempt and deadline", () => {
  const { kv, sent } = created({ clientsManageWrites: true });
  const chosen = { kind: "set", requestId: "ab".repeat(16), attempt: 7, createBy: 50, isImport: true };
  const body = { ...chosen, forwarded: true, asStandIn: true };
  for (const _ of [1, 2]) kv.put(null, KEY, KEY, body, { deadline: 99, answer() {} });
  assertEquals(sent.length, 2);
  const { replace, requestId, attempt, createBy, isImport, deadline, forwarded, asStandIn } = sent[1]!;
  assertEquals({ replace, requestId, attempt, createBy, isImport }, chosen);
  assertEquals([deadline, forwarded, asStandIn], [99, false, undefined]);
});

Deno.test("a linearizable read with r or a sloppy quorum is refused, and not sent", async () => {
  const { kv, sent, metrics } = created();
  for (const more of [{ r: 1 }, { sloppy: true }]) {
    await kv.getAsync(null, KEY, { isLinearizable: true, ...more });
  }
  assertEquals([sent, metrics.reads], [[], { ok: 0, "bad-request": 2 }]);
});

Deno.test("a context is sealed for the client and opened for the coordinator; refused writes are counted and not sent", async () => {
  const { kv, sent, metrics } = created({ sealKeys: () => [KEY] });
  const first = kv.putAsync(null, KEY, KEY);
  kv.onAnswer({ correlationId: sent[0]!.correlationId, outcome: WRITTEN });
  const { context } = await first as typeof WRITTEN;
  void kv.putAsync(null, KEY, KEY, { context });
  assertEquals(sent[1]!.context, WRITTEN.context);
  await kv.putAsync(null, KEY, KEY, { context: WRITTEN.context });
  kv.put(null, KEY, KEY, { crc32c: 1 }, { answer() {} });
  kv.isDraining = true;
  await kv.putAsync(null, KEY, KEY);
  assertEquals([sent.length, metrics.writes], [2, {
    ok: 1,
    "bad-context": 1,
    "bad-request": 1,
    stopping: 1,
  }]);
});
