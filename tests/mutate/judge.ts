/**
 * Finds out whether a test or a history notices a mutant. The tests that reach the mutant run first, then the
 * histories that reach it.
 */

import { counted } from "../../cli/common/paint.ts";
import type { ProjectCopy } from "./copy.ts";
import type { HistoryLine } from "./histories.ts";
import { runDeno } from "./processes.ts";
import type { Coverage } from "./reach.ts";
import { MUTANT } from "./switch.ts";

/** The result for a mutant. */
export interface MutantVerdict {
  /** Whether a test or a history has noticed it. */
  readonly verdict: "caught" | "survived";
  /** The test or history that caught it. If it survived: how many did not. */
  readonly by: string;
}

/** Most time that the tests of one round may take together, measured without a mutant. */
const TESTS_MS = 300_000;

/** Tests and histories are stopped when a mutant makes them this many times slower, and {@link TIMEOUT_MS} more. */
const SLOWER = 5;
const TIMEOUT_MS = 30_000;

/** How thoroughly to judge a mutant. */
export interface Effort {
  /** Whether to use only tests of the same actor, or of the storage. */
  readonly near: boolean;
  /** Most histories to play. */
  readonly histories: number;
}

/** Judge the mutant with this number. */
export async function judgeMutant(
  copy: ProjectCopy,
  reach: Coverage,
  number: number,
  effort: Effort,
): Promise<MutantVerdict> {
  const options = { cwd: copy.switched, env: { [MUTANT]: `${number}` } };
  const limitMs = (ms: number) => ms * SLOWER + TIMEOUT_MS;
  let count = 0;
  for (const which of effort.near ? ["near"] as const : ["near", "far"] as const) {
    const { names, ms } = await reach.testsOf(number, which, TESTS_MS);
    if (names.length === 0) continue;
    count += names.length;
    const args = ["test", "--no-check", "--allow-all", "--config=tests/deno.json", "--fail-fast", ...names];
    const { isGood, isLate, output } = await runDeno(args, { ...options, limitMs: limitMs(ms) });
    if (!isGood) return { verdict: "caught", by: isLate ? "a test that does not end" : failedTest(output) };
  }
  const { names, ms } = await reach.seedsOf(number, effort.near ? 0 : effort.histories);
  if (names.length > 0) {
    let by = "";
    const onLine = (line: string) => {
      const { seed, violation } = JSON.parse(line) as HistoryLine;
      if (violation !== null) by = `history ${seed}: ${violation}`;
      return violation !== null;
    };
    const args = ["run", "--no-check", "--allow-all", "tests/mutate/histories.ts", ...names];
    const { isGood } = await runDeno(args, { ...options, onLine, limitMs: limitMs(ms) });
    if (!isGood) return { verdict: "caught", by: by || "a history that does not end" };
  }
  return {
    verdict: "survived",
    by: `it passed ${counted(count, "test file")} and ${names.length} histories`,
  };
}

/** The first test that failed, from the output of `deno test`. */
export function failedTest(output: string): string {
  return /^(.+) => \.\/(.+?):\d+:\d+$/m.exec(output)?.slice(1).reverse().join(": ") ?? "a test";
}
