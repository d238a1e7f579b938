/**
 * Checks that a cluster still serves reads and writes while one node is down. After all faults have healed, one node is
 * killed. Then every key is read and written through another node, unless R or W requires all replicas.
 *
 * The other checkers cannot verify this: while several faults overlap, they cannot tell whether a request's failure was
 * unavoidable. Here there is only one fault.
 */

import { DenamoError } from "../../../net/client/errors.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import type { Violation } from "./checkers.ts";
import type { Plan } from "../plans/plan.ts";
import { keysOf } from "../plans/key_types.ts";

/**
 * How many times a call to an overloaded node is retried before it counts as failed, and the delay between attempts.
 */
const AGAIN = 20;
const AGAIN_MS = 100;

/**
 * Kills one of `members` (node indexes), and returns a violation for each call that then fails. The node stays down.
 */
export async function withOneDown(
  plan: Plan,
  cluster: Cluster,
  members: readonly number[],
): Promise<Violation[]> {
  const { seed, quorum } = plan;
  const n = Math.min(quorum.n, members.length);
  const isSpared = (needed: number) => Math.min(needed, n) < n;
  if (!isSpared(quorum.r) && !isSpared(quorum.w)) return [];
  const down = members[seed % members.length]!;
  cluster.kill(down);
  const others = members.filter((index) => index !== down);
  const client = await cluster.connect({ to: [others[seed % others.length]!] });
  const failed: Violation[] = [];
  const attempt = async (what: string, key: string, call: () => Promise<unknown>) => {
    await withRetries(cluster, call).catch((error: Error) => {
      // A key at its sibling limit refuses further puts whether or not a node is down, so this is not a violation.
      if (error instanceof DenamoError && error.code === "too-many-siblings") return;
      failed.push({
        checker: `node${down + 1} is down, and a key cannot be ${what}`,
        detail: error.message,
        key,
      });
    });
  };
  for (const key of keysOf(plan)) {
    if (isSpared(quorum.r)) await attempt("read", key, () => client.get(key));
    if (isSpared(quorum.w)) await attempt("written", key, () => client.put(key, "one is down"));
  }
  await client.close();
  return failed;
}

/**
 * Retries a call while the node reports `overloaded`, as real clients do. The simulated stores have small limits, so
 * one large object can overload them.
 */
async function withRetries(cluster: Cluster, call: () => Promise<unknown>): Promise<void> {
  for (let left = AGAIN;; left--) {
    const error = await call().then(() => null, (error: unknown) => error);
    if (error === null) return;
    const isBusy = error instanceof DenamoError && error.code === "overloaded";
    if (!isBusy || left === 0) throw error;
    await cluster.sleep(AGAIN_MS);
  }
}
