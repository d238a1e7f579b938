/**
 * Transfers the leadership of partitions from one node to another without failing any change.
 *
 * The problem: a new leader takes a new term. If the old leader has just created a version, that version gets no
 * majority, and its client cannot know whether it took effect. That is safe, but a planned restart would cause it
 * twice: when the node stops, and when it returns.
 *
 * The idea: one node always knows in advance that leadership is about to move, so that node can coordinate the
 * handover.
 *
 *  - A node whose leader priority drops first finishes its batches, and only then announces the new priority. Until
 *    then nobody has a reason to take its terms. Afterwards it declines the changes whose senders have not seen the
 *    announcement.
 *  - A node whose priority rises announces that first. Each member replies once the changes that it had sent to other
 *    leaders have completed. Only then does the node take terms.
 *  - A new ring may give any member a higher priority. So a node that needs a term just after a new ring asks the
 *    others in the same way. Each first waits for that ring, because it would otherwise keep choosing the old leaders.
 *  - A member's new distance moves the median, and so may reorder two other owners. A node that needs a term just after
 *    such news therefore passes the news on, and waits for the replies as if its own priority had risen. A restart
 *    causes no such news, because the member keeps its last distance until it has measured it again.
 *
 * All waits time out after `LEADERSHIP_TRANSFER_MS`, or twice that for the replies to an announcement. Safety
 * does not depend on any of them. A store's throttle can delay a batch for longer than that, so the batches
 * that a transfer waits for are marked as urgent, and bypass the throttle.
 */

import { isSamePriority, isWorse, type LeaderPriority } from "../../dynamo/gossip/leader_priority.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import { LEADERSHIP_TRANSFER_MS } from "../../calls/timeouts.ts";
import type { Leader } from "./leader.ts";
import { ChangeAttempt } from "./leader_router.ts";
import { type Procedure, until } from "../common/operation.ts";

export class LeadershipTransfer {
  isInFlight = false;

  /** @param announced the leader priority that the gossiper currently announces for this node; null if it is unknown */
  constructor(readonly leader: Leader, private announced: LeaderPriority | null) {}

  /**
   * Starts a leadership transfer if `next` differs from the announced priority, unless a transfer is already in flight.
   */
  moveTo(next: LeaderPriority): void {
    if (this.isInFlight) return;
    if (this.announced !== null && isSamePriority(next, this.announced)) return;
    this.isInFlight = true;
    this.leader.operations.run(this.#move(next), () => this.isInFlight = false);
  }

  *#move(next: LeaderPriority): Procedure<void> {
    const { leader, leader: { messenger, operations } } = this;
    const { self, peers, context } = messenger;
    const isGivingUp = isWorse(next, peers.leaderPriorityOf(self));
    leader.held = isGivingUp ? "batches" : "terms";
    if (isGivingUp) {
      yield* this.finishBatches();
      leader.held = "nothing";
    }
    peers.onLeaderPriority(self, next);
    operations.recheck();
    const deadline = messenger.now() + LEADERSHIP_TRANSFER_MS;
    const members = messenger.answeringPeers();
    this.announced = null;
    context.ref("gossiper").ask(
      "announce",
      { priority: next, members },
      { timeoutMs: 2 * LEADERSHIP_TRANSFER_MS },
    )
      .then(() => {
        if (peers.leaderPriorityOf(self) === next) this.announced = next;
        context.self.tell("recheck", {});
      }, () => {}); // on failure, the coordinator's next periodic check retries
    yield* this.settle(self);
    yield* until(() => this.announced !== null, deadline + LEADERSHIP_TRANSFER_MS);
    leader.held = "nothing";
    operations.recheck();
  }

  finishBatches(): Procedure<boolean> {
    return until(
      () => this.leader.batchesInFlight === 0,
      this.leader.messenger.now() + LEADERSHIP_TRANSFER_MS,
    );
  }

  /**
   * Called when `node` is taking over leadership. Waits for the changes that this node has already sent to leaders that
   * now rank below `node`.
   */
  *settle(node: NodeId, epoch = 0): Procedure<boolean> {
    const { operations, messenger } = this.leader;
    yield* this.leader.ringChangeBarrier.awaitRing(epoch);
    const deadline = messenger.now() + LEADERSHIP_TRANSFER_MS;
    this.leader.awaitedUntil = deadline;
    const haveEnded = operations.watch((operation) =>
      operation instanceof ChangeAttempt && operation.passesOver(node)
    );
    return yield* until(haveEnded, deadline);
  }
}
