/**
 * The delivery of one hint (Dynamo, section 4.6). The coordinator sends the object to its recipients, and tells the
 * actor `handoff` whether all of them have made it durable. A replica merges the object like any other write, so the
 * object may arrive late, twice and in any order. With `keepFor`, the recipients are not replicas, but nodes that keep
 * the object as a hint.
 */

import type { HintFate } from "../../messages/handoff_protocol.ts";
import type { ReplicaWrite } from "../../messages/key_requests.ts";
import type { Operation, OperationReply } from "../common/operation.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import type { Messenger } from "../common/messenger.ts";
import { Resend } from "../common/resend.ts";
import type { Delivery } from "../../messages/coordinator_protocol.ts";

export class DeliveryOperation implements Operation<HintFate> {
  readonly deadline: number;
  #write!: ReplicaWrite;
  readonly #resend: Resend;
  readonly #silent: Set<NodeId>;
  /** Whether a recipient refused the object as too old: it could bring back a value whose tombstone was collected. */
  #isCollected = false;

  constructor(readonly request: Delivery, readonly messenger: Messenger) {
    this.deadline = request.deadline;
    this.#resend = new Resend(messenger.now(), request.object.length);
    this.#silent = new Set(request.recipients);
  }

  /**
   * Sends the object to all recipients. A delivery does not restart when the ring changes: the `handoff` actor
   * starts a new delivery instead.
   */
  start(correlationId: number): HintFate | undefined {
    const { partition, epoch, key, object, gcRound, recipients } = this.request;
    this.#write = { partition, key, object, gcRound, epoch, correlationId, from: this.messenger.self };
    return recipients.map((recipient) => this.#send(recipient)).includes(false) ? "failed" : undefined;
  }

  #send(recipient: NodeId): boolean {
    const { keepFor } = this.request;
    return keepFor === null
      ? this.messenger.write(recipient, this.#write)
      : this.messenger.keepHint(recipient, keepFor, this.#write);
  }

  onReply(replica: NodeId, { kind, answer }: OperationReply): HintFate | undefined {
    if (kind !== "write") return undefined;
    // Keep waiting, because a later resend retries the throttled store.
    if (!answer.ok && answer.code === "overloaded") return undefined;
    if (!this.#silent.delete(replica)) return undefined;
    if (!answer.ok && answer.code !== "collected") return "failed";
    if (!answer.ok) this.#isCollected = true;
    if (this.#silent.size > 0) return undefined;
    return this.#isCollected ? "collected" : "arrived";
  }

  onPeerLost(node: NodeId): HintFate | undefined {
    return this.#silent.has(node) ? "failed" : undefined;
  }

  /** Sends the object again to the recipients that have not answered, if the delay before a resend has passed. */
  onTick(nowMs: number): undefined {
    if (this.#resend.isDue(nowMs)) this.#silent.forEach((recipient) => this.#send(recipient));
  }

  expire(): HintFate {
    return "failed";
  }
}
