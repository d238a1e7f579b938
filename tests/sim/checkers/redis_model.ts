/**
 * A reference model of the Redis commands that clients send to `anytype` keys, whose Redis type changes over time. It
 * defines what each command does to a single copy of the key. The model shares no code with the implementation in
 * `net/redis/datatypes/`, so that it does not share its bugs.
 *
 * A key's state is represented as a string: a Redis string as itself, and a collection as the JSON of its type and its
 * entries.
 */

/** A Redis reply, as parsed by the test client. */
type Reply = string | number | null | readonly Reply[];

/** The reply to a command that does not match the type of the key's value. */
export const WRONG_TYPE = "WRONGTYPE";

/** One read command for each Redis type. Together they reveal a key's whole state, whatever its type. */
export const READ_COMMANDS = ["GET", "HGETALL", "SMEMBERS", "ZRANGE 0 -1 WITHSCORES", "LRANGE 0 -1"] as const;

/**
 * The Redis commands that each kind of call sends, with the key omitted. `$` stands for a value that no other call
 * writes. Several commands are sent as one MULTI transaction, or as a Lua script if the call's name begins with EVAL.
 * The WATCH call first watches the key, and reads it with {@link READ_COMMANDS}.
 */
export const STEPS = {
  HSET: ["HSET f $"],
  HSETNX: ["HSETNX g $"],
  HDEL: ["HDEL f g"],
  HGETALL: ["HGETALL"],
  "MULTI hash": ["DEL", "HSET f $", "HSETNX g $"],
  SADD: ["SADD common $"],
  SREM: ["SREM common"],
  SMEMBERS: ["SMEMBERS"],
  "MULTI set": ["SMEMBERS", "DEL", "SADD $"],
  ZADD: ["ZADD 0 $"],
  ZINCRBY: ["ZINCRBY 1 common"],
  ZREM: ["ZREM common"],
  ZRANGE: ["ZRANGE 0 -1 WITHSCORES"],
  "MULTI zset": ["DEL", "ZINCRBY 1 common", "ZINCRBY 1 common"],
  RPUSH: ["RPUSH $"],
  LPOP: ["LPOP"],
  LRANGE: ["LRANGE 0 -1"],
  "MULTI list": ["LPOP", "RPUSH $", "LRANGE 0 -1"],
  "MULTI reads": READ_COMMANDS,
  "EVAL hash": ["HGETALL", "HSET f $"],
  "EVAL set": ["DEL", "SADD common $"],
  "EVAL zset": ["ZINCRBY 1 common", "ZADD 0 $"],
  "EVAL list": ["RPUSH $", "LPOP"],
  "EVAL reads": READ_COMMANDS,
  WATCH: ["DEL", "RPUSH $"],
} as const satisfies Record<string, readonly string[]>;

/** The name of a call in {@link STEPS}. */
export type StepVerb = keyof typeof STEPS;

/** Whether `verb` is the name of a call in {@link STEPS}. */
export function isStepVerb(verb: string | undefined): verb is StepVerb {
  return verb !== undefined && Object.hasOwn(STEPS, verb);
}

/** Whether the call named `verb` sends its commands as a Lua script. */
export function isScript(verb: string | undefined): boolean {
  return verb?.startsWith("EVAL") ?? false;
}

/** Whether a key's state represents a collection (a hash, set, sorted set or list) rather than a string. */
export function isCollection(state: string): boolean {
  return state.startsWith("[");
}

/**
 * One entry of a collection: a hash field and its value, a sorted set member and its score, or a set or list element.
 */
type Entry = [name: string, content?: string];

const isMeant = (names: readonly string[]) => ([name]: Entry) => names.includes(name);

/** Adds or replaces an entry. Returns 1 if the entry is new and 0 otherwise, as Redis does. */
function store(entries: Entry[], ...entry: Entry): number {
  const removed = remove(entries, [entry[0]]);
  entries.push(entry);
  entries.sort(([a], [b]) => a < b ? -1 : 1);
  return 1 - removed;
}

function remove(entries: Entry[], names: readonly string[]): number {
  const { length } = entries;
  entries.splice(0, length, ...entries.filter((entry) => !isMeant(names)(entry)));
  return length - entries.length;
}

const flat = (entries: readonly Entry[]) => entries.flat() as string[];

/** The commands for collections. A command's first letter identifies its type (H, S, Z or L), except for RPUSH. */
const COMMANDS: Readonly<Record<string, (entries: Entry[], words: readonly string[]) => Reply>> = {
  HSET: (entries, [field, value]) => store(entries, field!, value!),
  HSETNX: (entries, [field, value]) => entries.some(isMeant([field!])) ? 0 : store(entries, field!, value!),
  HDEL: remove,
  HGETALL: flat,
  SADD: (entries, members) => members.reduce((added, member) => added + store(entries, member), 0),
  SREM: remove,
  SMEMBERS: flat,
  ZADD: (entries, [score, member]) => store(entries, member!, score!),
  ZINCRBY(entries, [amount, member]) {
    const score = `${Number(entries.find(isMeant([member!]))?.[1] ?? 0) + Number(amount)}`;
    store(entries, member!, score);
    return score;
  },
  ZREM: remove,
  ZRANGE: (entries) => flat(entries.toSorted(([, a], [, b]) => Number(a) - Number(b))),
  RPUSH: (entries, [element]) => entries.push([element!]),
  LPOP: (entries) => entries.shift()?.[0] ?? null,
  LRANGE: flat,
};

/** Returns the reply to one command, and the next state. Null is the state of an absent key. */
function execute(state: string | null, [name, ...words]: readonly string[]): [Reply, string | null] {
  if (name === "DEL") return [Number(state !== null), null];
  if (name === "GET") return [state !== null && isCollection(state) ? WRONG_TYPE : state, state];
  const wanted = name === "RPUSH" ? "L" : name![0]!;
  const [type, entries] = state === null ? [wanted, []] : isCollection(state) ? JSON.parse(state) : [];
  if (type !== wanted) return [WRONG_TYPE, state];
  const reply = COMMANDS[name!]!(entries, words);
  return [reply, entries.length === 0 ? null : JSON.stringify([type, entries])];
}

/** The result of running a sequence of commands on the model. */
export interface StepOutcome {
  /** The reply to each command, formatted by {@link textOf}. */
  readonly replies: readonly string[];
  readonly state: string | null;
  /** Whether the key was absent before or after any of the commands, which clears its time to live. */
  readonly wasAbsent: boolean;
}

/** Runs the commands in order, beginning with the state `start`. `value` is substituted for `$` in each command. */
export function runLines(start: string | null, lines: readonly string[], value = ""): StepOutcome {
  let [state, wasAbsent] = [start, start === null];
  const replies = lines.map((line) => {
    const [reply, next] = execute(state, line.replace("$", value).split(" "));
    state = next;
    wasAbsent ||= next === null;
    return textOf(reply);
  });
  return { replies, state, wasAbsent };
}

/** Formats a Redis reply as the string that the history records. */
export function textOf(reply: unknown): string {
  return Array.isArray(reply) ? `[${reply.map(textOf).join(" ")}]` : `${reply ?? "nil"}`;
}

/** Whether these commands only read. */
export function onlyRead(lines: readonly string[]): boolean {
  return lines.every((line) => (READ_COMMANDS as readonly string[]).includes(line));
}

/** Whether the replies to a call prove that it has written nothing. */
export function hasWrittenNothing(verb: StepVerb, replies: readonly string[]): boolean {
  const isRefused = replies.every((reply) => [WRONG_TYPE, "nil"].includes(reply));
  return onlyRead(STEPS[verb]) || isRefused || verb !== "HSET" && `${replies}` === "0";
}
