/** The Redis commands for string values, including those that treat the string as a number, such as INCR. */

import type { Expiry } from "../../actors/dynamo/atomic/change.ts";
import { parseInt64, parseUnits } from "../../actors/dynamo/atomic/decimal.ts";
import {
  ALL_KEYS,
  type Arguments,
  type Commands,
  int64Argument,
  parseInteger,
  reads,
  type RedisCommand,
  SYNTAX_ERROR,
  word,
  writes,
} from "./resp_command.ts";
import { latin1 } from "./command_reader.ts";
import { removeKey } from "./contents.ts";
import { isTimeOption, parseExpiry } from "./expiry_commands.ts";
import { gather } from "./gather.ts";
import { type RedisReply, ReplyError } from "./reply.ts";
import type { Session } from "./session.ts";
import { change, inSteps, read, readAs, write } from "./store.ts";

interface RedisSetOptions {
  readonly when: "always" | "absent" | "present";
  /** The value that the key must have. `when` is then `present`. */
  readonly ifEqual?: Uint8Array;
  readonly wantsOld: boolean;
  readonly keepsExpiry: boolean;
  readonly expiry: Expiry;
}

const PLAIN: RedisSetOptions = { when: "always", wantsOld: false, keepsExpiry: false, expiry: {} };

/** Refuses the conditions that Redis 8.4 has besides IFEQ. */
function refuseOtherCondition(option: string): void {
  if (!["ifne", "ifdeq", "ifdne"].includes(option)) return;
  throw new ReplyError(
    `ERR ${option.toUpperCase()} is not supported: use GET, and then IFEQ with that value`,
  );
}

function parseSetOptions(client: Session, options: Arguments): RedisSetOptions {
  let when: RedisSetOptions["when"] = "always";
  let ifEqual: Uint8Array | undefined;
  let wantsOld = false;
  let keepsExpiry = false;
  let expiry: Expiry | null = null;
  for (let at = 0; at < options.length; at++) {
    const option = word(options[at]);
    refuseOtherCondition(option);
    if (option === "ifeq" && when === "always" && at + 1 < options.length) {
      [when, ifEqual] = ["present", options[++at]];
    } else if ((option === "nx" || option === "xx") && when === "always") {
      when = option === "nx" ? "absent" : "present";
    } else if (option === "get" && !wantsOld) wantsOld = true;
    else if (option === "keepttl" && !keepsExpiry && expiry === null) keepsExpiry = true;
    else if (isTimeOption(option) && !keepsExpiry && expiry === null && at + 1 < options.length) {
      expiry = { expiresMs: parseExpiry(client, "set", option, options[++at]) };
    } else throw new ReplyError(SYNTAX_ERROR);
  }
  return { when, ...(ifEqual && { ifEqual }), wantsOld, keepsExpiry, expiry: expiry ?? {} };
}

function set(client: Session, parameters: Arguments): Promise<RedisReply> {
  const key = parameters[0]!;
  const value = parameters[1]!;
  const { when, ifEqual, wantsOld, keepsExpiry, expiry } = parameters.length === 2
    ? PLAIN
    : parseSetOptions(client, parameters.slice(2));
  if (when === "always" && !wantsOld && !keepsExpiry) return write(client, key, value, expiry);
  return change(client, key, {
    kind: "set",
    value,
    when,
    ...(ifEqual && { ifEqual }),
    keepsExpiry,
    ...expiry,
  })
    .then(({ isWritten, answer }) => wantsOld ? answer : isWritten ? "OK" : null);
}

function get(client: Session, key: Uint8Array): Promise<Uint8Array | null> {
  return readAs(client, key, (found) => found?.value ?? null);
}

/** Returns the part of a value that GETRANGE asks for. Negative positions count from the end. */
function part(value: Uint8Array, first: number, last: number): Uint8Array {
  const from = first < 0 ? Math.max(0, value.length + first) : first;
  const to = last < 0 ? value.length + last : last;
  return value.subarray(from, Math.max(from, to + 1));
}

async function getRange(client: Session, [key, first, last]: Arguments): Promise<RedisReply> {
  // Clients may write "up to the end" as 2^63 - 1. JavaScript rounds this number, which does no harm.
  const [from, to] = [Number(int64Argument(first)), Number(int64Argument(last))];
  const found = await read(client, key!);
  return found === null ? new Uint8Array(0) : part(found.value, from, to);
}

async function setAll(client: Session, items: Arguments): Promise<RedisReply> {
  if (items.length % 2 > 0) throw new ReplyError("ERR wrong number of arguments for 'mset' command");
  const places = Array.from({ length: items.length / 2 }, (_, index) => 2 * index);
  // If a key is given twice, the last value counts.
  const last = new Map(places.map((at) => [items[at]!.toHex(), at]));
  await gather([...last.values()], (at) => write(client, items[at]!, items[at + 1]!));
  return "OK";
}

async function getEx(client: Session, [key, ...options]: Arguments): Promise<RedisReply> {
  const [name, time] = [word(options[0]), options[1]];
  if (options.length === 0) return get(client, key!);
  if (options.length === 1 && name === "persist") {
    return (await change(client, key!, { kind: "expire", only: ["some"] })).answer;
  }
  if (options.length !== 2 || !isTimeOption(name)) throw new ReplyError(SYNTAX_ERROR);
  const expiresMs = parseExpiry(client, "getex", name, time);
  return (await change(client, key!, { kind: "expire", only: [], expiresMs })).answer;
}

const deleteKey = inSteps(async (client, [key]) => Number(await removeKey(client, key!)));

async function delEx(client: Session, parameters: Arguments): Promise<RedisReply> {
  if (parameters.length === 1) return await deleteKey(client, parameters);
  if (parameters.length !== 3) throw new ReplyError("ERR wrong number of arguments for 'delex' command");
  const [key, condition, value] = parameters;
  refuseOtherCondition(word(condition));
  if (word(condition) !== "ifeq") throw new ReplyError(SYNTAX_ERROR);
  return Number((await change(client, key!, { kind: "delete", ifEqual: value! })).isWritten);
}

const SMALLEST = -(2n ** 63n);

/** Make a command like INCRBY. `amountIn` returns the integer to add, given the argument after the key. */
function adding(arity: number, summary: string, amountIn: (given?: Uint8Array) => bigint): RedisCommand {
  return writes(arity, summary, async (client, [key, given]) => {
    const amount = String(amountIn(given));
    const { answer } = await change(client, key!, { kind: "increment", amount, isWhole: true });
    return parseInt64(latin1(answer!))!;
  });
}

export const STRINGS: Commands = {
  get: reads(2, "Returns the value of a key.", (client, parameters) => get(client, parameters[0]!)),
  mget: reads(
    -2,
    "Returns the values of several keys. It is several GETs, not a snapshot.",
    (client, keys) => gather(keys, (key) => get(client, key)),
    ALL_KEYS,
  ),
  strlen: reads(2, "Returns the size of a value.", async (client, [key]) => {
    return (await read(client, key!))?.value.length ?? 0;
  }),
  getrange: reads(4, "Returns a part of a value.", getRange),
  substr: reads(4, "The same as GETRANGE.", getRange),
  set: writes(-3, "Sets the value of a key. Options: NX, XX, IFEQ, GET, EX, PX, EXAT, PXAT, KEEPTTL.", set),
  setex: writes(4, "Sets a value that expires after some seconds.", (client, [key, time, value]) => {
    return write(client, key!, value!, { expiresMs: parseExpiry(client, "setex", "ex", time) });
  }),
  psetex: writes(4, "Sets a value that expires after some milliseconds.", (client, [key, time, value]) => {
    return write(client, key!, value!, { expiresMs: parseExpiry(client, "psetex", "px", time) });
  }),
  mset: writes(
    -3,
    "Sets several keys. It is several SETs: some may succeed although others fail.",
    inSteps(setAll),
    [1, -1, 2],
  ),
  setnx: writes(3, "Sets a key if it does not exist.", async (client, [key, value]) => {
    const set = { kind: "set", value: value!, when: "absent", keepsExpiry: false } as const;
    return Number((await change(client, key!, set)).isWritten);
  }),
  getset: writes(3, "Sets a key, and returns its old value.", async (client, [key, value]) => {
    const set = { kind: "set", value: value!, when: "always", keepsExpiry: false } as const;
    return (await change(client, key!, set)).answer;
  }),
  getdel: writes(2, "Deletes a key, and returns its value.", async (client, [key]) => {
    return (await change(client, key!, { kind: "delete" })).answer;
  }),
  delex: writes(-2, "Deletes a key. With IFEQ, it does so only if the key has the given value.", delEx),
  append: writes(
    3,
    "Adds bytes at the end of a value. Returns its new size.",
    async (client, [key, value]) => (await change(client, key!, { kind: "append", value: value! })).sizeBytes,
  ),
  setrange: writes(
    4,
    "Replaces a part of a value. Returns its new size.",
    async (client, [key, at, value]) => {
      const offset = parseInteger(at);
      if (offset < 0) throw new ReplyError("ERR offset is out of range");
      return (await change(client, key!, { kind: "overwrite", offset, value: value! })).sizeBytes;
    },
  ),
  getex: writes(
    -2,
    "Returns a value, and changes when it expires. Options: EX, PX, EXAT, PXAT, PERSIST.",
    getEx,
  ),
  incr: adding(2, "Adds 1 to the integer that the value contains. Returns the sum.", () => 1n),
  decr: adding(2, "Subtracts 1 from the integer that the value contains.", () => -1n),
  incrby: adding(3, "Adds an integer of 64 bits.", int64Argument),
  decrby: adding(3, "Subtracts an integer of 64 bits.", (given) => {
    const amount = int64Argument(given);
    if (amount === SMALLEST) throw new ReplyError("ERR decrement would overflow");
    return -amount;
  }),
  incrbyfloat: writes(
    3,
    "Adds a number with a fraction to the number that the value contains.",
    async (client, [key, given]) => {
      const amount = latin1(given!);
      if (parseUnits(amount) === null) throw new ReplyError("ERR value is not a valid float");
      return (await change(client, key!, { kind: "increment", amount, isWhole: false })).answer;
    },
  ),
};
