/**
 * Writes the log to LogTape if the application handles it there, and otherwise to standard error.
 *
 * A process may run several nodes, each with a log level of its own. So a {@link realLog} drops the lines below the
 * level of its node, and gives all other lines to the logger `["denamo", node]`.
 *
 * LogTape's configuration belongs to the application, and this module never changes it. Nor does it ask `getConfig`:
 * all copies of LogTape in a process share one tree of loggers, but each copy knows only its own configuration. The
 * copy that is loaded first provides the loggers for all, so an outdated version here would break the application's.
 */

import { getLogger, type Logger, type LogRecord, type Sink } from "@logtape/logtape";
import { createLog, showable } from "../create_log.ts";
import type { Log } from "../environment.ts";
import { standardError } from "./output.ts";
import { isPrintable, printable } from "../../util/printable.ts";

/** The lowest level of the lines that a node writes. */
export type LogLevel = "debug" | "info" | "warn" | "error" | "silent";

/** The format of a line: `text` for people, `json` for programs. */
export type LogFormat = "text" | "json";

const RANK: Readonly<Record<LogLevel, number>> = { debug: 0, info: 1, warn: 2, error: 3, silent: 4 };

/** Takes the lines of all nodes that the application does not handle, once {@link logToStderr} has been called. */
let stderrSink: Sink | null = null;

/**
 * Create the log of one node. It drops lines below `level`, but keeps security events (lines with an `audit`
 * field) unless `level` is `silent`. Unless the application handles the log, lines from `stderrLevel` up go to standard
 * error, or all lines after {@link logToStderr}.
 *
 * @throws {Error} if LogTape 1 provides the loggers. Otherwise the node would fail later, at its first log line.
 */
export function realLog(node: string, level: LogLevel, stderrLevel: LogLevel = "silent"): Log {
  if (!("isEnabledFor" in getLogger())) {
    throw new Error(
      "denamo needs LogTape 2 or later, but the application has loaded version 1: upgrade LogTape",
    );
  }
  return createLog((lineLevel, message, fields) => {
    const isAudit = fields["audit"] !== undefined && level !== "silent";
    if (RANK[lineLevel] < RANK[level] && !isAudit) return;
    const record: LogRecord = {
      category: ["denamo", node],
      level: lineLevel === "warn" ? "warning" : lineLevel,
      message: [message],
      rawMessage: message,
      timestamp: Date.now(),
      properties: fields,
    };
    const logger = getLogger(record.category);
    logger.emit(record); // info() would treat braces in the message as placeholders
    if (isHandled(logger)) return;
    if (stderrSink !== null) stderrSink(record);
    else if (RANK[lineLevel] >= RANK[stderrLevel]) standardError.write(textLine(record));
  });
}

/**
 * Whether the application has given this logger or one of its ancestors a sink, or has turned it off. Its levels and
 * filters then decide about each line. `isEnabledFor` takes `withCategoryPrefix` and `withConfig` into account.
 */
function isHandled(logger: (Logger & { readonly lowestLevel?: string | null }) | null): boolean {
  if (logger === null) return false;
  return logger.isEnabledFor("fatal") || logger.lowestLevel === null || isHandled(logger.parent);
}

/** Encode a value as JSON with all control characters escaped, so that a log line cannot control the terminal. */
function encodeJson(value: unknown): string | undefined {
  const json: string | undefined = JSON.stringify(value, showable);
  return json && printable(json);
}

/** Convert a field to text for a log line. A simple word stays as it is. Other values become JSON. */
function word(value: unknown): string {
  const shown = showable("", value);
  if (typeof shown === "string" && /^[^\s"\\]+$/.test(shown) && isPrintable(shown)) return shown;
  try {
    return encodeJson(shown) ?? String(shown);
  } catch {
    return "(circular)"; // logging must not throw
  }
}

/** Format a line for people: `2026-01-31T12:00:00.000Z WARN  n1 peer suspected peer=n2 silentMs=1200` */
function textLine(record: LogRecord): string {
  const level = (record.level === "warning" ? "warn" : record.level).toUpperCase().padEnd(5);
  const time = new Date(record.timestamp).toISOString();
  const message = printable(record.message.join("").replace(/\p{Cc}+/gu, " "));
  let line = `${time} ${level} ${record.category.slice(1).join("/")} ${message}`;
  for (const [name, value] of Object.entries(record.properties)) line += ` ${name}=${word(value)}`;
  return line + "\n";
}

/**
 * Format a line for programs:
 * `{"time":"2026-01-31T12:00:00.000Z","level":"warn","node":"n1","message":"peer suspected","peer":"n2"}`
 */
function jsonLine(record: LogRecord): string {
  const fixed = {
    time: new Date(record.timestamp).toISOString(),
    level: record.level === "warning" ? "warn" : record.level,
    node: record.category.slice(1).join("/"),
    message: record.message.join(""),
  };
  // Rename a field that collides with a built-in field of the log line: `message` becomes `messageField`.
  const fields = Object.entries(record.properties)
    .map(([name, value]) => [Object.hasOwn(fixed, name) ? `${name}Field` : name, value]);
  try {
    return `${encodeJson({ ...fixed, ...Object.fromEntries(fields) })}\n`;
  } catch {
    return JSON.stringify({ ...fixed, fields: "(circular)" }) + "\n";
  }
}

/** Create a log line that says how many lines before `record` were dropped. */
function droppedLines(record: LogRecord, count: number): LogRecord {
  const message = "log lines were dropped, because the log was not being read";
  return { ...record, level: "warning", message: [message], rawMessage: message, properties: { count } };
}

/**
 * Write the log of all nodes in this process to standard error, unless the application handles it. If `write`
 * returns false, the line is dropped, and a later line says how many were dropped.
 */
export function logToStderr(
  format: LogFormat,
  write: (line: string) => boolean = (line) => standardError.write(line),
): void {
  const show = format === "json" ? jsonLine : textLine;
  let dropped = 0;
  stderrSink = (record: LogRecord): void => {
    if (dropped > 0 && write(show(droppedLines(record, dropped)))) dropped = 0;
    if (dropped > 0 || !write(show(record))) dropped++;
  };
}
