/** Commands that ask when a key expires, or change it. */

import type { ExpiryCondition } from "../../actors/dynamo/atomic/change.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import {
  type Arguments,
  type Commands,
  int64Argument,
  reads,
  type RedisCommand,
  word,
  writes,
} from "./resp_command.ts";
import { expireKey, find } from "./contents.ts";
import { latin1 } from "./command_reader.ts";
import { ReplyError } from "./reply.ts";
import type { Session } from "./session.ts";
import { inSteps } from "./store.ts";

/** The answers of TTL and similar commands for a key that does not exist, or never expires. */
const MISSING = -2, NEVER = -1;

/** The options that are followed by a time, such as `EX 60`. With `isDate` the time is a date, otherwise a duration. */
const TIMES = {
  ex: { unitMs: 1_000, isDate: false },
  px: { unitMs: 1, isDate: false },
  exat: { unitMs: 1_000, isDate: true },
  pxat: { unitMs: 1, isDate: true },
};

type TimeOption = keyof typeof TIMES;

export function isTimeOption(option: string): option is TimeOption {
  return Object.hasOwn(TIMES, option);
}

/**
 * Convert an option such as `EX 60` to an expiry time in ms since 1970. Throws if the argument is below `least`. A time
 * that has passed becomes 0. So it has also passed for a lead whose clock is a little slower.
 */
export function parseExpiry(
  { server }: Session,
  command: string,
  option: TimeOption,
  argument: Uint8Array | undefined,
  least = 1,
): number {
  const { unitMs, isDate } = TIMES[option];
  const number = Number(int64Argument(argument));
  const timeMs = number * unitMs;
  if (number < least || !Number.isSafeInteger(timeMs) || !isDate && timeMs > LIMITS.ttlMs) {
    throw new ReplyError(`ERR invalid expire time in '${command}' command`);
  }
  if (isDate) return timeMs > (server.options.wallMs() ?? 0) ? timeMs : 0;
  return timeMs > 0 ? Math.trunc(server.wallMs() + timeMs) : 0;
}

const CONDITIONS: Record<string, ExpiryCondition> = { nx: "none", xx: "some", gt: "later", lt: "sooner" };

function parseConditions(options: Arguments): readonly ExpiryCondition[] {
  const only = options.map((option) => {
    const name = word(option);
    if (Object.hasOwn(CONDITIONS, name)) return CONDITIONS[name]!;
    throw new ReplyError(`ERR Unsupported option ${latin1(option.subarray(0, 128))}`);
  });
  if (only.includes("none") && only.some((one) => one !== "none")) {
    throw new ReplyError("ERR NX and XX, GT or LT options at the same time are not compatible");
  }
  if (only.includes("later") && only.includes("sooner")) {
    throw new ReplyError("ERR GT and LT options at the same time are not compatible");
  }
  return [...new Set(only)];
}

/** Returns the command that changes when a key expires. A date in the past deletes the key. */
function expire(name: string, option: TimeOption, summary: string): RedisCommand {
  return writes(
    -3,
    summary,
    inSteps(async (client, [key, time, ...options]) => {
      const only = parseConditions(options);
      const expiresMs = parseExpiry(client, name, option, time, -Infinity);
      return Number(await expireKey(client, key!, { kind: "expire", only, expiresMs }));
    }),
  );
}

/** Returns the command that asks when a key expires. `shown` turns the time of expiry into the reply. */
function ask(summary: string, shown: (expiresMs: number, nowMs: number) => number): RedisCommand {
  return reads(2, summary, async (client, [key]) => {
    const found = await find(client, key!);
    if (found === null) return MISSING;
    return found.expiresMs === undefined ? NEVER : shown(found.expiresMs, client.server.wallMs());
  });
}

export const EXPIRY: Commands = {
  ttl: ask(
    "Returns the seconds until a key expires: -1 if it never does, -2 if it does not exist.",
    (expiresMs, nowMs) => Math.max(0, Math.round((expiresMs - nowMs) / 1_000)),
  ),
  pttl: ask("Like TTL, in milliseconds.", (expiresMs, nowMs) => Math.max(0, Math.ceil(expiresMs - nowMs))),
  expiretime: ask(
    "Returns when a key expires, in seconds since 1970.",
    (expiresMs) => Math.round(expiresMs / 1_000),
  ),
  pexpiretime: ask("Returns when a key expires, in milliseconds since 1970.", (expiresMs) => expiresMs),
  expire: expire("expire", "ex", "Lets a key expire after some seconds. Options: NX, XX, GT, LT."),
  pexpire: expire("pexpire", "px", "Like EXPIRE, in milliseconds."),
  expireat: expire("expireat", "exat", "Lets a key expire at a time in seconds since 1970."),
  pexpireat: expire("pexpireat", "pxat", "Lets a key expire at a time in milliseconds since 1970."),
  persist: writes(
    2,
    "Lets a key never expire.",
    inSteps(async (client, [key]) => {
      return Number(await expireKey(client, key!, { kind: "expire", only: ["some"] }));
    }),
  ),
};
