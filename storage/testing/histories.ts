/**
 * Runs one history or many random ones (see `history.ts`).
 *
 * @module
 */

import * as fc from "fast-check";
import type { HistoryOperation } from "./operation.ts";
import { HistoryRunner } from "./history.ts";
import type { EngineSubject, EngineWorld } from "./subject.ts";

/** Run these operations one after the other, and check the store at the end. */
export async function play(
  subject: EngineSubject,
  world: EngineWorld,
  operations: readonly HistoryOperation[],
): Promise<void> {
  const history = new HistoryRunner(subject, world);
  for (const operation of operations) await history.play(operation);
  await history.end();
}

/** A fast-check property that runs random histories with these operations. The seed is for the machine. */
export function histories<W extends EngineWorld>(
  subject: EngineSubject,
  newWorld: (seed: number) => W,
  operation: fc.Arbitrary<HistoryOperation>,
): fc.Property<[seed: number, operations: HistoryOperation[]]> {
  const operations = fc.array(operation, { maxLength: 60, size: "max" });
  return fc.property(fc.nat(), operations, (seed, all) => play(subject, newWorld(seed), all));
}
