/** The Redis commands for lists. */

import {
  type Arguments,
  clampRange,
  int64Argument,
  NO_SUCH_KEY,
  NOT_POSITIVE,
  parseAtLeast,
  parseInteger,
  SYNTAX_ERROR,
  word,
  wrongArity,
} from "./arguments.ts";
import { type DataCommand, type DataCommands, deletes, reads, TWO_KEYS, writes } from "./command.ts";
import type { KeySpace, KeyState } from "./key_space.ts";
import { parseDrawCount, poppingFirstKey, rowsReply, WHOLE_ENTRY } from "./members.ts";
import { NULL_ARRAY, type RedisReply, ReplyError } from "./reply.ts";

const listOf = (key: KeyState) => key.collection("list").entries;

function push(key: KeyState, isLeft: boolean, elements: Arguments): number {
  const list = listOf(key);
  list.splice(isLeft ? 0 : list.length, 0, isLeft ? elements.toReversed() : elements);
  return list.length;
}

function pop(key: KeyState, isLeft: boolean, limit: number): Uint8Array[] {
  const list = listOf(key);
  const count = Math.min(limit, list.length);
  const from = isLeft ? 0 : list.length - count;
  const elements = list.slice(from, from + count);
  list.splice(from, count);
  return isLeft ? elements : elements.reverse();
}

function pushing(summary: string, isLeft: boolean, creates: boolean): DataCommand {
  return writes(-3, summary, (key, elements) => creates || key.exists ? push(key, isLeft, elements) : 0);
}

function popping(name: string, summary: string, isLeft: boolean): DataCommand {
  return deletes(-2, summary, (key, [given, ...others]) => {
    if (others.length > 0) throw wrongArity(name);
    if (given === undefined) return pop(key, isLeft, 1)[0] ?? null;
    const count = parseAtLeast(given, 0, NOT_POSITIVE);
    return key.exists ? pop(key, isLeft, count) : NULL_ARRAY;
  });
}

/** Reads an index, which counts from the end if it is negative. Returns null if the list has no such element. */
function parseIndex(key: KeyState, given: Uint8Array): number | null {
  const { length } = listOf(key);
  const number = parseInteger(given);
  const index = number < 0 ? length + number : number;
  return index >= 0 && index < length ? index : null;
}

function parseRange(key: KeyState, [first, last]: Arguments): readonly [from: number, to: number] {
  return clampRange(parseInteger(first), parseInteger(last), listOf(key).length);
}

/** Yields the indexes at which `element` occurs, searching from the head or tail through at most `limit` elements. */
function* findAll(
  key: KeyState,
  element: Uint8Array,
  isFromTail: boolean,
  limit = Infinity,
): Generator<number> {
  const list = listOf(key);
  const isElement = list.equalTo(element);
  for (let step = 0; step < Math.min(limit, list.length); step++) {
    const index = isFromTail ? list.length - 1 - step : step;
    key.space.spend(2);
    if (list.read(index, isElement)) yield index;
  }
}

function remove(key: KeyState, [given, element]: Arguments): RedisReply {
  const count = parseInteger(given);
  const list = listOf(key);
  return list.removeIf(list.equalTo(element!), Math.abs(count) || Infinity, count < 0);
}

function position(key: KeyState, [element, ...words]: Arguments): RedisReply {
  let [rank, limit] = [1, Infinity];
  let count: number | undefined;
  for (let at = 0; at < words.length; at += 2) {
    const [option, given] = [word(words[at]), words[at + 1]];
    if (given === undefined) throw new ReplyError(SYNTAX_ERROR);
    if (option === "count") count = parseAtLeast(given, 0, "ERR COUNT can't be negative") || Infinity;
    else if (option === "maxlen") limit = parseAtLeast(given, 0, "ERR MAXLEN can't be negative") || Infinity;
    else if (option !== "rank") throw new ReplyError(SYNTAX_ERROR);
    else if (int64Argument(given) !== 0n) rank = parseDrawCount(given);
    else {
      throw new ReplyError(
        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to " +
          "start from the end of the list",
      );
    }
  }
  const { length } = listOf(key);
  const found = findAll(key, element!, rank < 0, limit).drop(Math.min(Math.abs(rank) - 1, length))
    .take(Math.min(count ?? 1, length)).toArray();
  return count === undefined ? found[0] ?? null : found;
}

function insert(key: KeyState, [side, pivot, element]: Arguments): RedisReply {
  if (word(side) !== "before" && word(side) !== "after") throw new ReplyError(SYNTAX_ERROR);
  const list = listOf(key);
  const index = list.indexOf(pivot!);
  if (index < 0) return key.exists ? -1 : 0;
  list.splice(word(side) === "before" ? index : index + 1, 0, [element!]);
  return list.length;
}

function parseIsLeft(side: Uint8Array | undefined): boolean {
  if (word(side) !== "left" && word(side) !== "right") throw new ReplyError(SYNTAX_ERROR);
  return word(side) === "left";
}

/**
 * Makes LMOVE or RPOPLPUSH. `parseSides` returns two flags: whether to pop from the left end of the source,
 * and whether to push to the left end of the destination.
 */
function moving(
  arity: number,
  summary: string,
  parseSides: (words: Arguments) => readonly boolean[],
): DataCommand {
  const run = (space: KeySpace, [source, destination, ...words]: Arguments) => {
    const [isFromLeft, isToLeft] = parseSides(words);
    const from = listOf(space.key(source!));
    if (from.length === 0) return null;
    const element = from.at(isFromLeft ? 0 : from.length - 1);
    const to = listOf(space.key(destination!));
    to.splice(isToLeft ? 0 : to.length, 0, [element]);
    from.splice(isFromLeft ? 0 : from.length - 1, 1);
    return element;
  };
  return { arity, keys: TWO_KEYS, isWrite: true, summary, run };
}

export const LIST_COMMANDS: DataCommands = {
  lpush: pushing("Adds elements at the head of a list. Returns its length.", true, true),
  rpush: pushing("Adds elements at the tail of a list. Returns its length.", false, true),
  lpushx: pushing("Like LPUSH, if the list exists.", true, false),
  rpushx: pushing("Like RPUSH, if the list exists.", false, false),
  lpop: popping("lpop", "Removes elements from the head, and returns them.", true),
  rpop: popping("rpop", "Removes elements from the tail, and returns them.", false),
  lmpop: poppingFirstKey(
    "Like LPOP or RPOP, from the first list that exists.",
    "list",
    ["left", "right"],
    pop,
  ),
  llen: reads(2, "Counts the elements.", (key) => listOf(key).length),
  lrange: reads(4, "Returns the elements in a range of indexes.", (key, words) => {
    const [from, to] = parseRange(key, words);
    return rowsReply("*", listOf(key), WHOLE_ENTRY, to - from, (row) => from + row);
  }),
  lindex: reads(3, "Returns the element at an index.", (key, [given]) => {
    const index = key.exists ? parseIndex(key, given!) : null;
    return index === null ? null : listOf(key).at(index);
  }),
  lset: writes(4, "Replaces the element at an index.", (key, [given, element]) => {
    if (!key.exists) throw new ReplyError(NO_SUCH_KEY);
    const index = parseIndex(key, given!);
    if (index === null) throw new ReplyError("ERR index out of range");
    listOf(key).splice(index, 1, [element!]);
    return "OK";
  }),
  ltrim: deletes(4, "Keeps only the elements in a range of indexes.", (key, words) => {
    const [from, to] = parseRange(key, words);
    const list = listOf(key);
    list.splice(to, list.length - to);
    list.splice(0, from);
    return "OK";
  }),
  lrem: deletes(4, "Removes elements with a value. Returns how many it has removed.", remove),
  linsert: writes(5, "Adds an element BEFORE or AFTER another one.", insert),
  lpos: reads(-3, "Returns the indexes of an element. Options: RANK, COUNT, MAXLEN.", position),
  lmove: moving(
    5,
    "Moves an element to another list, or within one.",
    (words) => words.map(parseIsLeft),
  ),
  rpoplpush: moving(3, "Like LMOVE with RIGHT LEFT.", () => [false, true]),
};
