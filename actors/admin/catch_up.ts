/**
 * Finds out whether this node may still lack writes that it has missed while it was down, frozen or cut off.
 *
 * Digests show that two copies differ, but not which one is behind. So a node records for itself that it may have
 * missed writes. It has caught up when anti-entropy has since compared each of its partitions with all owners that are
 * alive.
 */

import type { MemberView } from "../dynamo/gossip/membership.ts";
import { hasMajority } from "../dynamo/ring/paxos.ts";
import { ASK, type Operator } from "./options.ts";

export class CatchUp {
  /**
   * When this node was last down, frozen or cut off. Only anti-entropy comparisons that began later count. Null if the
   * node has caught up.
   */
  #awayAt: number | null;
  #checkedAt: number;

  /** @param frozenMs if two checks are further apart than this, the process is assumed to have been frozen */
  constructor(readonly self: Operator, readonly frozenMs: number) {
    this.#awayAt = self.options.current().ring.members.length > 1 ? -Infinity : null;
    this.#checkedAt = self.context.environment.clock.now();
  }

  /**
   * Returns how many partitions anti-entropy still has to compare; 0 while this node is cut off from the majority.
   * Rejects if anti-entropy does not answer.
   */
  async check(news: readonly MemberView[]): Promise<number> {
    const { context, options } = this.self;
    const now = context.environment.clock.now();
    const away = news.filter(({ liveness }) => liveness !== "alive").map(({ node }) => node);
    const isCutOff = !hasMajority(options.current().ring, (id) => !away.includes(id));
    if (isCutOff || now - this.#checkedAt > this.frozenMs) this.#awayAt = now;
    this.#checkedAt = now;
    const since = this.#awayAt;
    if (since === null || isCutOff) return 0;
    const left = await context.ref("anti_entropy").ask("countUncompared", { since, away }, ASK);
    // A member that is down may have writes that no other owner has, so keep checking until it is back.
    if (left === 0 && away.length === 0 && this.#awayAt === since) this.#awayAt = null;
    return left;
  }
}
