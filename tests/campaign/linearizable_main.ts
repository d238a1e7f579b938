/** The flags and the table of the campaign `linearizable`. */

import { type Values, withDefault } from "../../cli/common/flags.ts";
import * as kind from "../../cli/common/kinds.ts";
import { counted, duration, paint, table } from "../../cli/common/paint.ts";
import { Progress } from "../../cli/common/progress.ts";
import type { Terminal } from "../../cli/common/terminal.ts";
import { buildSlowDisk, canSlowDisk } from "../real_processes/helpers/slow_disk.ts";
import { linearizableRun, problemsOfRun, SCENARIOS } from "./linearizable_campaign.ts";
import { canBuildPorcupine, Porcupine } from "./porcupine.ts";

/** The flags that only this campaign has. */
export const LINEARIZABLE_FLAGS = {
  scenarios: withDefault(
    kind.list(kind.choice(...SCENARIOS)),
    SCENARIOS,
    "linearizable: which faults happen",
  ),
  "read-latency": withDefault(
    kind.integer(0, 100),
    0,
    "linearizable: milliseconds that each read of a disk takes",
  ),
  out: withDefault(
    kind.name("DIRECTORY"),
    "dist/linearizable",
    "linearizable: where wrong histories are saved",
  ),
};

type Flagged = Values<typeof LINEARIZABLE_FLAGS> & {
  readonly seconds: number;
  readonly node: string;
  readonly nodes?: number | undefined;
};

const HEADINGS = [
  "scenario",
  ">answered",
  ">failed",
  ">in doubt",
  ">commits",
  ">Redis commits",
  ">keys",
  "faults",
  ">longest stall",
  "verdict",
];

/** Runs the scenarios one after the other, and prints a row for each. Returns what is wrong, one line each. */
export async function linearizable(flagged: Flagged, terminal: Terminal): Promise<string[]> {
  const { scenarios, seconds, nodes = 3, out } = flagged;
  if (nodes < 3) return ["--nodes must be at least 3, so that a majority outlives a fault"];
  if (!canBuildPorcupine()) {
    return ["the checker cannot be built: it needs Go, and Go must be able to get Porcupine"];
  }
  using porcupine = await Porcupine.build();
  const latencyMs = flagged["read-latency"];
  if (latencyMs > 0 && !canSlowDisk()) return ["--read-latency needs Linux and the C compiler cc"];
  using slowDisk = latencyMs > 0 ? await buildSlowDisk(latencyMs, "all") : undefined;
  const flags = flagged.node.split(" ").filter((flag) => flag !== "");
  const progress = new Progress(terminal);
  const rows: string[][] = [];
  const problems: string[] = [];
  for (const [index, scenario] of scenarios.entries()) {
    progress.show(index / scenarios.length, `scenario ${index + 1} of ${scenarios.length}: ${scenario}`);
    const run = { scenario, nodes, seconds, flags, slowDisk, directory: `${out}/${scenario}-${Date.now()}` };
    const outcome = await linearizableRun(run, porcupine).catch((error: Error) => error);
    if (outcome instanceof Error) {
      problems.push(`${scenario}: ${outcome.message}`);
      continue;
    }
    const { answered, failed, inDoubt, committed, redisCommitted, keys, faults, longestStallMs, wrong } =
      outcome;
    const found = problemsOfRun(run, outcome);
    problems.push(...found);
    rows.push([
      scenario,
      ...[answered, failed, inDoubt, committed, redisCommitted, keys].map(String),
      [...Map.groupBy(faults, String)].map(([noun, all]) => counted(all.length, noun)).join(", ") || "none",
      duration(longestStallMs),
      wrong.length > 0 ? "NOT LINEARIZABLE" : found.length > 0 ? "NOT SHOWN" : "linearizable",
    ]);
  }
  progress.clear();
  terminal.out(table(paint(terminal.coloured), HEADINGS, rows));
  if (slowDisk === undefined) return problems;
  const { inPlace, onOtherThreads } = slowDisk.delayed();
  terminal.out(`slow reads: ${onOtherThreads} prefetched, ${inPlace} in place\n`);
  if (onOtherThreads === 0) problems.push("no node has prefetched anything");
  return problems;
}
