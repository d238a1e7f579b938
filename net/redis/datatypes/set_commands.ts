/** The Redis commands for sets. */

import { type Arguments, NOT_POSITIVE, parseAtLeast, SYNTAX_ERROR, word } from "./arguments.ts";
import { RedisSet } from "../../../storage/collections/collections.ts";
import {
  ALL_KEYS,
  countIf,
  type DataCommand,
  type DataCommands,
  deletes,
  reads,
  TWO_KEYS,
  writes,
} from "./command.ts";
import { Entries } from "../../../storage/collections/entries.ts";
import type { KeySpace, KeyState } from "./key_space.ts";
import { drawIndexes, parseDrawCount, rowsReply, scanning, WHOLE_ENTRY } from "./members.ts";
import { type RedisReply, ReplyError } from "./reply.ts";

const setOf = (key: KeyState) => key.collection("set");

/** Combines sets. The members of the result are in the order of their bytes. */
type SetOperation = (first: RedisSet, others: readonly RedisSet[]) => Uint8Array[];

const intersection: SetOperation = (first, others) => {
  const [smallest, ...rest] = [first, ...others].sort((a, b) => a.entries.length - b.entries.length);
  return smallest!.entries.slice().filter((member) => rest.every((set) => set.has(member)));
};

const union: SetOperation = (first, others) => {
  const all = new RedisSet(Entries.empty(first.entries.meter));
  all.entries.splice(0, 0, first.entries.slice());
  for (const { entries } of others) for (const member of entries.slice()) all.add(member);
  return all.entries.slice();
};

const difference: SetOperation = (first, others) =>
  first.entries.slice().filter((member) => !others.some((set) => set.has(member)));

function combine(space: KeySpace, names: Arguments, operation: SetOperation): Uint8Array[] {
  const [first, ...others] = names.map((name) => setOf(space.key(name)));
  return operation(first!, others);
}

function combining(summary: string, operation: SetOperation): DataCommand {
  return {
    arity: -2,
    keys: ALL_KEYS,
    summary,
    run: (space, names) => new Set(combine(space, names, operation)),
  };
}

function storing(name: string, operation: SetOperation): DataCommand {
  const run = (space: KeySpace, [destination, ...names]: Arguments) => {
    const members = combine(space, names, operation);
    const key = space.key(destination!);
    key.overwrite(null);
    setOf(key).entries.splice(0, 0, members);
    return members.length;
  };
  const summary = `Like ${name}, but writes the result to the first key. Returns its size.`;
  return { arity: -3, keys: ALL_KEYS, isWrite: true, destination: 0, summary, run };
}

/** Reads the option LIMIT of SINTERCARD and ZINTERCARD. Infinity is no limit. */
export function parseCardinalityLimit(options: Arguments): number {
  let limit = 0;
  for (let at = 0; at < options.length; at += 2) {
    if (word(options[at]) !== "limit" || at + 1 === options.length) throw new ReplyError(SYNTAX_ERROR);
    limit = parseAtLeast(options[at + 1], 0, "ERR LIMIT can't be negative");
  }
  return limit || Infinity;
}

function countIntersection(space: KeySpace, [given, ...words]: Arguments): RedisReply {
  const count = parseAtLeast(given, 1, "ERR numkeys should be greater than 0");
  if (count > words.length) throw new ReplyError("ERR Number of keys can't be greater than number of args");
  const limit = parseCardinalityLimit(words.slice(count));
  return Math.min(limit, combine(space, words.slice(0, count), intersection).length);
}

function pop(key: KeyState, [given, ...others]: Arguments): RedisReply {
  if (others.length > 0) throw new ReplyError(SYNTAX_ERROR);
  const count = given === undefined ? 1 : parseAtLeast(given, 0, NOT_POSITIVE);
  const set = setOf(key);
  const members = drawIndexes(key.space, set.entries.length, count).map((index) => set.entries.at(index));
  for (const member of members) set.delete(member);
  return given === undefined ? members[0] ?? null : new Set(members);
}

function draw(key: KeyState, [given, ...others]: Arguments): RedisReply {
  if (others.length > 0) throw new ReplyError(SYNTAX_ERROR);
  const count = given === undefined ? 1 : parseDrawCount(given);
  const { entries } = setOf(key);
  const members = drawIndexes(key.space, entries.length, count).map((index) => entries.at(index));
  return given === undefined ? members[0] ?? null : members;
}

function move(space: KeySpace, [source, destination, member]: Arguments): RedisReply {
  if (!space.key(source!).exists) return 0;
  const [from, to] = [setOf(space.key(source!)), setOf(space.key(destination!))];
  if (!from.has(member!)) return 0;
  if (from === to) return 1;
  from.delete(member!);
  to.add(member!);
  // Write the destination even if it already had the member. Otherwise two opposite moves could both remove the member
  // from their sources, and lose it (`net/redis/keys/key_by_key.ts`).
  space.key(destination!).isChanged = true;
  return 1;
}

export const SET_COMMANDS: DataCommands = {
  sadd: writes(-3, "Adds members to a set. Returns how many of them are new.", (key, members) => {
    const set = setOf(key);
    return countIf(members, (member) => set.add(member));
  }),
  srem: deletes(-3, "Removes members. Returns how many of them existed.", (key, members) => {
    const set = setOf(key);
    return countIf(members, (member) => set.delete(member));
  }),
  smembers: reads(2, "Returns all members.", (key) => rowsReply("~", setOf(key).entries, WHOLE_ENTRY)),
  sismember: reads(
    3,
    "Returns whether a set has a member.",
    (key, [member]) => Number(setOf(key).has(member!)),
  ),
  smismember: reads(-3, "Returns which of the members a set has.", (key, members) => {
    return members.map((member) => Number(setOf(key).has(member)));
  }),
  scard: reads(2, "Counts the members.", (key) => setOf(key).entries.length),
  sscan: scanning("Returns all members.", "set", WHOLE_ENTRY, (bytes, from, to) => bytes.subarray(from, to)),
  spop: deletes(-2, "Removes random members, and returns them.", pop),
  srandmember: reads(-2, "Returns random members. Option: a number of members.", draw),
  smove: {
    arity: 4,
    keys: TWO_KEYS,
    isWrite: true,
    summary: "Moves a member to another set.",
    run: move,
  },
  sinter: combining("Returns the members that all sets have.", intersection),
  sunion: combining("Returns the members that at least one set has.", union),
  sdiff: combining("Returns the members that only the first set has.", difference),
  sinterstore: storing("SINTER", intersection),
  sunionstore: storing("SUNION", union),
  sdiffstore: storing("SDIFF", difference),
  sintercard: {
    arity: -3,
    keyCountAt: 1,
    summary: "Counts the members that all sets have. Option: LIMIT.",
    run: countIntersection,
  },
};
