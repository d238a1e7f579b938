/** Makes a new leader wait for the previous leaders after a ring change. `leadership_transfer.ts` explains why. */

import type { NodeId } from "../../dynamo/object/ids.ts";
import { LEADERSHIP_TRANSFER_MS } from "../../calls/timeouts.ts";
import type { Messenger } from "../common/messenger.ts";
import { type Operations, type Procedure, until } from "../common/operation.ts";

export class RingChangeBarrier {
  /**
   * The leadership transfer of the newest ring. `awaited` contains the members that have not yet answered the
   * `settle` request.
   */
  #newest: { readonly deadline: number; awaited?: Set<NodeId> } = { deadline: -Infinity };

  constructor(readonly messenger: Messenger, readonly operations: Operations) {}

  onRing(): void {
    this.#newest = { deadline: this.messenger.now() + LEADERSHIP_TRANSFER_MS };
    this.operations.recheck();
  }

  /** Waits until this node has the ring of `epoch`, or a later one. */
  awaitRing(epoch: number): Procedure<boolean> {
    const { messenger } = this;
    return until(() => messenger.ring.epoch >= epoch, messenger.now() + LEADERSHIP_TRANSFER_MS);
  }

  /**
   * Waits until the leaders under earlier rings have finished their changes. `epoch` identifies the ring under which a
   * sender chose this node as leader.
   */
  *awaitOldLeaders(epoch: number): Procedure<void> {
    const { messenger } = this;
    yield* this.awaitRing(epoch);
    const { deadline } = this.#newest;
    if (messenger.now() >= deadline) return;
    this.#newest.awaited ??= this.#askToSettle();
    const { awaited } = this.#newest;
    yield* until(() => awaited.size === 0, deadline);
  }

  #askToSettle(): Set<NodeId> {
    const { messenger, messenger: { self, ring: { epoch }, context } } = this;
    const awaited = new Set([self, ...messenger.answeringPeers()]);
    for (const id of awaited) {
      messenger.to(id).coordinator.ask("settle", { node: self, epoch }, { timeoutMs: LEADERSHIP_TRANSFER_MS })
        .catch(() => false).then(() => {
          awaited.delete(id);
          if (awaited.size === 0) context.self.tell("recheck", {});
        });
    }
    return awaited;
  }
}
