import { assertEquals } from "../../storage/util/testing/assert.ts";
import type { StepResult } from "../dynamo/atomic/leader.ts";
import type { MajorityReading } from "../dynamo/atomic/reading.ts";
import { put, termNumber, textsOf } from "../dynamo/atomic/testing/versions.ts";
import { encodeObject } from "../dynamo/object/codec.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { ReadAnswer, WriteAnswer } from "../dynamo/quorum/answers.ts";
import { PreferenceList } from "../dynamo/ring/preference_list.ts";
import type { CoordinatorProtocol } from "../messages/coordinator_protocol.ts";
import type { NodeContext } from "../messages/directory.ts";
import type { Address } from "../runtime/messages.ts";
import { fake } from "../runtime/testing/fake.ts";
import type { CoordinatorOptions } from "./coordinator.ts";
import { LeaderRead, LeaderWrite, Probe } from "./leader_operations.ts";
import { PeerTable } from "./peer_table.ts";
import { OWNERS, RING } from "./testing/leader_stage.ts";

const [SELF, B, C] = OWNERS;
const D = "d4".repeat(16);
const [EARLIER, OWN, LATER] = [termNumber(1), termNumber(2), termNumber(3)];
const REQUEST = { key: Uint8Array.of(1), term: OWN, deadline: Infinity, patient: false };
const VALUE = encodeObject(put(null, "v"));
const LOST = { ok: false, code: "unavailable", definite: false } as const;
const INCOMPLETE: ReadAnswer = { ok: false, code: "incomplete", object: VALUE, gcRound: 0 };

const has = (object: Uint8Array | null, term = OWN): ReadAnswer =>
  object === null ? { ok: true, object, term } : { ok: true, object, gcRound: 0, term };
const wrote = (term = OWN): WriteAnswer => ({ ok: true, term });

/** The coordinator's view of four members. D owns nothing, or takes the place of B if the partition moves. */
function begin(isMoving = false) {
  const { environment, clock } = fake();
  const sent: string[] = [];
  const ref = ({ node }: Address) => ({
    tell(kind: string, { isAtomic }: { isAtomic?: boolean }) {
      sent.push(`${isAtomic && kind !== "keep" ? "atomic " : ""}${kind} ${node.slice(0, 2)}`);
      return "sent";
    },
  });
  const context = { environment, ref } as unknown as NodeContext<CoordinatorProtocol>;
  const ring = { ...RING, members: [...RING.members, { ...RING.members[0]!, id: D }] };
  const peers = new PeerTable({ node: SELF } as CoordinatorOptions, context, ring, () => false);
  const move = isMoving && { others: [SELF, C, D], recipients: [...OWNERS, D] };
  const preferenceList = Object.assign(new PreferenceList(ring, 0, SELF), move);
  peers.preferenceListOf = () => preferenceList;
  return { peers, clock, sent };
}

function inWords(result: StepResult<Partial<MajorityReading>>): string {
  if (!result.ok) {
    return result.otherTerm === undefined ? result.code : `term ${Number(result.otherTerm.slice(0, 16))}`;
  }
  if (result.isEqual === undefined) return "ok";
  return `${result.isEqual ? "equal" : "unequal"} ${textsOf(result.object?.siblings ?? [])}`.trim();
}

/** Returns what a read has reported after these answers; empty if it still waits. */
function read(answers: [NodeId, ReadAnswer][], { peers } = begin()): string {
  const results: string[] = [];
  const operation = new LeaderRead(REQUEST, 1, peers, (result) => results.push(inWords(result)));
  operation.start();
  for (const [node, answer] of answers) operation.onReplicaRead(node, answer);
  return results.join();
}

/** Returns what a write has reported after these answers; empty if it still waits. */
function write(answers: [NodeId, WriteAnswer][], { peers } = begin()): string {
  const results: string[] = [];
  const request = { ...REQUEST, object: VALUE, gcRound: 0 };
  const operation = new LeaderWrite(request, 1, peers, (result) => results.push(inWords(result)));
  operation.start();
  for (const [node, answer] of answers) operation.onReplicaWrote(node, answer);
  return results.join();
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

Deno.test("leader's write: a stand-in never counts", () => {
  assertEquals(write([[SELF, wrote()], [B, LOST], [D, wrote()]]), "");
  assertEquals(write([[SELF, wrote()], [B, LOST], [D, wrote()], [C, LOST]]), "quorum-unmet");
});

Deno.test("leader's write: while the partition moves, it needs majorities of the old and of the new owners", () => {
  const after = (...peers: NodeId[]) => write(peers.map((node) => [node, wrote()]), begin(true));
  assertEquals([after(SELF, B), after(SELF, D), after(SELF, B, D), after(SELF, C)], ["", "", "ok", "ok"]);
});

Deno.test("probe: it pings a node unless the answer is known, and ends after a second of silence", () => {
  const { peers, clock, sent } = begin();
  const results: boolean[] = [];
  const probe = () => {
    const started = new Probe(B, 1, peers, (answers) => results.push(answers));
    started.start();
    return started;
  };
  peers.onAnswer(B, null);
  probe();
  assertEquals([results.splice(0), sent], [[true], []]);
  peers.onBusy(B, false); // the connection has broken
  probe().onAnswer();
  probe().onPeerLost(B);
  assertEquals([results.splice(0), sent], [[true, false], ["read b2", "read b2"]]);
  const silent = probe();
  for (const expected of [[], [false], [false]]) {
    clock.jump(600);
    silent.onSweep();
    assertEquals(results, expected);
  }
});
