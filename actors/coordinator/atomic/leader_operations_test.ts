import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { PhaseResult } from "../../dynamo/atomic/leader.ts";
import type { MajorityReading } from "../../dynamo/atomic/reading.ts";
import { put, termNumber, textsOf } from "../../dynamo/atomic/testing/versions.ts";
import { encodeObject } from "../../dynamo/object/codec.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import type { ReadAnswer, WriteAnswer } from "../../dynamo/quorum/answers.ts";
import { termKeyOf } from "../../dynamo/object/stored_key.ts";
import { LeaderRead, LeaderWrite } from "./leader_operations.ts";
import { operationStage, OWNERS, ringOf } from "../testing/operation_stage.ts";

const [SELF, B, C] = OWNERS;
const D = "d4".repeat(16);
const [EARLIER, OWN, LATER] = [termNumber(1), termNumber(2), termNumber(3)];
const REQUEST = { key: Uint8Array.of(1), deadline: Infinity, waitForReady: false };
const VALUE = encodeObject(put(null, "v"));
const LOST = { ok: false, code: "unavailable", definite: false } as const;
const INCOMPLETE: ReadAnswer = { ok: false, code: "incomplete", object: VALUE, gcRound: 0 };

const has = (object: Uint8Array | null, term = OWN): ReadAnswer =>
  object === null ? { ok: true, object, term } : { ok: true, object, gcRound: 0, term };
const wrote = (term = OWN): WriteAnswer => ({ ok: true, term });

/** The coordinator's view of four members. D owns nothing, or takes the place of B if the partition moves. */
function begin(isMoving = false) {
  const sent: string[] = [];
  const { peers, messenger } = operationStage(SELF, ringOf(OWNERS, [D]), (kind, { node }, body) => {
    const { isAtomic } = body as { isAtomic?: boolean };
    return sent.push(`${isAtomic && kind !== "keep" ? "atomic " : ""}${kind} ${node.slice(0, 2)}`) > 0;
  });
  const move = isMoving && { others: [SELF, C, D], recipients: [...OWNERS, D] };
  Object.assign(messenger.preferenceListOf(REQUEST.key), move);
  return { peers, messenger, sent };
}

function inWords(result: PhaseResult<Partial<MajorityReading>>): string {
  if (!result.ok) {
    return result.otherTerm === undefined ? result.code : `term ${Number(result.otherTerm.slice(0, 16))}`;
  }
  if (result.isEqual === undefined) return "ok";
  return `${result.isEqual ? "equal" : "unequal"} ${textsOf(result.object?.siblings ?? [])}`.trim();
}

/** Returns what a read has reported after these answers; empty if it still waits. */
function read(answers: [NodeId, ReadAnswer][], { messenger } = begin()): string {
  const operation = new LeaderRead(messenger, REQUEST, OWN);
  let result = operation.start(1);
  for (const [node, answer] of answers) result ??= operation.onReply(node, { kind: "read", answer });
  return result === undefined ? "" : inWords(result);
}

/** Returns what a write has reported after these answers; empty if it still waits. */
function write(answers: [NodeId, WriteAnswer][], { messenger } = begin()): string {
  const operation = new LeaderWrite(messenger, REQUEST, OWN, VALUE, 0);
  let result = operation.start(1);
  for (const [node, answer] of answers) result ??= operation.onReply(node, { kind: "write", answer });
  return result === undefined ? "" : inWords(result);
}

Deno.test("leader's read: it asks a majority, and says whether the answers are equal", () => {
  const stage = begin();
  assertEquals(read([[SELF, has(VALUE)], [B, has(VALUE)]], stage), "equal v");
  assertEquals(stage.sent, ["atomic read a1", "atomic read b2"]);
  assertEquals(read([[SELF, has(null)], [B, has(null)]]), "equal");
  assertEquals(read([[SELF, has(null)], [B, has(VALUE)]]), "unequal v");
  assertEquals(read([[SELF, has(VALUE)], [B, has(VALUE)]], begin(true)), "unequal v");
});

Deno.test("leader's read: a majority is not enough without the leader's own store", () => {
  const others: [NodeId, ReadAnswer][] = [[B, has(null)], [C, has(null)]];
  assertEquals(read(others), "");
  assertEquals(read([...others, [SELF, has(VALUE)]]), "unequal v");
  assertEquals(read([...others, [SELF, INCOMPLETE]]), "unavailable");
  assertEquals(read([...others, [SELF, has(VALUE.subarray(1))]]), "unavailable");
});

Deno.test("leader's read: a replica without the leader's term does not count, and its object is not merged", () => {
  for (const answer of [has(VALUE, EARLIER), has(VALUE, LATER), INCOMPLETE]) {
    assertEquals(read([[SELF, has(null)], [B, answer]]), "");
    assertEquals(read([[SELF, has(null)], [B, answer], [C, has(null)]]), "equal");
  }
});

Deno.test("leader's read: if it fails because of other terms, it names the highest, and waits for no node that is down", () => {
  assertEquals(read([[SELF, has(null)], [B, has(null, LATER)], [C, has(null, EARLIER)]]), "term 3");
  assertEquals(read([[SELF, has(null, LATER)]]), "term 3");
  assertEquals(read([[SELF, has(null)], [B, LOST], [C, INCOMPLETE]]), "quorum-unmet");
  const stage = begin();
  stage.peers.onLiveness(C, "down");
  assertEquals(read([[SELF, has(null)], [B, has(null, EARLIER)]], stage), "term 1");
});

Deno.test("leader's write: it needs a majority that has lost no data and knows no later term", () => {
  const stage = begin();
  assertEquals(write([[SELF, wrote()], [B, wrote(EARLIER)]], stage), "ok");
  assertEquals(stage.sent, ["atomic write a1", "atomic write b2", "atomic write c3"]);
  for (const answer of [wrote(LATER), { ok: true } as const]) {
    assertEquals(write([[SELF, wrote()], [B, answer]]), "");
    assertEquals(write([[SELF, wrote()], [B, answer], [C, wrote()]]), "ok");
  }
  assertEquals(write([[SELF, wrote()], [B, wrote(LATER)], [C, LOST]]), "term 3");
});

Deno.test("after another term, only the write of a version waits more than 250 ms for a replica whose disk hangs", () => {
  const { messenger, time } = operationStage();
  const operations = [
    new LeaderRead(messenger, REQUEST, OWN),
    new LeaderWrite(messenger, { ...REQUEST, key: termKeyOf(0) }, OWN, VALUE, 0),
    new LeaderWrite(messenger, REQUEST, OWN, VALUE, 0),
  ];
  for (const operation of operations) {
    operation.start(1);
    for (const [node, term] of [[SELF, OWN], [B, LATER]] as const) {
      operation.onReply(node, { kind: "read", answer: has(null, term) });
      operation.onReply(node, { kind: "write", answer: wrote(term) });
    }
  }
  const resultsAt = (nowMs: number) => {
    time.now = nowMs;
    return operations.map((operation) => operation.onTick(nowMs)).map((result) =>
      result ? inWords(result) : ""
    );
  };
  assertEquals(resultsAt(249), ["", "", ""]);
  assertEquals(resultsAt(250), ["term 3", "term 3", ""]);
});

Deno.test("leader's write: a fallback never counts", () => {
  assertEquals(write([[SELF, wrote()], [B, LOST], [D, wrote()]]), "");
  assertEquals(write([[SELF, wrote()], [B, LOST], [D, wrote()], [C, LOST]]), "quorum-unmet");
});

Deno.test("leader's write: while the partition moves, it needs majorities of the old and of the new owners", () => {
  const after = (...peers: NodeId[]) => write(peers.map((node) => [node, wrote()]), begin(true));
  assertEquals([after(SELF, B), after(SELF, D), after(SELF, B, D), after(SELF, C)], ["", "", "ok", "ok"]);
});

Deno.test("leader's write: a replica that is too busy gets the version again, and then counts", () => {
  const { messenger, sent } = begin();
  const operation = new LeaderWrite(messenger, REQUEST, OWN, new Uint8Array(2 ** 20), 0);
  const reply = (node: NodeId, answer: WriteAnswer) => operation.onReply(node, { kind: "write", answer });
  operation.start(1);
  reply(SELF, wrote());
  reply(C, LOST);
  assertEquals(reply(B, { ok: false, code: "overloaded", definite: true }), undefined);
  sent.length = 0;
  operation.onTick(250);
  assertEquals([sent, reply(B, wrote())], [["atomic write b2"], { ok: true, hasUnseen: true }]);
});
