import type { HintFate } from "../messages/handoff_protocol.ts";
import type { WriteAnswer } from "../dynamo/quorum/answers.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { DeliveryOperation } from "./delivery.ts";
import type { PeerTable } from "./peer_table.ts";

const SELF = "ab".repeat(16);
const [A, B] = ["c0".repeat(16), "d0".repeat(16)];
const OK: WriteAnswer = { ok: true };
const COLLECTED: WriteAnswer = { ok: false, code: "collected", definite: true };
const FULL: WriteAnswer = { ok: false, code: "unavailable", definite: true };

/** Begin to deliver a hint to two replicas. No message can be sent to the node `unsent`. */
function begin(unsent: NodeId | null = null) {
  const fates: HintFate[] = [];
  const sent: NodeId[] = [];
  const request = {
    partition: 0,
    epoch: 1,
    key: Uint8Array.of(1),
    object: Uint8Array.of(2),
    gcRound: 0,
    recipients: [A!, B!],
    keepFor: null,
    deadline: 5_000,
  };
  const peers = {
    self: SELF,
    write: (replica: NodeId) => replica !== unsent && sent.push(replica) > 0,
    keepHint: () => false,
    now: () => 0,
  } as unknown as PeerTable;
  const delivery = new DeliveryOperation(request, 7, peers, (fate) => fates.push(fate));
  delivery.start();
  return { delivery, fates, sent };
}

Deno.test("hint delivery: a hint for two replicas counts as delivered only when both have stored it", () => {
  const { delivery, fates, sent } = begin();
  assertEquals(sent, [A, B]);
  delivery.onReplicaWrote(A!, OK);
  delivery.onReplicaWrote(A!, OK);
  assertEquals(fates, []);
  delivery.onReplicaWrote(B!, OK);
  assertEquals(fates, ["arrived"]);
});

Deno.test("hint delivery: it fails if a replica refuses the hint, is disconnected or does not answer", () => {
  const refused = begin();
  refused.delivery.onReplicaWrote(A!, OK);
  refused.delivery.onReplicaWrote(B!, FULL);
  assertEquals(refused.fates, ["failed"]);
  const lost = begin();
  lost.delivery.onReplicaWrote(A!, OK);
  lost.delivery.onPeerLost(B!);
  assertEquals(lost.fates, ["failed"]);
  const silent = begin();
  silent.delivery.onReplicaWrote(A!, OK);
  silent.delivery.onSweep(1_000);
  assertEquals([silent.fates, silent.sent], [[], [A, B, B]], "the hint is sent again to the silent replica");
  silent.delivery.expire();
  assertEquals(silent.fates, ["failed"]);
  assertEquals(begin(B).fates, ["failed"]);
});

Deno.test("hint delivery: a hint is sent again to every silent replica, and the result is reported once", () => {
  const { delivery, fates, sent } = begin();
  delivery.onSweep(100);
  assertEquals(sent, [A, B]);
  delivery.onSweep(300);
  assertEquals(sent, [A, B, A, B]);
  for (const replica of [A!, B!]) delivery.onReplicaWrote(replica, OK);
  delivery.expire();
  assertEquals(fates, ["arrived"]);
});

Deno.test("hint delivery: a hint counts as outdated if a replica says that it could revive a deleted value", () => {
  for (const answers of [[COLLECTED, COLLECTED], [OK, COLLECTED], [COLLECTED, OK]] as const) {
    const { delivery, fates } = begin();
    delivery.onReplicaWrote(A!, answers[0]);
    assertEquals(fates, []);
    delivery.onReplicaWrote(B!, answers[1]);
    assertEquals(fates, ["collected"]);
  }
  const { delivery, fates } = begin();
  delivery.onReplicaWrote(A!, COLLECTED);
  delivery.onReplicaWrote(B!, FULL);
  assertEquals(fates, ["failed"]);
});
