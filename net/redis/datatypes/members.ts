/** What the commands of collections share: replies, random choices, scans, and pops from one of several keys. */

import {
  type Arguments,
  int64Argument,
  parseAtLeast,
  parseCursor,
  parseScanOptions,
  SYNTAX_ERROR,
  word,
} from "./arguments.ts";
import { type DataCommand, reads } from "./command.ts";
import { type Entries, type EntryReader, VIEW_UNITS } from "../../../storage/collections/entries.ts";
import { matches } from "./glob.ts";
import type { KeySpace, KeyState } from "./key_space.ts";
import type { CollectionType } from "../../../storage/collections/key_value.ts";
import { bulk, NULL_ARRAY, Pairs, type RedisReply, ReplyError, type ReplyWriter, Streamed } from "./reply.ts";

/** How one entry of a collection is written to a reply. */
export interface RowFormat {
  /** The number of elements that `write` writes. */
  readonly width: number;
  write(writer: ReplyWriter, bytes: Uint8Array, from: number, to: number): void;
}

export const WHOLE_ENTRY: RowFormat = {
  width: 1,
  write: (writer, bytes, from, to) => writer.part(bytes, from, to),
};

/**
 * Returns a reply with `count` entries. They are copied directly from the stored value, so that even the largest
 * collection can be read within one step's work limit. `type` is the RESP3 type character, or `pairs` for the format of
 * {@link Pairs}.
 */
export function rowsReply(
  type: "*" | "~" | "%" | "pairs",
  entries: Entries,
  { width, write }: RowFormat,
  count: number = entries.length,
  indexOf: (row: number) => number = (row) => row,
): Streamed {
  return new Streamed((writer) => {
    const isNested = type === "pairs" && writer.protocol === 3;
    const writeRow: EntryReader<void> = (bytes, from, to) => write(writer, bytes, from, to);
    writer.begin(type === "pairs" ? "*" : type, isNested ? count : count * width);
    for (let row = 0; row < count; row++) {
      if (isNested) writer.begin("*", width);
      entries.read(indexOf(row), writeRow);
    }
  });
}

/** Returns `count` different indexes below `length`, or all if there are fewer. A negative count allows repeats. */
export function drawIndexes(space: KeySpace, length: number, count: number): number[] {
  if (length === 0) return [];
  const drawn = count < 0 ? -count : Math.min(count, length);
  space.spend(2 * VIEW_UNITS * drawn);
  if (count < 0) return Array.from({ length: drawn }, () => space.random(length));
  // A partial Fisher-Yates shuffle. The array is virtual: the map stores only the positions that were swapped.
  const swapped = new Map<number, number>();
  return Array.from({ length: drawn }, (_, place) => {
    const other = place + space.random(length - place);
    const index = swapped.get(other) ?? other;
    swapped.set(other, swapped.get(place) ?? place);
    return index;
  });
}

/** Reads the count of SRANDMEMBER and similar commands, which may be negative. */
export function parseDrawCount(argument: Uint8Array): number {
  const count = int64Argument(argument);
  if (count > -(2n ** 63n)) return Number(count);
  const range = "-9223372036854775807 and 9223372036854775807";
  throw new ReplyError(`ERR value is out of range, value must between ${range}`);
}

/** Makes HRANDFIELD or ZRANDMEMBER. With `option`, the reply has pairs. `pairAt` returns the pair at an index. */
export function drawingPairs(
  summary: string,
  type: CollectionType,
  option: string,
  pairAt: (key: KeyState, index: number) => readonly [RedisReply, RedisReply],
): DataCommand {
  return reads(-2, summary, (key, [given, ...options]) => {
    const count = given === undefined ? 1 : parseDrawCount(given);
    const isUnknownOption = options.length === 1 && word(options[0]) !== option;
    if (options.length > 1 || isUnknownOption) throw new ReplyError(SYNTAX_ERROR);
    if (options.length > 0 && Math.abs(count) >= 2 ** 62) throw new ReplyError("ERR value is out of range");
    const indexes = drawIndexes(key.space, key.collection(type).entries.length, count);
    key.space.spend(VIEW_UNITS * indexes.length);
    const pairs = indexes.map((at) => pairAt(key, at));
    if (given === undefined) return pairs[0]?.[0] ?? null;
    return options.length > 0 ? new Pairs(pairs) : pairs.map(([name]) => name);
  });
}

/**
 * Makes HSCAN, SSCAN or ZSCAN. `nameOf` returns the part of an entry that the pattern must match.
 *
 * The first call returns all members, as Redis does for small collections. Each call reads the whole value, so pages
 * would make the cost of a scan quadratic.
 */
export function scanning(
  summary: string,
  type: CollectionType,
  format: RowFormat,
  nameOf: EntryReader<Uint8Array>,
): DataCommand {
  return reads(-3, `${summary} The cursor is always 0. Options: MATCH, COUNT.`, (key, [cursor, ...words]) => {
    parseCursor(cursor!);
    const { entries } = key.collection(type);
    const { pattern } = key.exists ? parseScanOptions(words, ["match", "count"]) : {};
    if (pattern === undefined || word(pattern) === "*") return [bulk("0"), rowsReply("*", entries, format)];
    const found: number[] = [];
    for (let index = 0; index < entries.length; index++) {
      key.space.spend(3);
      if (matches(pattern, entries.read(index, nameOf), key.space)) found.push(index);
    }
    return [bulk("0"), rowsReply("*", entries, format, found.length, (row) => found[row]!)];
  });
}

/**
 * Makes LMPOP or ZMPOP. `ends` are the keywords for the two ends of the collection, such as `left` and
 * `right`. `pop` is called with `isFirstEnd` set if the client has named the first of them.
 */
export function poppingFirstKey(
  summary: string,
  type: CollectionType,
  ends: readonly [string, string],
  pop: (key: KeyState, isFirstEnd: boolean, count: number) => RedisReply,
): DataCommand {
  const run = (space: KeySpace, [given, ...words]: Arguments): RedisReply => {
    const keyCount = parseAtLeast(given, 1, "ERR numkeys should be greater than 0");
    const [end, ...options] = words.slice(keyCount);
    if (!ends.includes(word(end))) throw new ReplyError(SYNTAX_ERROR);
    const hasCount = word(options[0]) === "count" && options.length > 1;
    const count = hasCount ? parseAtLeast(options[1], 1, "ERR count should be greater than 0") : 1;
    if (options.length > (hasCount ? 2 : 0)) throw new ReplyError(SYNTAX_ERROR);
    for (const name of words.slice(0, keyCount)) {
      const key = space.key(name);
      if (key.collection(type).entries.length > 0) return [name, pop(key, word(end) === ends[0], count)];
    }
    return NULL_ARRAY;
  };
  return { arity: -4, keyCountAt: 1, isWrite: true, summary, run };
}
