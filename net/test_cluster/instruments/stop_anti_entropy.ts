/** Switches anti-entropy off, so that the differences between replicas stay visible. */

import { AntiEntropy } from "../../../actors/repair/anti_entropy.ts";
import { replaceMethod } from "./methods.ts";

/** Makes all nodes compare no partitions, until the methods are restored. */
export function stopAntiEntropy(): void {
  replaceMethod(AntiEntropy.prototype, "pairs", () => () => []);
}
