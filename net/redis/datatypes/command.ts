/** A Redis command as a pure function of the keys that it names. */

import { type Arguments, word } from "./arguments.ts";
import type { KeySpace, KeyState } from "./key_space.ts";
import type { RedisReply } from "./reply.ts";

/**
 * Which arguments are keys: the positions of the first and the last key, and the distance from one key to the next. The
 * name of the command has position 0, and the last argument has position -1.
 */
export type KeyPositions = readonly [first: number, last: number, step: number];

/** The first argument is the only key. */
export const KEY: KeyPositions = [1, 1, 1];
export const TWO_KEYS: KeyPositions = [1, 2, 1];
/** All arguments are keys. */
export const ALL_KEYS: KeyPositions = [1, -1, 1];

/** A command's metadata, as reported by the Redis command COMMAND. */
export interface CommandSignature {
  /** The number of arguments, including the name of the command. As in Redis, -3 means three or more. */
  readonly arity: number;
  /** The keys that have fixed positions. Absent if the command has none. */
  readonly keys?: KeyPositions;
  /** The position of an argument that says how many keys follow it, as in `EVAL script 1 key`. */
  readonly keyCountAt?: number;
  /** Finds a key that an option names, as in `SORT key STORE destination`. It counts as the first key. */
  readonly findDestination?: (words: Arguments) => Uint8Array | undefined;
  /** Whether the command may change keys. */
  readonly isWrite?: boolean;
  /** If the command writes only one of its keys and merely reads the others, as SUNIONSTORE does: that key's index. */
  readonly destination?: number;
  /** Whether the command runs a script, which may also use keys that the command does not name. */
  readonly isScript?: boolean;
  /** Whether this call names a second database, as MOVE does. */
  readonly namesDatabase?: (words: Arguments) => boolean;
  readonly summary: string;
}

export interface DataCommand extends CommandSignature {
  /**
   * Whether the command might do nothing but delete its key, so that a full disk is no reason to refuse it early.
   */
  readonly mayDelete?: boolean;
  /**
   * Whether this call is a blind write, which overwrites its keys without reading them. `words` starts with the command
   * name, and has not been validated yet.
   */
  readonly isBlind?: (words: Arguments) => boolean;
  /** Returns the reply. If it throws a `ReplyError`, it must not have changed a key. */
  run(space: KeySpace, parameters: Arguments): RedisReply;
}

export type DataCommands = Readonly<Record<string, DataCommand>>;

/** Runs a command whose first argument is its only key. `parameters` are the arguments after the key. */
export type KeyFunction = (key: KeyState, parameters: Arguments) => RedisReply;

/** Makes a command that reads one key. */
export function reads(arity: number, summary: string, run: KeyFunction): DataCommand {
  return { arity, keys: KEY, summary, run: (space, words) => run(space.key(words[0]!), words.slice(1)) };
}

/** Makes a command that may change one key. */
export function writes(arity: number, summary: string, run: KeyFunction): DataCommand {
  return { ...reads(arity, summary, run), isWrite: true };
}

/** Like {@link writes}, for a command that may delete its key. */
export function deletes(arity: number, summary: string, run: KeyFunction): DataCommand {
  return { ...writes(arity, summary, run), mayDelete: true };
}

export function fitsArity({ arity }: CommandSignature, words: Arguments): boolean {
  return arity < 0 ? words.length >= -arity : words.length === arity;
}

/** Returns the arguments that are keys. `words` begins with the name of the command, and must fit its arity. */
export function keysOf(
  { keys, keyCountAt, findDestination, isScript }: CommandSignature,
  words: Arguments,
): Uint8Array[] {
  const destination = findDestination?.(words);
  const found = destination === undefined ? [] : [destination];
  if (keys !== undefined) {
    const [first, last, step] = keys;
    const end = last < 0 ? words.length + last : Math.min(last, words.length - 1);
    for (let at = first; at <= end; at += step) found.push(words[at]!);
  }
  if (keyCountAt === undefined) return found;
  // An invalid key count yields no keys here. The command reports the error when it runs.
  const count = /^\d+$/.test(word(words[keyCountAt])) ? Number(word(words[keyCountAt])) : 0;
  const from = keyCountAt + 1;
  if (from + count > words.length) return found;
  // Libraries pass the empty key to a script in place of one that it does not need.
  return found.concat(words.slice(from, from + count).filter(({ length }) => length > 0 || !isScript));
}

/** Returns how a command uses the key with this index among its keys. */
export function roleOf({ isWrite, destination }: CommandSignature, index: number): "read" | "write" {
  return isWrite && (destination ?? index) === index ? "write" : "read";
}

/** Counts the elements for which `isCounted` returns true. */
export function countIf<T>(elements: readonly T[], isCounted: (element: T) => boolean): number {
  let count = 0;
  for (const element of elements) if (isCounted(element)) count++;
  return count;
}
