/** The Redis command LCS: the longest common subsequence of two strings (Wagner and Fischer, 1974). */

import { type Arguments, parseInteger, SYNTAX_ERROR, word } from "./arguments.ts";
import { type DataCommand, TWO_KEYS } from "./command.ts";
import type { KeySpace } from "./key_space.ts";
import { fields, type RedisReply, ReplyError } from "./reply.ts";

/** A run of consecutive bytes that occurs in both strings: its offset in each string, and its length. */
interface CommonRun {
  inFirst: number;
  inSecond: number;
  length: number;
}

/** Returns the runs of a longest common subsequence, the last run first. */
function commonRuns(space: KeySpace, first: Uint8Array, second: Uint8Array): CommonRun[] {
  const width = second.length + 1;
  space.spend((first.length + 1) * width / 2);
  // Cell (i, j) holds the LCS length for the first i bytes of `first` and the first j bytes of `second`. 16 bits
  // suffice, because the work limit keeps the shorter string below 65,536 bytes.
  const table = new Uint16Array((first.length + 1) * width);
  for (let i = 1; i <= first.length; i++) {
    for (let j = 1, at = i * width + 1; j < width; j++, at++) {
      table[at] = first[i - 1] === second[j - 1]
        ? table[at - width - 1]! + 1
        : Math.max(table[at - width]!, table[at - 1]!);
    }
  }
  const runs: CommonRun[] = [];
  for (let i = first.length, j = second.length; i > 0 && j > 0;) {
    if (first[i - 1] === second[j - 1]) {
      const last = runs.at(-1);
      const length = last?.inFirst === i && last.inSecond === j ? runs.pop()!.length + 1 : 1;
      runs.push({ inFirst: --i, inSecond: --j, length });
    } else if (table[(i - 1) * width + j]! > table[i * width + j - 1]!) i--;
    else j--;
  }
  return runs;
}

function run(space: KeySpace, words: Arguments): RedisReply {
  const [first, second] = words.slice(0, 2).map((name) => {
    const key = space.key(name);
    if (key.exists && key.type !== "string") {
      throw new ReplyError("ERR The specified keys must contain string values");
    }
    return key.string() ?? new Uint8Array(0);
  });
  const flags = new Set<string>();
  let minLength = 0;
  for (let at = 2; at < words.length; at++) {
    const option = word(words[at]);
    if (option === "minmatchlen" && at + 1 < words.length) minLength = parseInteger(words[++at]);
    else if (["len", "idx", "withmatchlen"].includes(option)) flags.add(option);
    else throw new ReplyError(SYNTAX_ERROR);
  }
  if (flags.has("len") && flags.has("idx")) {
    throw new ReplyError("ERR If you want both the length and indexes, please just use IDX.");
  }
  const runs = commonRuns(space, first!, second!);
  const common = runs.toReversed().flatMap((
    { inFirst, length },
  ) => [...first!.subarray(inFirst, inFirst + length)]);
  if (!flags.has("idx")) return flags.has("len") ? common.length : Uint8Array.from(common);
  const matches = runs.filter(({ length }) => length >= minLength).map(({ inFirst, inSecond, length }) => [
    [inFirst, inFirst + length - 1],
    [inSecond, inSecond + length - 1],
    ...(flags.has("withmatchlen") ? [length] : []),
  ]);
  return fields({ matches, len: common.length });
}

export const LCS: DataCommand = {
  arity: -3,
  keys: TWO_KEYS,
  summary:
    "Returns the longest common subsequence of two values. Options: LEN, IDX, MINMATCHLEN, WITHMATCHLEN.",
  run,
};
