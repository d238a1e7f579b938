/**
 * Serializes and coalesces concurrent requests from many clients for the same key.
 *
 * The problem: a value has expired from a cache, and fifty clients write a new one at the same time. No write knows of
 * the others, so all fifty values stay as siblings, and every further write must carry them all. With values of 20 KB,
 * this stopped a cluster. Fifty reads of a large value at the same time are just as harmful.
 *
 * The idea: a node sends such requests one after the other. While one is in flight, the others wait. Of all the waiting
 * reads, only one is sent, and its outcome answers them all. This is correct, because that read is sent after all
 * waiting reads have arrived, so it sees every write that was acknowledged before any of them arrived. Writes are
 * serialized but never coalesced, because each writer needs its own causal context in the reply.
 */

import { KeyQueue } from "../../storage/util/key_queue.ts";
import type { PendingCall } from "./call_table.ts";
import { mayWrite } from "./kv_request.ts";

/** Lets the calls of one kind run one at a time for each key. */
export class Coalescer {
  // The next call begins in a microtask: a direct call would recurse deeply if many calls fail at once.
  readonly #queue = new KeyQueue<PendingCall>((entry) =>
    queueMicrotask(() => {
      if (entry.state === "running") this.onReady(entry.value);
    })
  );

  /** @param onReady called with each queued call when its turn comes; it must send or fail the call */
  constructor(readonly onReady: (call: PendingCall) => void) {}

  /**
   * Returns true if the call may be sent at once. Otherwise it is sent later, or shares the outcome of another read.
   */
  join(key: Uint8Array, call: PendingCall): boolean {
    call.queueEntry = this.#queue.join(key, "write", call);
    const before = call.queueEntry.before?.value;
    if (before === undefined) return true;
    if (before.actor !== null || mayWrite(call.request)) return false;
    // Of the two reads, send the one with the later deadline, so that neither fails before its own deadline.
    const [sent, follower] = call.deadline > before.deadline ? [call, before] : [before, call];
    sent.followers = before.followers ?? [];
    sent.followers.push(follower);
    sent.maxBytes = Math.max(sent.maxBytes, follower.maxBytes);
    follower.followers = null;
    this.leave(follower);
    return false;
  }

  leave(call: PendingCall): void {
    if (call.queueEntry !== null) this.#queue.leave(call.queueEntry);
    call.queueEntry = null;
  }
}
