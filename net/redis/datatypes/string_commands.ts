/** The Redis commands for strings, including those that treat the string as a number, such as INCR. */

import { decodeLatin1, equalBytes } from "../../../storage/util/bytes.ts";
import {
  type Arguments,
  int64Argument,
  NOT_A_FLOAT,
  parseInteger,
  SYNTAX_ERROR,
  word,
  wrongArity,
} from "./arguments.ts";
import { ALL_KEYS, type DataCommand, type DataCommands, deletes, reads, writes } from "./command.ts";
import { formatDecimal, isTooLarge, parseUnits } from "../../../storage/util/decimal.ts";
import { isTimeOption, parseExpiry, type TimeOption } from "./expiry_commands.ts";
import { checkStringSize, type KeySpace, type KeyState } from "./key_space.ts";
import type { Expiry } from "../../../actors/dynamo/object/key_value.ts";
import { bulk, type RedisReply, ReplyError, Unsupported } from "./reply.ts";

const NO_BYTES = new Uint8Array(0);

interface RedisSetOptions {
  /** The condition for writing the value. Absent for an unconditional write. */
  readonly condition?: "nx" | "xx" | "ifeq";
  /** For `ifeq`: the value that the key must have. */
  readonly expected?: Uint8Array;
  readonly wantsOld?: boolean;
  readonly keepsExpiry?: boolean;
  readonly time?: readonly [TimeOption, Uint8Array];
}

/** Refuses the SET conditions of Redis 8.4 other than IFEQ, which are not supported. */
function refuseOtherCondition(option: string): void {
  if (!["ifne", "ifdeq", "ifdne"].includes(option)) return;
  throw new Unsupported(
    `ERR ${option.toUpperCase()} is not supported: use GET, and then IFEQ with that value`,
  );
}

/** Reads the arguments of SET after the value. As in Redis, an option may be repeated. */
function parseSetOptions(words: Arguments): RedisSetOptions {
  let options: RedisSetOptions = {};
  for (let at = 0; at < words.length; at++) {
    const [option, next] = [word(words[at]), words[at + 1]];
    const { condition = option, keepsExpiry, time } = options;
    refuseOtherCondition(option);
    if ((option === "nx" || option === "xx") && condition === option) {
      options = { ...options, condition: option };
    } else if (option === "ifeq" && !options.condition && next) {
      options = { ...options, condition: option, expected: words[++at]! };
    } else if (option === "get") options = { ...options, wantsOld: true };
    else if (option === "keepttl" && !time) options = { ...options, keepsExpiry: true };
    else if (isTimeOption(option) && !keepsExpiry && (time?.[0] ?? option) === option && next) {
      options = { ...options, time: [option, words[++at]!] };
    } else throw new ReplyError(SYNTAX_ERROR);
  }
  return options;
}

function isExpected(key: KeyState, expected: Uint8Array): boolean {
  const present = key.string();
  return present !== null && equalBytes(present, expected);
}

function set(key: KeyState, [value, ...words]: Arguments): RedisReply {
  const { condition, expected, wantsOld, keepsExpiry, time } = parseSetOptions(words);
  const expiry: Expiry = time ? { expiresMs: parseExpiry(key.space, "set", time) } : {};
  const old = wantsOld ? key.string() : null;
  const isMet = expected ? isExpected(key, expected) : !condition || key.exists === (condition === "xx");
  const expiresMs = keepsExpiry && key.expiresMs;
  if (isMet) key.overwrite({ value: value!, ...expiry, ...(expiresMs && { expiresMs }) });
  if (wantsOld) return old;
  return isMet ? "OK" : null;
}

/** Whether a SET can run without reading the old value: it has no options, or only an expiry time. */
function isBlindSet(words: Arguments): boolean {
  return words.length === 3 || (words.length === 5 && isTimeOption(word(words[3])));
}

function settingWithTime(name: string, option: TimeOption, summary: string): DataCommand {
  const command = writes(4, summary, (key, [time, value]) => {
    key.overwrite({ value: value!, expiresMs: parseExpiry(key.space, name, [option, time]) });
    return "OK";
  });
  return { ...command, isBlind: () => true };
}

/** Checks the keys and values of MSET before any of them is written. @throws {ReplyError} */
export function checkPairs(name: string, words: Arguments): void {
  if (words.length % 2 > 0) throw wrongArity(name);
  for (let at = 1; at < words.length; at += 2) checkStringSize(words[at]!.length);
}

/** Makes MSET or MSETNX. */
function settingAll(name: string, summary: string, onlyIfAbsent: boolean): DataCommand {
  const run = (space: KeySpace, words: Arguments) => {
    checkPairs(name, words);
    const keys = words.filter((_, at) => at % 2 === 0).map((name) => space.key(name));
    if (onlyIfAbsent && keys.some(({ exists }) => exists)) return 0;
    keys.forEach((key, index) => key.overwrite({ value: words[2 * index + 1]! }));
    return onlyIfAbsent ? 1 : "OK";
  };
  return { arity: -3, keys: [1, -1, 2], isWrite: true, isBlind: () => !onlyIfAbsent, summary, run };
}

/** Like `clampRange`, but for GETRANGE and BITCOUNT, which clamp a last index before the string's start to 0. */
export function clampStringRange(
  first: number,
  last: number,
  length: number,
): readonly [from: number, to: number] {
  const [from, end] = [first, last].map((index) => index < 0 ? Math.max(0, length + index) : index);
  const to = Math.min(length, end! + 1);
  return from! < to ? [from!, to] : [0, 0];
}

function getRange(key: KeyState, words: Arguments): RedisReply {
  const [first, last] = [parseInteger(words[0]), parseInteger(words[1])];
  const value = key.string() ?? NO_BYTES;
  return first < 0 && first > last
    ? NO_BYTES
    : value.subarray(...clampStringRange(first, last, value.length));
}

function setRange(key: KeyState, [at, part]: Arguments): RedisReply {
  const offset = parseInteger(at);
  if (offset < 0) throw new ReplyError("ERR offset is out of range");
  if (part!.length > 0) key.mutableString(offset + part!.length).set(part!, offset);
  return key.string()?.length ?? 0;
}

function getEx(key: KeyState, words: Arguments): RedisReply {
  const option = word(words[0]);
  const step = isTimeOption(option) ? 2 : 1;
  const isRepeated = words.length % step === 0 &&
    words.every((argument, at) => at % step > 0 || word(argument) === option);
  if (words.length > 0 && !(isRepeated && (step === 2 || option === "persist"))) {
    throw new ReplyError(SYNTAX_ERROR);
  }
  const value = key.string();
  if (value === null) return null;
  if (isTimeOption(option)) key.expire(parseExpiry(key.space, "getex", [option, words.at(-1)]));
  else if (option === "persist" && key.expiresMs !== undefined) key.expire(undefined);
  return value;
}

function delEx(key: KeyState, words: Arguments): RedisReply {
  if (words.length !== 0 && words.length !== 2) throw wrongArity("delex");
  if (words.length > 0) {
    refuseOtherCondition(word(words[0]));
    if (word(words[0]) !== "ifeq") throw new ReplyError(SYNTAX_ERROR);
    if (!isExpected(key, words[1]!)) return 0;
  }
  const { exists } = key;
  key.overwrite(null);
  return Number(exists);
}

/** Adds to a stored integer, treating a missing one as 0. Throws the error `invalid` if the value is not an integer. */
export function addInteger(present: Uint8Array | null, amount: bigint, invalid?: string): bigint {
  const sum = (present === null ? 0n : int64Argument(present, invalid)) + amount;
  if (BigInt.asIntN(64, sum) !== sum) throw new ReplyError("ERR increment or decrement would overflow");
  return sum;
}

/** Parses a number for INCRBYFLOAT into the fixed-point units of `decimal.ts`. Returns null for an infinity. */
export function parseDecimal(text: Uint8Array | null, invalid: string = NOT_A_FLOAT): bigint | null {
  if (/^[+-]?inf(inity)?$/.test(word(text ?? undefined))) return null;
  const units = text === null ? 0n : parseUnits(decodeLatin1(text.subarray(0, 2_048)));
  if (units === null) throw new ReplyError(invalid);
  return units;
}

/** The work units charged for parsing and adding two decimals, whose texts may have a thousand digits. */
export const DECIMAL_UNITS = 400;

/** Adds two results of {@link parseDecimal}, and returns the sum as text. */
export function addDecimals(present: bigint | null, amount: bigint | null): Uint8Array {
  if (present !== null && amount !== null && !isTooLarge(present + amount)) {
    return bulk(formatDecimal(present + amount));
  }
  throw new ReplyError("ERR increment would produce NaN or Infinity");
}

/** Makes a command like INCRBY. `parseAmount` returns the integer to add, given the argument after the key. */
function adding(arity: number, summary: string, parseAmount: (given?: Uint8Array) => bigint): DataCommand {
  return writes(arity, summary, (key, [given]) => {
    const amount = parseAmount(given);
    const sum = addInteger(key.string(), amount);
    key.setString(bulk(String(sum)));
    return sum;
  });
}

export const STRING_COMMANDS: DataCommands = {
  get: reads(2, "Returns the value of a key.", (key) => key.string()),
  mget: {
    arity: -2,
    keys: ALL_KEYS,
    summary: "Returns the values of several keys.",
    run: (space, names) =>
      names.map((name) => space.key(name)).map((key) => key.type === "string" ? key.string() : null),
  },
  strlen: reads(2, "Returns the size of a value.", (key) => key.string()?.length ?? 0),
  getrange: reads(4, "Returns a part of a value.", getRange),
  substr: reads(4, "The same as GETRANGE.", getRange),
  set: {
    ...writes(-3, "Sets the value of a key. Options: NX, XX, IFEQ, GET, EX, PX, EXAT, PXAT, KEEPTTL.", set),
    isBlind: isBlindSet,
  },
  setex: settingWithTime("setex", "ex", "Sets a value that expires after some seconds."),
  psetex: settingWithTime("psetex", "px", "Sets a value that expires after some milliseconds."),
  mset: settingAll(
    "mset",
    "Sets several keys.",
    false,
  ),
  msetnx: settingAll("msetnx", "Like MSET, if none of the keys exists.", true),
  setnx: writes(3, "Sets a key if it does not exist.", (key, [value]) => {
    if (key.exists) return 0;
    key.overwrite({ value: value! });
    return 1;
  }),
  getset: writes(3, "Sets a key, and returns its old value.", (key, [value]) => {
    const old = key.string();
    key.overwrite({ value: value! });
    return old;
  }),
  getdel: deletes(2, "Deletes a key, and returns its value.", (key) => {
    const old = key.string();
    key.overwrite(null);
    return old;
  }),
  delex: deletes(-2, "Deletes a key. With IFEQ, it does so only if the key has the given value.", delEx),
  append: writes(3, "Adds bytes at the end of a value. Returns its new size.", (key, [part]) => {
    const at = key.string()?.length ?? 0;
    key.mutableString(at + part!.length).set(part!, at);
    return at + part!.length;
  }),
  setrange: writes(4, "Replaces a part of a value. Returns its new size.", setRange),
  getex: deletes(
    -2,
    "Returns a value, and changes when it expires. Options: EX, PX, EXAT, PXAT, PERSIST.",
    getEx,
  ),
  incr: adding(2, "Adds 1 to the integer that the value contains. Returns the sum.", () => 1n),
  decr: adding(2, "Subtracts 1 from the integer that the value contains.", () => -1n),
  incrby: adding(3, "Adds a 64-bit integer to the value.", int64Argument),
  decrby: adding(3, "Subtracts a 64-bit integer from the value.", (given) => {
    const amount = int64Argument(given);
    if (amount === -(2n ** 63n)) throw new ReplyError("ERR decrement would overflow");
    return -amount;
  }),
  incrbyfloat: writes(
    3,
    "Adds a decimal number to the number that the value contains.",
    (key, [given]) => {
      key.space.spend(DECIMAL_UNITS);
      const sum = addDecimals(parseDecimal(key.string()), parseDecimal(given!));
      key.setString(sum);
      return sum;
    },
  ),
};
