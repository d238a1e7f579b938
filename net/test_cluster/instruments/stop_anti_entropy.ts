/** Switches anti-entropy off, so that the differences between replicas stay visible. */

import { AntiEntropy } from "../../../actors/repair/anti_entropy.ts";
import { replaceMethod } from "./methods.ts";

/** Disables anti-entropy on all nodes in this process, until `restoreMethods` is called. */
export function stopAntiEntropy(): void {
  replaceMethod(AntiEntropy.prototype, "pairs", () => () => []);
}
