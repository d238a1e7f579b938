/** Simulates a single history in this process, and shows what happens in it. */

import { dirname } from "node:path";
import type { LogLine } from "../../storage/env/simulated/simulation.ts";
import type { Terminal } from "../../cli/common/terminal.ts";
import { isFair, type Plan } from "./plans/plan.ts";
import { describePlan } from "./plans/plan_file.ts";
import { timelineOf, watch } from "./report/timeline.ts";
import { printTimeline } from "./report/timeline_text.ts";
import { attempt, type HistoryVerdict } from "./checkers/verdict.ts";

/** The warning for a plan that destroys more data than denamo guarantees to survive; see `isFair`. */
const UNFAIR =
  "  it asks for more than is promised: too many lose what they made durable; a violation need be no bug\n";

/** How to show a history. */
export interface DisplayOptions {
  /** Print the nodes' log lines of this level or higher. */
  readonly log?: "debug" | "info" | "warn" | "error" | undefined;
  /** The file to which the timeline is written. An empty string means standard output. */
  readonly trace?: string | undefined;
  /** Limit the timeline to the events that concern this key. */
  readonly key?: string | undefined;
}

/** Node options that turn on debug logging, including frequent lines that a node would otherwise only count. */
const EVERY_LINE = { logLevel: "debug" } as const;
const LEVELS = ["debug", "info", "warn", "error"];

/** Simulates a plan, prints the logs and the timeline that `display` asks for, and then prints the result. */
export async function replay(
  plan: Plan,
  display: DisplayOptions,
  terminal: Terminal,
): Promise<HistoryVerdict> {
  const { log, trace, key } = display;
  const eyes = watch();
  const isWatched = trace !== undefined;
  const minLevel = LEVELS.indexOf(log ?? "info");
  const onLog = (line: LogLine) => {
    if (LEVELS.indexOf(line.level) < minLevel) return;
    if (log !== undefined) terminal.err(logLine(line));
    if (isWatched) eyes.onLog(line);
  };
  terminal.out(`${describePlan(plan)}\n`);
  if (!isFair(plan)) terminal.out(UNFAIR);
  const { verdict, report } = await attempt(plan, {
    ...(isWatched && { onMessage: eyes.onMessage }),
    ...((isWatched || log !== undefined) && { onLog, node: EVERY_LINE }),
  });
  if (isWatched) {
    const events = timelineOf(eyes, report ?? undefined);
    const text = printTimeline(events, key === undefined ? {} : { key });
    if (trace === "") terminal.out(text);
    else write(trace, text, terminal);
  }
  const { explained, counts, events, simulatedMs } = verdict;
  if (explained !== "") terminal.out(`${explained}\n`);
  else {
    terminal.out(
      `green: ${counts["operations"]} operations, ${events} events, ${Math.round(simulatedMs)} ms\n`,
    );
  }
  return verdict;
}

function logLine({ at, node, level, message, fields }: LogLine): string {
  return `${at.toFixed(1).padStart(10)} ${node} ${level} ${message} ${JSON.stringify(fields)}\n`;
}

/** Creates the file if necessary, to check that it is writable. Returns the error message, or null on success. */
export function faultOfFile(file: string): string | null {
  try {
    Deno.mkdirSync(dirname(file), { recursive: true });
    Deno.openSync(file, { write: true, create: true }).close();
    return null;
  } catch (error) {
    return `${file}: ${(error as Error).message}`;
  }
}

function write(file: string, text: string, terminal: Terminal): void {
  Deno.writeTextFileSync(file, text);
  terminal.err(`wrote ${file}\n`);
}
