/** Switches anti-entropy off, so that the differences between replicas stay visible. */

import { WriteQuorum } from "../../../actors/dynamo/quorum/write_quorum.ts";
import { AntiEntropy } from "../../../actors/repair/anti_entropy.ts";
import { replaceMethod } from "./methods.ts";

/**
 * Disables anti-entropy on all nodes in this process, until `restoreMethods` is called. Unless `leavesHints` is true,
 * writes also leave no hints after they have met their quorum, because those hints do part of anti-entropy's work.
 */
export function stopAntiEntropy({ leavesHints = false } = {}): void {
  replaceMethod(AntiEntropy.prototype, "pairs", () => () => []);
  if (!leavesHints) replaceMethod(WriteQuorum.prototype, "skipped", () => () => []);
}
