/** Commands that ask when a key expires, or change it. */

import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { type Arguments, int64Argument, word } from "./arguments.ts";
import { type DataCommand, type DataCommands, deletes, reads, writes } from "./command.ts";
import type { KeySpace } from "./key_space.ts";
import { ReplyError } from "./reply.ts";

/** The answers of TTL and similar commands for a key that does not exist, or never expires. */
const MISSING = -2, NEVER = -1;

/** The options that are followed by a time, such as `EX 60`. With `isDate` the time is a date, otherwise a duration. */
const TIMES = {
  ex: { unitMs: 1_000n, isDate: false },
  px: { unitMs: 1n, isDate: false },
  exat: { unitMs: 1_000n, isDate: true },
  pxat: { unitMs: 1n, isDate: true },
};

export type TimeOption = keyof typeof TIMES;

export function isTimeOption(option: string): option is TimeOption {
  return Object.hasOwn(TIMES, option);
}

/**
 * Converts an option such as `EX 60` to an expiry time in milliseconds since the Unix epoch. Throws if the argument is
 * not positive, unless `mayBePast`. A time in the past is returned as 0, so that it counts as expired even on a node
 * whose clock is behind.
 */
export function parseExpiry(
  clock: Pick<KeySpace, "nowMs">,
  command: string,
  [option, argument]: readonly [TimeOption, Uint8Array | undefined],
  mayBePast = false,
): number {
  const { unitMs, isDate } = TIMES[option];
  const timeMs = int64Argument(argument) * unitMs;
  const invalid = () => new ReplyError(`ERR invalid expire time in '${command}' command`);
  if (timeMs <= 0n && !mayBePast) throw invalid();
  if (timeMs < -(2n ** 63n)) throw invalid();
  const { nowMs } = clock;
  const expiresMs = isDate ? timeMs : timeMs + BigInt(nowMs);
  if (expiresMs >= 2n ** 63n) throw invalid();
  // Cap the time at the 53 bits that can be stored, which is enough for 285,000 years.
  return expiresMs > nowMs ? Math.min(Number(expiresMs), LIMITS.expiresMs) : 0;
}

/** The conditions of EXPIRE. A key that never expires has the time Infinity. */
const CONDITIONS: Readonly<Record<string, (presentMs: number, nextMs: number) => boolean>> = {
  nx: (presentMs) => presentMs === Infinity,
  xx: (presentMs) => presentMs < Infinity,
  gt: (presentMs, nextMs) => nextMs > presentMs,
  lt: (presentMs, nextMs) => nextMs < presentMs,
};

function parseConditions(options: Arguments): readonly string[] {
  const names = options.map((option) => {
    if (Object.hasOwn(CONDITIONS, word(option))) return word(option);
    throw new ReplyError(`ERR Unsupported option ${decodeLatin1(option.subarray(0, 128))}`);
  });
  if (names.includes("nx") && names.some((name) => name !== "nx")) {
    throw new ReplyError("ERR NX and XX, GT or LT options at the same time are not compatible");
  }
  if (names.includes("gt") && names.includes("lt")) {
    throw new ReplyError("ERR GT and LT options at the same time are not compatible");
  }
  return names;
}

/** Makes a command that changes when a key expires. A date in the past deletes the key. */
function expiring(name: string, option: TimeOption, summary: string): DataCommand {
  return deletes(-3, summary, (key, [time, ...options]) => {
    const conditions = parseConditions(options);
    const nextMs = parseExpiry(key.space, name, [option, time], true);
    if (
      !key.exists ||
      !conditions.every((condition) => CONDITIONS[condition]!(key.expiresMs ?? Infinity, nextMs))
    ) {
      return 0;
    }
    key.expire(nextMs);
    return 1;
  });
}

/** Makes a command that reports when a key expires, either as a timestamp or as the remaining time. */
function asking(summary: string, unitMs: number, isDate: boolean): DataCommand {
  return reads(2, summary, ({ exists, expiresMs, space }) => {
    if (!exists) return MISSING;
    if (expiresMs === undefined) return NEVER;
    return Math.round(Math.max(0, expiresMs - (isDate ? 0 : space.nowMs)) / unitMs);
  });
}

export const EXPIRY_COMMANDS: DataCommands = {
  ttl: asking(
    "Returns the seconds until a key expires: -1 if it never does, -2 if it does not exist.",
    1_000,
    false,
  ),
  pttl: asking("Like TTL, in milliseconds.", 1, false),
  expiretime: asking("Returns when a key expires, in seconds since 1970.", 1_000, true),
  pexpiretime: asking("Returns when a key expires, in milliseconds since 1970.", 1, true),
  expire: expiring("expire", "ex", "Sets a key's time to live in seconds. Options: NX, XX, GT, LT."),
  pexpire: expiring("pexpire", "px", "Like EXPIRE, in milliseconds."),
  expireat: expiring("expireat", "exat", "Sets when a key expires, in seconds since 1970."),
  pexpireat: expiring("pexpireat", "pxat", "Sets when a key expires, in milliseconds since 1970."),
  persist: writes(2, "Removes the expiry of a key.", (key) => {
    if (key.expiresMs === undefined) return 0;
    key.expire(undefined);
    return 1;
  }),
};
