import type { GetRequest, PutRequest } from "../messages/coordinator_protocol.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { murmur3 } from "../../storage/util/murmur3.ts";
import { MEMORY_WAIT_MS, SHORT_TIMEOUT_MS, TICK_MS } from "../calls/timeouts.ts";
import { Admission } from "./admission.ts";
import type { KvOutcome } from "./kv_request.ts";
import { fake } from "../runtime/testing/fake.ts";
import { RequestMetrics } from "./request_metrics.ts";
import { Kv, type KvContext, type KvOptions } from "./kv.ts";
import { MemoryBudget, MemoryReservation } from "../runtime/memory_budget.ts";
import { NO_MEMORY } from "../calls/large_calls.ts";
import { BACKPRESSURE, REFUSE_EARLY, REFUSE_LATE } from "./overload_policy.ts";

/** Create the `Kv` of a port. `sent` are the requests that the coordinator got. */
function created(options: Partial<KvOptions> = {}) {
  const { environment, clock } = fake();
  const sent: (PutRequest & GetRequest)[] = [];
  const tell = (_: string, body: PutRequest & GetRequest) => (sent.push(body), "sent");
  const context = {
    environment,
    self: { address: { node: "n1", actor: "redis_port" } },
    tracer: { begin: () => undefined },
    ref: () => ({ tell }),
    after: (delayMs: number) => clock.after(delayMs, () => kv.handlers().overdue({}, undefined)),
  } as unknown as KvContext;
  const metrics = new RequestMetrics();
  const kv: Kv = new Kv(context, {
    sealKeys: () => [],
    metrics,
    admission: new Admission(clock),
    overloadPolicy: REFUSE_LATE,
    ...options,
  });
  return { kv, clock, sent, metrics };
}

Deno.test("writes that replace all values of a key run one after the other; a write that is still waiting at its deadline fails", async () => {
  const { kv, clock, sent } = created();
  const put = (value: string) =>
    kv.ask(null, { key: KEY, value: encodeUtf8(value), kind: "set", timeoutMs: 100 });
  const outcomes = [put("1"), put("2"), put("3")];
  await clock.advance(60);
  assertEquals(sent.length, 1);
  kv.onAnswer(sent[0]!.correlationId, { ok: true, context: Uint8Array.of(1) });
  await clock.advance(60);
  assertEquals(sent.map(({ value }) => value), [encodeUtf8("1"), encodeUtf8("2")]);
  kv.onAnswer(sent[1]!.correlationId, { ok: true, context: Uint8Array.of(2) });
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
  const get = () => kv.ask(null, { kind: "get", key: KEY });
  const first = get();
  await clock.advance(1);
  const later = [get(), get(), get()];
  await clock.advance(1);
  assertEquals(sent.length, 1);
  const answerWith = async (text: string) => {
    const values = [{ value: encodeUtf8(text), writtenMs: 1, crc32c: 0 }];
    kv.onAnswer(sent.at(-1)!.correlationId, { ok: true, values, context: new Uint8Array(0) });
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
const PUT = { kind: "put", key: KEY, value: KEY } as const;
const WRITTEN = { ok: true, context: Uint8Array.of(1) } as const;

Deno.test("queued writes of a key run one at a time, and get no seal if their clients see no context", async () => {
  const { kv, clock, sent, metrics } = created({ sealKeys: () => [KEY] });
  const outcomes: unknown[] = [];
  const reply = { contextFor: "nobody" as const, answer: (outcome: unknown) => outcomes.push(outcome) };
  for (const value of ["1", "2", "3"]) {
    kv.submit(null, { kind: "set", key: KEY, value: encodeUtf8(value) }, reply);
  }
  for (const at of [0, 1, 2]) {
    assertEquals(sent.length, at + 1);
    kv.onAnswer(sent[at]!.correlationId, WRITTEN);
    await clock.advance(1);
  }
  assertEquals(sent.map(({ value }) => decodeUtf8(value!)), ["1", "2", "3"]);
  assertEquals([outcomes, metrics.writes], [[WRITTEN, WRITTEN, WRITTEN], { ok: 3 }]);
});

Deno.test("the write of a client that manages its writes is sent at once, with the client's id, attempt and deadline", () => {
  const { kv, sent } = created({ clientsManageCalls: true });
  const chosen = { kind: "set", requestId: "ab".repeat(16), attempt: 7, createBy: 50 } as const;
  const body = { ...PUT, ...chosen, forwarded: true, asFallback: true };
  for (const _ of [1, 2]) kv.submit(null, body, { deadline: 99, answer() {} });
  assertEquals(sent.length, 2);
  const { kind, requestId, attempt, createBy, deadline, forwarded, asFallback } = sent[1]!;
  assertEquals({ kind, requestId, attempt, createBy }, chosen);
  assertEquals([deadline, forwarded, asFallback], [99, false, undefined]);
});

Deno.test("a linearizable read with r or a sloppy quorum is refused, and not sent", async () => {
  const { kv, sent, metrics } = created();
  for (const more of [{ r: 1 }, { sloppy: true }]) {
    await kv.ask(null, { kind: "linearizable-get", key: KEY, ...more });
  }
  assertEquals([sent, metrics.reads], [[], { ok: 0, "bad-request": 2 }]);
});

Deno.test("a context is sealed for the client and opened for the coordinator; refused writes are counted and not sent", async () => {
  const { kv, sent, metrics } = created({ sealKeys: () => [KEY] });
  const first = kv.ask(null, PUT);
  kv.onAnswer(sent[0]!.correlationId, WRITTEN);
  const { context } = await first as typeof WRITTEN;
  void kv.ask(null, { ...PUT, context });
  assertEquals(sent[1]!.context, WRITTEN.context);
  await kv.ask(null, { ...PUT, context: WRITTEN.context });
  kv.submit(null, { ...PUT, crc32c: 1 }, { answer() {} });
  kv.drain();
  await kv.ask(null, PUT);
  assertEquals(
    [sent.length, metrics.writes],
    [2, {
      ok: 1,
      "bad-context": 1,
      "bad-request": 1,
      stopping: 1,
    }],
  );
});

const GET = { kind: "get", key: KEY } as const;
const FOUND = { ok: true, values: [], context: new Uint8Array(0) } as const;
const CHANGE = {
  kind: "change",
  key: KEY,
  change: { kind: "increment", isWhole: true, amount: "1" },
} as const;

/** Collects how calls have ended. */
function ends() {
  const seen: string[] = [];
  const answer = (outcome: KvOutcome) =>
    void seen.push(outcome.ok ? "ok" : outcome.code + (outcome.definite ? "" : " in doubt"));
  return { seen, answer };
}

Deno.test("reads that share an outcome each keep their own deadline", async () => {
  const { kv, clock, sent, metrics } = created();
  const { seen, answer } = ends();
  const start = clock.now();
  for (const ms of [5_000, 100, 3_000, 500, 2_000]) kv.submit(null, GET, { deadline: start + ms, answer });
  await clock.advance(100 + TICK_MS);
  assertEquals(seen.splice(0), ["timeout"]);
  kv.onAnswer(sent[0]!.correlationId, FOUND);
  await clock.advance(400);
  assertEquals(
    [seen.splice(0), sent.map(({ deadline }) => deadline - start)],
    [["ok", "timeout"], [5_000, 3_000]],
  );
  kv.onAnswer(sent[1]!.correlationId, FOUND);
  assertEquals([seen, metrics.reads], [["ok", "ok"], { ok: 3, timeout: 2 }]);
});

Deno.test("a set that waits behind a silent one fails at its own deadline, and is never sent", async () => {
  const { kv, clock, sent } = created();
  const { seen, answer } = ends();
  const start = clock.now();
  for (const ms of [5_000, 100]) kv.submit(null, { ...PUT, kind: "set" }, { deadline: start + ms, answer });
  await clock.advance(100 + TICK_MS);
  assertEquals(seen, ["overloaded"]);
  await clock.advance(10_000);
  assertEquals([seen, sent.length], [["overloaded", "timeout in doubt"], 1]);
});

Deno.test("a shared read leaves out the context only if none of its callers uses it", async () => {
  const { kv, clock, sent } = created();
  for (const contextFor of ["nobody", "nobody", "port", "nobody"] as const) {
    kv.submit(null, GET, { contextFor, answer() {} });
  }
  kv.onAnswer(sent[0]!.correlationId, FOUND);
  await clock.advance(1);
  assertEquals(sent.map(({ ignoresContext }) => ignoresContext), [true, false]);
});

Deno.test("reads of another kind, with options, or of another key with the same hash do not wait for each other", () => {
  const { kv, sent } = created();
  const [key, other] = [encodeUtf8("user:21620"), encodeUtf8("user:32611")];
  assertEquals(murmur3(key), murmur3(other));
  const options = [{ r: 3 }, { sloppy: false }, { isForUpdate: true }];
  for (const more of [{}, { key: other }, { kind: "linearizable-get" as const }, ...options]) {
    void kv.ask(null, { kind: "get", key, ...more });
  }
  assertEquals(sent.length, 6);
});

for (const actor of ["coordinator", "port"]) {
  Deno.test(`if the ${actor} crashes, a read fails at once, and a change or a set only when its lease has ended`, async () => {
    const { kv, clock } = created();
    const { seen, answer } = ends();
    const start = clock.now();
    kv.submit(null, GET, { answer });
    kv.submit(null, { ...CHANGE, createBy: start + 500 }, { answer });
    kv.submit(null, { ...PUT, kind: "set", timeoutMs: 1_000 }, { answer });
    kv.onAbandoned("key_lister");
    assertEquals(seen, []);
    if (actor === "port") kv.close();
    else kv.onAbandoned("coordinator");
    assertEquals(seen.splice(0), ["unavailable"]);
    for (const leaseEnd of [500, 1_000]) {
      await clock.advance(start + leaseEnd - 1 - clock.now());
      assertEquals(seen, []);
      await clock.advance(1 + TICK_MS);
      assertEquals(seen.splice(0), ["timeout in doubt"]);
    }
  });
}

Deno.test("a read that gets no memory fails as overloaded, and holds up no other read of its key", async () => {
  const { kv, clock, sent } = created();
  const budget = new MemoryBudget(clock);
  const open = () => new MemoryReservation(budget.open({ port: kv, disconnect() {} }));
  const [stuck, healthy] = [open(), open()];
  stuck.account.setUnread(2 ** 23);
  const [refused, lost] = [stuck, healthy].map((hold) => kv.ask(null, { kind: "get", key: KEY }, hold));
  for (const index of [0, 1]) {
    kv.onAnswer(sent[index]!.correlationId, { ...NO_MEMORY, neededBytes: 2 ** 20 });
    await clock.advance(1);
  }
  assertEquals([sent.length, stuck.sizeBytes, healthy.sizeBytes], [3, 0, 2 ** 20]);
  await clock.advance(MEMORY_WAIT_MS + TICK_MS);
  assertEquals([await refused, (await lost)!.ok], [NO_MEMORY, false]);
  assertEquals(budget.status(), { maxBytes: budget.maxBytes, usedBytes: 2 ** 23, waiting: 0, refused: 1 });
});

Deno.test("every port reports `timeout` for a write that one replica has stored and the busy others have refused", async () => {
  const { kv, sent } = created();
  const outcome = kv.ask(null, { key: KEY, value: KEY, kind: "put" });
  const failure = { ok: false, code: "overloaded", message: "1 of 2", definite: false } as const;
  kv.onAnswer(sent[0]!.correlationId, failure);
  assertEquals(await outcome, { ...failure, code: "timeout" });
});

/** Makes a write with 5 s at a node that gives no permit. `events` has its end, with the second in which it came. */
function waitingWrite(overloadPolicy: KvOptions["overloadPolicy"], isShedding = true) {
  const node = { servedAt: 0, givePermit() {} };
  const admission = {
    isShedding,
    delayMs: 0,
    tryEnter: () => false,
    wait: (_: unknown, begin: () => void) => node.givePermit = begin,
    servedAt: () => node.servedAt,
    leave() {},
  };
  const { kv, clock, sent } = created({ overloadPolicy, admission: admission as unknown as Admission });
  const startedAt = node.servedAt = clock.now();
  const events: string[] = [];
  const note = (event: string) =>
    events.push(`${event} after ${Math.round((clock.now() - startedAt) / 1_000)} s`);
  kv.submit(null, PUT, {
    from: { dismiss: () => note("dismissed") },
    answer: (outcome) => note(outcome.ok ? "ok" : outcome.code),
  });
  return { node, admission, clock, sent, events };
}

Deno.test("the policy of the port, and not the kind of its client, says how a wait without a permit ends", async () => {
  const cases = [
    [waitingWrite(REFUSE_EARLY), ["overloaded after 2 s"]],
    [waitingWrite(REFUSE_EARLY, false), ["overloaded after 3 s"]],
    [waitingWrite(REFUSE_LATE), ["overloaded after 3 s"]],
    [waitingWrite(BACKPRESSURE), ["dismissed after 5 s", "held-up after 5 s"]],
  ] as const;
  for (const [{ clock, events, sent }, expected] of cases) {
    await clock.advance(10_000);
    assertEquals([events, sent], [[...expected], []]);
  }
});

Deno.test("with backpressure a call waits as long as its client is served, and then has all of its time", async () => {
  const { node, clock, events, sent } = waitingWrite(BACKPRESSURE);
  for (const _ of [1, 2, 3]) {
    await clock.advance(4_000);
    node.servedAt = clock.now();
  }
  node.givePermit();
  assertEquals([events, sent[0]!.deadline - clock.now()], [[], 5_000]);
});

Deno.test("a write whose permit comes too late for a success is refused, so that it does not end in doubt", async () => {
  const { node, admission, clock, events, sent } = waitingWrite(REFUSE_LATE);
  await clock.advance(2_000);
  admission.delayMs = 3_000;
  node.givePermit();
  assertEquals([events, sent], [["overloaded after 2 s"], []]);
});

Deno.test("a write is marked if its timeout is short, so that it cannot push past the throttles of the stores", () => {
  const { kv, sent } = created();
  const timeoutsMs = [100, SHORT_TIMEOUT_MS - 1, SHORT_TIMEOUT_MS, undefined];
  for (const [index, timeoutMs] of timeoutsMs.entries()) {
    const key = encodeUtf8(`${index}`), timed = timeoutMs === undefined ? {} : { timeoutMs };
    void kv.ask(null, { kind: "put", key, value: key, ...timed });
    void kv.ask(null, { kind: "change", key, change: { kind: "read" }, ...timed });
  }
  assertEquals(sent.map(({ hasShortTimeout }) => hasShortTimeout), [
    true,
    true,
    true,
    true,
    false,
    false,
    false,
    false,
  ]);
});
