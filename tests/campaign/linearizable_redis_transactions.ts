/** Draws the Redis commands on several keys of the campaign `linearizable`, with their steps in the history. */

import type { Answer } from "../../net/redis/testing/redis_client.ts";
import { pick } from "./linearizable_clients.ts";

/** A key of a group, and a value that no call has written yet. */
export interface DrawnKey {
  readonly number: number;
  readonly name: string;
  readonly value: string;
}

export interface DrawnTransaction {
  /** What it does, in the notation of `porcupine/transactions.go`. */
  readonly steps: readonly string[];
  /** The commands, with spaces between their words. The last reply counts. */
  readonly lines: readonly string[];
  /** Returns the reply as the history records it; null if a check has failed, and undefined for an error. */
  replyOf(answer: Answer): string | null | undefined;
}

/** A command on one key. Only the replies of those that show the value are recorded. */
interface KeyCommand {
  readonly step: string;
  readonly words: readonly [name: string, key: string, ...rest: string[]];
  readonly showsValue: boolean;
}

const isError = (answer: Answer) => typeof answer === "string" && answer.startsWith("-");
const namesOf = (targets: readonly DrawnKey[]) => targets.map(({ name }) => name).join(" ");
const pairsOf = (targets: readonly DrawnKey[]) =>
  targets.map(({ name, value }) => `${name} ${value}`).join(" ");
const setsOf = (targets: readonly DrawnKey[]) => targets.map(({ number, value }) => `${number}=${value}`);
const countsOf = (targets: readonly DrawnKey[]) => targets.map(({ number }) => `${number}#`);
const asCount = (answer: Answer) => typeof answer === "number" ? `${answer}` : undefined;

/** Reads the keys with MGET, after WATCH if `watches` is set. */
export function readOf(targets: readonly DrawnKey[], watches = false): DrawnTransaction {
  return {
    steps: targets.map(({ number }) => `${number}>`),
    lines: [...watches ? [`WATCH ${namesOf(targets)}`] : [], `MGET ${namesOf(targets)}`],
    replyOf: (answer) => Array.isArray(answer) ? answer.map((value) => value ?? "nil").join() : undefined,
  };
}

/** Draws a MULTI on `targets`, which follows a WATCH. `found` is the reply of {@link readOf} for the watched keys. */
export function drawAfterWatch(
  watched: readonly DrawnKey[],
  found: string,
  targets: readonly DrawnKey[],
): DrawnTransaction {
  const checks = found.split(",").map((value, at) =>
    `${watched[at]!.number}?${value === "nil" ? "" : value}`
  );
  const { steps, lines, replyOf } = multiOf(targets.map(drawCommand));
  return {
    steps: [...checks, ...steps],
    lines,
    replyOf: (answer) => answer === null ? null : replyOf(answer),
  };
}

/** Draws a command, a MULTI or a script on these keys. */
export function drawRedisTransaction(targets: readonly DrawnKey[]): DrawnTransaction {
  return pick(FORMS)(targets);
}

const FORMS: readonly ((targets: readonly DrawnKey[]) => DrawnTransaction)[] = [
  (targets) => readOf(targets),
  (targets) => ({
    steps: setsOf(targets),
    lines: [`MSET ${pairsOf(targets)}`],
    replyOf: (answer) => answer === "OK" ? "" : undefined,
  }),
  (targets) => ({
    steps: [...targets.map(({ number }) => `${number}?`), ...setsOf(targets)],
    lines: [`MSETNX ${pairsOf(targets)}`],
    replyOf: (answer) => answer === 1 ? "" : answer === 0 ? null : undefined,
  }),
  (targets) => ({ steps: countsOf(targets), lines: [`EXISTS ${namesOf(targets)}`], replyOf: asCount }),
  (targets) => ({
    steps: [...countsOf(targets), ...targets.map(({ number }) => `${number}=`)],
    lines: [`DEL ${namesOf(targets)}`],
    replyOf: asCount,
  }),
  ([from, to = from]) => ({
    steps: [`${from!.number}~${to!.number}`],
    lines: [`RENAME ${from!.name} ${to!.name}`],
    replyOf: (answer) => answer === "OK" ? "moved" : answer === "-ERR no such key" ? "absent" : undefined,
  }),
  (targets) => multiOf(targets.map(drawCommand)),
  (targets) => multiOf([...targets, ...targets].map(drawCommand)),
  (targets) => scriptOf(targets.map(drawCommand), targets.length),
  (targets) => scriptOf(targets.map(drawCommand), pick([0, 1])),
];

function drawCommand({ number, name, value }: DrawnKey): KeyCommand {
  const read = { step: `${number}>`, words: ["GET", name], showsValue: true } as const;
  const set = { step: `${number}=${value}`, words: ["SET", name, value], showsValue: false } as const;
  const increment = { step: `${number}+1`, words: ["INCR", name], showsValue: true } as const;
  const remove = { step: `${number}=`, words: ["DEL", name], showsValue: false } as const;
  return pick([read, read, set, set, increment, increment, remove]);
}

function multiOf(commands: readonly KeyCommand[]): DrawnTransaction {
  return unitOf(commands, ["MULTI", ...commands.map(({ words }) => words.join(" ")), "EXEC"]);
}

/** The script declares its first `declaredCount` keys, and gets the others as arguments. */
function scriptOf(commands: readonly KeyCommand[], declaredCount: number): DrawnTransaction {
  const calls = commands.map(({ words: [name, _key, ...rest] }, at) => {
    const key = at < declaredCount ? `KEYS[${at + 1}]` : `ARGV[${at + 1 - declaredCount}]`;
    return `redis.call(${[`'${name}'`, key, ...rest.map((word) => `'${word}'`)]})`;
  });
  const keys = commands.map(({ words }) => words[1]).join(" ");
  return unitOf(commands, [`EVAL return{${calls}} ${declaredCount} ${keys}`]);
}

function unitOf(commands: readonly KeyCommand[], lines: readonly string[]): DrawnTransaction {
  return {
    steps: commands.map(({ step }) => step),
    lines,
    replyOf: (answer) =>
      Array.isArray(answer) && !answer.some(isError)
        ? answer.filter((_, at) => commands[at]!.showsValue).map((value) => value ?? "nil").join()
        : undefined,
  };
}
