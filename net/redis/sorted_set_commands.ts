/** Redis commands for sorted sets. To answer a range query, a command reads and sorts all members of the set. */

import { encodeUtf8, equalBytes } from "../../storage/util/bytes.ts";
import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import type { Collection, CollectionItem, Condition } from "./collection.ts";
import {
  choosing,
  type CollectionCommand,
  commandsFor,
  counting,
  deleting,
  each,
  pairs,
  parseCount,
  reading,
  readingSome,
  scanning,
  taken,
  writing,
} from "./collection_commands.ts";
import { type Arguments, type Commands, SYNTAX_ERROR, word } from "./resp_command.ts";
import { latin1 } from "./command_reader.ts";
import { gather } from "./gather.ts";
import { bulk, Double, type RedisReply, ReplyError } from "./reply.ts";
import type { Session } from "./session.ts";
import {
  compareMembers,
  parseRange,
  parseScore,
  type RangeKind,
  type ScoredMember,
  type Unit,
} from "./sorted_set.ts";

const scoreOf = (value: Uint8Array) => Number(latin1(value));
const doubleOf = ({ value }: { readonly value: Uint8Array }) => new Double(scoreOf(value));

type ScoredItem = CollectionItem & ScoredMember;

async function sorted(set: Collection): Promise<ScoredItem[]> {
  const members = (await set.all()).map((item) => ({ ...item, score: scoreOf(item.value) }));
  return members.sort(compareMembers);
}

const scoreIfAny = (member: SiblingValue | null) => member && doubleOf(member);

const ADD_OPTIONS = ["nx", "xx", "gt", "lt", "ch", "incr"];

async function add(set: Collection, parameters: Arguments): Promise<RedisReply> {
  const end = parameters.findIndex((argument) => !ADD_OPTIONS.includes(word(argument)));
  const options = new Set(parameters.slice(0, end).map(word));
  const words = parameters.slice(end);
  if (end < 0 || words.length % 2 > 0) throw new ReplyError(SYNTAX_ERROR);
  const [nx, xx, gt, lt, ch, incr] = ADD_OPTIONS.map((option) => options.has(option));
  if (nx && xx) throw new ReplyError("ERR XX and NX options at the same time are not compatible");
  if (gt && lt || nx && (gt || lt)) {
    throw new ReplyError("ERR GT, LT, and/or NX options at the same time are not compatible");
  }
  const members = Array.from({ length: words.length / 2 }, (_, i) => (
    { name: words[2 * i + 1]!, score: parseScore(words[2 * i]!) }
  ));
  if (incr) {
    if (members.length > 1) throw new ReplyError("ERR INCR option supports a single increment-element pair");
    const [{ name, score }] = members as [ScoredMember];
    const isNew = await set.get(name) === null;
    const isRefused = isNew ? xx : nx || gt && score <= 0 || lt && score >= 0;
    return isRefused ? null : doubleOf({ value: await set.add(name, latin1(words[0]!)) });
  }
  const when: Condition = nx ? "absent" : gt ? "greater" : lt ? "less" : xx ? "present" : "always";
  const changes = await each(members, ({ name }) => name, async ({ name, score }) => {
    if (xx && await set.get(name) === null) return false;
    const { old, isWritten } = await set.set(name, encodeUtf8(String(score)), when);
    return old === null ? isWritten : Boolean(ch) && isWritten && scoreOf(old) !== score;
  });
  if (xx && !changes.includes(true)) await set.checkType();
  return changes.filter(Boolean).length;
}

const withScores = (client: Session, members: readonly ScoredMember[]): RedisReply =>
  pairs(client, members.map(({ name, score }) => [name, new Double(score)]));

/** Make a command such as ZRANGE, which selects a range of a sorted set. `use` turns the members into the reply. */
function ranging(
  summary: string,
  kind: RangeKind,
  use: (members: readonly ScoredItem[], set: Collection) => RedisReply | Promise<RedisReply>,
): CollectionCommand {
  return {
    arity: kind.options === undefined ? 4 : -4,
    readsAll: true,
    summary,
    async run(set, parameters, client) {
      const range = parseRange(parameters, kind);
      const members = range.select(await sorted(set));
      return range.withScores ? withScores(client, members) : await use(members, set);
    },
  };
}

const names = (members: readonly ScoredMember[]): RedisReply => members.map(({ name }) => name);
const count = (members: readonly ScoredMember[]): RedisReply => members.length;

function removing(summary: string, unit: Unit): CollectionCommand {
  const remove = async (members: readonly ScoredItem[], set: Collection) =>
    (await gather(members, (member) => set.remove(member))).length;
  return { ...ranging(summary, { unit }, remove), isWrite: true };
}

function ranking(summary: string, isReverse: boolean): CollectionCommand {
  return {
    arity: -3,
    readsAll: true,
    summary,
    async run(set, [name, ...options]) {
      if (options.length > 1 || options.length === 1 && word(options[0]) !== "withscore") {
        throw new ReplyError(SYNTAX_ERROR);
      }
      const members = await sorted(set);
      const place = members.findIndex((member) => equalBytes(member.name, name!));
      if (place < 0) return null;
      const rank = isReverse ? members.length - 1 - place : place;
      return options.length === 0 ? rank : [rank, new Double(members[place]!.score)];
    },
  };
}

/** Make a command that removes the first members, or with `isReverse` the last ones, and returns them. */
function popping(summary: string, isReverse: boolean): CollectionCommand {
  return {
    arity: -2,
    isWrite: true,
    readsAll: true,
    summary,
    async run(set, parameters, client) {
      const most = parseCount(parameters);
      const members = await sorted(set);
      const found = await taken(set, isReverse ? members.toReversed() : members, most ?? 1);
      if (most !== null) return withScores(client, found);
      return found.flatMap(({ name, score }) => [name, new Double(score)]);
    },
  };
}

export const SORTED_SETS: Commands = commandsFor("zset", {
  zadd: writing(
    -4,
    "Adds members with scores. Returns how many are new. Options: NX, XX, GT, LT, CH, INCR.",
    add,
  ),
  zincrby: writing(
    4,
    "Adds a number to the score of a member. No increment is lost.",
    async (set, [amount, name]) => doubleOf({ value: await set.add(name!, latin1(amount!)) }),
  ),
  zrem: deleting("Removes members. Returns how many of them existed."),
  zscore: reading("Returns the score of a member.", scoreIfAny),
  zmscore: readingSome("Returns the scores of several members.", scoreIfAny),
  zcard: counting("Counts the members. It reads them all, so it takes time."),
  zrange: ranging(
    "Returns the members in a range. Options: BYSCORE, BYLEX, REV, LIMIT, WITHSCORES.",
    { options: ["byscore", "bylex", "rev", "limit", "withscores"] },
    names,
  ),
  zrevrange: ranging("Like ZRANGE with REV.", { isReverse: true, options: ["withscores"] }, names),
  zrangebyscore: ranging(
    "Like ZRANGE with BYSCORE.",
    { unit: "score", options: ["limit", "withscores"] },
    names,
  ),
  zrevrangebyscore: ranging(
    "Like ZRANGE with BYSCORE and REV.",
    { unit: "score", isReverse: true, options: ["limit", "withscores"] },
    names,
  ),
  zrangebylex: ranging("Like ZRANGE with BYLEX.", { unit: "lex", options: ["limit"] }, names),
  zrevrangebylex: ranging(
    "Like ZRANGE with BYLEX and REV.",
    { unit: "lex", isReverse: true, options: ["limit"] },
    names,
  ),
  zcount: ranging("Counts the members between two scores.", { unit: "score" }, count),
  zlexcount: ranging("Counts the members between two names.", { unit: "lex" }, count),
  zremrangebyrank: removing("Removes the members between two ranks.", "rank"),
  zremrangebyscore: removing("Removes the members between two scores.", "score"),
  zremrangebylex: removing("Removes the members between two names.", "lex"),
  zrank: ranking("Returns the position of a member. Option: WITHSCORE.", false),
  zrevrank: ranking("Like ZRANK, from the end.", true),
  zpopmin: popping("Removes the members with the lowest scores, and returns them. See SPOP.", false),
  zpopmax: popping("Like ZPOPMIN, with the highest scores.", true),
  zrandmember: choosing(
    "Returns random members. Options: a number of members, WITHSCORES.",
    "withscores",
    doubleOf,
  ),
  zscan: scanning(
    "Returns some members with their scores, and a cursor for the next call. Options: MATCH, COUNT.",
    (item) => [item.name, bulk(String(doubleOf(item)))],
  ),
});
