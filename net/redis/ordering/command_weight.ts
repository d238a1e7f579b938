/** The weight of a command says how much of its connection's capacity it uses (`pipeline.ts`). */

import { MAX_KEYS } from "../client/gather.ts";

/**
 * The maximum total weight of a connection's commands in flight; further commands wait. This also
 * limits the size in bytes of a batched step.
 */
export const MAX_WEIGHT = 1024 * 1024;
export const KEY_WEIGHT = MAX_WEIGHT / MAX_KEYS;
/**
 * The weight of a large command, as a fraction of its size in bytes. Starting more large commands at once would only
 * make them use up their deadlines in a queue.
 */
const LARGE_SHARE = 1 / 4;

/** Returns the weight of a running command that has a step of its own. */
export function weightOf(keyCount: number, sizeBytes: number): number {
  const weight = Math.max(KEY_WEIGHT, keyCount * KEY_WEIGHT, Math.ceil(sizeBytes * LARGE_SHARE));
  return Math.min(weight, MAX_WEIGHT);
}
