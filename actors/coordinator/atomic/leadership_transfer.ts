/**
 * Passes partitions from one leader to another without a failed change.
 *
 * The problem: a new leader takes a new term. If the old leader has just created a version, that version gets no
 * majority, and its client cannot know whether it counts. That is safe, but a planned restart would cause it twice:
 * when the node goes, and when it returns.
 *
 * The idea: one node always knows that partitions move, so that node can put things in order.
 *
 *  - A node that gets worse first finishes its batches, and only then tells the others. Until then nobody has a reason
 *    to take its terms. Afterwards it declines the changes whose senders have not heard the news.
 *  - A node that gets better first tells the others. Each answers when the changes have ended that it had sent to other
 *    leaders. Only then does the node take terms.
 *  - A new ring may give any member a better claim. So a node that needs a term just after a new ring asks the others
 *    in the same way. Each first waits for that ring, because it would go on choosing the old leaders without it.
 *
 * All waits end after `LEADERSHIP_TRANSFER_MS`. Safety needs none of them. A store's throttle can delay a batch for
 * longer than that, so the batches that a transfer waits for are marked as urgent, and pass the throttle at once.
 */

import { isSamePriority, isWorse, type LeaderPriority } from "../../dynamo/gossip/leader_priority.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import { LEADERSHIP_TRANSFER_MS } from "../../calls/timeouts.ts";
import type { Leader } from "./leader.ts";
import { ChangeAttempt } from "./leader_router.ts";
import { type Procedure, until } from "../common/operation.ts";

export class LeadershipTransfer {
  isInFlight = false;

  /** @param announced what the gossiper says about this node; null if that is unknown */
  constructor(readonly leader: Leader, private announced: LeaderPriority | null) {}

  /** Begins a leadership transfer if `next` is news, unless one is in flight. */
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
    context.ref("gossiper").ask("announce", { priority: next, members }, {
      timeoutMs: 2 * LEADERSHIP_TRANSFER_MS,
    })
      .then(() => {
        if (peers.leaderPriorityOf(self) === next) this.announced = next;
        context.self.tell("recheck", {});
      }, () => {}); // the next beat tries again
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

  /** Waits for the changes that this node has sent to other leaders, although `node` now has the better claim. */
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
