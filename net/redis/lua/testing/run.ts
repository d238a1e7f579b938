/** Runs scripts without a cluster. */

import { concatBytes, decodeLatin1, encodeUtf8 } from "../../../../storage/util/bytes.ts";
import { KeySpace, StepAborted } from "../../datatypes/key_space.ts";
import { runStep } from "../../datatypes/step.ts";
import { runScript } from "../engine.ts";

export interface TrialOptions {
  readonly protocol?: 2 | 3;
  readonly seed?: number;
  readonly mayWrite?: boolean;
  /** The work that the step may still do. A small number makes a test of the limit fast. */
  readonly workLeft?: number;
}

/** The arguments behind each script: the absent key `k`, and two parameters. */
export const SCRIPT_ARGUMENTS: readonly string[] = ["1", "k", "a", "é\0\r\n"];

/** Runs scripts as one step. Returns their replies in RESP, or "aborted: " and the reason. */
export function evaluate(scripts: string | readonly string[], options: TrialOptions = {}): string {
  const { protocol = 2, seed = 1, mayWrite = true } = options;
  const keys = [[encodeUtf8("k"), null] as const];
  const space = new KeySpace({ keys, nowMs: 1_700_000_000_123, seed, mayWrite, runScript });
  space.spend(space.workLeft - (options.workLeft ?? space.workLeft));
  const calls = [scripts].flat().map((script) => ["eval", script, ...SCRIPT_ARGUMENTS].map(encodeUtf8));
  try {
    return decodeLatin1(concatBytes(...runStep(space, calls, protocol)));
  } catch (error) {
    if (!(error instanceof StepAborted)) throw error;
    return `aborted: ${error.message}`;
  }
}
