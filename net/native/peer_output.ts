/**
 * Limits the memory of the messages that are queued for peers.
 *
 * The problem: with a limit per peer, the total grows with the number of peers. With one shared limit, a hung peer uses
 * all of it, and the healthy peers get no messages.
 *
 * The idea: one peer may normally use at most half of the shared limit. Even when the shared limit is reached, each
 * peer may still use an equal share of it. A healthy peer drains its queue, so it keeps having room. The total grows
 * beyond the limit if more peers hang after the limit was reached, but only by about their equal shares.
 */

import { LIMITS } from "../../storage/util/limits.ts";

/** The estimated memory of a message that is waiting for a connection, in addition to its keys and values. */
const ENVELOPE_BYTES = 256;

export class PeerOutput {
  readonly #maxOfOneBytes: number;

  constructor(
    readonly maxBytes: number,
    readonly peers: ReadonlyMap<unknown, { readonly queuedBytes: number }>,
  ) {
    // Even a small node must be able to queue three maximum-size messages: a write, a forwarded call and an answer.
    this.#maxOfOneBytes = Math.min(LIMITS.peerOutputBytes, Math.max(3 * LIMITS.valueBytes, maxBytes / 2));
  }

  /** Whether one more message, of any size, may be queued for a peer that already has `queuedBytes` queued. */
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

/**
 * Sums the sizes of the byte arrays in `value`. Class instances such as spans are skipped, because they are not sent
 * and may contain cycles.
 */
function arraysBytes(value: unknown): number {
  if (value instanceof Uint8Array) return value.length;
  if (!Array.isArray(value) && value?.constructor !== Object) return 0;
  return Object.values(value).reduce((sum: number, part) => sum + arraysBytes(part), 0);
}
