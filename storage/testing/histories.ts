/**
 * Runs one story or many random ones (see `history.ts`).
 *
 * @module
 */

import fc from "fast-check";
import type { StoryOperation } from "./operation.ts";
import { StoryRunner } from "./history.ts";
import type { EngineSubject, EngineWorld } from "./subject.ts";

/** Run these operations one after the other, and check the store at the end. */
export async function play(
  subject: EngineSubject,
  world: EngineWorld,
  operations: readonly StoryOperation[],
): Promise<void> {
  const story = new StoryRunner(subject, world);
  for (const operation of operations) await story.play(operation);
  await story.end();
}

/** A fast-check property that runs random stories with these operations. The seed is for the machine. */
export function stories<W extends EngineWorld>(
  subject: EngineSubject,
  newWorld: (seed: number) => W,
  operation: fc.Arbitrary<StoryOperation>,
): fc.IAsyncProperty<[seed: number, operations: StoryOperation[]]> {
  const operations = fc.array(operation, { maxLength: 60, size: "max" });
  return fc.asyncProperty(fc.nat(), operations, (seed, all) => play(subject, newWorld(seed), all));
}
