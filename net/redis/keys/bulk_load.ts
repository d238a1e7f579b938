/**
 * The rule for bulk loads, which is the only exception to the order of pipelines and long transactions.
 *
 * Each write waits for a sync and for messages between nodes, so thousands of writes in strict order take longer than
 * the default timeout of most clients. The client would then send them all again, and every INCR would count twice. But
 * the commands of such a load rarely depend on each other's order. So in a run of commands of one name, all but the
 * last {@link ORDERED_TAIL} may overlap. The last ones stay in order, because they may mark the load as complete, as in
 * `SET ready 1`.
 */

/** The number of commands at the end of a run that never overlap. A run of up to this length keeps its order. */
export const ORDERED_TAIL = 32;

/** Whether a command may overlap with the earlier commands of its run, if `followingCount` commands come after it. */
export function isBulk(followingCount: number): boolean {
  return followingCount >= ORDERED_TAIL;
}
