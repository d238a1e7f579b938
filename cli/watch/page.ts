/** Pure functions that format the output of `denamo watch`: a full-screen page, or single lines. */

import { showVerdict } from "../commands/health.ts";
import { clusterInWords, liveness } from "../commands/view_commands.ts";
import {
  brief,
  chart,
  clip,
  counted,
  duration,
  type Paint,
  size,
  table,
  width,
  wrap,
} from "../common/paint.ts";
import { movesInWords } from "../commands/member_commands.ts";
import type { RecentHistory } from "../../actors/admin/recent_news.ts";
import type { Terminal } from "../common/terminal.ts";
import type { ClusterSnapshot } from "./observer.ts";

export interface Page {
  readonly look: ClusterSnapshot;
  readonly history: Pick<RecentHistory, "samples" | "news">;
  /** For how many milliseconds no member has answered. */
  readonly silentMs: number;
  /** How many rows of the table of members are hidden above the visible ones. */
  readonly skipped: number;
}

/** If no member answers for this long, the page says so. */
const SILENT_MS = 2_500;
/** The minimum number of lines that the page gives to the latest events. */
const EVENT_LINES = 3;
/** Each row of statistics has a name, then numbers, then a chart. These are the widths of the first two parts. */
const NAME_COLUMNS = 10, FIGURE_COLUMNS = 46;

/** Render the full-screen page. Returns its lines, and the scroll offset of the table of members. */
export function drawPage(page: Page, { columns, rows }: Pick<Terminal, "columns" | "rows">, paint: Paint) {
  const { look, history: { news }, silentMs, skipped } = page;
  const top = [
    clusterInWords(look, paint),
    ...silentMs < SILENT_MS
      ? verdict(look, columns, Math.max(5, Math.floor(rows / 3)), paint)
      : [paint.red(`● no member answers, for ${duration(silentMs)}; this is the last known state`)],
    "",
    ...figures(page, columns, paint),
    "",
  ];
  // Reserve four lines: one for the table's headings, two empty lines, and the footer with the keyboard help.
  const free = rows - top.length - 4;
  const latest = news.slice(-Math.max(EVENT_LINES, free - look.members.length));
  const room = Math.max(1, free - Math.max(1, latest.length));
  const hidden = Math.max(0, look.members.length - room);
  const first = Math.min(skipped, hidden);
  const lines = [
    ...top,
    ...memberTable(look.members, columns, paint, first, first + room),
    "",
    ...latest.length === 0 ? [paint.dim("no events yet")] : [],
    ...latest.map(({ atMs, text }) => `${paint.dim(formatTime(atMs))}  ${text}`),
  ].slice(0, rows - 1);
  const scrolling = hidden === 0 ? "" : `   ↑ ↓ show the other ${hidden} members`;
  const keys = `asking ${look.asked}   q quits${scrolling}`;
  const empty = new Array<string>(rows - 1 - lines.length).fill("");
  const all = [...lines, ...empty, paint.dim(keys)].map((line) => clip(line, columns));
  return { lines: all, skipped: first };
}

function verdict(look: ClusterSnapshot, columns: number, most: number, paint: Paint): string[] {
  const lines = showVerdict(look, paint, columns).trimEnd().split("\n");
  if (lines.length <= most) return lines;
  const left = lines.slice(most - 1).filter((line) => line.includes("●")).length;
  const more = left === 0 ? "…" : `… and ${counted(left, "more problem")}`;
  return [...lines.slice(0, most - 1), more];
}

function figures({ look, history: { samples } }: Page, columns: number, paint: Paint): string[] {
  const { members, change, movesLeftMs, sample: { reads, writes, failures, p99Ms, hints } } = look;
  const allHints = members.flatMap(({ summary }) => summary?.hints ?? []);
  const hintBytes = allHints.reduce((sum, { bytes }) => sum + bytes, 0);
  const failed = failures === 0 ? "none fail" : paint.red(`${perSecond(failures)} fail`);
  const withChart = (text: string, values: readonly number[]) => {
    const gap = " ".repeat(Math.max(2, FIGURE_COLUMNS - width(text)));
    return text + gap + paint.dim(chart(values, columns - NAME_COLUMNS - width(text + gap)));
  };
  const requests = `${perSecond(reads)} reads/s, ${perSecond(writes)} writes/s, ${failed}`;
  const latency = `p99 ${p99Ms?.toFixed(1)} ms at the slowest node`;
  const latencies = samples.map(({ p99Ms }) => p99Ms ?? 0);
  const kept = `${counted(hints, "write")} kept for others, ${size(hintBytes)}`;
  const rows: [name: string, text: string][] = [
    ["requests", withChart(requests, samples.map(({ reads, writes }) => reads + writes))],
    ["latency", p99Ms === null ? "unknown: too few requests" : withChart(latency, latencies)],
    ["hints", hints === 0 ? "none" : paint.yellow(kept)],
  ];
  if (change !== null) {
    const left = movesLeftMs === null ? "" : `, about ${duration(movesLeftMs)} left`;
    const nameOf = (id: string) => members.find((member) => member.id === id)?.address ?? brief(id);
    const lines = wrap(movesInWords(change, nameOf) + left, columns - NAME_COLUMNS);
    rows.push(...lines.map((line, at) => [at === 0 ? "moves" : "", paint.yellow(line)] as [string, string]));
  }
  return rows.map(([name, text]) => `${paint.dim(name.padEnd(NAME_COLUMNS))}${text}`);
}

/** Formats a rate for display: one decimal place for small rates, otherwise a whole number. */
function perSecond(rate: number): string {
  return rate > 0 && rate < 9.5 ? rate.toFixed(1) : Math.round(rate).toLocaleString("en");
}

const HEADINGS = ",node,>partitions,>reads/s,>writes/s,>p99 ms,>hints,>cpu,>memory,zone".split(",");

/** Formats the rows `from` to `to` (exclusive) of the member table. Members that are not alive come first. */
function memberTable(
  members: ClusterSnapshot["members"],
  columns: number,
  paint: Paint,
  from: number,
  to: number,
) {
  const rank = { down: 0, suspect: 1, alive: 2 };
  const sorted = members.toSorted((a, b) =>
    rank[a.liveness] - rank[b.liveness] || a.address.localeCompare(b.address, "en", { numeric: true })
  );
  const rows = sorted.slice(from, to).map(({ summary, rates, ...member }) => [
    liveness(member.liveness, paint),
    clip(member.address, Math.max(21, Math.floor(columns / 3))),
    String(member.owns),
    rates === null ? "" : perSecond(rates.reads),
    rates === null ? "" : perSecond(rates.writes),
    summary?.p99Ms?.toFixed(1) ?? "",
    summary === null ? "" : String(summary.hints.reduce((sum, { count }) => sum + count, 0)),
    rates === null || rates.cpu === null ? "" : `${Math.round(rates.cpu * 100)} %`,
    summary === null || summary.residentBytes === null ? "" : size(summary.residentBytes),
    member.zone,
  ]);
  // Leave out the last columns if the window is too narrow for them.
  for (let count = HEADINGS.length;; count--) {
    const lines = table(paint, HEADINGS.slice(0, count), rows.map((row) => row.slice(0, count))).trimEnd()
      .split("\n");
    if (count === 2 || Math.max(...lines.map(width)) <= columns) return lines;
  }
}

export function formatStatusLine({ members, severity, sample }: ClusterSnapshot): string {
  const { reads, writes, failures, p99Ms, hints } = sample;
  const alive = members.filter(({ liveness }) => liveness === "alive").length;
  return [
    `${severity}: ${alive} of ${members.length} alive`,
    `${perSecond(reads)} reads/s`,
    `${perSecond(writes)} writes/s`,
    `${perSecond(failures)} failures/s`,
    ...p99Ms === null ? [] : [`p99 ${p99Ms.toFixed(1)} ms`],
    counted(hints, "hint"),
  ].join(", ");
}

/** The local time of day, as `08:01:22`. */
export function formatTime(ms: number): string {
  return new Date(ms).toTimeString().slice(0, 8);
}
