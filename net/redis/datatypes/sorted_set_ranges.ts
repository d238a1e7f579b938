/** The ranges of a sorted set: by rank, by score, or by the bytes of the members. */

import { compareBytes } from "../../../storage/util/bytes.ts";
import { type Arguments, clampRange, parseDouble, parseInteger, SYNTAX_ERROR, word } from "./arguments.ts";
import type { RedisSortedSet, ScoredMember } from "../../../storage/collections/collections.ts";
import { ReplyError } from "./reply.ts";

/** The bounds of a range are positions in the set (`rank`), scores, or member names (`lex`). */
export type RangeUnit = "rank" | "score" | "lex";

export interface MemberRange {
  /** Returns the rank of the first member in the range, and the rank after the last one. */
  readonly locate: (set: RedisSortedSet) => readonly [from: number, to: number];
  readonly isReverse: boolean;
  readonly withScores: boolean;
}

/** The range options that a command implies. ZRANGE implies none, and accepts BYSCORE, BYLEX and REV instead. */
export interface RangeKind {
  readonly unit?: RangeUnit;
  readonly isReverse?: boolean;
  readonly isStore?: boolean;
}

/** Reads the two bounds of a range, and the options after them. */
export function parseRange([first, last, ...words]: Arguments, kind: RangeKind): MemberRange {
  let { unit, isReverse } = kind;
  let withScores = false;
  let [offset, count] = [0, -1];
  for (let at = 0; at < words.length; at++) {
    const option = word(words[at]);
    if (option === "withscores" && !kind.isStore) withScores = true;
    else if (option === "limit" && at + 2 < words.length) {
      [offset, count] = [parseInteger(words[++at]), parseInteger(words[++at])];
    } else if (option === "rev" && isReverse === undefined) isReverse = true;
    else if (option === "byscore" && unit === undefined) unit = "score";
    else if (option === "bylex" && unit === undefined) unit = "lex";
    else throw new ReplyError(SYNTAX_ERROR);
  }
  unit ??= "rank";
  if (count !== -1 && unit === "rank") {
    throw new ReplyError(
      `${SYNTAX_ERROR}, LIMIT is only supported in combination with either BYSCORE or BYLEX`,
    );
  }
  if (withScores && unit === "lex") {
    throw new ReplyError(`${SYNTAX_ERROR}, WITHSCORES not supported in combination with BYLEX`);
  }
  const locate = unit === "rank"
    ? parseRanks(first!, last!, isReverse)
    // For a reverse range, clients send the greater end first.
    : limited(parseBounds(unit, isReverse ? [last!, first!] : [first!, last!]), offset, count, isReverse);
  return { locate, isReverse: isReverse ?? false, withScores };
}

function parseRanks(first: Uint8Array, last: Uint8Array, isReverse = false): MemberRange["locate"] {
  const indexes = [parseInteger(first), parseInteger(last)] as const;
  return ({ entries: { length } }) => {
    const [from, to] = clampRange(...indexes, length);
    return isReverse ? [length - to, length - from] : [from, to];
  };
}

function parseBounds(unit: "score" | "lex", [min, max]: Arguments): MemberRange["locate"] {
  const [isBelow, isNotAbove] = [parseBound(unit, min!, true), parseBound(unit, max!, false)];
  return (set) => {
    const from = set.search(isBelow);
    return [from, Math.max(from, set.search(isNotAbove))];
  };
}

/** Applies the option LIMIT. A negative count is no limit, and a negative offset selects nothing. */
function limited(
  locate: MemberRange["locate"],
  offset: number,
  count: number,
  isReverse = false,
): MemberRange["locate"] {
  return (set) => {
    const [from, to] = locate(set);
    const skipped = offset < 0 ? to - from : Math.min(offset, to - from);
    const taken = Math.min(count < 0 ? Infinity : count, to - from - skipped);
    return isReverse ? [to - skipped - taken, to - skipped] : [from + skipped, from + skipped + taken];
  };
}

/** The prefixes of a bound: `(` makes the bound exclusive, and `[` makes it inclusive. */
const OPEN = 40, CLOSED = 91;

/** Reads a lower or an upper bound. Returns a predicate for the members that come before this end of the range. */
function parseBound(
  unit: "score" | "lex",
  bound: Uint8Array,
  isLower: boolean,
): (scored: ScoredMember) => boolean {
  const isOpen = bound[0] === OPEN;
  const rest = bound.subarray(1);
  const isEqualBefore = isOpen === isLower;
  if (unit === "score") {
    const text = isOpen ? rest : bound;
    // empty means 0, as with strtod
    const limit = text.length === 0 ? 0 : parseDouble(text, "ERR min or max is not a float");
    return ({ score }) => score === limit ? isEqualBefore : score < limit;
  }
  if (isOpen || bound[0] === CLOSED) {
    return ({ member }) => compareBytes(member, rest) < Number(isEqualBefore);
  }
  const end = word(bound);
  if (end !== "-" && end !== "+") throw new ReplyError("ERR min or max not valid string range item");
  return () => end === "+";
}
