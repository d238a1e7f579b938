import type { HintFate } from "../../messages/handoff_protocol.ts";
import type { WriteAnswer } from "../../dynamo/quorum/answers.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { DeliveryOperation } from "./hint_delivery.ts";
import { perform } from "../common/operation.ts";
import { operationStage, ringOf } from "../testing/operation_stage.ts";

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
  let id = 0;
  const { messenger, operations, tickAt } = operationStage(SELF, ringOf([A, B]), (_, { node }, body) => {
    id = (body as { correlationId: number }).correlationId;
    return node !== unsent && sent.push(node) > 0;
  });
  operations.run(perform(new DeliveryOperation(request, messenger)), (fate) => fates.push(fate));
  const delivery = {
    onReplicaWrote: (node: NodeId, answer: WriteAnswer) =>
      operations.onReply(id, node, { kind: "write", answer }),
    onPeerLost: (node: NodeId) => operations.onPeerLost(node),
    onTick: tickAt,
  };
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
  silent.delivery.onTick(1_000);
  assertEquals([silent.fates, silent.sent], [[], [A, B, B]], "the hint is sent again to the silent replica");
  silent.delivery.onTick(5_000);
  assertEquals(silent.fates, ["failed"]);
  assertEquals(begin(B).fates, ["failed"]);
});

Deno.test("hint delivery: a hint is sent again to every silent replica, and the result is reported once", () => {
  const { delivery, fates, sent } = begin();
  delivery.onTick(100);
  assertEquals(sent, [A, B]);
  delivery.onTick(300);
  assertEquals(sent, [A, B, A, B]);
  for (const replica of [A!, B!]) delivery.onReplicaWrote(replica, OK);
  delivery.onTick(5_000);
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

Deno.test("hint delivery: a throttled replica gets the hint again", () => {
  const { delivery, fates, sent } = begin();
  delivery.onReplicaWrote(A!, OK);
  delivery.onReplicaWrote(B!, { ok: false, code: "overloaded", definite: true });
  delivery.onTick(300);
  delivery.onReplicaWrote(B!, OK);
  assertEquals([sent, fates], [[A, B, B], ["arrived"]]);
});
