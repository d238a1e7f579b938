/**
 * The owner of an engine in a salvage, for tests.
 *
 * @module
 */

import type { SalvageLoss, SalvageOwner } from "../engine/engine.ts";

/** Returns an owner that has other copies and agrees to every loss, unless `methods` say otherwise. */
export function salvageOwner(methods: Partial<SalvageOwner> = {}): SalvageOwner & { losses: SalvageLoss[] } {
  const losses: SalvageLoss[] = [];
  return {
    losses,
    hasOtherCopies: () => true,
    onLoss: (loss) => Promise.resolve(losses.push(loss) > 0),
    ...methods,
  };
}
