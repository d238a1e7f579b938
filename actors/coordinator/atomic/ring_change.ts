/**
 * Makes a new leader wait for the previous leaders after a ring change, or after another member has announced a new
 * distance. `leadership_transfer.ts` explains why.
 */

import { LEADERSHIP_TRANSFER_MS } from "../../calls/timeouts.ts";
import type { Messenger } from "../common/messenger.ts";
import { type Operations, type Procedure, until } from "../common/operation.ts";

export class RingChangeBarrier {
  /**
   * The leadership transfer of the newest ring or distance. `awaited` contains the requests that have not been answered
   * yet.
   */
  #newest: { readonly deadline: number; awaited?: Set<Promise<unknown>> } = { deadline: -Infinity };
  /** Until this time, other members may not have heard of the newest distance. */
  #distanceIsNewUntil = -Infinity;

  constructor(readonly messenger: Messenger, readonly operations: Operations) {}

  onRing(): void {
    this.#newest = { deadline: this.messenger.now() + LEADERSHIP_TRANSFER_MS };
    this.operations.recheck();
  }

  onDistance(): void {
    this.#distanceIsNewUntil = this.messenger.now() + LEADERSHIP_TRANSFER_MS;
    this.#newest = { deadline: this.#distanceIsNewUntil };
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

  #askToSettle(): Set<Promise<unknown>> {
    const { messenger, messenger: { self, peers, ring: { epoch }, context } } = this;
    const members = messenger.answeringPeers();
    const timeout = { timeoutMs: LEADERSHIP_TRANSFER_MS };
    const awaited = new Set<Promise<unknown>>(
      [self, ...members].map((id) =>
        messenger.to(id).coordinator.ask("settle", { node: self, epoch }, timeout)
      ),
    );
    if (messenger.now() < this.#distanceIsNewUntil) {
      // An announcement also carries the other members' priorities, and each member settles after it has heard them.
      const announcement = { priority: peers.leaderPriorityOf(self), members };
      awaited.add(context.ref("gossiper").ask("announce", announcement, timeout));
    }
    for (const request of awaited) {
      request.catch(() => false).then(() => {
        awaited.delete(request);
        if (awaited.size === 0) context.self.tell("recheck", {});
      });
    }
    return awaited;
  }
}
