/**
 * Prints a timeline as text: one line for each event, in aligned columns.
 *
 * The mark `!!` stands for a fault, and `!` for a message that did not arrive normally. `XX` stands for a violation
 * and for the calls that it names.
 */

import type { Group, MessageSent, TimelineEvent } from "./timeline_events.ts";

/** Which part of a timeline to print. */
export interface PrintOptions {
  /** Omit events before this time, in milliseconds on the simulation's clock. Default: print from the start. */
  readonly fromMs?: number;
  /** Omit events after this time. Default: print to the end. */
  readonly toMs?: number;
  /** Print only the messages and calls for this key, plus all faults and warnings. Default: all keys. */
  readonly key?: string;
  /** Also print gossip, pings, the beginnings and ends of connections, and debug lines. Default: false. */
  readonly all?: boolean;
}

/** One printed line. */
interface Line {
  readonly atMs: number;
  readonly mark: "" | "!" | "!!" | "XX";
  readonly who: string;
  readonly text: string;
}

const NOISE: ReadonlySet<Group> = new Set(["gossip", "connection"]);
/** The greatest width of the column with machine names. */
const WIDEST = 24;

/** Formats a timeline as text. A last line counts the routine events that were omitted, if any. */
export function printTimeline(events: readonly TimelineEvent[], options: PrintOptions = {}): string {
  const { fromMs = -Infinity, toMs = Infinity, key, all = false } = options;
  const concerning = events.filter((event) => key === undefined || isAbout(event, key));
  const within = ({ atMs }: { readonly atMs: number }) => atMs >= fromMs && atMs <= toMs;
  const shown = concerning.filter((event) => all || !isNoise(event));
  const lines = shown.flatMap(linesOf).filter(within).sort((a, b) => a.atMs - b.atMs);
  const width = Math.min(WIDEST, lines.reduce((max, { who }) => Math.max(max, who.length), 0));
  const text = lines.map(({ atMs, mark, who, text }) =>
    `${atMs.toFixed(3).padStart(10)} ${mark.padStart(2)} ${who.padEnd(width)}  ${text}`
  );
  const left = concerning.filter((event) => !all && isNoise(event) && within(event));
  return [...text, ...(left.length > 0 ? [leftOut(left)] : []), ""].join("\n");
}

function isAbout(event: TimelineEvent, key: string): boolean {
  switch (event.type) {
    case "message":
    case "call":
      return event.key === key;
    case "violation":
      return event.key === key || event.key === null;
    case "fault":
      return true;
    case "log":
      return event.level === "warn" || event.level === "error";
  }
}

function isNoise(event: TimelineEvent): boolean {
  return event.type === "message" ? NOISE.has(event.group) : event.type === "log" && event.level === "debug";
}

/** Returns a line that counts the omitted events by type, the most frequent first. */
function leftOut(events: readonly TimelineEvent[]): string {
  const nameOf = (event: TimelineEvent) =>
    event.type !== "message"
      ? "debug"
      : event.group === "gossip" && event.text !== ""
      ? "gossip"
      : event.message;
  const counts = [...Map.groupBy(events, nameOf)].map(([name, some]) => [name, some.length] as const);
  const parts = counts.sort(([, a], [, b]) => b - a).map(([name, count]) => `${count} ${name}`);
  return `left out: ${parts.join(", ")}`;
}

function linesOf(event: TimelineEvent): Line[] {
  const { atMs } = event;
  switch (event.type) {
    case "message": {
      const isWell = event.fate === "arrived" && !event.held;
      return [{
        atMs,
        mark: isWell ? "" : "!",
        who: `${event.from} > ${event.to}`,
        text: describeMessage(event),
      }];
    }
    case "call": {
      const { id, who, text, result, endMs } = event;
      const mark = event.isViolated ? "XX" : "";
      const begins = { atMs, mark, who, text: `#${id} ${text}` } as const;
      if (endMs === null) return [begins];
      const [what] = text.split(", ");
      const ends = `#${id} ${what} -> ${result} (${ms(endMs - atMs)})`;
      return [begins, { atMs: endMs, mark, who, text: ends }];
    }
    case "fault":
      return [{
        atMs,
        mark: "!!",
        who: event.who.length === 1 ? event.who[0]! : "",
        text: event.text,
      }];
    case "log":
      return [{ atMs, mark: "", who: event.who, text: `${event.level}: ${event.text}` }];
    case "violation":
      return [{ atMs, mark: "XX", who: "", text: `${event.checker}: ${event.text}` }];
  }
}

function ms(duration: number): string {
  return `${duration.toFixed(duration < 10 ? 1 : 0)} ms`;
}

/** Describe a message, for example `write key3 (214 bytes, 0.4 ms)`. */
function describeMessage(event: MessageSent): string {
  const { message, key, text, sizeBytes, atMs, endMs, fate, held } = event;
  const size = sizeBytes === 0 ? [] : [`${sizeBytes} bytes`];
  const took = endMs === null ? [] : [ms(endMs - atMs)];
  if (message === "bytes") return `(${[...size, ...took, ...describeFate(event)].join(", ")})`;
  const what = [message, key ?? "", text].filter((part) => part !== "").join(" ");
  const how = fate === "lost" ? size : [...size, ...took];
  return `${what} (${[...how, ...describeFate({ fate, held })].join(", ")})`;
}

function describeFate({ fate, held }: Pick<MessageSent, "fate" | "held">): string[] {
  const words = {
    arrived: [],
    "under way": ["never arrived"],
    lost: ["LOST"],
    stray: ["out of order"],
    again: ["again"],
  };
  return [...words[fate], ...(held ? ["held by a partition"] : [])];
}
