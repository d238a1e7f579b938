/** Dead letters: the messages that no actor handled. */

import type { Log } from "../../storage/env/environment.ts";
import type { Address } from "./messages.ts";

/**
 * Why a message was not handled. `no-actor`: no actor has this name, or the actor system has stopped. `no-handler`: the
 * actor has no handler for this kind of message. `crashed`: the message was still in the mailbox when the actor crashed
 * or was restarted. `stale`: the sending actor had already stopped.
 */
type DeadLetterReason = "no-actor" | "no-handler" | "crashed" | "stale";

/** Counts the dead letters of one actor system: the messages that no actor handled. */
export class DeadLetters {
  count = 0;
  /** Set until the system has started. If the start fails, dead letters would only distract from the cause. */
  isSilent = false;

  constructor(readonly log: Log) {}

  /** Count a message that was not handled. Logs only the 1st, 2nd, 4th, 8th and so on of these messages. */
  add(to: Address, kind: string, reason: DeadLetterReason): void {
    this.count++;
    if (!this.isSilent && Number.isInteger(Math.log2(this.count))) {
      this.log.warn("dead letter", { to: to.actor, node: to.node, kind, reason, total: this.count });
    }
  }
}
