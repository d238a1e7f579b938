/**
 * Multi-key commands, which run as a separate atomic step for each key. Other clients may see intermediate states.
 *
 * RENAME, MOVE and SMOVE first copy the data, and then remove the source if it has not changed since they read it. So
 * the data always exists under at least one of the keys, and only one of several concurrent callers succeeds.
 *
 * These commands, COPY and those such as SUNIONSTORE write a value that they have read a moment earlier. They do so
 * only if the destination has not changed in the meantime, so that older data never replaces newer data.
 */

import { type Arguments, NO_SUCH_KEY, parseDatabase, SYNTAX_ERROR, word } from "../datatypes/arguments.ts";
import { redisTypeOf } from "../../../storage/collections/key_value.ts";
import type { KeyValue } from "../../../actors/dynamo/object/key_value.ts";
import { bulk, type EncodedReply, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { type DataCommand, type DataCommands, keysOf } from "../datatypes/command.ts";
import { conflictError } from "../datatypes/key_space.ts";
import { DATA_GROUPS } from "../datatypes/step.ts";
import { checkPairs } from "../datatypes/string_commands.ts";
import { storedKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import { checkAccess } from "../../../actors/kv/call_checks.ts";
import { definiteFailure } from "../../../actors/messages/coordinator_protocol.ts";
import { sleep } from "../../../storage/env/sleep.ts";
import { backoffMs } from "../../../storage/util/backoff.ts";
import { decodeLatin1, equalBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { gather } from "../client/gather.ts";
import { type Commands, type RedisCommand, writesKey } from "../client/resp_command.ts";
import type { CommandClient } from "../client/command_client.ts";
import {
  change,
  distinct,
  inSteps,
  isOne,
  readAll,
  readAs,
  remove,
  RequestFailed,
  settle,
  type StepOptions,
  watch,
} from "./store.ts";
import { inSlice, MAX_SHORT_WORDS } from "../client/scheduling.ts";
import type { MemoryReservation } from "../../../actors/runtime/memory_budget.ts";

const SOURCE_CHANGED =
  "ERR another client changed the key meanwhile; its earlier value was copied, and this command did not delete it";
const SET_CHANGED =
  "ERR another client changed the sets meanwhile; the member was copied, and this command did not remove it";
const SAME_OBJECT = "ERR source and destination objects are the same";
const TOO_BUSY = definiteFailure("overloaded", "other clients keep changing the keys; nothing was changed");

const PAUSE = { minMs: 2, maxMs: 100 };

const isError = ({ bytes }: EncodedReply) => decodeLatin1(bytes.subarray(0, 1)) === "-";
const countTrue = (flags: readonly boolean[]) => flags.filter(Boolean).length;

/**
 * Returns the index of the last occurrence of each key in `words`, where every `stride`-th word is a key. A long list
 * is processed in several time slices.
 */
async function lastPlaces(client: CommandClient, words: Arguments, stride: number): Promise<number[]> {
  const last = new Map<string, number>();
  for (let at = 0; at < words.length;) {
    const end = Math.min(words.length, at + MAX_SHORT_WORDS);
    await inSlice(client, () => {
      for (; at < end; at += stride) last.set(decodeLatin1(words[at]!), at);
    });
  }
  return [...last.values()];
}

const removeAll = inSteps(async (client, keys) =>
  countTrue(await gather(await lastPlaces(client, keys, 1), (at) => remove(client, keys[at]!)))
);

const EXISTS = [[bulk("exists")]], MGET = [[bulk("mget")]];

async function countAll(client: CommandClient, keys: Arguments): Promise<number> {
  return countTrue(
    await gather(keys, (key) => readAs(client, key, (found) => found !== null, EXISTS, false)),
  );
}

function getAll(client: CommandClient, keys: Arguments): Promise<(Uint8Array | null)[]> {
  return gather(keys, async (key) => {
    const found = await readAs(client, key, (found) => found, MGET);
    if (found?.hasConflict) throw conflictError();
    return found && redisTypeOf(found) === "string" ? found.value : null;
  });
}

const setAll = inSteps(async (client, words) => {
  checkPairs("mset", words);
  // If a key is given twice, the last value counts.
  await gather(
    await lastPlaces(client, words, 2),
    (at) => change(client, words[at]!, [[bulk("set"), words[at]!, words[at + 1]!]]),
  );
  return "OK";
});

/**
 * Drives a retry loop: yields once per attempt until the request deadline. Random backoff keeps two commands from
 * conflicting forever. Each attempt gets the memory reservation of the command that uses `key`, and whatever it adds to
 * the reservation is released afterwards.
 */
async function* tries(client: CommandClient, key: Uint8Array): AsyncGenerator<MemoryReservation> {
  const { clock, random } = client.server.environment;
  const deadline = clock.now() + LIMITS.defaultDeadlineMs;
  const hold = client.reservationOf(key);
  const { sizeBytes } = hold;
  for (let count = 0; clock.now() < deadline; count++) {
    yield hold;
    hold.resize(sizeBytes);
    await sleep(clock, backoffMs(PAUSE, count, random.next()));
  }
}

/**
 * Calls `attempt`, which reads its sources and then writes the key `to` with the given options, until it returns
 * something other than null. The options make the write fail if `to` has changed since the attempt began. Otherwise
 * another client could change a source and then write `to`, and our late write would replace that newer value.
 */
async function writeIfUnchanged<T>(
  client: CommandClient,
  to: Uint8Array,
  database: number,
  attempt: (options: StepOptions, hold: MemoryReservation) => Promise<T | null>,
): Promise<T> {
  for await (const hold of tries(client, to)) {
    const watched = await watch(client, to, database).then(({ watched }) => watched);
    const result = await attempt({ database, watched }, hold);
    if (result !== null) return result;
  }
  throw new RequestFailed(TOO_BUSY);
}

/** Writes a value to a key. Returns whether it was written, or null if the key has changed since `options.watched`. */
async function place(
  client: CommandClient,
  value: KeyValue,
  key: Uint8Array,
  replaces: boolean,
  options: StepOptions,
) {
  // Pass the source under the empty name, which no real key has. An atomic step looks up its keys by name, and a source
  // in another database may have the same name as the destination.
  const alias = new Uint8Array(0);
  const words = [bulk("copy"), alias, key, ...(replaces ? [bulk("replace")] : [])];
  const { replies } = await change(client, key, [words], { ...options, inputs: [[alias, value]] });
  return replies && isOne(replies[0]!);
}

/** Moves a value to a key in `database`. `taken` means that the destination exists, and may not be replaced. */
function transfer(
  client: CommandClient,
  from: Uint8Array,
  to: Uint8Array,
  database: number,
  replaces: boolean,
): Promise<"moved" | "taken" | "no-source"> {
  return writeIfUnchanged(client, to, database, async (guard, hold) => {
    const { found, watched } = await watch(client, from, client.database, hold);
    if (found === null) {
      if (await settle(client, from)) return null;
      await settle(client, to, database);
      return "no-source";
    }
    const isPlaced = await place(client, found, to, replaces, guard);
    if (isPlaced === null) return null;
    if (!isPlaced) return await settle(client, from) ? "taken" : "no-source";
    const { replies } = await change(client, from, [[bulk("del"), from]], { watched });
    if (replies === null) throw new ReplyError(SOURCE_CHANGED);
    return "moved";
  });
}

function renaming(replaces: boolean): RedisCommand["run"] {
  return inSteps(async (client, [from, to]) => {
    const outcome = await transfer(client, from!, to!, client.database, replaces);
    if (outcome === "no-source") throw new ReplyError(NO_SUCH_KEY);
    return replaces ? "OK" : Number(outcome === "moved");
  });
}

const move = inSteps(async (client, [key, index]) => {
  const database = parseDatabase(index!);
  if (database === client.database) throw new ReplyError(SAME_OBJECT);
  const refusal = checkAccess(client.user, "write", storedKeyOf(key!, database));
  if (refusal !== null) throw new RequestFailed(refusal);
  return Number(await transfer(client, key!, key!, database, false) === "moved");
});

/** Implements COPY. It is used even if both names are equal, because with the DB option they are two different keys. */
async function copy(client: CommandClient, [from, to, ...options]: Arguments): Promise<RedisReply> {
  let [database, replaces] = [client.database, false];
  for (let at = 0; at < options.length; at++) {
    if (word(options[at]) === "replace") replaces = true;
    else if (word(options[at]) === "db" && at + 1 < options.length) database = parseDatabase(options[++at]!);
    else throw new ReplyError(SYNTAX_ERROR);
  }
  if (database === client.database && equalBytes(from!, to!)) throw new ReplyError(SAME_OBJECT);
  const isCopied = await writeIfUnchanged(client, to!, database, async (guard) => {
    const found = await readAs(client, from!, (found) => found);
    if (found !== null) return await place(client, found, to!, replaces, guard);
    await settle(client, to!, database);
    return false;
  });
  return Number(isCopied);
}

/**
 * Implements SMOVE. It writes the destination even if the member is already there. Otherwise two moves in opposite
 * directions could each find the member at its destination, and then both remove it from their source. A concurrent
 * change to another member only causes a retry.
 */
const moveMember = inSteps(async (client, parameters) => {
  const [from, to, member] = parameters as [Uint8Array, Uint8Array, Uint8Array];
  let hasAdded = false;
  for await (const hold of tries(client, from)) {
    const { found, watched } = await watch(client, from, client.database, hold);
    const calls = [[bulk("sismember"), to, member], [bulk("smove"), ...parameters]];
    const [had, moved] = (await change(client, to, calls, { inputs: [[from, found]] })).replies!;
    if (!isOne(moved!)) {
      if (hasAdded) break;
      const isMember = await settle(client, from, client.database, [bulk("sismember"), from, member]);
      if (isMember && !isError(moved!)) continue;
      return moved!;
    }
    // Another client has removed the member that an earlier attempt added, so we have now added it twice. Fail.
    if (!isOne(had!) && hasAdded) break;
    hasAdded ||= !isOne(had!);
    if ((await change(client, from, [[bulk("srem"), from, member]], { watched })).replies !== null) return 1;
  }
  throw new ReplyError(SET_CHANGED);
});

/** Creates the implementation of a command such as SUNIONSTORE, which computes its destination from other keys. */
function storing(name: string, command: DataCommand): RedisCommand["run"] {
  return async (client, parameters) => {
    const words = [bulk(name), ...parameters];
    const [to, ...named] = keysOf(command, words) as [Uint8Array, ...Uint8Array[]];
    const sources = distinct([to, ...named]).slice(1);
    const write = async (options: StepOptions) => {
      const inputs = await readAll(client, sources);
      return (await change(client, to, [words], { ...options, inputs })).replies?.[0] ?? null;
    };
    // A command that merges its sources into the destination builds on any concurrent write, so it needs no guard. With
    // one, it could never update a busy key.
    const isMerge = name === "pfmerge" || named.some((key) => equalBytes(key, to));
    return await (isMerge ? write({}) : writeIfUnchanged(client, to, client.database, write));
  };
}

const STORES: Readonly<Record<string, RedisCommand["run"]>> = Object.fromEntries(
  Object.values<DataCommands>(DATA_GROUPS)
    .flatMap((commands) => Object.entries(commands))
    .filter(([, { isStore }]) => isStore)
    .map(([name, command]) => [name, storing(name, command)]),
);

/** The implementations that data commands use when they are given several keys. */
export const SEVERAL_KEYS: Readonly<Record<string, RedisCommand["run"]>> = {
  del: removeAll,
  unlink: removeAll,
  exists: countAll,
  touch: countAll,
  mget: getAll,
  mset: setAll,
  rename: renaming(true),
  renamenx: renaming(false),
  copy,
  smove: moveMember,
  ...STORES,
};

/** The commands that involve two databases, and therefore cannot run as one atomic step on a key. */
export const BETWEEN_DATABASES: Commands = {
  move: writesKey(3, "Like RENAMENX, to the same key of another database.", move),
};
