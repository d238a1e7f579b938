/** The order of a sorted set: by score, and then by the bytes of the members. Pure. */

import { compareBytes } from "../../storage/util/bytes.ts";
import { type Arguments, int64Argument, SYNTAX_ERROR, word } from "./resp_command.ts";
import { latin1 } from "./command_reader.ts";
import { ReplyError } from "./reply.ts";

export interface ScoredMember {
  readonly name: Uint8Array;
  readonly score: number;
}

export function compareMembers(a: ScoredMember, b: ScoredMember): number {
  return order(a.score, b.score) || compareBytes(a.name, b.name);
}

/** Compare two scores. Subtracting them would not work, because the difference of two infinite scores is NaN. */
function order(a: number, b: number): number {
  return a < b ? -1 : Number(a > b);
}

export function parseScore(argument: Uint8Array, message = "ERR value is not a valid float"): number {
  const text = latin1(argument);
  if (/^[+-]?inf(inity)?$/i.test(text)) return text.startsWith("-") ? -Infinity : Infinity;
  const score = /^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i.test(text) ? Number(text) : NaN;
  if (!Number.isFinite(score)) throw new ReplyError(message);
  return score;
}

/** The bounds of a range are positions in the set (`rank`), scores, or member names (`lex`). */
export type Unit = "rank" | "score" | "lex";

export interface MemberRange {
  /** Returns the members in the range, in the order that the client wants. `sorted` has all members of the set. */
  readonly select: <T extends ScoredMember>(sorted: readonly T[]) => readonly T[];
  readonly withScores: boolean;
}

/** Says how a command interprets its range. For example, ZREVRANGEBYSCORE selects by score, in reverse order. */
export interface RangeKind {
  readonly unit?: Unit;
  readonly isReverse?: boolean;
  readonly options?: readonly string[];
}

export function parseRange(
  [first, last, ...words]: Arguments,
  { unit = "rank", isReverse = false, options = [] }: RangeKind = {},
): MemberRange {
  let withScores = false;
  let limit: readonly [offset: number, count: number] | null = null;
  for (let at = 0; at < words.length; at++) {
    const option = word(words[at]);
    if (!options.includes(option)) throw new ReplyError(SYNTAX_ERROR);
    if (option === "withscores") withScores = true;
    else if (option === "rev") isReverse = true;
    else if (option === "limit" && at + 2 < words.length) {
      limit = [Number(int64Argument(words[++at])), Number(int64Argument(words[++at]))]; // rounds large numbers
    } else if (option === "byscore") unit = "score";
    else if (option === "bylex") unit = "lex";
    else throw new ReplyError(SYNTAX_ERROR);
  }
  if (limit !== null && unit === "rank") {
    throw new ReplyError(
      `${SYNTAX_ERROR}, LIMIT is only supported in combination with either BYSCORE or BYLEX`,
    );
  }
  if (withScores && unit === "lex") {
    throw new ReplyError(`${SYNTAX_ERROR}, WITHSCORES not supported in combination with BYLEX`);
  }
  const turned = <T>(members: readonly T[]) => isReverse ? members.toReversed() : members;
  if (unit === "rank") {
    const [from, to] = [Number(int64Argument(first)), Number(int64Argument(last))];
    const select = <T extends ScoredMember>(sorted: readonly T[]) => {
      const end = to < 0 ? sorted.length + to : to;
      return turned(sorted).slice(from < 0 ? Math.max(0, sorted.length + from) : from, Math.max(0, end + 1));
    };
    return { select, withScores };
  }
  // For a reverse range, clients send the greater end first.
  const [least, greatest] = isReverse ? [last!, first!] : [first!, last!];
  const [isAfter, isBefore] = [parseBound(unit, least, 1), parseBound(unit, greatest, -1)];
  const [offset, count] = limit ?? [0, -1];
  const end = count < 0 ? Infinity : offset + count;
  const select = <T extends ScoredMember>(sorted: readonly T[]) =>
    offset < 0
      ? []
      : turned(sorted.filter((member) => isAfter(member) && isBefore(member))).slice(offset, end);
  return { select, withScores };
}

/** Parse a lower bound (`side` is 1) or an upper bound (-1). Returns a predicate for the members within the bound. */
function parseBound(
  unit: "score" | "lex",
  argument: Uint8Array,
  side: 1 | -1,
): (member: ScoredMember) => boolean {
  const isOpen = argument[0] === OPEN;
  const rest = argument.subarray(1);
  const isInside = (order: number) => order === 0 ? !isOpen : order * side > 0;
  if (unit === "score") {
    const score = parseScore(isOpen ? rest : argument, "ERR min or max is not a float");
    return (member) => isInside(order(member.score, score));
  }
  if (isOpen || argument[0] === CLOSED) return ({ name }) => isInside(compareBytes(name, rest));
  const end = latin1(argument);
  // A valid end of a range is `-`, `+`, `(name` or `[name`. The error message is the same as in Redis.
  if (end !== "-" && end !== "+") throw new ReplyError("ERR min or max not valid string range item");
  return () => isInside(end === "-" ? 1 : -1);
}

/** The prefixes of a range bound: `(` makes the bound exclusive, and `[` makes it inclusive. */
const OPEN = 40, CLOSED = 91; // "(" and "["
