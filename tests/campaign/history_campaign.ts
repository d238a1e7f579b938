/** Plays random histories: operations on a store, in random order with all faults that its machine may have. */

import { anyOperation } from "../../storage/testing/operation.ts";
import { histories } from "../../storage/testing/histories.ts";
import type { EngineSubject } from "../../storage/testing/subject.ts";
import { simulatedWorld } from "../../storage/testing/worlds.ts";
import { checkProperty } from "../../storage/util/testing/properties.ts";

/** Options of a campaign. */
export interface HihistoryCampaignOptions {
  /** The engine to test. */
  readonly subject: EngineSubject;
  /** Number of histories. */
  readonly histories: number;
  /** Decides which histories are played. */
  readonly seed: number;
  /** Called with the number of histories that were played so far. */
  readonly onPlayed?: (count: number) => void;
}

/** Play histories until one fails. Returns null if none does, else the steps that matter, and the reason. */
export async function historyCampaign(options: HihistoryCampaignOptions): Promise<string | null> {
  const { subject, histories: numRuns, seed, onPlayed = () => {} } = options;
  let told = 0;
  const newWorld = (seed: number) => {
    onPlayed(++told);
    return simulatedWorld(seed);
  };
  const { failed, counterexample, errorInstance } = await checkProperty(
    histories(subject, newWorld, anyOperation),
    {
      numRuns,
      seed,
    },
  );
  if (!failed) return null;
  const [world, operations] = counterexample!;
  const steps = operations.map((operation) => `  ${JSON.stringify(operation)}\n`).join("");
  return `${subject.name}, seed ${seed}, in world ${world}:\n${steps}${(errorInstance as Error).message}`;
}
