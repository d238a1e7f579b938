/**
 * The rule for bulk loads, which is the only exception to the order of a connection's commands.
 *
 * A transaction keeps many commands in order, but writes each key twice. The largest loads would then outlast the
 * default timeout of most clients, which would send them all again, and every INCR would count twice. But the commands
 * of such a load rarely depend on each other's order. So in a run of commands of one name, all may overlap except the
 * last ones, which fill one transaction. Those stay in order, because they may mark the load as complete, as in
 * `SET ready 1`.
 */

import { LIMITS } from "../../../storage/util/limits.ts";
import { MAX_KEYS } from "../client/gather.ts";

/**
 * Whether a command may overlap with the earlier commands of its run, if `followingCount` commands come after it.
 * Without transactions, the last commands run one at a time, so they must be fewer.
 */
export function isBulk(followingCount: number, hasTransactions: boolean): boolean {
  return followingCount >= (hasTransactions ? LIMITS.transactionKeys : MAX_KEYS);
}
