/** A command of the Redis port, and functions that read its arguments. */

import { MOST_LISTED } from "../../actors/messages/listing_protocol.ts";
import { parseInt64 } from "../../actors/dynamo/atomic/decimal.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { latin1 } from "./command_reader.ts";
import { type RedisReply, ReplyError } from "./reply.ts";
import type { Session } from "./session.ts";

/** The arguments of a command, without its name. */
export type Arguments = readonly Uint8Array[];

/**
 * Which arguments are keys: the positions of the first and the last key, and the distance from one key to the next. The
 * name of the command has position 0, and the last argument has position -1.
 */
export type KeyPositions = readonly [first: number, last: number, step: number];

/** One command, or one subcommand. */
export interface RedisCommand {
  /** The number of arguments, including the name of the command. As in Redis, -3 means three or more. */
  readonly arity: number;
  /** Which arguments of the command are keys. Absent if the command has no keys. */
  readonly keys?: KeyPositions;
  /** Returns how much of the connection's limit of `MOST_KEYS` keys the command uses. Default: its number of keys. */
  keyCount?(parameters: Arguments): number;
  /** Whether the command changes keys. */
  readonly isWrite?: boolean;
  /** Whether the command also runs before the client has logged in. */
  readonly isOpen?: boolean;
  /** Whether the command runs as soon as it arrives, even between MULTI and EXEC. */
  readonly isImmediate?: boolean;
  /**
   * Whether the command runs after all earlier commands of its connection have ended, and before all later ones begin.
   * A command must run alone if it uses all keys, or changes the connection's state, for example the logged-in user.
   */
  readonly runsAlone?: boolean;
  readonly summary: string;
  /** The subcommands. If there are some, `run` is called only when the client names no subcommand. */
  readonly subcommands?: Commands;
  /** Run the command. It may return an error reply, throw it, or reject with it. */
  run(client: Session, parameters: Arguments): RedisReply | Promise<RedisReply>;
}

/** The first argument is the only key. */
export const KEY: KeyPositions = [1, 1, 1];
/** All arguments are keys. */
export const ALL_KEYS: KeyPositions = [1, -1, 1];

export type Commands = Readonly<Record<string, RedisCommand>>;

/** Make a command that uses no keys. */
export function keyless(arity: number, summary: string, run: RedisCommand["run"]): RedisCommand {
  return { arity, summary, run };
}

/** Make a command that reads keys. By default, its first argument is its only key. */
export function reads(
  arity: number,
  summary: string,
  run: RedisCommand["run"],
  keys: KeyPositions = KEY,
): RedisCommand {
  return { arity, keys, summary, run };
}

/** Like {@link reads}, for a command that changes keys. */
export function writes(
  arity: number,
  summary: string,
  run: RedisCommand["run"],
  keys: KeyPositions = KEY,
): RedisCommand {
  return { arity, keys, isWrite: true, summary, run };
}

export function container(name: string, summary: string, subcommands: Commands): RedisCommand {
  return { arity: -2, summary, subcommands, run: (_, [given]) => unknownSubcommand(name, given!) };
}

export function unknownSubcommand(command: string, given: Uint8Array): ReplyError {
  const name = latin1(given).slice(0, 128);
  return new ReplyError(`ERR unknown subcommand '${name}'. Try ${command.toUpperCase()} HELP.`);
}

// The texts of these errors are those of Redis, because clients compare them.
export const SYNTAX_ERROR = "ERR syntax error";
export const NOT_AN_INTEGER = "ERR value is not an integer or out of range";

/** Returns an argument in lower case, for comparison with keywords. Returns "" if it is missing or too long. */
export function word(argument: Uint8Array | undefined): string {
  return argument === undefined || argument.length > 32 ? "" : latin1(argument).toLowerCase();
}

/** Returns a glob pattern for keys. Throws if the pattern is too long, because matching could then take minutes. */
export function parsePattern(argument: Uint8Array): Uint8Array {
  if (argument.length <= LIMITS.keyBytes) return argument;
  throw new ReplyError(`ERR the pattern has ${argument.length} bytes, the limit is ${LIMITS.keyBytes}`);
}

export function int64Argument(argument: Uint8Array | undefined, message: string = NOT_AN_INTEGER): bigint {
  const number = argument === undefined || argument.length > 20 ? null : parseInt64(latin1(argument));
  if (number === null) throw new ReplyError(message);
  return number;
}

/** Read an integer. Throws if it is so large that JavaScript would round it. */
export function parseInteger(argument: Uint8Array | undefined, message: string = NOT_AN_INTEGER): number {
  const number = Number(int64Argument(argument, message));
  if (!Number.isSafeInteger(number)) throw new ReplyError(message);
  return number;
}

/** The pattern that matches every key. */
export const EVERY_KEY: Uint8Array = encodeUtf8("*");

/** Read the cursor and the options of SCAN and similar commands. Throws if an option's name is not in `known`. */
export function parseScanOptions([given, ...options]: Arguments, known: readonly string[]) {
  const cursor = parseInteger(given, "ERR invalid cursor");
  if (cursor < 0) throw new ReplyError("ERR invalid cursor");
  let pattern = EVERY_KEY;
  let most = MOST_LISTED; // the default of Redis, 10, would take many more messages between nodes
  let type: string | null = null;
  for (let at = 0; at < options.length; at += 2) {
    const value = options[at + 1];
    const option = word(options[at]);
    if (value === undefined || !known.includes(option)) throw new ReplyError(SYNTAX_ERROR);
    if (option === "match") pattern = parsePattern(value);
    else if (option === "count") most = parseInteger(value);
    else type = word(value);
  }
  if (most < 1) throw new ReplyError(SYNTAX_ERROR);
  return { cursor, pattern, most, type };
}
