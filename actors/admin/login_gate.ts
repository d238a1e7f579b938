/**
 * Delays users' logins and requests while this node's table of users may be stale: after a start, a join or a process
 * stall. A user may have been removed in the meantime, and only reading a majority of the members is sure to reveal
 * that.
 *
 * Users wait instead of being refused, so that a restart fails no request. The wait has a timeout, so that a zone
 * isolated by a network partition still works.
 */

import type { Log } from "../../storage/env/environment.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { Stalls } from "../runtime/stalls.ts";
import { ifExpected } from "../../storage/util/expected.ts";

/**
 * How long users wait for a majority of the members before this node falls back on its own table of users. It is below
 * `LIMITS.handshakeMs`, so that the waiting connections do not time out.
 */
export const MAJORITY_WAIT_MS = 3_000;

export interface LoginGateOptions {
  readonly node: NodeId;
  readonly environment: { readonly clock: Stalls["clock"]; readonly log: Log };
  readonly voters: () => readonly NodeId[];
  readonly clusterId: () => string;
  /**
   * Whether the data directory was restored or moved. If so, it may lack a user change that this node has acknowledged,
   * so this node does not count toward the majority.
   */
  readonly isCopy: boolean;
  /** How long users wait for a majority of the members. Default: {@link MAJORITY_WAIT_MS}. */
  readonly waitMs?: number | undefined;
}

export class LoginGate {
  /** Resolves when the gate opens; null while it is open. */
  #opening: PromiseWithResolvers<void> | null = null;
  /** The other members whose tables this node has read since the gate closed. */
  #compared = new Set<NodeId>();
  /**
   * The time at which the gate opens even without a majority. Null until the members are first asked, so that a slow
   * startup does not use up the wait.
   */
  #openBy: number | null = null;
  #clusterId: string | null = null;
  readonly #stalls: Stalls;

  constructor(readonly options: LoginGateOptions) {
    this.#stalls = new Stalls(options.environment.clock, () => this.#close());
  }

  /** Returns null if users may be served now; otherwise a promise that resolves when they may. */
  untilOpen(): Promise<void> | null {
    this.#stalls.tick();
    if (this.#clusterId !== this.options.clusterId()) this.#close();
    return this.#opening?.promise ?? null;
  }

  /**
   * Call this several times a second. While the gate is closed, it asks each member that has not answered yet.
   *
   * @param read merges a member's table into this node's, and rejects if the member does not answer
   * @param crash is called with any unexpected error, which indicates a bug
   */
  tick(read: (member: NodeId) => Promise<unknown>, crash: (error: unknown) => void): void {
    if (this.untilOpen() === null) return;
    const { clock, log } = this.options.environment;
    this.#openBy ??= clock.now() + (this.options.waitMs ?? MAJORITY_WAIT_MS);
    if (clock.now() >= this.#openBy) {
      log.warn("too few members respond to form a majority; logins use this node's own list of users");
      return this.#open();
    }
    // Capture the current set. A stall replaces it, so answers to requests from before the stall do not count.
    const compared = this.#compared;
    for (const member of this.#others().filter((id) => !compared.has(id))) {
      read(member).then(() => {
        compared.add(member);
        if (this.untilOpen() !== null && this.#hasMajority()) this.#open();
      }, ifExpected(null)).catch(crash);
    }
  }

  #others(): NodeId[] {
    return this.options.voters().filter((id) => id !== this.options.node);
  }

  #hasMajority(): boolean {
    const { node, voters, isCopy } = this.options;
    const others = this.#others(), count = others.filter((id) => this.#compared.has(id)).length;
    const ownCount = !isCopy && voters().includes(node) ? 1 : 0;
    return count === others.length || count + ownCount > voters().length / 2;
  }

  #close(): void {
    this.#clusterId = this.options.clusterId();
    this.#compared = new Set();
    this.#openBy = null;
    if (this.#hasMajority()) this.#open();
    else this.#opening ??= Promise.withResolvers();
  }

  #open(): void {
    this.#opening?.resolve();
    this.#opening = null;
  }
}
