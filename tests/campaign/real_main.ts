/** The flags of the campaigns `absence`, `grow` and `upgrade`, and what they mean. */

import { optional, type Values, withDefault } from "../../cli/common/flags.ts";
import * as kind from "../../cli/common/kinds.ts";
import { Progress } from "../../cli/common/progress.ts";
import type { Terminal } from "../../cli/common/terminal.ts";
import { absenceRun } from "./absence_campaign.ts";
import { growRun } from "./grow_campaign.ts";
import type { RealRun } from "./real_run.ts";
import { upgradeRun } from "./upgrade_campaign.ts";

/** Flags of these campaigns. */
export const REAL_FLAGS = {
  keys: optional(
    kind.integer(1, 100_000_000),
    "absence, grow, upgrade: how many (default: 100,000; 1,000,000; 20,000)",
  ),
  "value-bytes": withDefault(kind.integer(32, 1_000_000), 100, "absence, grow, upgrade: bytes of each value"),
  rate: withDefault(
    kind.integer(1, 1_000_000),
    1_000,
    "absence, grow, upgrade: requests a second, of all clients",
  ),
  every: withDefault(kind.integer(1, 3600), 10, "absence, grow, upgrade: seconds between two lines"),
  "seconds-away": withDefault(kind.integer(1, 86_400), 60, "absence: how long a node is away"),
  from: optional(kind.text("COMMIT"), "upgrade: the commit or tag that the nodes run at first"),
  to: withDefault(kind.integer(2, 9), 5, "grow: nodes in between"),
};

type Flagged = Values<typeof REAL_FLAGS> & { readonly node: string; readonly nodes?: number | undefined };

/** How long to watch the cluster before and after each change. */
const CALM_MS = 10_000;
/** The longest that a step may take. */
const LIMIT_MS = 30 * 60_000;

function runOf(flags: Flagged, keys: number): RealRun {
  return {
    keys: flags.keys ?? keys,
    valueBytes: flags["value-bytes"],
    perSecond: flags.rate,
    flags: flags.node.split(" ").filter((flag) => flag !== ""),
    everyMs: flags.every * 1000,
    calmMs: CALM_MS,
    limitMs: LIMIT_MS,
  };
}

/** Run the campaign `absence`. Returns what is wrong, one line each. */
export function absence(flags: Flagged, terminal: Terminal): Promise<string[]> {
  const { nodes = 3, "seconds-away": secondsAway } = flags;
  return told(terminal, absenceRun({ ...runOf(flags, 100_000), nodes, secondsAway }, terminal));
}

/** Run the campaign `grow`. Returns what is wrong, one line each. */
export function grow(flags: Flagged, terminal: Terminal): Promise<string[]> {
  const { nodes: from = 3, to } = flags;
  if (to <= from) return Promise.resolve(["--to must be more than --nodes"]);
  return told(terminal, growRun({ ...runOf(flags, 1_000_000), from, to }, terminal));
}

/** Run the campaign `upgrade`. Returns what is wrong, one line each. */
export function upgrade(flags: Flagged, terminal: Terminal): Promise<string[]> {
  return told(terminal, upgradeRun({ ...runOf(flags, 20_000), from: flags.from! }, terminal));
}

/** If a step fails, return its error as the only problem. */
async function told(terminal: Terminal, run: Promise<string[]>): Promise<string[]> {
  try {
    return await run;
  } catch (error) {
    new Progress(terminal).clear();
    return [error instanceof Error ? error.message : String(error)];
  }
}
