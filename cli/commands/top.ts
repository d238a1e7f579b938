/** The command `denamo top`. */

import { LOCKS_DATABASE } from "../../actors/dynamo/object/stored_key.ts";
import {
  hottestRows,
  SAMPLE_MS,
  type SlowCall,
  slowestCalls,
  TOP_TIMEOUT_MS,
  type TopReport,
  type TopRow,
} from "../../actors/messages/top_protocol.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { answer, command, WHERE } from "../common/command.ts";
import { booleanFlag } from "../common/flags.ts";
import { connectTo, isRequestFailure, messageOf } from "../common/node_client.ts";
import { clip, counted, duration, type Paint, paint, size, table, wrap } from "../common/paint.ts";
import { printable, printableData } from "../../storage/util/printable.ts";

const CLEAR_SCREEN = "\x1b[H\x1b[J";
/**
 * The headings of the numeric columns, padded to fixed widths so that the tables line up and do not shift on refresh.
 */
const HEADINGS = [">  calls/s", "> share", ">   bytes/s", ">failed/s"];
const FIGURES_COLUMNS = HEADINGS.join(" ").length + 1;

export const top = command({
  name: "top",
  summary: "Show the hottest keys, tags and users of the cluster, and its slowest calls",
  details:
    `All members count the calls of all ports for ${
      SAMPLE_MS / 1_000
    } seconds. Each table has the leading rows by calls\n` +
    "and by bytes. On a terminal it refreshes until Ctrl-C; otherwise it prints one sample, with full names.\n" +
    "In a cluster with a secret, it needs the secret or a user with the role admin.",
  examples: ["top -p 3001", "top --json"],
  flags: { ...WHERE, json: booleanFlag("Print one sample as JSON") },
  async run(flags, context) {
    const { terminal } = context;
    const colours = paint(terminal.coloured);
    await using client = await connectTo(flags, context);
    const sample = () => client.admin("top", {}, { timeoutMs: TOP_TIMEOUT_MS });
    if (flags.json) return answer(context, await sample());
    if (!terminal.interactive) return terminal.out(showTop(await sample(), colours));
    const { clock } = await context.environment();
    terminal.out("Counting calls…\n");
    while (!terminal.abandoned) {
      try {
        terminal.out(CLEAR_SCREEN + showTop(await sample(), colours, terminal.columns, terminal.rows));
      } catch (error) {
        if (
          !isRequestFailure(error) || ["forbidden", "unauthenticated", "bad-request"].includes(error.code)
        ) throw error;
        terminal.out(`${CLEAR_SCREEN}Cannot get statistics: ${printable(messageOf(error))}. Trying again…\n`);
        await sleep(clock, SAMPLE_MS);
      }
    }
  },
});

/** Formats a report for a screen of this size. Empty tables are left out. */
export function showTop(report: TopReport, paint: Paint, columns = Infinity, rows = Infinity): string {
  const { members, silent, total, keys, tags, users, slowest } = printableData(report);
  const warning = `No answer from ${silent.join(", ")}. Their calls are not counted.`;
  const head = [
    `${members - silent.length} of ${counted(members, "member")}: ${rate(total.callsPerS)} calls/s, ` +
    `${size(Math.round(total.bytesPerS))}/s, ${rate(total.failedPerS)} failed/s`,
    ...silent.length > 0 ? wrap(warning, columns).map(paint.red) : [],
  ];
  const lengths = [keys, tags, users, slowest].map(({ length }) => length).filter((length) => length > 0);
  const heightWith = (count: number) =>
    lengths.reduce((sum, length) => sum + 2 + Math.min(length, count), head.length);
  let count = Math.max(0, ...lengths);
  while (count > 1 && heightWith(count) >= rows) count--;
  const cellsOf = (row: TopRow) => [
    rate(row.callsPerS),
    `${(100 * row.callsPerS / (total.callsPerS || 1)).toFixed(1)}%`,
    size(Math.round(row.bytesPerS)),
    row.failedPerS > 0 ? paint.red(rate(row.failedPerS)) : "0",
    shorten(labelOf(row), columns - FIGURES_COLUMNS),
  ];
  const tables = Object.entries({ key: keys, tag: tags, user: users }).filter(([, all]) => all.length > 0)
    .map(([title, all]) => table(paint, [...HEADINGS, title], hottestRows(all, count).map(cellsOf)));
  if (slowest.length > 0) tables.push(showSlowest(slowestCalls(slowest, count), paint, columns));
  return [head.join("\n") + "\n", ...tables].join("\n").replace(/.+/g, (line) => clip(line, columns));
}

function showSlowest(calls: readonly SlowCall[], paint: Paint, columns: number): string {
  const rows = calls.map(({ durationMs, ageMs, cause, member, command, key, user }) => [
    duration(durationMs),
    duration(ageMs),
    cause,
    clip(member, Math.floor(columns / 4)),
    [command, key, user && `by ${user}`].filter(Boolean).join(" "),
  ]);
  return table(paint, [">     took", ">   ago", "cause", "member", "slow call"], rows);
}

function labelOf({ name, database }: TopRow): string {
  return database === undefined
    ? name
    : `${name} (${database === LOCKS_DATABASE ? "lock" : `db ${database}`})`;
}

/** Cuts the middle out of a name, because keys often differ only at their ends. */
function shorten(name: string, columns: number): string {
  const half = Math.max(4, Math.floor((columns - 1) / 2));
  return name.length <= 2 * half + 1 ? name : `${name.slice(0, half)}…${name.slice(-half)}`;
}

function rate(perS: number): string {
  return perS.toLocaleString("en", { maximumFractionDigits: perS < 10 ? 1 : 0 });
}
