/** Commands for keys of any type. */

import { equalBytes } from "../../storage/util/bytes.ts";
import {
  ALL_KEYS,
  type Arguments,
  type Commands,
  reads,
  SYNTAX_ERROR,
  word,
  writes,
} from "./resp_command.ts";
import { latin1 } from "./command_reader.ts";
import { copyKey, find, removeKey } from "./contents.ts";
import { gather } from "./gather.ts";
import { type RedisReply, ReplyError } from "./reply.ts";
import type { Session } from "./session.ts";
import { inSteps } from "./store.ts";

const TWO_KEYS = [1, 2, 1] as const;

async function countIf(keys: Arguments, task: (key: Uint8Array) => Promise<boolean>): Promise<number> {
  return (await gather(keys, task)).filter(Boolean).length;
}

const removeAll = inSteps((client, keys) => {
  const different = new Map(keys.map((key) => [latin1(key), key])); // a key that is given twice counts once
  return countIf([...different.values()], (key) => removeKey(client, key));
});
const countAll = (client: Session, keys: Arguments) =>
  countIf(keys, async (key) => await find(client, key) !== null);

/** Renames a key in two steps: writes the new key, then deletes the old one. */
async function rename(client: Session, [from, to]: Arguments, replaces: boolean): Promise<boolean> {
  const isCopied = await copyKey(client, from!, to!, { replaces, moves: true });
  if (isCopied === null) throw new ReplyError("ERR no such key");
  return isCopied;
}

async function copyCommand(client: Session, [from, to, ...options]: Arguments): Promise<RedisReply> {
  const words = options.map(word);
  const replaces = words.includes("replace");
  const rest = words.filter((option) => option !== "replace").join(" ");
  if (rest !== "" && rest !== "db 0") throw new ReplyError(SYNTAX_ERROR);
  if (equalBytes(from!, to!)) throw new ReplyError("ERR source and destination objects are the same");
  return Number(await copyKey(client, from!, to!, { replaces, moves: false }) === true);
}

export const GENERIC: Commands = {
  del: writes(-2, "Deletes keys. Returns how many of them existed.", removeAll, ALL_KEYS),
  unlink: writes(-2, "The same as DEL.", removeAll, ALL_KEYS),
  exists: reads(-2, "Returns how many of the keys exist.", countAll, ALL_KEYS),
  touch: reads(-2, "The same as EXISTS.", countAll, ALL_KEYS),
  type: reads(
    2,
    "Returns string, hash, set, zset, items (of other denamo clients), or none if the key does not exist.",
    async (client, [key]) => (await find(client, key!))?.type ?? "none",
  ),
  rename: writes(
    3,
    "Gives a value another key. If it fails, both keys may exist, but never neither.",
    inSteps((client, names) => rename(client, names, true).then(() => "OK")),
    TWO_KEYS,
  ),
  renamenx: writes(
    3,
    "Like RENAME, if the new key does not exist.",
    inSteps((client, names) => rename(client, names, false).then(Number)),
    TWO_KEYS,
  ),
  copy: writes(-3, "Copies a value to another key.", inSteps(copyCommand), TWO_KEYS),
};
