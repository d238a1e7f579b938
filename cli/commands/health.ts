/** The command `denamo health`. Other commands also use this file's functions to describe a node's problems. */

import { flagsFor } from "../../actors/admin/advice.ts";
import type { HealthReport, Problem } from "../../actors/admin_rules/health_report.ts";
import { machineOf } from "../../actors/dynamo/ring/machines.ts";
import { formatAddress } from "../../storage/env/address.ts";
import { answer, command, EXIT, JSON_FLAG, WHERE } from "../common/command.ts";
import { booleanFlag, withDefault } from "../common/flags.ts";
import * as kind from "../common/kinds.ts";
import { typed } from "../common/local_node.ts";
import { truncateList } from "../common/moves.ts";
import { connectTo, isRequestFailure, messageOf } from "../common/node_client.ts";
import { counted, duration, type Paint } from "../common/paint.ts";
import { printable } from "../../storage/util/printable.ts";

export const HEALTH_EXIT =
  "Exits 0 while requests are served, 5 when requests fail, 6 when the node does not respond.";

/** The default timeout: long enough for a busy node, but shorter than the timeout of most health probes. */
const TIMEOUT_MS = 2_000;

export const health = command({
  name: "health",
  summary: "Check whether a node is serving requests: one line, and an exit code for health probes",
  details:
    `${HEALTH_EXIT}\nWith --strict it exits 1 if something needs attention, other than an oversized partition.\n` +
    "Use it for readiness probes, but do not restart a node because of it: the cause may be that other members are\n" +
    "down. Use ping to decide about restarts.",
  examples: ["health -p 3001", "health --strict --timeout 500"],
  flags: {
    ...WHERE,
    strict: booleanFlag("Exit 1 if something needs attention, even if requests are served"),
    timeout: withDefault(kind.integer(1, 60_000, "MS"), TIMEOUT_MS, "Milliseconds to wait for the node"),
    ...JSON_FLAG,
  },
  async run(flags, context) {
    const { timeout } = flags;
    const address = formatAddress(flags);
    const ask = async (onDial: () => void) => {
      await using client = await connectTo({ ...flags, onDial }, context);
      return await client.admin("health", {}, { timeoutMs: timeout });
    };
    await context.lookUp?.(flags.host); // resolve first, so that slow DNS does not count as a slow node
    const report = await within(timeout, ask);
    if (typeof report === "string") {
      if (flags.json) answer(context, { severity: "failing", problems: [], error: report });
      else context.terminal.out(`failing: ${printable(report)}\n`);
      return EXIT.connect;
    }
    if (flags.json) answer(context, report);
    else context.terminal.out(printable(healthLine(report, `denamo status ${flagsFor(address)}`)) + "\n");
    // An oversized partition does not fail --strict. Rolling restarts wait for --strict to pass, and only the
    // application can fix that problem.
    const isDegraded = report.severity === "degraded" &&
      report.problems.some(({ code }) => code !== "oversized-partition");
    return flags.strict && isDegraded ? EXIT.failed : exitCodeOf(report);
  },
});

/**
 * Wait at most `timeoutMs` for the node's health report. If no report comes, returns a text that says why. The time
 * counts from `onDial`: on an overloaded machine, this process needs seconds to load its TLS code and derive its keys.
 */
async function within(timeoutMs: number, ask: (onDial: () => void) => Promise<HealthReport>) {
  const silence = Promise.withResolvers<string>();
  const silent = `the node does not answer within ${timeoutMs} ms`;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const asked = ask(() => {
    timer = setTimeout(() => silence.resolve(silent), timeoutMs);
  });
  const reason = (error: unknown) => {
    if (!isRequestFailure(error)) throw error;
    return error.code === "connect" ? `cannot connect: ${messageOf(error)}` : error.message;
  };
  return await Promise.race([silence.promise, asked.catch(reason)]).finally(() => clearTimeout(timer));
}

/**
 * Returns the exit code for a health report. A node that is still waiting to join fails the check, although it is only
 * degraded, because a readiness probe must not send clients to it.
 */
export function exitCodeOf({ severity, problems }: HealthReport): number {
  return severity === "failing" || problems.some(({ code }) => code === "not-joined")
    ? EXIT.quorum
    : EXIT.done;
}

/** Describe all problems, and the commands that help. */
export function showHealth({ problems }: HealthReport, paint: Paint): string {
  if (problems.length === 0) return paint.green("● healthy") + "\n";
  const shown = new Set<string>();
  const lines = groupByMachine(problems).flatMap((group) => {
    const problem = group[0]!, others = group.slice(1).map(({ member }) => member!).sort();
    const { help, severity } = problem;
    const colour = severity === "degraded" ? paint.yellow : paint.red;
    // Two problems may need the same command. Show it only once.
    const fresh = help.filter(({ command }) => !shown.has(command) && shown.add(command));
    return [
      `${colour(`● ${severity}`)}  ${inWords(problem)}`,
      ...fresh.map(({ purpose, command }) => `    ${paint.dim(`${purpose}:`)} ${typed(command)}`),
      ...others.length === 0 ? [] : [`    the same applies to ${truncateList(others)}`],
    ];
  });
  return lines.join("\n") + "\n";
}

/**
 * Groups identical problems if more than three members on one machine have them. Every other problem is its own group.
 */
function groupByMachine(problems: readonly Problem[]): Problem[][] {
  const groups = Map.groupBy(
    problems,
    ({ member, message }, index) =>
      member === null ? index : `${machineOf(member)} ${message.replace(member, "")}`,
  );
  return [...groups.values()].flatMap((group) =>
    group.length > 3 ? [group] : group.map((problem) => [problem])
  );
}

/** Describe the worst problem in one line. `more` is the command that the line recommends for details. */
function healthLine({ severity, problems }: HealthReport, more: string): string {
  const [worst, ...rest] = problems;
  if (worst === undefined) return severity;
  const others = rest.length === 0 ? "" : `, and ${counted(rest.length, "more problem")}`;
  return `${severity}: ${inWords(worst)}${others}; ${typed(more)} shows what to do`;
}

function inWords({ message, forMs }: Problem): string {
  return forMs < 1000 ? message : `${message}, for ${duration(forMs)}`;
}
