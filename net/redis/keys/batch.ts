/**
 * Decides whether a transaction over several keys is a batch, which is the only kind that a node accepts by default.
 *
 * Such a transaction runs as one step per key, without isolation. That silently breaks a transaction which keeps its
 * keys consistent with each other, such as `DECR a; INCR b`. But cache libraries also use MULTI to read, fill or clear
 * many unrelated keys, and that needs no more than MGET, MSET and DEL provide. So a batch either only reads, or only
 * overwrites, deletes and sets expiry times unconditionally.
 */

import { type Arguments, word } from "../datatypes/arguments.ts";
import { findDataCommand } from "../datatypes/step.ts";
import type { CommandCall } from "../client/resp_command.ts";

/**
 * How a command uses keys. An `overwrite` replaces or removes a value or an expiry time, whatever it was before. An
 * `update` is any other write: it has a condition, builds on a stored value, or returns one.
 */
export type KeyUse = "read" | "overwrite" | "update";

/** Returns null for a command that uses no keys, such as PUBLISH or SELECT, which any batch may contain. */
export function keyUseOf({ command, words, keys }: CommandCall): KeyUse | null {
  // Commands such as DBSIZE and FLUSHDB name no key, but use all of them.
  if (keys.length === 0 && !command.usesAllKeys) return null;
  if (!command.isWrite) return "read";
  return isOverwrite(words) ? "overwrite" : "update";
}

/** Whether a transaction whose commands use keys in these ways is a batch. */
export function isBatch(uses: ReadonlySet<KeyUse>): boolean {
  return uses.size <= 1 && !uses.has("update");
}

function isOverwrite(words: Arguments): boolean {
  switch (word(words[0])) {
    case "del":
    case "unlink":
    case "flushdb":
    case "flushall":
    case "persist":
      return true;
    case "delex":
      return words.length === 2; // without IFEQ
    case "expire":
    case "pexpire":
    case "expireat":
    case "pexpireat":
      return words.length === 3; // without NX, XX, GT and LT
    default:
      return findDataCommand(words)?.isBlind?.(words) ?? false;
  }
}
