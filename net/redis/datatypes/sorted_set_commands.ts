/** The Redis commands for one sorted set. */

import {
  type Arguments,
  NOT_POSITIVE,
  parseAtLeast,
  parseDouble,
  SYNTAX_ERROR,
  word,
  wrongArity,
} from "./arguments.ts";
import { SCORE_BYTES, type ScoredMember, scoreIn } from "../../../storage/collections/collections.ts";
import { countIf, type DataCommand, type DataCommands, deletes, reads, TWO_KEYS, writes } from "./command.ts";
import type { KeySpace, KeyState } from "./key_space.ts";
import { drawingPairs, poppingFirstKey, type RowFormat, rowsReply, scanning } from "./members.ts";
import { Double, NULL_ARRAY, Pairs, type RedisReply, ReplyError } from "./reply.ts";
import { parseRange, type RangeKind, type RangeUnit } from "./sorted_set_ranges.ts";

const sortedOf = (key: KeyState) => key.collection("zset");
const asPair = ({ member, score }: ScoredMember) => [member, new Double(score)] as const;

const MEMBER: RowFormat = {
  width: 1,
  write: (writer, bytes, from, to) => writer.part(bytes, from + SCORE_BYTES, to),
};

/** With `isBulk`, the score is sent as a bulk string even in RESP3. */
function memberAndScore(isBulk?: true): RowFormat {
  return {
    width: 2,
    write(writer, bytes, from, to) {
      MEMBER.write(writer, bytes, from, to);
      writer.double(new Double(scoreIn(bytes, from)), isBulk);
    },
  };
}

export function membersReply(members: readonly ScoredMember[], withScores: boolean): RedisReply {
  return withScores ? new Pairs(members.map(asPair)) : members.map(({ member }) => member);
}

/** Overwrites a key with a sorted set of these members, which must already be sorted. Returns their number. */
export function storeMembers(key: KeyState, members: readonly ScoredMember[]): number {
  key.overwrite(null);
  sortedOf(key).fill(members);
  return members.length;
}

const ADD_FLAGS = ["nx", "xx", "gt", "lt", "ch", "incr"];

function parseAdd(words: Arguments, flags: Set<string>): readonly ScoredMember[] {
  let first = 0;
  while (ADD_FLAGS.includes(word(words[first]))) flags.add(word(words[first++]));
  const count = (words.length - first) / 2;
  if (count === 0 || !Number.isInteger(count)) throw new ReplyError(SYNTAX_ERROR);
  if (flags.has("nx") && flags.has("xx")) {
    throw new ReplyError("ERR XX and NX options at the same time are not compatible");
  }
  if (countIf(["gt", "lt", "nx"], (flag) => flags.has(flag)) > 1) {
    throw new ReplyError("ERR GT, LT, and/or NX options at the same time are not compatible");
  }
  if (flags.has("incr") && count > 1) {
    throw new ReplyError("ERR INCR option supports a single increment-element pair");
  }
  return Array.from({ length: count }, (_, index) => {
    return { score: parseDouble(words[first + 2 * index]!), member: words[first + 2 * index + 1]! };
  });
}

function add(key: KeyState, words: Arguments, flags = new Set<string>()): RedisReply {
  key.space.spend(16 * words.length);
  return addMembers(key, parseAdd(words, flags), flags);
}

/** Does the work of ZADD. `flags` are its options, in lower case. */
export function addMembers(
  key: KeyState,
  given: readonly ScoredMember[],
  flags: ReadonlySet<string>,
): RedisReply {
  const set = sortedOf(key);
  let counted = 0;
  let last: Double | null = null;
  for (const { member, score: number } of given) {
    const rank = set.rankOf(member);
    if (flags.has(rank < 0 ? "xx" : "nx")) continue;
    const old = rank < 0 ? null : set.at(rank).score;
    const score = flags.has("incr") && old !== null ? old + number : number;
    if (Number.isNaN(score)) throw new ReplyError("ERR resulting score is not a number (NaN)");
    if (old !== null && flags.has("gt") && score <= old) continue;
    if (old !== null && flags.has("lt") && score >= old) continue;
    last = new Double(score);
    if (score === old) continue;
    if (old !== null) set.remove(rank);
    set.insert({ member, score });
    if (old === null || flags.has("ch")) counted++;
  }
  return flags.has("incr") ? last : counted;
}

function scoreReply(key: KeyState, member: Uint8Array): RedisReply {
  const score = sortedOf(key).scoreOf(member);
  return score === null ? null : new Double(score);
}

function ranking(name: string, summary: string, isReverse: boolean): DataCommand {
  return reads(-3, summary, (key, [member, option, ...others]) => {
    if (others.length > 0) throw wrongArity(name);
    if (option !== undefined && word(option) !== "withscore") throw new ReplyError(SYNTAX_ERROR);
    const set = sortedOf(key);
    const rank = set.rankOf(member!);
    if (rank < 0) return option === undefined ? null : NULL_ARRAY;
    const shown = isReverse ? set.entries.length - 1 - rank : rank;
    return option === undefined ? shown : [shown, new Double(set.at(rank).score)];
  });
}

function ranging(summary: string, kind: RangeKind): DataCommand {
  return reads(-4, summary, (key, words) => {
    const { locate, isReverse, withScores } = parseRange(words, kind);
    const set = sortedOf(key);
    const [from, to] = locate(set);
    const rankOf = (row: number) => isReverse ? to - 1 - row : from + row;
    const format = withScores ? memberAndScore() : MEMBER;
    return rowsReply(withScores ? "pairs" : "*", set.entries, format, Math.max(0, to - from), rankOf);
  });
}

function storeRange(space: KeySpace, [destination, source, ...words]: Arguments): RedisReply {
  const { locate } = parseRange(words, { isStore: true });
  const set = sortedOf(space.key(source!));
  return storeMembers(space.key(destination!), set.slice(...locate(set)));
}

/** Makes a command that counts the members in a range, and with `removes` also removes them. */
function countingRange(summary: string, unit: RangeUnit, removes: boolean): DataCommand {
  return (removes ? deletes : reads)(4, summary, (key, words) => {
    const { locate } = parseRange(words, { unit });
    const set = sortedOf(key);
    const [from, to] = locate(set);
    if (removes) set.remove(from, to);
    return to - from;
  });
}

function pop(key: KeyState, isLowest: boolean, limit: number): ScoredMember[] {
  const set = sortedOf(key);
  const count = Math.min(limit, set.entries.length);
  const from = isLowest ? 0 : set.entries.length - count;
  const members = set.slice(from, from + count);
  set.remove(from, from + count);
  return isLowest ? members : members.reverse();
}

function popping(summary: string, isLowest: boolean): DataCommand {
  return deletes(-2, summary, (key, [given, ...others]) => {
    if (others.length > 0) throw new ReplyError(SYNTAX_ERROR);
    if (given === undefined) return pop(key, isLowest, 1).flatMap(asPair);
    return membersReply(pop(key, isLowest, parseAtLeast(given, 0, NOT_POSITIVE)), true);
  });
}

export const SORTED_SET_COMMANDS: DataCommands = {
  zadd: writes(
    -4,
    "Adds members with scores. Returns how many are new. Options: NX, XX, GT, LT, CH, INCR.",
    add,
  ),
  zincrby: writes(
    4,
    "Adds a number to the score of a member.",
    (key, words) => add(key, words, new Set(["incr"])),
  ),
  zrem: deletes(-3, "Removes members. Returns how many of them existed.", (key, members) => {
    const set = sortedOf(key);
    return countIf(members, (member) => {
      const rank = set.rankOf(member);
      if (rank >= 0) set.remove(rank);
      return rank >= 0;
    });
  }),
  zscore: reads(3, "Returns the score of a member.", (key, [member]) => scoreReply(key, member!)),
  zmscore: reads(-3, "Returns the scores of several members.", (key, members) => {
    return members.map((member) => scoreReply(key, member));
  }),
  zcard: reads(2, "Counts the members.", (key) => sortedOf(key).entries.length),
  zrank: ranking(
    "zrank",
    "Returns the position of a member, counting from the lowest score. Option: WITHSCORE.",
    false,
  ),
  zrevrank: ranking("zrevrank", "Like ZRANK, counting from the highest score.", true),
  zrange: ranging("Returns the members in a range. Options: BYSCORE, BYLEX, REV, LIMIT, WITHSCORES.", {}),
  zrevrange: ranging("Like ZRANGE with REV.", { unit: "rank", isReverse: true }),
  zrangebyscore: ranging("Like ZRANGE with BYSCORE.", { unit: "score", isReverse: false }),
  zrevrangebyscore: ranging("Like ZRANGE with BYSCORE and REV.", { unit: "score", isReverse: true }),
  zrangebylex: ranging("Like ZRANGE with BYLEX.", { unit: "lex", isReverse: false }),
  zrevrangebylex: ranging("Like ZRANGE with BYLEX and REV.", { unit: "lex", isReverse: true }),
  zrangestore: {
    arity: -5,
    keys: TWO_KEYS,
    isWrite: true,
    destination: 0,
    summary: "Like ZRANGE, but writes the result to the first key. Returns its size.",
    run: storeRange,
  },
  zcount: countingRange("Counts the members in a range of scores.", "score", false),
  zlexcount: countingRange("Counts the members in a range of names.", "lex", false),
  zremrangebyrank: countingRange("Removes the members in a range of positions.", "rank", true),
  zremrangebyscore: countingRange("Removes the members in a range of scores.", "score", true),
  zremrangebylex: countingRange("Removes the members in a range of names.", "lex", true),
  zpopmin: popping("Removes the members with the lowest scores, and returns them.", true),
  zpopmax: popping("Removes the members with the highest scores, and returns them.", false),
  zmpop: poppingFirstKey(
    "Like ZPOPMIN or ZPOPMAX, from the first set that exists.",
    "zset",
    ["min", "max"],
    (key, isLowest, count) => pop(key, isLowest, count).map(asPair),
  ),
  zscan: scanning(
    "Returns all members with their scores.",
    "zset",
    memberAndScore(true),
    (bytes, from, to) => {
      return bytes.subarray(from + SCORE_BYTES, to);
    },
  ),
  zrandmember: drawingPairs(
    "Returns random members. Options: a number of members, WITHSCORES.",
    "zset",
    "withscores",
    (key, rank) => asPair(sortedOf(key).at(rank)),
  ),
};
