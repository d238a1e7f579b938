/**
 * Limits the messages that wait to be sent to the peers.
 *
 * The problem: a limit for each peer multiplies with their number. With one limit for all, a peer that hangs takes it
 * all, and the healthy peers get no messages.
 *
 * The idea: no peer gets more than half. When all queues together are full, a peer still gets its equal share. A
 * healthy peer empties its queue, so it always has room. The sum exceeds the limit only if further peers hang after the
 * queues were full, and then by their equal shares.
 */

import { LIMITS } from "../../storage/util/limits.ts";

/** A message that waits for a connection takes about this much in addition to its keys and values. */
const ENVELOPE_BYTES = 256;

export class PeerOutput {
  readonly #maxOfOneBytes: number;

  constructor(
    readonly maxBytes: number,
    readonly peers: ReadonlyMap<unknown, { readonly queuedBytes: number }>,
  ) {
    // A small node, too, must be able to send a write, a forwarded call and an answer of the largest size at once.
    this.#maxOfOneBytes = Math.min(LIMITS.peerOutputBytes, Math.max(3 * LIMITS.valueBytes, maxBytes / 2));
  }

  /** Whether a peer for which `queuedBytes` wait gets one more message, of any size. */
  hasRoom(queuedBytes: number): boolean {
    if (queuedBytes >= this.#maxOfOneBytes) return false;
    if (queuedBytes * this.peers.size < this.maxBytes) return true;
    return this.peers.values().reduce((sum, peer) => sum + peer.queuedBytes, 0) < this.maxBytes;
  }
}

/** Estimates the memory of a message that is not encoded yet. */
export function estimateBytes(body: unknown): number {
  return ENVELOPE_BYTES + arraysBytes(body);
}

/** Looks only into plain data: an instance of a class, such as a span, is not sent and may refer to itself. */
function arraysBytes(value: unknown): number {
  if (value instanceof Uint8Array) return value.length;
  if (!Array.isArray(value) && value?.constructor !== Object) return 0;
  return Object.values(value).reduce((sum: number, part) => sum + arraysBytes(part), 0);
}
