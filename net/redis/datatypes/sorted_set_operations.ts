/** The Redis commands that combine sorted sets. A plain set counts as a sorted set whose scores are 1. */

import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { type Arguments, parseDouble, parseInteger, SYNTAX_ERROR, word } from "./arguments.ts";
import { compareScored, type ScoredMember, sortingUnits } from "../../../storage/collections/collections.ts";
import { type DataCommand, type DataCommands, KEY } from "./command.ts";
import type { KeySpace, KeyState } from "./key_space.ts";
import { ReplyError } from "./reply.ts";
import { parseCardinalityLimit } from "./set_commands.ts";
import { membersReply, storeMembers } from "./sorted_set_commands.ts";

type Operation = "union" | "inter" | "diff";

/** The AGGREGATE functions. As in Redis, the sum of positive and negative infinity is 0. */
const AGGREGATES: Readonly<Record<string, (a: number, b: number) => number>> = {
  sum: (a, b) => zeroIfNaN(a + b),
  min: (a, b) => b < a ? b : a,
  max: (a, b) => b > a ? b : a,
};

const zeroIfNaN = (number: number) => Number.isNaN(number) ? 0 : number;

interface CombineOptions {
  readonly weights: readonly number[];
  readonly aggregate: (a: number, b: number) => number;
  readonly withScores: boolean;
}

function membersOf(key: KeyState): readonly ScoredMember[] {
  // The work is counted before the members are decoded, because a command may name one key many times.
  const { entries } = key.collection(key.type === "set" ? "set" : "zset");
  key.space.spend(24 * entries.length + sortingUnits(entries));
  if (key.type !== "set") return key.collection("zset").slice();
  return key.collection("set").entries.slice().map((member) => ({ member, score: 1 }));
}

/** Reads the number of keys and the keys. Returns their members, and the remaining arguments. */
function readInputs(name: string, space: KeySpace, [given, ...words]: Arguments) {
  const count = parseInteger(given);
  if (count < 1) throw new ReplyError(`ERR at least 1 input key is needed for '${name}' command`);
  if (count > words.length) throw new ReplyError(SYNTAX_ERROR);
  return {
    inputs: words.slice(0, count).map((name) => membersOf(space.key(name))),
    options: words.slice(count),
  };
}

function parseOptions(
  words: Arguments,
  count: number,
  operation: Operation,
  isStore: boolean,
): CombineOptions {
  let options: CombineOptions = { weights: [], aggregate: AGGREGATES.sum!, withScores: false };
  for (let at = 0; at < words.length; at++) {
    const option = word(words[at]);
    if (option === "withscores" && !isStore) options = { ...options, withScores: true };
    else if (option === "weights" && operation !== "diff" && at + count < words.length) {
      const given = words.slice(at + 1, at + 1 + count);
      at += count;
      options = {
        ...options,
        weights: given.map((weight) => parseDouble(weight, "ERR weight value is not a float")),
      };
    } else if (
      option === "aggregate" && operation !== "diff" && Object.hasOwn(AGGREGATES, word(words[at + 1]))
    ) {
      options = { ...options, aggregate: AGGREGATES[word(words[++at])]! };
    } else throw new ReplyError(SYNTAX_ERROR);
  }
  return options;
}

function combine(
  space: KeySpace,
  inputs: readonly (readonly ScoredMember[])[],
  operation: Operation,
  { weights, aggregate }: CombineOptions,
): ScoredMember[] {
  const order = [...inputs.keys()];
  // Redis adds the scores of the smallest set first. The order decides how a sum is rounded.
  if (operation !== "diff") order.sort((a, b) => inputs[a]!.length - inputs[b]!.length);
  const found = new Map<string, { member: Uint8Array; score: number; sets: number }>();
  for (const index of order) {
    for (const { member, score: given } of inputs[index]!) {
      // Charge extra for members of 16 KiB or more: V8 hashes such strings by length alone, so they collide in the map.
      space.spend((member.length >> 2) + (member.length >> 14) * 200 * found.size);
      const [name, product] = [decodeLatin1(member), given * (weights[index] ?? 1)];
      // Infinity times 0 counts as 0. But in an intersection, Redis passes the NaN of a later set to the aggregate.
      const score = operation === "inter" && index !== order[0] ? product : zeroIfNaN(product);
      const known = found.get(name);
      if (known !== undefined) [known.score, known.sets] = [aggregate(known.score, score), known.sets + 1];
      else if (operation === "union" || index === order[0]) found.set(name, { member, score, sets: 1 });
    }
  }
  const needed = operation === "inter" ? inputs.length : 1;
  return [...found.values()].filter(({ sets }) => operation === "union" || sets === needed).sort(
    compareScored,
  );
}

function combining(operation: Operation, summary: string): DataCommands {
  const name = `z${operation}`;
  const compute = (space: KeySpace, words: Arguments, isStore: boolean) => {
    const { inputs, options } = readInputs(isStore ? `${name}store` : name, space, words);
    const parsed = parseOptions(options, inputs.length, operation, isStore);
    return [combine(space, inputs, operation, parsed), parsed.withScores] as const;
  };
  const storing: DataCommand = {
    arity: -4,
    keys: KEY,
    keyCountAt: 2,
    isWrite: true,
    destination: 0,
    summary: `Like ${name.toUpperCase()}, but writes the result to the first key. Returns its size.`,
    run: (space, [to, ...words]) => storeMembers(space.key(to!), compute(space, words, true)[0]),
  };
  return {
    [name]: {
      arity: -3,
      keyCountAt: 1,
      summary,
      run: (space, words) => membersReply(...compute(space, words, false)),
    },
    [`${name}store`]: storing,
  };
}

export const SORTED_SET_OPERATIONS: DataCommands = {
  ...combining(
    "union",
    "Returns the members that at least one set has. Options: WEIGHTS, AGGREGATE, WITHSCORES.",
  ),
  ...combining("inter", "Returns the members that all sets have. Options: WEIGHTS, AGGREGATE, WITHSCORES."),
  ...combining("diff", "Returns the members that only the first set has. Option: WITHSCORES."),
  zintercard: {
    arity: -3,
    keyCountAt: 1,
    summary: "Counts the members that all sets have. Option: LIMIT.",
    run(space, words) {
      const { inputs, options } = readInputs("zintercard", space, words);
      const limit = parseCardinalityLimit(options);
      return Math.min(limit, combine(space, inputs, "inter", parseOptions([], 0, "inter", false)).length);
    },
  },
};
