/**
 * Runs the commands that use keys. `net/redis/datatypes/` has their functions, and this file decides where they run.
 *
 * A command that only reads runs here, on linearizable reads of its keys. A command that writes one key is one atomic
 * change. `./several_keys.ts` has the commands that write and use several keys, such as MSET, RENAME and SUNIONSTORE.
 */

import { type Arguments, word } from "../datatypes/arguments.ts";
import { type CommandSignature, type DataCommand, type DataCommands, keysOf } from "../datatypes/command.ts";
import { redisTypeOf } from "../../../storage/collections/key_value.ts";
import { bulk, type EncodedReply, type RedisReply, ReplyError, WRONG_TYPE } from "../datatypes/reply.ts";
import { conflictError, type FoundValue } from "../datatypes/key_space.ts";
import { findDataCommand } from "../datatypes/step.ts";
import { storedKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import { checkAccess } from "../../../actors/kv/call_checks.ts";
import { equalBytes } from "../../../storage/util/bytes.ts";
import type { CommandCall, Commands, RedisCommand } from "../client/resp_command.ts";
import type { CommandClient } from "../client/command_client.ts";
import { SEVERAL_KEYS } from "./several_keys.ts";
import { change, distinct, readAll, readAs, RequestFailed, runHere, type StepOptions } from "./store.ts";

/** Wraps the pure data commands as commands of the Redis port. */
export function served(commands: DataCommands): Commands {
  return Object.fromEntries(Object.entries(commands).map(([name, command]) => [name, serve(name, command)]));
}

function serve(name: string, command: DataCommand): RedisCommand {
  const { run: _, ...signature } = command;
  if (name === "get") return { ...signature, isData: true, run: get };
  const first = bulk(name);
  const run: RedisCommand["run"] = (client, parameters) =>
    place(client, name, command, [first, ...parameters]);
  // COPY cannot be part of a single-key step: with the DB option, even equal names denote two different keys.
  return { ...signature, isData: name !== "copy", isShared: true, run };
}

async function place(
  client: CommandClient,
  name: string,
  command: DataCommand,
  words: Arguments,
): Promise<RedisReply> {
  const named = keysOf(command, words);
  const hasOneKey = named.length > 0 && named.every((key) => equalBytes(key, named[0]!));
  if (hasOneKey && name !== "copy") return (await runOnKey(client, named[0]!, [words]))![0]!;
  checkCall(client, command, words);
  if (named.length > 0 && Object.hasOwn(SEVERAL_KEYS, name)) {
    return SEVERAL_KEYS[name]!(client, words.slice(1));
  }
  const calls = [words];
  return (await runHere(client, await readAll(client, distinct(named), calls), calls))[0]!;
}

/**
 * Checks a command that takes several steps, or is a part of a transaction, before anything changes. Returns the keys
 * that it may write.
 *
 * @throws {ReplyError} if a key is invalid or forbidden to the user, or if the command is refused for several keys
 */
export function checkCall(client: CommandClient, command: CommandSignature, words: Arguments): Arguments {
  const name = word(words[0]);
  const keys = keysOf(command, words);
  const isStore = findDataCommand(words)?.isStore ?? false;
  const written: Uint8Array[] = [];
  for (const [index, key] of keys.entries()) {
    const isSource = isStore ? index > 0 : name === "copy" && index === 0;
    const role = command.isWrite && !isSource ? "write" : "read";
    const failure = checkAccess(client.user, role, storedKeyOf(key, client.database));
    if (failure !== null) throw new RequestFailed(failure);
    if (role === "write") written.push(key);
  }
  const isScript = name.startsWith("eval");
  const needsOneKey = isScript || (command.isWrite && !Object.hasOwn(SEVERAL_KEYS, name));
  if (needsOneKey && distinct(keys).length > 1) {
    throw new ReplyError(
      `ERR ${name.toUpperCase()} is not supported for several keys: operations are atomic for one key only. ` +
        "If you do not need atomicity, send one command per key",
    );
  }
  return written;
}

/** Returns the single key of a command that can run as part of an atomic step; null for any other command. */
export function stepKeyOf({ command, keys }: CommandCall): Uint8Array | null {
  const [key] = keys;
  return (command.isData || command.toData) && key && keys.every((other) => equalBytes(other, key))
    ? key
    : null;
}

/** Like {@link stepKeyOf}, but only for commands that may be batched into one step with others in their pipeline. */
export function sharedKeyOf(call: CommandCall): Uint8Array | null {
  return call.command.isShared ? stepKeyOf(call) : null;
}

/**
 * Runs commands that all use one key, as one atomic step. Returns their replies; null if the key has changed since
 * `watched`.
 */
export async function runOnKey(
  client: CommandClient,
  key: Uint8Array,
  calls: readonly Arguments[],
  options: StepOptions = {},
): Promise<readonly EncodedReply[] | null> {
  const { watched, database = client.database } = options;
  const needsLeader = watched !== undefined || database !== client.database ||
    calls.some((words) => findDataCommand(words)!.isWrite);
  if (needsLeader) return (await change(client, key, calls, options)).replies;
  return runHere(client, await readAll(client, [key], calls), calls, options);
}

const GET = [[bulk("get")]];

/** A fast path for GET, which is the most frequent command. */
function get(client: CommandClient, [key]: Arguments): Promise<RedisReply> {
  return readAs(client, key!, replyToGet, GET);
}

function replyToGet(found: FoundValue | null): RedisReply {
  if (found === null) return null;
  if (found.hasConflict) return conflictError();
  return redisTypeOf(found) === "string" ? found.value : new ReplyError(WRONG_TYPE);
}
