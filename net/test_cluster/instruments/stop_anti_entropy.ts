/** Switches anti-entropy off, so that the differences between replicas stay visible. */

import { MissedKeys } from "../../../actors/dynamo/recovery/missed_keys.ts";
import { AntiEntropy } from "../../../actors/repair/anti_entropy.ts";
import { replaceMethod } from "./methods.ts";

/**
 * Disables anti-entropy on all nodes in this process, until `restoreMethods` is called. Unless `sendsMissedKeys` is
 * true, the nodes also note no missed keys, because sending them does part of anti-entropy's work.
 */
export function stopAntiEntropy({ sendsMissedKeys = false } = {}): void {
  replaceMethod(AntiEntropy.prototype, "pairs", () => () => []);
  if (!sendsMissedKeys) replaceMethod(MissedKeys.prototype, "add", () => () => {});
}
