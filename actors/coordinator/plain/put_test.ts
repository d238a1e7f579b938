import { decodeSeen } from "../../dynamo/object/context.ts";
import { createVersion } from "../../dynamo/object/object.ts";
import { decodeObject, encodeObject } from "../../dynamo/object/codec.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import type { VersionAnswer, VersionRequest } from "../../messages/store_protocol.ts";
import type { Keep, ReplicaRead } from "../../messages/key_requests.ts";
import type { EncodedObject, NodeId } from "../../dynamo/object/ids.ts";
import type { ReadAnswer, WriteAnswer } from "../../dynamo/quorum/answers.ts";
import type { PutOutcome, PutRequest } from "../../messages/coordinator_protocol.ts";
import type { Failure } from "../../dynamo/quorum/failure.ts";
import { PEER_TIMEOUT_MS } from "../../calls/timeouts.ts";
import { PlainWrite } from "./plain_write.ts";
import { put as putProcedure } from "./put.ts";
import { operationStage, ringOf, type StageNetwork } from "../testing/operation_stage.ts";

const KEY = Uint8Array.of(1);
const ACTOR = "12".repeat(16);
const REQUEST = "34".repeat(16);
const CLUSTER = "ef".repeat(16);
const SELF = "ab".repeat(16);
const OTHERS = ["cd".repeat(16), "ef".repeat(16)];

/** How the cluster differs from one that has only healthy owners. */
interface Known {
  /** The new owners of the partition, which moves. */
  readonly others?: readonly NodeId[];
  readonly fallbacks?: readonly NodeId[];
  readonly isDown?: (node: NodeId) => boolean;
  readonly canSend?: StageNetwork;
}

type Put = ReturnType<typeof begin>["put"];

/** Begin a write at this node, and record the messages that it sends. `away`: nodes that count as lost. */
function begin(
  replicas: readonly NodeId[],
  more: Partial<PutRequest> = {},
  away: readonly NodeId[] = [],
  known: Known = {},
) {
  const said: string[] = [];
  const stored: EncodedObject[] = [];
  const created: VersionRequest[] = [];
  const forwarded: PutRequest[] = [];
  const probed: NodeId[] = [];
  /** The correlation id of the last request of each kind to each node. */
  const ids = new Map<string, number>();
  let lastId = 0;
  const { others = [], fallbacks = [], isDown, canSend } = known;
  const ring = ringOf(replicas, fallbacks);
  const { time, peers, messenger, operations, tickAt } = operationStage(SELF, ring, (kind, to, body) => {
    if (kind === "probe") return probed.push(to.node) > 0;
    if (canSend?.(kind, to, body) === false) return false;
    const sent = body as Partial<Keep> & ReplicaRead & VersionRequest & PutRequest;
    const [node, whom] = [to.node.slice(0, 2), sent.target ? ` for ${sent.target.slice(0, 2)}` : ""];
    ids.set(`${kind} ${to.node}`, lastId = sent.correlationId);
    if (kind === "put") return forwarded.push(sent) > 0;
    if (kind === "createVersion") created.push(sent);
    if (kind === "write" && to.node === SELF) stored.push(sent.object!);
    const words: Record<string, string> = {
      createVersion: `createVersion${whom}${sent.caughtUp ? ", caught up" : ""}`,
      read: `${to.actor === "hint_store" ? "read hints of" : sent.withoutValues ? "ask" : "read"} ${node}`,
      write: `write ${node}${lastId === 0 ? ", no answer wanted" : ""}`,
      keep: `hint ${node}${whom}`,
    };
    return said.push(words[kind] ?? kind) > 0;
  });
  Object.assign(messenger.preferenceListOf(KEY), {
    others,
    recipients: [...new Set([...replicas, ...others])],
  });
  messenger.nextOrder = messenger.nextReadOrder = () => replicas;
  for (const { id } of ring.members) if (isDown?.(id)) peers.onLiveness(id, "down");
  for (const node of away) peers.detectLoss(node, -PEER_TIMEOUT_MS);
  const { counts } = messenger;
  const world = Object.assign(time, { outcome: null as PutOutcome | null, answers: 0, counts, probed });
  const usual = { kind: "put", key: KEY, value: null, context: null, forwarded: false, deadline: 5_000 };
  const request = { ...usual, ...more } as PutRequest;
  const consistency = { kind: more.sloppy ? "sloppy" : "strict", needed: more.w ?? 1 } as const;
  const write = new PlainWrite(messenger, request, consistency, Math.min(2, replicas.length));
  operations.run(putProcedure(write), (outcome) => {
    world.answers++;
    world.outcome = outcome;
  });
  const idOf = (kind: string, node: NodeId) => ids.get(`${kind} ${node}`) ?? lastId;
  /** The events that the write may get. */
  const put = {
    onCreated: (answer: VersionAnswer) =>
      operations.onReply(idOf("createVersion", SELF), SELF, { kind: "created", answer }),
    onReplicaRead: (node: NodeId, answer: ReadAnswer) =>
      operations.onReply(idOf("read", node), node, { kind: "read", answer }),
    onReplicaWrote: (node: NodeId, answer: WriteAnswer) =>
      operations.onReply(idOf("write", node), node, { kind: "write", answer }),
    onForwarded: (node: NodeId, answer: PutOutcome) =>
      operations.onReply(idOf("put", node), node, { kind: "outcome", answer }),
    onPeerLost: (node: NodeId) => operations.onPeerLost(node),
    onTick: tickAt,
    onNewRing() {
      messenger.setRing({ ...ring, epoch: ring.epoch + 1 });
      operations.onRing();
    },
  };
  return { put, write, peers, said, stored, created, forwarded, world };
}

function object(text: string, counter = 1): EncodedObject {
  const value = encodeUtf8(text);
  const dot = { writerId: ACTOR, counter };
  const write = { context: [], value, crc32c: crc32c(value), requestId: REQUEST, wallMs: 1, dot };
  const created = createVersion(null, write);
  assert(created.ok);
  return encodeObject(created.object);
}

const BEHIND = { ok: false, code: "behind", message: "", definite: true } as const;

Deno.test("put: if the store refuses a write, the error says whether the write may have happened", () => {
  for (const definite of [true, false]) {
    const message = "the local store takes no writes";
    const { put, world } = begin([SELF]);
    put.onCreated({ ok: false, code: "unavailable", message, definite });
    assertEquals(world.outcome, { ok: false, code: "unavailable", message, definite });
  }
});

Deno.test("put: if the client has seen writes that a replica lacks, the replica fetches them before it creates a version", () => {
  const { put, said, stored } = begin([SELF, ...OTHERS]);
  put.onCreated(BEHIND);
  assertEquals(said, ["createVersion", "read ab", "read cd", "read ef"]);
  for (const replica of ALL.slice(0, 2)) put.onReplicaRead(replica, { ok: true, object: null });
  put.onReplicaRead(OTHERS[1]!, { ok: true, object: object("seen") });
  assertEquals(said.slice(4), ["write ab, no answer wanted", "createVersion, caught up"]);
  assertEquals(decodeObject(stored[0]!), decodeObject(object("seen")));
});

Deno.test("put: a replica that fetches missing writes does not wait for slow or disconnected replicas", () => {
  const { put, said, world } = begin([SELF, ...OTHERS]);
  put.onCreated(BEHIND);
  put.onPeerLost(OTHERS[0]!);
  world.now = 50;
  put.onTick(world.now);
  assertEquals(said.slice(4), []);
  world.now = 150;
  put.onTick(world.now);
  assertEquals(said.slice(4), ["createVersion, caught up"]);
});

const ALL = [SELF, ...OTHERS];

Deno.test("put: an unconditional overwrite uses the merged version vectors of R replicas as its context", () => {
  const { put, said, created } = begin(ALL, { kind: "set", requestId: "56".repeat(16) });
  assertEquals(said, ["ask ab", "ask cd"]);
  put.onReplicaRead(SELF, { ok: true, object: object("old", 1) });
  assertEquals(created, []);
  put.onReplicaRead(OTHERS[0]!, { ok: true, object: object("younger", 4) });
  assertEquals(said.slice(2), ["createVersion"]);
  assertEquals(decodeSeen(created[0]!.context!, KEY, CLUSTER)?.vector, [{ writerId: ACTOR, counter: 4 }]);
});

Deno.test("put: if this node is a key's only replica, it overwrites the key without reading it first", () => {
  const { said, created } = begin([SELF], { kind: "set" });
  assertEquals([said, created[0]?.kind, created[0]?.afterMs], [["createVersion"], "set", undefined]);
  assertEquals(begin([OTHERS[0]!], { kind: "set" }).said, ["ask cd"]);
});

Deno.test("put: an unconditional overwrite reads the key's version vectors before it is forwarded to a replica, so that it cannot replace later writes", () => {
  const { put, said, forwarded } = begin(OTHERS, { kind: "set", requestId: "56".repeat(16) });
  assertEquals([said, forwarded], [["ask cd", "ask ef"], []]);
  for (const replica of OTHERS) put.onReplicaRead(replica, { ok: true, object: object("old", 4) });
  assertEquals(forwarded.map(({ afterMs, attempt }) => [afterMs, attempt]), [[1, 0]]);
  assertEquals(decodeSeen(forwarded[0]!.context!, KEY, CLUSTER)?.vector, [{ writerId: ACTOR, counter: 4 }]);
});

Deno.test("put: a write that replaces all values has no context if the key has no value yet", () => {
  const { put, created } = begin(ALL, { kind: "set" });
  for (const replica of ALL.slice(1)) put.onReplicaRead(replica, { ok: true, object: null });
  assertEquals(created.map(({ context }) => context), [null]);
});

Deno.test("put: a re-sent write reads nothing, and the store gets the number of its attempt", () => {
  const { said, created } = begin(ALL, { attempt: 256 });
  assertEquals([said, created[0]!.attempt], [["createVersion"], 256]);
});

Deno.test("put: a write that replaces all values fails and changes nothing if fewer than R replicas can be read", () => {
  const { put, said, world } = begin(ALL, { kind: "set" });
  for (const replica of OTHERS) put.onPeerLost(replica);
  assertEquals(said.slice(3), []);
  assertEquals(world.outcome, {
    ok: false,
    code: "quorum-unmet",
    message: "only 1 of 3 replicas are available, but the quorum is 2",
    definite: true,
    answered: 0,
    needed: 2,
  });
});

Deno.test("put: if W is 2, a node that reaches no other replica creates no version", () => {
  const strict = begin(ALL, { w: 2 }, OTHERS);
  assertEquals(strict.said, ["ask ab", "ask cd", "ask ef"]);
  assertEquals(strict.created, []);
  assertEquals(strict.world.outcome?.ok === false && strict.world.outcome.definite, true);
  assertEquals(begin(ALL, { w: 1 }, OTHERS).said, ["createVersion"]);
});

const NEW = "f0".repeat(16);
const KEPT = { ok: true } as const;

/** The local store creates the version. */
function made(put: Put): void {
  put.onCreated({ ok: true, object: object("v"), gcRound: 0, seen: { vector: [] } });
}

Deno.test("put: while a partition moves, W of the old and W of the new owners must acknowledge a write", () => {
  const moving = { others: [...OTHERS, NEW] };
  const { put, said, world } = begin(ALL, { w: 2 }, [], moving);
  made(put);
  assertEquals(said, ["createVersion", "write cd", "write ef", "write f0"]);
  put.onReplicaWrote(SELF, KEPT);
  put.onReplicaWrote(OTHERS[0]!, KEPT);
  assertEquals(world.outcome, null, "only one of the new owners has the write");
  put.onReplicaWrote(NEW, KEPT);
  assertEquals(world.outcome?.ok, true);
});

Deno.test("put: if the version is created only after the request has failed, it is not sent to other nodes", () => {
  const { put, said } = begin(ALL);
  put.onTick(5_000);
  made(put);
  assertEquals(said, ["createVersion"]);
});

Deno.test("put: a write is acknowledged when W replicas have it, and not before", () => {
  const { put, world } = begin(ALL, { w: 2 });
  made(put);
  put.onReplicaWrote(SELF, KEPT);
  put.onReplicaWrote(SELF, KEPT);
  assertEquals(world.outcome, null);
  put.onReplicaWrote(OTHERS[1]!, KEPT);
  assertEquals(world.outcome?.ok, true);
});

Deno.test("put: a fallback keeps the write for a replica that is down or refuses writes", () => {
  const isDown = (node: NodeId) => node === OTHERS[1];
  const away = begin(ALL, { w: 2 }, [], { isDown, fallbacks: [NEW] });
  made(away.put);
  assertEquals(away.said, ["createVersion", "write cd", "write ef", "hint f0 for ef"]);
  const full = begin(ALL, { w: 2 }, [], { fallbacks: [NEW] });
  made(full.put);
  full.put.onReplicaWrote(OTHERS[0]!, { ok: false, code: "unavailable", definite: true });
  assertEquals(full.said, ["createVersion", "write cd", "write ef", "hint f0 for cd"]);
});

Deno.test("put: after a failover, the attempt has a higher number if the write may already be stored", () => {
  const unavailable = { ok: false, code: "unavailable", message: "" } as const;
  const falls: Record<string, (put: Put, world: { now: number }) => void> = {
    "it was silent": (put, world) => {
      world.now = 2_000;
      put.onTick(world.now);
    },
    "its connection was lost": (put) => put.onPeerLost(OTHERS[0]!),
    "it does not know what became of it": (put) =>
      put.onForwarded(OTHERS[0]!, { ...unavailable, definite: false }),
  };
  for (const [what, fall] of Object.entries(falls)) {
    const { put, forwarded, world } = begin(OTHERS);
    fall(put, world);
    assertEquals(forwarded.map(({ attempt }) => attempt), [0, 2], what);
    put.onForwarded(OTHERS[1]!, { ...unavailable, definite: true });
    assertEquals(world.outcome, { ...unavailable, definite: false }, `${what}: the first may have made it`);
  }
  const here = begin(ALL);
  here.put.onCreated({ ...unavailable, definite: false });
  assertEquals(here.forwarded.map(({ attempt }) => attempt), [2], "this node may have made it");
  const { put, forwarded, world } = begin(OTHERS);
  put.onForwarded(OTHERS[0]!, { ...unavailable, definite: true });
  assertEquals(forwarded.map(({ attempt }) => attempt), [0, 0]);
  put.onForwarded(OTHERS[1]!, { ...unavailable, definite: true });
  assertEquals(world.outcome, { ...unavailable, definite: true });
});

// --- choosing the coordinator -------------------------------------------------------------------------------------

const DEFINITE = { ok: false, code: "unavailable", message: "", definite: true } as const;
const NEWER = "f1".repeat(16);
const onlyOthersAreDown = { isDown: (node: NodeId) => OTHERS.includes(node) };

Deno.test("put: a node that does not own the key creates a version only if the write is sloppy and all owners are down", () => {
  const known = { ...onlyOthersAreDown, fallbacks: [SELF] };
  assertEquals(begin(OTHERS, { sloppy: true }, [], known).said, ["createVersion for cd"]);
  assertEquals(begin(OTHERS, { sloppy: true }, [], { ...known, others: [NEW] }).said, [
    "createVersion for cd",
  ]);
  assertEquals(begin(OTHERS, {}, [], known).said, []);
  const forwarded = { sloppy: true, forwarded: true };
  assertEquals(begin(OTHERS, { ...forwarded, asFallback: true }, [], known).said, ["createVersion for cd"]);
  assertEquals(begin(OTHERS, forwarded, [], known).said, []);
});

Deno.test("put: if no node can coordinate a write, the error message says why", () => {
  const messageOf = ({ world: { outcome } }: ReturnType<typeof begin>) =>
    outcome?.ok === false && outcome.message;
  const unsent = { canSend: () => false };
  assertEquals(messageOf(begin(OTHERS, {}, [], unsent)), "no owner of the key can be reached");
  assertEquals(messageOf(begin(OTHERS, { forwarded: true })), "this node is not an owner of the key");
});

Deno.test("put: if a write cannot be sent to one coordinator, the next one is tried, and a failover is counted", () => {
  const sentTo: NodeId[] = [];
  const canSend: StageNetwork = (_, { node }) => sentTo.push(node) > 1;
  assertEquals([begin(OTHERS, {}, [], { canSend }).world.counts.failovers, sentTo], [1, OTHERS]);
  assertEquals(begin(OTHERS).world.counts.failovers, 0);
});

Deno.test("put: if the local store creates a version after the write was forwarded to another node, that version is not replicated", () => {
  const { put, said, forwarded, world } = begin(ALL);
  world.now = 500;
  put.onTick(world.now);
  assertEquals(forwarded.length, 1);
  made(put);
  assertEquals(said, ["createVersion"]);
});

Deno.test("put: a second coordinator is tried if the first has not answered for 400 ms, or has sent nothing at all for 150 ms", () => {
  const tries = (isSilent: boolean, value: Uint8Array | null = null) => {
    const { put, peers, forwarded, world } = begin(OTHERS, { value });
    while (forwarded.length < 2) {
      world.now++;
      if (!isSilent) peers.onHeard(OTHERS[0]!);
      put.onTick(world.now);
    }
    return { ms: world.now, isProbed: world.probed.length > 0 };
  };
  assertEquals(tries(true), { ms: 150, isProbed: true });
  assertEquals(tries(false), { ms: 400, isProbed: false });
  assertEquals(tries(true, new Uint8Array(2 ** 20)), { ms: 1_150, isProbed: true });
});

Deno.test("put: a second coordinator gets three times as long as the first, unless it has sent nothing at all", () => {
  for (const [isSilent, expectedMs] of [[false, 1_200], [true, 150]] as const) {
    const { put, peers, forwarded, world } = begin([...OTHERS, "01".repeat(16)]);
    while (forwarded.length < 3 && world.now < 5_000) {
      world.now++;
      for (const node of isSilent ? OTHERS.slice(0, 1) : OTHERS) peers.onHeard(node);
      put.onTick(world.now);
    }
    assertEquals(world.now, 400 + expectedMs);
  }
});

Deno.test("put: the last possible coordinator gets more time to answer, because no other one can take over", () => {
  const { put, world } = begin([OTHERS[0]!]);
  put.onTick(PEER_TIMEOUT_MS - 1);
  assertEquals(world.outcome, null);
  put.onTick(PEER_TIMEOUT_MS);
  assertEquals(
    world.outcome?.ok === false && world.outcome.definite,
    false,
    "the lost coordinator may have made the write",
  );
});

Deno.test("put: a forwarded write ends with the coordinator's answer, unless that answer is a failure and a second coordinator may still succeed", () => {
  const { put, forwarded, world } = begin(OTHERS);
  put.onForwarded(OTHERS[0]!, { ok: true, context: KEY });
  put.onForwarded(OTHERS[0]!, DEFINITE);
  put.onPeerLost(OTHERS[0]!);
  put.onTick(5_000);
  assertEquals([world.outcome, world.answers, forwarded.length], [{ ok: true, context: KEY }, 1, 1]);
  const tooLarge = { ...DEFINITE, code: "too-large" } as const;
  const refused = begin(OTHERS);
  refused.put.onForwarded(OTHERS[0]!, tooLarge);
  assertEquals([refused.world.outcome, refused.forwarded.length], [tooLarge, 1]);
  const late = begin(OTHERS);
  late.put.onTick(2_000);
  late.put.onForwarded(OTHERS[0]!, DEFINITE);
  assertEquals(
    [late.world.outcome, late.forwarded.length],
    [null, 2],
    "the second coordinator has not answered yet",
  );
});

Deno.test("put: every reason for which the store refuses a write has an error code for clients", () => {
  const codes = {
    "too-large": "too-large",
    "too-many-siblings": "too-many-siblings",
    "bad-context": "bad-context",
    "ring-changing": "ring-changing",
    unreadable: "unavailable",
  } as const;
  for (const [code, told] of Object.entries(codes)) {
    const { put, world } = begin([SELF]);
    put.onCreated({ ok: false, code: code as keyof typeof codes, message: "", definite: true });
    assertEquals(world.outcome, { ok: false, code: told, message: "", definite: true });
  }
  const { put, created, forwarded, world } = begin(ALL);
  put.onCreated({ ok: false, code: "wrong-epoch", message: "", definite: true });
  put.onTick(4_000);
  assertEquals([world.outcome, forwarded.length], [null, 0], "the write waits for the newer ring");
  put.onNewRing();
  assertEquals(created.map(({ epoch, attempt }) => [epoch, attempt]), [[1, 0], [2, 0]]);
});

Deno.test("put: a write that a busy store refuses is repeated as the same attempt, until little time is left", () => {
  const { put, created, world } = begin([SELF]);
  const refusal = { ok: false, code: "overloaded", message: "", definite: true } as const;
  for (const nowMs of [100, 4_000]) {
    put.onCreated(refusal);
    put.onTick(nowMs);
  }
  assertEquals([world.outcome, created.map(({ attempt }) => attempt)], [null, [0, 0, 0]]);
  put.onCreated(refusal);
  assertEquals(world.outcome, refusal);
});

Deno.test("put: a write that replaces all values fails if the replicas do not send their version vectors within 1 s", () => {
  const { put, said, world } = begin(ALL, { kind: "set" });
  put.onTick(300);
  assertEquals(said.length, 6);
  put.onPeerLost(OTHERS[0]!);
  put.onTick(PEER_TIMEOUT_MS);
  assertEquals(world.outcome?.ok === false && world.outcome.code, "quorum-unmet");
});

// --- a replica that lacks what the client has seen ----------------------------------------------------------------

Deno.test("put: if the local replica lacks writes that the client has seen, it first reads the other replicas, and also reads hints if a replica is down", () => {
  const isDown = (node: NodeId) => node === OTHERS[1];
  const readBy = (known: Known) => {
    const { put, said } = begin(ALL, { sloppy: true }, [], { fallbacks: [NEW], ...known });
    put.onCreated(BEHIND);
    return said.slice(2);
  };
  assertEquals(readBy({}), ["read cd", "read ef"]);
  assertEquals(readBy({ isDown }), ["read cd", "read ef", "read hints of f0"]);
  const known = { ...onlyOthersAreDown, fallbacks: [SELF, NEW] };
  const { put, said } = begin(OTHERS, { sloppy: true }, [], known);
  put.onCreated(BEHIND);
  assertEquals(said, ["createVersion for cd", "read cd", "read hints of ab", "read hints of f0", "read ef"]);
  for (const node of [...ALL, NEW]) put.onReplicaRead(node, { ok: true, object: object("seen") });
  assertEquals(said.slice(5), ["hint ab for cd", "createVersion for cd, caught up"]);
});

Deno.test("put: with W = 2, a replica that lacks writes which the client has seen first fetches them from another replica", () => {
  const after = (w: number, answer: (put: Put) => void, replicas = ALL) => {
    const { put, said, forwarded } = begin(replicas, { w });
    put.onCreated(BEHIND);
    answer(put);
    return { isMade: said.includes("createVersion, caught up"), isSentOn: forwarded.length > 0 };
  };
  const lose = (put: Put) => {
    OTHERS.forEach((node) => put.onPeerLost(node));
    put.onReplicaRead(SELF, { ok: true, object: null });
  };
  const tell = (put: Put) => ALL.forEach((node) => put.onReplicaRead(node, { ok: true, object: null }));
  assertEquals(after(2, lose), { isMade: false, isSentOn: true });
  assertEquals(after(2, tell), { isMade: true, isSentOn: false });
  assertEquals(after(1, lose), { isMade: true, isSentOn: false });
  assertEquals(after(2, tell, [SELF]), { isMade: true, isSentOn: false });
});

Deno.test("put: if the local store has to catch up on missed writes and then fails to create the version, the write goes to another coordinator", () => {
  const { put, said, forwarded } = begin(ALL, {}, [], {
    canSend: (kind, _, body) => kind !== "read" && !(body as VersionRequest).caughtUp,
  });
  put.onCreated(BEHIND);
  assertEquals([said, forwarded.length], [["createVersion"], 1]);
});

// --- acknowledgements ---------------------------------------------------------------------------------------------

Deno.test("put: a version is sent to every replica except this node, whatever the order of the owners", () => {
  const { put, said } = begin([OTHERS[0]!, SELF, OTHERS[1]!]);
  made(put);
  assertEquals(said, ["createVersion", "write cd", "write ef"]);
});

Deno.test("put: for each replica that is down, a different healthy node is chosen to store the hint", () => {
  const isDown = (node: NodeId) => [...OTHERS, "f2"].includes(node);
  const { put, said, world } = begin(ALL, { w: 2, sloppy: true }, [], {
    isDown,
    fallbacks: ["f2", NEW, NEWER],
  });
  made(put);
  assertEquals(said.slice(3), ["hint f0 for cd", "hint f1 for ef"]);
  put.onReplicaWrote(SELF, KEPT);
  assertEquals(world.outcome, null);
  put.onReplicaWrote(NEW, KEPT);
  put.onReplicaWrote(NEWER, KEPT);
  assertEquals([world.outcome?.ok, world.answers, world.counts.sloppyPuts], [true, 1, 1]);
});

Deno.test("put: the acknowledgement of a fallback counts for the replica that it replaces", () => {
  const known = { ...onlyOthersAreDown, fallbacks: [SELF] };
  const { put, said, world } = begin(OTHERS, { sloppy: true }, [], known);
  made(put);
  assertEquals([said, world.outcome], [["createVersion for cd", "write cd", "write ef"], null]);
  put.onReplicaWrote(SELF, KEPT);
  assertEquals([world.outcome?.ok, world.counts.sloppyPuts], [true, 1]);
});

Deno.test("put: if a hint cannot be sent to a fallback, the next one is tried; after the last one the write fails", () => {
  const asked: NodeId[] = [];
  const { put, world } = begin(ALL, { w: 3, sloppy: true }, [], {
    fallbacks: [NEW, NEWER],
    canSend: (kind, { node }) => kind === "keep" ? asked.push(node) < 1 : node !== OTHERS[0],
  });
  made(put);
  assertEquals(asked, [NEW, NEWER]);
  assertEquals(world.outcome?.ok === false && world.outcome.code, "quorum-unmet");
});

Deno.test("put: the write does not wait for replicas whose connection is lost", () => {
  const { put, said, world } = begin(ALL, { w: 2 }, [], { fallbacks: [NEW] });
  made(put);
  put.onReplicaWrote(SELF, KEPT);
  put.onPeerLost(OTHERS[0]!);
  assertEquals([said.slice(3), world.outcome], [["hint f0 for cd"], null]);
  put.onPeerLost(OTHERS[1]!);
  assertEquals(world.outcome?.ok === false && !world.outcome.definite, true);
});

Deno.test("put: if replicas and fallbacks do not answer, the write is sent to them again, and also to a new fallback", () => {
  const { put, said, world } = begin(ALL, { w: 3 }, [], {
    ...onlyOthersAreDown,
    fallbacks: [NEW, NEWER, "f2"],
  });
  made(put);
  const first = ["createVersion", "write cd", "write ef", "hint f0 for cd", "hint f1 for ef"];
  put.onTick(240);
  assertEquals(said, first);
  put.onTick(260);
  assertEquals(said.slice(first.length), ["write ab", ...first.slice(1), "hint f2 for cd"]);
  put.onReplicaWrote(SELF, KEPT);
  put.onTick(770);
  assertEquals(world.outcome, null);
  put.onTick(PEER_TIMEOUT_MS + 1);
  assertEquals(world.outcome?.ok === false && world.outcome.code, "quorum-unmet");
});

Deno.test("put: if a replica could still complete the quorum, the write waits until it is lost before a hint counts towards W", () => {
  const isDown = (node: NodeId) => node === OTHERS[1];
  const known = { isDown, fallbacks: [NEW] };
  const { put, world } = begin(ALL, { w: 2, sloppy: true }, [], known);
  made(put);
  for (const node of [SELF, NEW]) put.onReplicaWrote(node, KEPT);
  put.onTick(PEER_TIMEOUT_MS - 1);
  assertEquals(world.outcome, null, "the remaining replica may still answer");
  put.onTick(PEER_TIMEOUT_MS + 1);
  assertEquals(world.outcome?.ok, true);
});

Deno.test("put: after the coordinator was paused, it does not fail a write for lack of answers while it is still reading the waiting acknowledgements", () => {
  const { put, world } = begin(ALL, { w: 2 });
  made(put);
  world.now = PEER_TIMEOUT_MS + 1; // no sweep has run, and the answers of the other replicas are not read yet
  put.onReplicaWrote(SELF, KEPT);
  assertEquals(world.outcome, null);
  put.onReplicaWrote(OTHERS[0]!, KEPT);
  assertEquals(world.outcome?.ok, true);
});

Deno.test("put: no hint is stored on a substitute node for a replica that is overloaded or answers that the ring versions differ", () => {
  const known = { fallbacks: [NEW] };
  const { put, said, world } = begin(ALL, { w: 3 }, [], known);
  put.onReplicaWrote(SELF, KEPT); // a late answer to an earlier attempt
  made(put);
  put.onReplicaWrote(OTHERS[0]!, {
    ok: false,
    code: "wrong-epoch",
    epoch: 1,
    definite: true,
  });
  assertEquals(said.length, 3);
  assertEquals(world.outcome?.ok, false);
  const busy = begin(ALL, { w: 2 }, [], known);
  made(busy.put);
  busy.put.onReplicaWrote(OTHERS[0]!, { ok: false, code: "overloaded", definite: true });
  assertEquals(busy.said.length, 3);
});

Deno.test("put: after a write is acknowledged, no fallback is asked to keep it", () => {
  const { put, said } = begin(ALL, { w: 2 }, [], { fallbacks: [NEW] });
  made(put);
  for (const replica of [SELF, OTHERS[0]!]) put.onReplicaWrote(replica, KEPT);
  put.onReplicaWrote(OTHERS[1]!, { ok: false, code: "unavailable", definite: true });
  assertEquals(said.length, 3);
});

Deno.test("put: a request that has failed ignores later answers", () => {
  const { put, world } = begin(ALL, { w: 2 });
  made(put);
  put.onTick(5_000);
  put.onTick(5_000);
  for (const replica of ALL) put.onReplicaWrote(replica, KEPT);
  assertEquals([world.answers, world.outcome?.ok], [1, false]);
});

Deno.test("put: with W = 2, a replica that has missed earlier writes waits 1 s for other replicas before it forwards the new write", () => {
  const { put, forwarded } = begin(ALL, { w: 2 });
  put.onCreated(BEHIND);
  put.onReplicaRead(SELF, { ok: true, object: null });
  put.onTick(PEER_TIMEOUT_MS - 1);
  assertEquals(forwarded.length, 0);
  put.onTick(PEER_TIMEOUT_MS);
  assertEquals(forwarded.length, 1);
});

// --- leases and sloppy sets ---------------------------------------------------------------------------------------

const NO_OBJECT = { ok: true, object: null } as const;

/** Begin a `set` for which all these owners have answered the read. */
function beginSet(replicas: readonly NodeId[], more: Partial<PutRequest> = {}) {
  const begun = begin(replicas, { kind: "set", ...more });
  for (const replica of replicas) begun.put.onReplicaRead(replica, NO_OBJECT);
  return begun;
}

Deno.test("put: only a write that replaces unseen versions is bound by its client's lease", () => {
  assertEquals(begin(ALL, { createBy: 160 }).created[0]!.createBy, 5_000);
  assertEquals(beginSet(ALL, { createBy: 160 }).created[0]!.createBy, 160);
  assertEquals(beginSet(OTHERS, { createBy: 160 }).forwarded[0]!.createBy, 160);
  assertEquals(begin(ALL, { createBy: 160, forwarded: true }).created[0]!.createBy, 160);
  assertEquals(begin(OTHERS, { createBy: 160 }).forwarded[0]!.createBy, undefined);
});

Deno.test("put: a set whose read ends after its lease creates no version, and says that it was late", () => {
  const { put, created, world } = begin(ALL, { kind: "set", createBy: 160 });
  world.now = 160;
  for (const replica of ALL) put.onReplicaRead(replica, NO_OBJECT);
  const { code, definite, isLate } = world.outcome as Failure;
  assertEquals([created, code, definite, isLate], [[], "overloaded", true, true]);
});

Deno.test("put: a forwarded set goes to the next owner, or fails, only after its lease has ended", () => {
  const { put, forwarded, world } = beginSet(OTHERS);
  put.onPeerLost(OTHERS[0]!);
  put.onTick(forwarded[0]!.createBy! - 1);
  assertEquals(forwarded.length, 1);
  put.onTick(++world.now);
  assertEquals(forwarded.map(({ attempt }) => attempt), [0, 2]);
  assert(
    forwarded[0]!.correlationId !== forwarded[1]!.correlationId,
    "the answer to the first attempt no longer finds the write",
  );
  put.onForwarded(OTHERS[0]!, { ok: true, context: KEY });
  put.onPeerLost(OTHERS[1]!);
  put.onTick(forwarded[1]!.createBy! - 1);
  assertEquals(world.outcome, null);
  put.onTick(++world.now);
  assertEquals((world.outcome as Failure | null)?.definite, false);
});

Deno.test("put: a node that refuses a forwarded set as late is asked again, with twice the lease", () => {
  const { put, forwarded, world } = beginSet(OTHERS);
  world.now = 500;
  put.onForwarded(OTHERS[0]!, { ...DEFINITE, code: "overloaded", isLate: true });
  assertEquals(forwarded.map(({ attempt, createBy }) => [attempt, createBy]), [[0, 400], [0, 1_300]]);
});

Deno.test("put: a forwarding node never takes an attempt number that belongs to the client", () => {
  const { put, forwarded, world } = begin(OTHERS, { attempt: 510 });
  put.onPeerLost(OTHERS[0]!);
  assertEquals([forwarded.length, (world.outcome as Failure | null)?.code], [1, "timeout"]);
});

Deno.test("put: a sloppy set goes on with one owner, waits for that owner's versions, and says that it was sloppy", () => {
  const known = { ...onlyOthersAreDown, fallbacks: [NEW] };
  const { put, created, world } = begin(ALL, { kind: "set", sloppy: true, w: 2 }, OTHERS, known);
  put.onReplicaRead(NEW, NO_OBJECT);
  assertEquals(created, []);
  put.onReplicaRead(SELF, { ok: true, object: object("old", 4) });
  assertEquals(decodeSeen(created[0]!.context!, KEY, CLUSTER)?.vector, [{ writerId: ACTOR, counter: 4 }]);
  made(put);
  for (const node of [SELF, OTHERS[0]!]) put.onReplicaWrote(node, KEPT); // one owner is back
  assertEquals(world.outcome?.ok && "sloppy" in world.outcome && world.outcome.sloppy, true);
});

Deno.test("put: a sloppy set changes nothing if fewer than W nodes answer, or if the owners are only busy", () => {
  const alone = begin(ALL, { kind: "set", sloppy: true, w: 2 });
  for (const replica of OTHERS) alone.put.onPeerLost(replica);
  const busy = begin(ALL, { kind: "set", sloppy: true, w: 1 });
  for (const replica of OTHERS) busy.put.onReplicaRead(replica, { ok: false, code: "overloaded" });
  for (const [{ put, created, world }, code] of [[alone, "quorum-unmet"], [busy, "overloaded"]] as const) {
    put.onReplicaRead(SELF, NO_OBJECT);
    assertEquals(
      [created, (world.outcome as Failure).code, (world.outcome as Failure).definite],
      [[], code, true],
    );
  }
});

Deno.test("put: once its version exists, a write is in doubt even if every replica definitely refuses it", () => {
  const { put, world } = begin(ALL);
  made(put);
  for (const replica of ALL) put.onReplicaWrote(replica, DEFINITE);
  assertEquals((world.outcome as Failure).definite, false);
});

Deno.test("put: an assertion stops a definite failure of a write that has a version", () => {
  const { put, write, world } = begin([SELF]);
  write.hasVersion = true;
  assertThrows(() => put.onCreated(DEFINITE), Error, "never fails as definite");
  assertEquals(world.answers, 0);
});
