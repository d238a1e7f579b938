/** Plays random stories: operations on a store, in random order with all faults that its machine may have. */

import fc from "fast-check";
import { anyOperation } from "../../storage/testing/operation.ts";
import { stories } from "../../storage/testing/histories.ts";
import type { EngineSubject } from "../../storage/testing/subject.ts";
import { simulatedWorld } from "../../storage/testing/worlds.ts";

/** Options of a campaign. */
export interface StoryOptions {
  /** The engine to test. */
  readonly subject: EngineSubject;
  /** Number of stories. */
  readonly stories: number;
  /** Decides which stories are played. */
  readonly seed: number;
  /** Called with the number of stories that were played so far. */
  readonly onTold?: (count: number) => void;
}

/** Play stories until one fails. Returns null if none does, else the steps that matter, and the reason. */
export async function storyCampaign(options: StoryOptions): Promise<string | null> {
  const { subject, stories: numRuns, seed, onTold = () => {} } = options;
  let told = 0;
  const newWorld = (seed: number) => {
    onTold(++told);
    return simulatedWorld(seed);
  };
  const { failed, counterexample, errorInstance } = await fc.check(stories(subject, newWorld, anyOperation), {
    numRuns,
    seed,
  });
  if (!failed) return null;
  const [world, operations] = counterexample!;
  const steps = operations.map((operation) => `  ${JSON.stringify(operation)}\n`).join("");
  return `${subject.name}, seed ${seed}, in world ${world}:\n${steps}${(errorInstance as Error).message}`;
}
