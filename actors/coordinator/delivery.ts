/**
 * The delivery of one hint (Dynamo, section 4.6). The coordinator sends the object to its recipients, and tells the
 * actor `handoff` whether all of them have made it durable. A replica merges the object like any other write, so the
 * object may arrive late, twice and in any order. With `keepFor`, the recipients are not replicas, but nodes that keep
 * the object as a hint.
 */

import type { HintFate } from "../messages/handoff_protocol.ts";
import type { ReplicaWrite } from "../messages/key_requests.ts";
import type { WriteAnswer } from "../dynamo/quorum/answers.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { PeerTable } from "./peer_table.ts";
import { Resend } from "./resend.ts";
import type { Delivery } from "../messages/coordinator_protocol.ts";

export class DeliveryOperation {
  /** Whether the result of this delivery was reported to the `handoff` actor. */
  settled = false;
  /** Always false: a delivery is not restarted when the ring changes. The `handoff` actor starts a new one instead. */
  readonly outdated = false;
  readonly #write: ReplicaWrite;
  readonly #resend: Resend;
  readonly #silent: Set<NodeId>;
  /** Whether a recipient refused the object as too old: it could bring back a value whose tombstone was collected. */
  #isCollected = false;

  /** @param correlationId the coordinator's number for this delivery @param report gets the result */
  constructor(
    readonly request: Delivery,
    readonly correlationId: number,
    readonly peers: PeerTable,
    readonly report: (fate: HintFate) => void,
  ) {
    const { partition, epoch, key, object, gcRound, recipients } = request;
    this.#write = { partition, key, object, gcRound, epoch, correlationId, from: peers.self };
    this.#resend = new Resend(peers.now(), object.length);
    this.#silent = new Set(recipients);
  }

  start(): void {
    for (const recipient of this.#silent) if (!this.#send(recipient)) this.#answer("failed");
  }

  #send(recipient: NodeId): boolean {
    const { keepFor } = this.request;
    return keepFor === null
      ? this.peers.write(recipient, this.#write)
      : this.peers.keepHint(recipient, keepFor, this.#write);
  }

  onReplicaWrote(replica: NodeId, answer: WriteAnswer): void {
    if (!this.#silent.delete(replica)) return;
    if (!answer.ok && answer.code !== "collected") return this.#answer("failed");
    if (!answer.ok) this.#isCollected = true;
    if (this.#silent.size === 0) this.#answer(this.#isCollected ? "collected" : "arrived");
  }

  onPeerLost(node: NodeId): void {
    if (this.#silent.has(node)) this.#answer("failed");
  }

  /** Sends the object again to the recipients that have not answered, if the delay before a resend has passed. */
  onSweep(now: number): void {
    if (this.settled || !this.#resend.isDue(now)) return;
    for (const recipient of this.#silent) this.#send(recipient);
  }

  expire(): void {
    this.#answer("failed");
  }

  #answer(fate: HintFate): void {
    if (this.settled) return;
    this.settled = true;
    this.report(fate);
  }
}
