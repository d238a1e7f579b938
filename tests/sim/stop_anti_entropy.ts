/** Switches anti-entropy off, so that a test can see the differences between replicas. */

import { AntiEntropy } from "../../actors/repair/anti_entropy.ts";
import { substituteMethod } from "../../storage/util/testing/substitute.ts";

/** Makes all nodes compare no partitions, until the substitutes are removed. */
export function stopAntiEntropy(): void {
  substituteMethod(AntiEntropy.prototype, "pairs", () => () => []);
}
