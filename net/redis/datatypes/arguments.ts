/** Reads the arguments of Redis commands. The texts of the errors are those of Redis, because clients compare them. */

import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { parseInt64 } from "../../../storage/util/decimal.ts";
import { ReplyError, Unsupported } from "./reply.ts";

/** The arguments of a command, without its name. */
export type Arguments = readonly Uint8Array[];

export const SYNTAX_ERROR = "ERR syntax error";
export const NOT_AN_INTEGER = "ERR value is not an integer or out of range";
export const NOT_A_FLOAT = "ERR value is not a valid float";
export const NOT_POSITIVE = "ERR value is out of range, must be positive";
export const NO_SUCH_KEY = "ERR no such key";

export function wrongArity(command: string): ReplyError {
  return new ReplyError(`ERR wrong number of arguments for '${command}' command`);
}

/** Returns an argument in lower case, for comparison with keywords. Returns "" if it is missing or too long. */
export function word(argument: Uint8Array | undefined): string {
  return argument === undefined || argument.length > 32 ? "" : decodeLatin1(argument).toLowerCase();
}

/** Returns a glob pattern. Throws if the pattern is too long, because matching could then take minutes. */
export function parsePattern(argument: Uint8Array): Uint8Array {
  if (argument.length <= LIMITS.keyBytes) return argument;
  throw new Unsupported(`ERR the pattern has ${argument.length} bytes, the limit is ${LIMITS.keyBytes}`);
}

export function int64Argument(argument: Uint8Array | undefined, message: string = NOT_AN_INTEGER): bigint {
  const number = argument === undefined || argument.length > 20 ? null : parseInt64(decodeLatin1(argument));
  if (number === null) throw new ReplyError(message);
  return number;
}

/** Reads an index or a count of 64 bits. Numbers above 2^53 are rounded, but no collection is that large. */
export function parseInteger(argument: Uint8Array | undefined, message: string = NOT_AN_INTEGER): number {
  return Number(int64Argument(argument, message));
}

/** Parses an integer that must be at least `min`. Throws the error `message` for anything else. */
export function parseAtLeast(argument: Uint8Array | undefined, min: number, message: string): number {
  const number = parseInteger(argument, message);
  if (number < min) throw new ReplyError(message);
  return number;
}

/** Reads a double, which may be `inf` or `-inf`, but not NaN. */
export function parseDouble(argument: Uint8Array, message: string = NOT_A_FLOAT): number {
  const text = argument.length > LIMITS.keyBytes ? "" : decodeLatin1(argument);
  if (/^[+-]?inf(inity)?$/i.test(text)) return text.startsWith("-") ? -Infinity : Infinity;
  const number = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i.test(text) ? Number(text) : NaN;
  const isTooSmall = number === 0 && /^[^e]*[1-9]/i.test(text);
  if (!Number.isFinite(number) || isTooSmall) throw new ReplyError(message);
  return number;
}

/**
 * Converts an inclusive range of indexes to start and end offsets, clamped to `length` elements. Negative indexes count
 * from the end.
 */
export function clampRange(first: number, last: number, length: number): readonly [from: number, to: number] {
  const from = Math.min(length, first < 0 ? Math.max(0, length + first) : first);
  return [from, Math.max(from, Math.min(length, (last < 0 ? length + last : last) + 1))];
}

/** The options of SCAN and similar commands. Each is absent if the client has not given it. */
export interface CursorOptions {
  readonly pattern?: Uint8Array;
  readonly count?: number;
  readonly type?: string;
}

export function parseCursor(argument: Uint8Array): number {
  const text = word(argument);
  if (!/^\d{1,20}$/.test(text) || BigInt(text) >= 2n ** 64n) throw new ReplyError("ERR invalid cursor");
  return Number(text);
}

/** Reads the options of SCAN and similar commands. Throws if an option's name is not in `known`. */
export function parseScanOptions(words: Arguments, known: readonly string[]): CursorOptions {
  let options: CursorOptions = {};
  for (let at = 0; at < words.length; at += 2) {
    const [option, value] = [word(words[at]), words[at + 1]];
    if (value === undefined || !known.includes(option)) throw new ReplyError(SYNTAX_ERROR);
    if (option === "match") options = { ...options, pattern: parsePattern(value) };
    else if (option === "type") options = { ...options, type: word(value) };
    else options = { ...options, count: parseInteger(value) };
    if (options.count !== undefined && options.count < 1) throw new ReplyError(SYNTAX_ERROR);
  }
  return options;
}

/** Reads the number of a database. @throws {ReplyError} if there is no such database */
export function parseDatabase(argument: Uint8Array): number {
  const database = parseInteger(argument);
  if (database < 0 || database >= LIMITS.databases) throw new ReplyError("ERR DB index is out of range");
  return database;
}
