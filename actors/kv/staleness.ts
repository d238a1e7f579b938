/**
 * Decides when a client's connection is stale, which means that the client may have failed over to another node.
 *
 * A client that gets no answer gives up, reconnects to another node, and writes newer values there. If this node then
 * ran the client's old write, it would overwrite them. A stale connection therefore starts no further writes. Its port
 * answers the requests that have already run, and closes the connection.
 *
 * The Redis and HTTP ports use this rule. The native port does not need to guess, because its requests carry their
 * deadlines and leases (`net/wire/frames/sent_at.ts`).
 */

import { LIMITS } from "../../storage/util/limits.ts";
import type { PeerView } from "../calls/peer_view.ts";
import type { Stalls } from "../runtime/stalls.ts";

/** What a port knows about a client. All times are on the monotonic clock. */
export interface ClientActivity {
  /** Whether the connection is closed, or the client has half-closed it. */
  readonly hasHungUp: boolean;
  /** When the client last showed that it is still waiting for its answer. */
  readonly lastActiveAt: number;
  /** For a pipelining client: a lower bound on the arrival times of its unanswered commands. */
  readonly pipelineBeganAt?: number;
  /** Whether a stall cannot have made the client write elsewhere, for example because it can only receive messages. */
  readonly outlastsStalls?: boolean;
}

/** Tracks whether one connection is stale. Create it when the connection is accepted. */
export class Staleness {
  /** The stalls that have ended after this time count. */
  #stallsSince: number;
  /** How many times the node had been cut off from a majority when the connection was accepted. */
  readonly #cutOffCount: number;

  constructor(readonly stalls: Stalls, readonly cutOffs: PeerView["cutOffs"]) {
    this.#stallsSince = stalls.tick();
    this.#cutOffCount = cutOffs.count;
  }

  /**
   * Whether the client may have given up and failed over to another node.
   *
   * @param writtenKey the stored key that is about to be written; losing contact with a majority of this key's owners
   *   also makes the connection stale
   */
  isStale(client: ClientActivity, writtenKey?: Uint8Array): boolean {
    // A closed connection alone is not enough, because a client may send its writes and disconnect at once.
    if (client.hasHungUp && this.stalls.clock.now() - client.lastActiveAt > LIMITS.defaultDeadlineMs) {
      return true;
    }
    if (this.wasCutOff(writtenKey)) return true;
    if (this.hasStalled() && !client.outlastsStalls) return true;
    const { pipelineBeganAt } = client;
    return pipelineBeganAt !== undefined && this.cutOffs.wasDelayedByCutOff(pipelineBeganAt);
  }

  /** Whether a process stall or a network partition has made the connection stale for writes to at least some keys. */
  isStaleForSomeKeys(): boolean {
    return this.cutOffs.count > this.#cutOffCount || this.hasStalled();
  }

  /** Whether the process has stalled during this connection (`actors/runtime/stalls.ts`). */
  hasStalled(): boolean {
    return this.stalls.hasStalledSince(this.#stallsSince);
  }

  /** From now on, counts only the stalls that have ended after `at`. */
  countStallsSince(at: number): void {
    this.#stallsSince = at;
  }

  /**
   * Whether the node has been cut off from a majority since this connection was accepted
   * (`actors/coordinator/common/cut_offs.ts`).
   */
  wasCutOff(writtenKey?: Uint8Array): boolean {
    return this.cutOffs.wasCutOffSince(this.#cutOffCount, writtenKey);
  }
}
