/** Estimates for `--plan` how long a membership change takes. */

import type { NodeId } from "../dynamo/object/ids.ts";

/** The estimated total time of the votes on all steps of a membership change. */
const VOTES_MS = 3_000;
/**
 * The copy rate that a new node achieved beside 300 requests per second (`cli/docs/operate/performance.md`). In an
 * idle cluster it was about twice as fast.
 */
const MEASURED_BYTES_PER_S = 16_800_000;

/**
 * Estimates how long the transfers take. All nodes copy in parallel, so the time depends on the bytes of the busiest
 * receiver or on the average bytes per sender, whichever is larger. `maxBytesPerS` is the operator's bandwidth limit
 * per node, if there is one.
 */
export function estimateMoveMs(
  transfers: readonly { readonly to: NodeId; readonly bytes: number }[],
  senders: number,
  maxBytesPerS: number | null,
): number {
  const sumBytes = (some: typeof transfers) => some.reduce((sum, { bytes }) => sum + bytes, 0);
  const receivedBytes = Map.groupBy(transfers, ({ to }) => to).values().map(sumBytes);
  const busiestBytes = Math.max(sumBytes(transfers) / Math.max(1, senders), ...receivedBytes);
  return VOTES_MS + Math.ceil(1000 * busiestBytes / Math.min(MEASURED_BYTES_PER_S, maxBytesPerS ?? Infinity));
}
