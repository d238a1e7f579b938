/** Makes a {@link Log} from a function that writes one line. */

import type { Log, LogFields } from "./environment.ts";

export type Level = "debug" | "info" | "warn" | "error";

/** Create a log that passes each line to `write`. Every line also has the fields in `base`. */
export function createLog(
  write: (level: Level, message: string, fields: LogFields) => void,
  base: LogFields = {},
): Log {
  const at = (level: Level) => (message: string, fields?: LogFields) =>
    write(level, message, { ...base, ...fields });
  return {
    debug: at("debug"),
    info: at("info"),
    warn: at("warn"),
    error: at("error"),
    with: (fields) => createLog(write, { ...base, ...fields }),
  };
}

/** A replacer for `JSON.stringify`. It converts errors to their message, bytes to hex, and bigints to text. */
export function showable(_key: string, value: unknown): unknown {
  if (value instanceof Error) return value.message;
  if (value instanceof Uint8Array) return value.toHex();
  return typeof value === "bigint" ? value.toString() : value;
}
