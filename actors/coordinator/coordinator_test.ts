/**
 * Tests the coordinator actor alone, as a member of a cluster of three. The test records its messages and answers for
 * the other actors.
 *
 * @module
 */

import { MIN_HEDGE_MS } from "../calls/timeouts.ts";
import { objectOf } from "../repair/testing/side.ts";
import { change, put as plain, termNumber } from "../dynamo/atomic/testing/versions.ts";
import { encodeObject } from "../dynamo/object/codec.ts";
import type { ReadAnswer } from "../dynamo/quorum/answers.ts";
import type { EncodedObject, NodeId } from "../dynamo/object/ids.ts";
import { createRing, type Ring } from "../dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { ActorSpec } from "../runtime/actor.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { ActorSystem } from "../runtime/system.ts";
import { fake } from "../runtime/testing/fake.ts";
import { oneForOne } from "../runtime/testing/stage.ts";
import type { Span, Traced, Tracer } from "../runtime/tracing.ts";
import { coordinator } from "./coordinator.ts";
import type { CoordinatorOptions } from "./common/options.ts";
import { testOptions } from "./testing/options.ts";
import type { Liveness } from "../dynamo/gossip/rumour.ts";
import type {
  CoordinatorProtocol,
  GetOutcome,
  GetRequest,
  PutOutcome,
  PutRequest,
} from "../messages/coordinator_protocol.ts";

const IDS = ["a1", "b2", "c3"].map((name) => name.repeat(16));
const [SELF, B, C] = IDS as [NodeId, NodeId, NodeId];
const members = IDS.map((id) => ({ id, address: "127.0.0.1:1", zone: "z", weight: 1 }));
const ALONE = createRing({
  clusterId: "ef".repeat(16),
  cluster: "c",
  n: 3,
  partitions: 1,
  member: members[0]!,
});
const RING: Ring = { ...ALONE, members, owners: [[0, 1, 2]] };
const KEY = encodeUtf8("k");
const ASK = { timeoutMs: 5_000 };
const NOTHING = { ok: true, object: null, gcRound: 0 } as const;
const HINT = { partition: 0, epoch: RING.epoch, key: KEY, object: objectOf(1, 1), gcRound: 0 };
const FORWARDED = { forwarded: true, origin: { node: B, actor: "coordinator" } } as const;
const held = (object: EncodedObject): ReadAnswer => ({ ok: true, object, gcRound: 0 });

/** The messages that the coordinator sends to other actors. */
type Listener = {
  answer: [{ correlationId: number; outcome: GetOutcome | PutOutcome }, void];
  abandoned: [unknown, void];
};
type Store = Record<
  "read" | "write" | "createVersion" | "keep" | "claimTerm",
  [{ correlationId: number }, void]
>;
type RingManager = { current: [unknown, { ring: Ring }]; sendRing: [{ node: NodeId }, void] };
type Gossiper = { announce: [unknown, null]; describe: [unknown, { node: NodeId; liveness: Liveness }[]] };

/** A message that the coordinator has sent. */
interface Sent {
  /** The kind of the message, and the beginning of the node's id. `hints of`: it went to the hint store. */
  readonly what: string;
  /** The correlation id that the answer must name. */
  readonly correlationId: number;
  readonly body: unknown;
}

async function begin(more: Partial<CoordinatorOptions> = {}, ring = RING, down: readonly NodeId[] = []) {
  const taught: NodeId[] = [];
  const sent: Sent[] = [];
  const probes: string[] = [];
  let told = 0;
  const outcomes: string[] = [];
  const reach: string[] = [];
  const messages: string[] = [];
  const note = (kind: string, actor: string, node: NodeId) => (body: unknown) =>
    kind === "probe" ? probes.push(node.slice(0, 2)) > 0 : sent.push({
      what: `${kind} ${actor === "hint_store" ? "hints of " : ""}${node.slice(0, 2)}`,
      correlationId: (body as { correlationId: number }).correlationId,
      body,
    }) > 0;
  const storeNamed = (name: string): ActorSpec<Store> => {
    const hear = (kind: string) => (body: unknown) => void note(kind, name, SELF)(body);
    const start = () => ({
      read: hear("read"),
      write: hear("write"),
      createVersion: hear("createVersion"),
      keep: hear("keep"),
      claimTerm: hear("claimTerm"),
    });
    return { name, start };
  };
  let tracer!: Tracer;
  const listener: ActorSpec<Listener> = {
    name: "listener",
    start: () => ({
      answer({ outcome }) {
        outcomes.push(outcome.ok ? "ok" : outcome.code);
        if (!outcome.ok) messages.push(outcome.message);
      },
      abandoned: () => void outcomes.push("abandoned"),
    }),
  };
  const manager: ActorSpec<RingManager> = {
    name: "ring_manager",
    start: () => ({ current: () => ({ ring }), sendRing: ({ node }) => void taught.push(node) }),
  };
  const gossiper: ActorSpec<Gossiper> = {
    name: "gossiper",
    start(context) {
      tracer = context.tracer;
      return { announce: () => null, describe: () => down.map((node) => ({ node, liveness: "down" })) };
    },
  };
  const { environment, clock } = fake();
  const actor = coordinator({
    ...testOptions(SELF, clock),
    onReach: (reached, needed) => reach.push(`${reached} of ${needed}`),
    ...more,
  });
  const system = new ActorSystem({ node: SELF, environment });
  system.setTransport({ send: ({ to, kind, body }) => note(kind, to.actor, to.node)(body) });
  await system.start(
    oneForOne(storeNamed("replica_store"), storeNamed("hint_store"), listener, manager, gossiper, actor),
  );
  const ref = system.ref<CoordinatorProtocol>("coordinator");
  const describe = () => ref.ask("describe", {}, ASK);
  /** A node answers a probe that was sent `tookMs` ago. */
  const probed = (from: NodeId, tookMs = 0) =>
    ref.tell("probed", { from, sentAtUs: 1_000 * (clock.now() - tookMs) });
  ref.tell("stored", { correlationIds: [], replica: B }); // in place of the answer to the first probe
  const origin = { node: SELF, actor: "listener" as const };
  const asked = { key: KEY, correlationId: 1, origin };
  const last = (what: string) => sent.findLast((message) => message.what.startsWith(what))!.correlationId;
  return {
    ref,
    sent,
    probed,
    /** The nodes that were probed since the last call. */
    probes: () => probes.splice(0).sort(),
    outcomes,
    /** The messages of the requests that failed. */
    messages,
    reach,
    taught,
    tracer,
    clock,
    system,
    now: () => environment.clock.now(),
    describe,
    /** The messages sent since the last call. They are sorted, because local ones are always recorded last. */
    async said() {
      await describe();
      const since = sent.slice(told);
      told = sent.length;
      return since.map(({ what }) => what).sort();
    },
    async get(more: Partial<GetRequest> = {}) {
      ref.tell("get", { ...asked, r: 0, deadline: environment.clock.now() + 5_000, ...more });
      await describe();
    },
    async put(text: string, more: Partial<PutRequest> = {}) {
      const value = encodeUtf8(text);
      const write = {
        value,
        crc32c: crc32c(value),
        context: null,
        requestId: "0d".repeat(16),
        forwarded: false,
      };
      const deadline = environment.clock.now() + 5_000;
      ref.tell("put", { ...asked, ...write, kind: "put", w: 0, deadline, ...more });
      await describe();
    },
    /** Sends a replica's answer to a read. By default, this is the last read that the replica has received. */
    async read(replica: NodeId, answer: ReadAnswer, correlationId = last(`read ${replica.slice(0, 2)}`)) {
      ref.tell("replicaRead", { correlationId, replica, answer });
      await describe();
    },
    /** The coordinator of another node answers a write that was forwarded to it. */
    async answer(node: NodeId, correlationId: number, outcome: PutOutcome = { ok: true, context: KEY }) {
      const [to, from] = [SELF, node].map((id) => ({ node: id, actor: "coordinator" }));
      system.deliver({
        to: to!,
        from: from!,
        kind: "answer",
        body: { correlationId, outcome },
      });
      await describe();
    },
    /** This node's store creates the version, and these replicas acknowledge it. */
    async write(...replicas: readonly NodeId[]) {
      const correlationId = last("createVersion");
      ref.tell("created", {
        correlationId,
        answer: { ok: true, object: objectOf(1, 1), gcRound: 0, seen: { vector: [] } },
      });
      for (const replica of replicas) {
        ref.tell("replicaWrote", { correlationId, replica, answer: { ok: true } });
      }
      await describe();
    },
  };
}

Deno.test("coordinator: a read succeeds after two of three answers, and repairs all stale replicas", async () => {
  const { get, read, said, outcomes, describe, clock, system } = await begin();
  await get();
  assertEquals((await describe()).inFlight, 1);
  await read(SELF, held(objectOf(1, 1)));
  assertEquals(outcomes, []);
  await read(B, NOTHING);
  assertEquals(outcomes, ["ok"]);
  await read(C, NOTHING);
  assertEquals(outcomes, ["ok"], "it is answered once");
  assertEquals(await said(), ["read a1", "read b2", "read c3", "write b2", "write c3"]);
  const { inFlight, readRepairs, repairsLeft } = await describe();
  assertEquals([inFlight, readRepairs, repairsLeft], [0, 2, 0]);
  await clock.advance(1_000);
  await system.stop();
});

Deno.test("coordinator: after it has answered the client, a read waits up to 250 ms for slow replicas, to repair them", async () => {
  const { get, read, said, describe, clock, system } = await begin({
    budget: { observe: () => {}, trySpend: () => false },
  });
  await get();
  await clock.advance(100);
  await read(SELF, held(objectOf(1, 1)));
  await read(B, NOTHING);
  await said();
  await clock.advance(200);
  assertEquals([await said(), (await describe()).repairsLeft], [[], 0], "they are not asked again");
  await clock.advance(50);
  const { inFlight, readRepairs, repairsLeft } = await describe();
  assertEquals([inFlight, readRepairs, repairsLeft], [0, 0, 1], "the budget did not allow the repair");
  await system.stop();
});

Deno.test("coordinator: requests with an invalid R or W, or with a past deadline, are refused at once", async () => {
  const { get, put, said, outcomes, now, system } = await begin();
  await get({ deadline: now() });
  await get({ r: -1 });
  await get({ r: 4 });
  await put("v", { w: 4 });
  assertEquals(outcomes, ["timeout", "bad-request", "bad-request", "bad-request"]);
  assertEquals(await said(), []);
  await system.stop();
});

Deno.test("coordinator: if R exceeds the number of replicas, the error says how many there are", async () => {
  const { get, read, outcomes, messages, system } = await begin({}, ALONE);
  await get({ r: 2 });
  await get({ r: 1 });
  await read(SELF, NOTHING);
  assertEquals(outcomes, ["bad-request", "ok"]);
  assertEquals(messages, ["R = 2 is more than the 1 replica of a key (the cluster is under-replicated)"]);
  await system.stop();
  const full = await begin();
  await full.get({ r: 4 });
  assertEquals(full.messages, ["R = 4 is more than the 3 replicas of a key"]);
  await full.system.stop();
});

Deno.test("coordinator: a forwarded write that arrives twice is handled once", async () => {
  const { put, said, system } = await begin();
  await put("v", { forwarded: true, correlationId: 7 });
  await put("v", { forwarded: true, correlationId: 7 });
  assertEquals(await said(), ["createVersion a1"]);
  await put("v", { forwarded: true, correlationId: 8 });
  assertEquals(await said(), ["createVersion a1"], "the sender has begun anew");
  await system.stop();
});

Deno.test("coordinator: a value that was damaged on its way from another node is refused", async () => {
  const { put, said, outcomes, system } = await begin();
  await put("v", { forwarded: true, correlationId: 7, crc32c: 1 });
  assertEquals([await said(), outcomes], [[], ["bad-request"]]);
  await system.stop();
});

Deno.test("coordinator: a replica that is silent for 1 s counts as failed, and is probed until it answers", async () => {
  const { ref, get, read, probes, outcomes, clock, system } = await begin();
  await get();
  await read(SELF, NOTHING);
  await clock.advance(950);
  assertEquals(outcomes, []);
  await clock.advance(50);
  assertEquals(outcomes, ["quorum-unmet"]);
  await get();
  assertEquals(outcomes, ["quorum-unmet", "quorum-unmet"], "lost replicas are not waited for again");
  probes();
  for (let epoch = 2; epoch <= 11; epoch++) {
    await clock.advance(100);
    ref.tell("ring", { ring: { ...RING, epoch } });
  }
  assertEquals(
    probes(),
    [...Array(5).fill("b2"), ...Array(5).fill("c3")],
    "each lost replica is probed five times per second",
  );
  await read(B, NOTHING, 0);
  ref.tell("replicaWrote", { correlationId: 0, replica: C, answer: { ok: true } });
  await clock.advance(1_000);
  assertEquals([probes(), clock.pending], [[], 1], "only the beat goes on");
  await system.stop();
});

Deno.test("coordinator: a replica counts as failed 1 s after its last answer to any request", async () => {
  const { ref, get, read, probes, outcomes, clock, system } = await begin();
  probes();
  await get({ r: 3 });
  for (const replica of [SELF, C]) await read(replica, NOTHING);
  await clock.advance(200);
  assert(probes().includes("b2"), "it is asked something else");
  await clock.advance(700);
  await read(B, NOTHING, 0);
  ref.tell("ring", { ring: { ...RING, epoch: 2 } });
  await clock.advance(950);
  assertEquals(outcomes, []);
  await clock.advance(50);
  assertEquals(outcomes, ["quorum-unmet"]);
  await system.stop();
});

Deno.test("coordinator: a read waits for this node's own store until the deadline, and for other replicas only 1 s", async () => {
  const { get, read, outcomes, clock, system } = await begin();
  await get({ r: 3 });
  for (const replica of [B, C]) await read(replica, NOTHING);
  await clock.advance(3_000);
  assertEquals(outcomes, []);
  await read(SELF, NOTHING);
  assertEquals(outcomes, ["ok"]);
  await system.stop();
});

Deno.test("coordinator: after a pause of its process, it reads the waiting answers before it counts any replica as failed", async () => {
  const { get, read, outcomes, clock, system } = await begin();
  await get({ r: 3 });
  await read(SELF, NOTHING);
  clock.jump(2_000);
  await read(C, NOTHING);
  assertEquals(outcomes, []);
  await clock.advance(0);
  assertEquals(outcomes, [], "the overdue timer must not fail the read either");
  await read(B, NOTHING);
  assertEquals(outcomes, ["ok"]);
  await system.stop();
});

Deno.test("coordinator: a silent replica is no longer probed once gossip has reported that it is down", async () => {
  const { ref, get, read, probes, clock, system } = await begin();
  await get();
  await read(SELF, NOTHING);
  await clock.advance(1_000);
  const probesAfter = async (liveness: Liveness) => {
    ref.tell("liveness", { node: B, liveness });
    probes();
    await clock.advance(400);
    return probes();
  };
  assertEquals(
    await probesAfter("alive"),
    ["b2", "b2", "c3", "c3"],
    "b2 is still lost, because it has not answered",
  );
  assertEquals(await probesAfter("down"), ["c3", "c3"]);
  assertEquals(await probesAfter("alive"), ["b2", "b2", "c3", "c3"], "b2 must show that it answers");
  await system.stop();
});

Deno.test("coordinator: requests fail at their deadline, and later answers are ignored", async () => {
  const { get, put, write, outcomes, describe, now, clock, system } = await begin({
    quorum: { r: 2, w: 3, sloppy: false },
  });
  await put("v", { deadline: now() + 300 });
  await get({ deadline: now() + 300 });
  await write(SELF);
  await clock.advance(300);
  assertEquals([outcomes, (await describe()).inFlight], [["timeout", "timeout"], 0]);
  await write(SELF, B, C);
  assertEquals(outcomes.length, 2);
  await system.stop();
});

Deno.test("coordinator: if replicas have a newer ring, requests wait for that ring, and then start again", async () => {
  const { ref, get, sent, read, said, outcomes, clock, system } = await begin();
  for (const epoch of [0, RING.epoch]) ref.tell("ring", { ring: { ...RING, epoch, owners: [[0]] } });
  for (let n = 0; n < 2; n++) await get();
  assertEquals((await said()).length, 4, "an older ring, and another ring of the same epoch, are ignored");
  const correlationIds = () => new Set(sent.slice(-4).map(({ correlationId }) => correlationId));
  const before = correlationIds();
  const epoch = RING.epoch + 1;
  for (const correlationId of before) {
    for (const replica of [B, C]) {
      await read(replica, { ok: false, code: "wrong-epoch", epoch }, correlationId);
    }
  }
  await clock.advance(500);
  assertEquals(await said(), [], "no replica is asked before the new ring arrives");
  ref.tell("ring", { ring: { ...RING, epoch } });
  assertEquals((await said()).length, 4);
  for (const correlationId of before) for (const replica of IDS) await read(replica, NOTHING, correlationId);
  assertEquals(outcomes, [], "answers to the first attempt do not count");
  for (const correlationId of correlationIds()) {
    for (const replica of [SELF, B]) await read(replica, NOTHING, correlationId);
  }
  assertEquals(outcomes, ["ok", "ok"]);
  await system.stop();
});

Deno.test("coordinator: a request's trace shows if the request started again because the ring changed, or if it is a client's retry", async () => {
  const spans: Span[] = [];
  const { ref, get, put, read, describe, clock, system, tracer } = await begin();
  tracer.onSpan = (span) => spans.push(span);
  const trace = new Uint8Array(25).fill(1);
  const epoch = RING.epoch + 1;
  /** The port begins and ends the span of a call. */
  const traced = (name: string) => tracer.follow<Traced>(name, { trace });
  const reading = traced("read");
  await get(reading);
  await read(B, { ok: false, code: "wrong-epoch", epoch });
  ref.tell("ring", { ring: { ...RING, epoch } });
  await describe();
  for (const replica of [SELF, B]) await read(replica, NOTHING);
  reading.span!.end();
  for (const attempt of [0, 256]) {
    const writing = traced("write");
    await put("v", { ...writing, attempt });
    await clock.advance(6_000);
    writing.span!.end();
  }
  assertEquals(spans.map(({ name, attributes: { restarts, retry } }) => [name, restarts, retry]), [
    ["read", [`ring ${epoch}`], undefined],
    ["write", undefined, undefined],
    ["write", undefined, true],
  ]);
  await system.stop();
});

Deno.test("coordinator: a read ignores objects that predate the last garbage collection of tombstones", async () => {
  const { get, read, outcomes, system } = await begin({ gcRounds: { sealed: 1 } });
  await get();
  await read(SELF, held(objectOf(1, 1)));
  await read(B, held(objectOf(1, 1)));
  assertEquals(outcomes, ["quorum-unmet"]);
  await get();
  for (const replica of [SELF, C]) await read(replica, NOTHING);
  assertEquals(outcomes, ["quorum-unmet", "ok"], "a replica without an object holds nothing outdated");
  await system.stop();
});

Deno.test("coordinator: it reports how many members are reachable, also after its actor has crashed", async () => {
  const { ref, reach, outcomes, describe, clock, system } = await begin({}, RING, [B, C]);
  assertEquals(reach, ["3 of 2"]);
  ref.tell("liveness", { node: C, liveness: "down" });
  ref.tell("liveness", { node: SELF, liveness: "down" });
  ref.tell("liveness", { node: C, liveness: "alive" });
  await describe();
  assertEquals(reach.splice(0), ["3 of 2", "2 of 2", "2 of 2", "3 of 2"]);
  system.crash("coordinator", new Error("the test says so"));
  await clock.advance(1_000);
  await describe();
  assertEquals([reach, outcomes], [["1 of 2"], ["abandoned"]]);
  await system.stop();
});

Deno.test("coordinator: when the gossiper finds members down, every request that needs them fails at once", async () => {
  const { ref, get, read, outcomes, describe, system } = await begin();
  await get();
  await read(SELF, NOTHING);
  for (const node of [B, C]) ref.tell("liveness", { node, liveness: "suspect" });
  assertEquals([(await describe()).inFlight, outcomes], [1, []]);
  for (const node of [B, C]) ref.tell("liveness", { node, liveness: "down" });
  assertEquals([(await describe()).inFlight, outcomes], [0, ["quorum-unmet"]]);
  await system.stop();
});

Deno.test("coordinator: when connections break, every request that needs them fails at once", async () => {
  const { ref, get, read, outcomes, describe, system } = await begin();
  for (let n = 0; n < 3; n++) {
    await get();
    await read(SELF, NOTHING);
  }
  ref.tell("peerLost", { node: B });
  await describe();
  assertEquals(outcomes, []);
  ref.tell("peerLost", { node: C });
  assertEquals([(await describe()).inFlight, outcomes], [0, Array(3).fill("quorum-unmet")]);
  await system.stop();
});

Deno.test("coordinator: it reports the latency of each forwarded call once to the budget, and leaves the others to Kv", async () => {
  const tookMs: number[] = [];
  const budget = { observe: (ms: number) => void tookMs.push(ms), trySpend: () => true };
  const { put, write, now, clock, system } = await begin({ budget });
  await put("v");
  await write(...IDS);
  assertEquals(tookMs, []);
  await put("v", FORWARDED);
  await clock.advance(70);
  await write(...IDS);
  await clock.advance(1_000);
  assertEquals(tookMs, [70]);
  await put("v", { ...FORWARDED, correlationId: 2, deadline: now() + 200 });
  await clock.advance(200);
  assertEquals(tookMs, [70, 200], "a call that fails at its deadline counts, too");
  await system.stop();
});

/** A ring in which this node owns nothing. */
const ELSEWHERE: Ring = { ...RING, n: 2, owners: [[1, 2]] };

Deno.test("coordinator: a node that does not own the key forwards a write, and passes the answer back", async () => {
  const { put, answer, sent, said, outcomes, describe, system } = await begin({}, ELSEWHERE);
  await put("v", { ttlMs: 5 });
  assertEquals(await said(), ["put b2"]);
  const forward = sent.at(-1)!.body as PutRequest;
  const { forwarded, ttlMs, w, origin } = forward;
  assertEquals([forwarded, ttlMs, w, origin.actor], [true, 5, 2, "coordinator"]);
  await answer(B, forward.correlationId);
  const status = await describe();
  assertEquals([status.forwarded, status.inFlight, outcomes], [1, 0, ["ok"]]);
  await put("w", { forwarded: true });
  assertEquals(
    [(await describe()).inFlight, outcomes.at(-1)],
    [0, "unavailable"],
    "a forwarded write is not forwarded again",
  );
  await system.stop();
});

Deno.test("coordinator: if the owner rejects a forwarded W, only a write with the default W is sent again", async () => {
  const { put, answer, sent, outcomes, system } = await begin({}, ELSEWHERE);
  const rejection = { ok: false, code: "bad-request", message: "W is too high", definite: true } as const;
  const rejectLastWrite = async () => {
    const { what, correlationId, body } = sent.at(-1)!;
    await answer(what === "put b2" ? B : C, correlationId, rejection);
    return (body as PutRequest).w;
  };
  await put("explicit W", { w: 2 });
  assertEquals([await rejectLastWrite(), outcomes.splice(0)], [2, ["bad-request"]]);
  await put("default W");
  assertEquals([await rejectLastWrite(), outcomes], [2, []]);
  assertEquals([await rejectLastWrite(), outcomes], [0, ["bad-request"]], "it is sent again only once");
  await system.stop();
});

Deno.test("coordinator: a write that began on a single node needs the configured W if the ring has grown", async () => {
  const { ref, put, write, sent, describe, outcomes, system } = await begin({}, ALONE);
  await put("v");
  ref.tell("ring", { ring: { ...RING, epoch: ALONE.epoch + 1 } });
  await write(SELF);
  assertEquals(outcomes, []);
  ref.tell("stored", { correlationIds: [sent.at(-1)!.correlationId], replica: B });
  await describe();
  assertEquals(outcomes, ["ok"]);
  await system.stop();
});

Deno.test("coordinator: writes are forwarded to the replica that has been answering fastest", async () => {
  const { put, probed, said, system } = await begin({}, ELSEWHERE);
  probed(B, 50);
  probed(C, 20);
  for (const text of ["1", "2", "3"]) await put(text);
  assertEquals(await said(), ["put c3", "put c3", "put c3"]);
  await system.stop();
});

Deno.test("coordinator: the answer to a forwarded write goes to the node that forwarded it", async () => {
  const { put, write, said, system } = await begin();
  for (const [correlationId, node] of [B, C].entries()) {
    await put(node, { forwarded: true, correlationId, origin: { node, actor: "coordinator" as const } });
    await write(SELF, B);
  }
  assertEquals((await said()).filter((what) => what.startsWith("answer")), ["answer b2", "answer c3"]);
  await system.stop();
});

Deno.test("coordinator: a request id that begins like the id of a store is refused", async () => {
  const { put, said, outcomes, system } = await begin();
  await put("v", { requestId: "ff".padEnd(32, "1"), attempt: 256 });
  assertEquals([await said(), outcomes], [[], ["bad-request"]]);
  await system.stop();
});

Deno.test("coordinator: a replica may acknowledge several writes with one message", async () => {
  const { ref, put, write, sent, outcomes, describe, system } = await begin();
  for (const text of ["v", "w"]) {
    await put(text);
    await write(SELF);
  }
  const correlationIds = sent.filter(({ what }) => what === "write b2").map(({ correlationId }) =>
    correlationId
  );
  ref.tell("stored", { correlationIds: [...correlationIds, 0], replica: B });
  await describe();
  assertEquals(outcomes, ["ok", "ok"]);
  await system.stop();
});

Deno.test("coordinator: a write fails at once when the store refuses it as `too-large`", async () => {
  const { ref, put, sent, outcomes, describe, system } = await begin();
  await put("v");
  const answer = { ok: false, code: "too-large", message: "", definite: true } as const;
  ref.tell("created", { correlationId: sent.at(-1)!.correlationId, answer });
  assertEquals([(await describe()).inFlight, outcomes], [0, ["too-large"]]);
  await system.stop();
});

Deno.test("coordinator: it ignores an answer that does not fit its request or has no sender", async () => {
  const { ref, get, put, answer, write, sent, outcomes, describe, system } = await begin();
  await get();
  const { correlationId } = sent[0]!;
  ref.tell("replicaWrote", { correlationId, replica: B, answer: { ok: true } });
  await answer(B, correlationId);
  await put("v");
  ref.tell("answer", { correlationId: sent.at(-1)!.correlationId, outcome: { ok: true, context: KEY } });
  assertEquals([(await describe()).inFlight, outcomes], [2, []]);
  await write(SELF, B);
  assertEquals(outcomes, ["ok"]);
  await system.stop();
});

Deno.test("coordinator: it tells the local store when a new value expires", async () => {
  const { put, sent, system } = await begin();
  const created = async (more: Partial<PutRequest>) => {
    await put("v", more);
    const { ttlMs, expiresMs } = sent.findLast(({ what }) => what === "createVersion a1")!.body as PutRequest;
    return { ttlMs, expiresMs };
  };
  assertEquals(await created({}), { ttlMs: undefined, expiresMs: undefined });
  assertEquals(await created({ ttlMs: 5 }), { ttlMs: 5, expiresMs: undefined });
  assertEquals(await created({ expiresMs: 7 }), { ttlMs: undefined, expiresMs: 7 });
  await system.stop();
});

Deno.test("coordinator: members that have left are neither counted as reachable nor probed", async () => {
  const { ref, get, read, reach, said, probes, clock, system } = await begin();
  await get({ r: 3 });
  await read(SELF, NOTHING);
  await clock.advance(1_500);
  for (const node of [B, C]) ref.tell("liveness", { node, liveness: "down" });
  await said();
  reach.length = 0;
  ref.tell("ring", { ring: { ...RING, epoch: 9, members: [members[0]!], owners: [[0]] } });
  await said();
  assertEquals(reach, ["1 of 1"]);
  await read(B, NOTHING); // a late answer
  probes();
  await clock.advance(2_000);
  assertEquals([await said(), probes()], [[], []]);
  await system.stop();
});

Deno.test("coordinator: a read does not wait for members that have left the ring, even if they recently answered another read", async () => {
  const { ref, get, read, outcomes, clock, system } = await begin();
  await get();
  for (const replica of [B, C]) await read(replica, NOTHING, 0);
  await read(SELF, NOTHING);
  await clock.advance(900);
  for (const replica of [B, C]) await read(replica, NOTHING, 0);
  ref.tell("ring", { ring: { ...RING, epoch: 2, members: [members[0]!], owners: [[0]] } });
  await clock.advance(100);
  assertEquals(outcomes, ["quorum-unmet"]);
  await system.stop();
});

Deno.test("coordinator: a replica with an older ring is sent the current ring, and is then asked again", async () => {
  const { ref, get, put, read, write, sent, taught, said, outcomes, describe, clock, system } = await begin(
    {},
    { ...RING, epoch: 5 },
  );
  await get();
  await read(B, { ok: false, code: "wrong-epoch", epoch: 4 });
  assertEquals([taught, outcomes], [[B], []]);
  for (const replica of [SELF, B]) await read(replica, NOTHING);
  assertEquals(outcomes, ["ok"], "its second answer counts");
  await put("v");
  await write(SELF);
  const { correlationId } = sent.findLast(({ what }) => what === "write b2")!;
  const answer = { ok: false, code: "wrong-epoch", epoch: 4, definite: true } as const;
  ref.tell("replicaWrote", { correlationId, replica: B, answer });
  await describe();
  assertEquals([taught, outcomes], [[B, B], ["ok"]]);
  await said();
  await clock.advance(300);
  assertEquals((await said()).filter((what) => what.startsWith("write")), ["write b2", "write c3"]);
  await system.stop();
});

Deno.test("coordinator: a replica counts as failed if it has the same ring but denies that it owns the partition", async () => {
  const { get, read, taught, outcomes, system } = await begin();
  await get();
  for (const replica of [B, C]) await read(replica, { ok: false, code: "wrong-epoch", epoch: RING.epoch });
  assertEquals(
    [taught, outcomes],
    [[], ["quorum-unmet"]],
    "there is no newer ring to wait for",
  );
  await system.stop();
});

Deno.test("coordinator: a write that used an outdated ring starts again when the new ring arrives", async () => {
  const { ref, put, write, sent, said, outcomes, describe, clock, system } = await begin();
  await put("v");
  await write(SELF);
  const { correlationId } = sent.findLast(({ what }) => what === "write b2")!;
  const epoch = RING.epoch + 1;
  const answer = { ok: false, code: "wrong-epoch", epoch, definite: true } as const;
  for (const replica of [B, C]) ref.tell("replicaWrote", { correlationId, replica, answer });
  await said();
  await clock.advance(500);
  assertEquals([await said(), outcomes], [[], []]);
  ref.tell("ring", { ring: { ...RING, epoch } });
  await describe();
  assertEquals(await said(), ["write a1", "write b2", "write c3"], "the same version, and no second one");
  await system.stop();
});

Deno.test("coordinator: if a replica refuses a read because the ring has changed, and this node has the new ring, the read restarts at once", async () => {
  const { ref, get, read, said, system } = await begin();
  await get();
  const epoch = RING.epoch + 1;
  ref.tell("ring", { ring: { ...RING, epoch } });
  assertEquals((await said()).length, 2, "replicas may still answer the first questions");
  await read(B, { ok: false, code: "wrong-epoch", epoch });
  assertEquals(await said(), ["read a1", "read c3"]);
  await system.stop();
});

Deno.test("coordinator: a read that has answered its client does not start again when a newer ring arrives", async () => {
  const { ref, get, read, said, outcomes, describe, clock, system } = await begin();
  await get();
  await clock.advance(50);
  await read(C, { ok: false, code: "wrong-epoch", epoch: RING.epoch + 1 });
  for (const replica of [SELF, B]) await read(replica, NOTHING);
  assertEquals([(await said()).length, outcomes], [3, ["ok"]]);
  ref.tell("ring", { ring: { ...RING, epoch: RING.epoch + 1 } });
  assertEquals(await said(), []);
  await clock.advance(300);
  assertEquals((await describe()).inFlight, 0);
  await system.stop();
});

Deno.test("coordinator: the number of reachable members does not drop when a node outside the ring is down", async () => {
  const { ref, reach, describe, system } = await begin();
  ref.tell("liveness", { node: "d4".repeat(16), liveness: "down" });
  await describe();
  assertEquals(reach, ["3 of 2", "3 of 2"]);
  await system.stop();
});

// --- fallbacks, and partitions that move --------------------------------------------------------------------------

/** A ring in which the third member owns nothing. */
const TWO_REPLICAS: Ring = { ...RING, n: 2, owners: [[0, 1]] };
const SLOPPY = { quorum: { r: 2, w: 2, sloppy: true } };

Deno.test("coordinator: a fallback keeps writes for a replica that is down, and reads use its hints", async () => {
  const { ref, get, put, read, write, said, sent, outcomes, describe, system } = await begin(
    SLOPPY,
    TWO_REPLICAS,
  );
  ref.tell("liveness", { node: B, liveness: "down" });
  await put("v");
  await write(SELF, C);
  assertEquals([await said(), outcomes], [["createVersion a1", "keep hints of c3", "write b2"], ["ok"]]);
  const { hinted, sloppyPuts } = await describe();
  assertEquals([hinted, sloppyPuts], [1, 1]);
  await get();
  assertEquals(await said(), ["read a1", "read b2", "read hints of c3"]);
  for (const node of [SELF, C]) await read(node, held(objectOf(1, 1)), sent.at(-1)!.correlationId);
  assertEquals(outcomes, ["ok", "ok"]);
  await system.stop();
});

Deno.test("coordinator: if all nodes are slow, the substitute for a silent replica still gets enough time to acknowledge a write", async () => {
  const { ref, put, probed, write, sent, outcomes, clock, system } = await begin(SLOPPY, TWO_REPLICAS);
  probed(B, 600);
  await put("v");
  await write(SELF);
  await clock.advance(600);
  const hint = sent.find(({ what }) => what === "keep hints of c3");
  assert(hint !== undefined, "the fallback was not asked");
  await clock.advance(300);
  ref.tell("replicaWrote", { correlationId: hint.correlationId, replica: C, answer: { ok: true } });
  await clock.advance(200);
  assertEquals(outcomes, ["ok"]);
  await system.stop();
});

Deno.test("coordinator: if all owners of a key are down, another node accepts the write and keeps it as a hint", async () => {
  const { ref, put, write, said, outcomes, describe, system } = await begin(SLOPPY, ELSEWHERE);
  for (const node of [B, C]) ref.tell("liveness", { node, liveness: "down" });
  await put("v", { w: 1 });
  assertEquals([await said(), (await describe()).hinted], [["createVersion hints of a1"], 1]);
  await write(SELF);
  assertEquals(outcomes, ["ok"]);
  await system.stop();
});

Deno.test("coordinator: it delivers hints to replicas and to fallbacks, and reports the results", async () => {
  const tookMs: number[] = [];
  const budget = { observe: (ms: number) => void tookMs.push(ms), trySpend: () => true };
  const { ref, said, sent, outcomes, describe, now, system } = await begin({ budget });
  for (const [to, keepFor] of [[B, null], [C, B]] as const) {
    const hint = { ...HINT, recipients: [to], keepFor, deadline: now() + 5_000 };
    const fate = ref.ask("deliver", hint, { timeoutMs: 5_000 });
    await describe();
    ref.tell("replicaWrote", {
      correlationId: sent.at(-1)!.correlationId,
      replica: to,
      answer: { ok: true },
    });
    assertEquals(await fate, "arrived");
  }
  assertEquals(await said(), ["keep hints of c3", "write b2"]);
  assertEquals([(await describe()).inFlight, outcomes], [0, []]);
  assertEquals(tookMs, [], "a delivery is not a client request");
  await system.stop();
});

Deno.test("coordinator: while a partition moves, every write is also sent to the new owners", async () => {
  const moves = [{ partition: 0, phase: "copying", others: [1, 2] } as const];
  const change = { since: 1, joining: [], leaving: [], gone: [], moves };
  const { put, write, said, system } = await begin({}, { ...TWO_REPLICAS, change });
  await put("v");
  await write();
  assertEquals(await said(), ["createVersion a1", "write b2", "write c3"]);
  await system.stop();
});

Deno.test("coordinator: at its limit of open requests, it refuses new ones, and reads that only wait for read repair do not count", async () => {
  const { ref, get, read, outcomes, describe, clock, system } = await begin();
  await get();
  await read(SELF, held(objectOf(1, 1)));
  await read(B, NOTHING);
  const origin = { node: SELF, actor: "listener" } as const;
  for (let correlationId = 0; correlationId < LIMITS.requestsInFlight; correlationId++) {
    ref.tell("get", { key: KEY, r: 0, deadline: Infinity, origin, correlationId });
  }
  await clock.advance(0);
  assertEquals([(await describe()).inFlight, outcomes], [LIMITS.requestsInFlight, ["ok"]]);
  await get();
  assertEquals(outcomes, ["ok", "overloaded"]);
  await system.stop();
});

Deno.test("coordinator: if a write succeeds because a fallback stored a hint, the write is answered at once", async () => {
  const ring = { ...RING, members: [...members, { ...members[0]!, id: "d4".repeat(16) }] };
  const quorum = { r: 2, w: 2, sloppy: true };
  const { ref, put, write, outcomes, describe, clock, system } = await begin({ quorum }, ring);
  ref.tell("liveness", { node: C, liveness: "down" });
  await put("v");
  await write(SELF, "d4".repeat(16));
  await clock.advance(1_100); // by then B counts as lost
  assertEquals([outcomes, (await describe()).inFlight], [["ok"], 0]);
  await system.stop();
});

Deno.test("coordinator: a large write that gets no permit is refused well before its deadline, and has changed nothing", async () => {
  const { put, said, outcomes, clock, system } = await begin();
  const value = new Uint8Array(LIMITS.valueBytes);
  for (let n = 0; n < 3; n++) await put("", { value, crc32c: crc32c(value) });
  assertEquals((await said()).filter((what) => what === "createVersion a1").length, 2);
  await clock.advance(3_500);
  assertEquals(outcomes, ["overloaded"]);
  await system.stop();
});

Deno.test("coordinator: a linearizable read answers only with a final value of a majority, whatever R is", async () => {
  const named = (object: EncodedObject, number: number) => ({ ...held(object), term: termNumber(number) });
  const changed = encodeObject(change(null, "1"));
  const expiring = encodeObject(plain(null, "v", { expiresMs: 5 }));
  const cases: [ReadAnswer, ReadAnswer, string[]][] = [
    [named(changed, 1), named(changed, 0), ["ok"]],
    [named(changed, 2), named(changed, 1), ["ok"]], // both copies came before the later term
    [named(changed, 1), { ...NOTHING, term: termNumber(1) }, ["claimTerm a1"]],
    [named(expiring, 1), named(expiring, 1), ["claimTerm a1"]], // this node does not know the time
    [named(changed, 1), held(changed), []], // an answer without a term does not count
  ];
  for (const [own, other, expected] of cases) {
    const { get, read, said, outcomes, system } = await begin({ quorum: { r: 1, w: 1, sloppy: true } });
    await get({ isLinearizable: true });
    await read(SELF, own);
    await read(B, other);
    // This node is the leader, which begins with its term.
    assertEquals([...outcomes, ...(await said()).filter((what) => what.startsWith("claimTerm"))], expected);
    await system.stop();
  }
});

Deno.test("coordinator: a read that meets a late copy waits one hedge for an equal and timely third answer", async () => {
  const first = change(null, "1");
  const timely = { ...held(encodeObject(first)), term: termNumber(2) };
  const late = { ...timely, isLateCopy: true } as ReadAnswer;
  const other = { ...held(encodeObject(change(first, "2"))), term: termNumber(2) };
  for (const third of [timely, late, other, held(encodeObject(first)), null]) {
    const { get, read, said, outcomes, clock, system } = await begin();
    await get({ isLinearizable: true });
    await read(SELF, late);
    await read(B, timely);
    assertEquals(
      [outcomes, (await said()).map((what) => what.split(" ")[0])],
      [[], ["read", "read", "read"]],
    );
    if (third === null) await clock.advance(2 * MIN_HEDGE_MS);
    else await read(C, third);
    const claims = (await said()).filter((what) => what.startsWith("claimTerm"));
    assertEquals([...outcomes, ...claims], [third === timely ? "ok" : "claimTerm a1"]);
    await system.stop();
  }
});

Deno.test("coordinator: a small share of the reads that meet a late copy goes to the leader", async () => {
  const timely = { ...held(encodeObject(change(null, "1"))), term: termNumber(2) };
  const { get, read, outcomes, system } = await begin();
  for (let reads = 0; reads < 500; reads++) {
    await get({ isLinearizable: true });
    await read(SELF, { ...timely, isLateCopy: true } as ReadAnswer);
    for (const peer of [B, C, B]) await read(peer, timely); // B and C take turns at being asked first
  }
  // The leader's store never answers here.
  assert(outcomes.length > 475 && outcomes.length < 500, `${outcomes.length} reads have ended`);
  await system.stop();
});

Deno.test("coordinator: a large write that another node has forwarded never waits, but later ones wait for it", async () => {
  const { put, write, said, system } = await begin();
  const value = new Uint8Array(LIMITS.valueBytes);
  const large = { value, crc32c: crc32c(value) };
  const countCreated = async () => (await said()).filter((what) => what === "createVersion a1").length;
  for (const correlationId of [1, 2]) await put("", { ...large, forwarded: true, correlationId });
  await put("", large);
  assertEquals(await countCreated(), 2);
  await write(SELF, B);
  assertEquals(await countCreated(), 1);
  await put("", { ...large, forwarded: true, correlationId: 3 });
  assertEquals(await countCreated(), 1);
  await system.stop();
});
