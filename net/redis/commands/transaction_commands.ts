/** The commands that begin and end a transaction. `../keys/transaction.ts` runs it. */

import { LIMITS } from "../../../storage/util/limits.ts";
import type { ControlClient } from "../client/control_client.ts";
import { gather } from "../client/gather.ts";
import { type Commands, keyless, type RedisCommand } from "../client/resp_command.ts";
import { endWatch, type WatchedKey, WatchedKeys } from "../client/watched_key.ts";
import type { Arguments } from "../datatypes/arguments.ts";
import { ALL_KEYS } from "../datatypes/command.ts";
import { idOf } from "../datatypes/key_space.ts";
import { type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { watch } from "../keys/store.ts";
import { Transaction } from "../keys/transaction.ts";

/** The memory that a watched key takes besides two copies of its name. The first key of a connection is free. */
const WATCHED_BYTES = 512;

/**
 * Implements WATCH. It is registered as soon as it arrives, so that it applies to the next EXEC. Only its reads wait
 * for earlier commands on their keys.
 */
function beginWatch(client: ControlClient, names: Arguments): RedisReply | Promise<RedisReply> {
  if (client.transaction !== null) throw new ReplyError("ERR WATCH inside MULTI is not allowed");
  const { database, server: { environment: { clock } } } = client;
  const watched = client.watched ??= new WatchedKeys(client.account);
  // Libraries do not send UNWATCH after a failed WATCH, so they must be able to reach EXEC, which clears the failure.
  if (watched.hasFailed) return "OK";
  const added: WatchedKey[] = [];
  for (const name of names) {
    const id = idOf(name, database);
    if (watched.keys.has(id)) continue;
    const refusal = reserve(watched, name);
    watched.hasFailed = refusal !== null;
    if (refusal !== null) throw refusal;
    added.push(watched.keys.getOrInsert(id, { key: name.slice(), database, seen: null }));
  }
  return client.runner.inKeyOrder(added.map(({ key }) => key), async () => {
    const atMs = clock.now();
    try {
      await gather(
        added,
        async (own) => own.seen = { version: await watch(client, own.key, database), atMs },
      );
      return "OK";
    } catch (error) {
      watched.hasFailed = true;
      throw error;
    }
  });
}

/** Reserves the memory for one more watched key. Returns why the key cannot be watched, or null. */
function reserve({ keys, hold }: WatchedKeys, name: Uint8Array): ReplyError | null {
  if (keys.size === LIMITS.transactionKeys) {
    return new ReplyError(`ERR a connection may watch at most ${LIMITS.transactionKeys} keys`);
  }
  if (keys.size === 0 || hold.tryTake(WATCHED_BYTES + 2 * name.length)) return null;
  return new ReplyError("ERR this node has no memory for more watched keys now");
}

/** Clears a connection's transaction and its WATCH, and returns the transaction. */
function endTransaction(client: ControlClient, name: string) {
  const { transaction } = client;
  if (transaction === null) throw new ReplyError(`ERR ${name} without MULTI`);
  client.transaction = null;
  endWatch(client);
  return transaction;
}

function immediate(summary: string, run: RedisCommand<ControlClient>["run"]): RedisCommand<ControlClient> {
  return { arity: 1, isImmediate: true, summary, run };
}

export const TRANSACTIONS: Commands<ControlClient> = {
  multi: immediate("Begins a transaction: the next commands wait for EXEC.", (client) => {
    if (client.transaction !== null) throw new ReplyError("ERR MULTI calls can not be nested");
    client.transaction = new Transaction(client);
    return "OK";
  }),
  exec: immediate(
    "Runs the commands of a transaction atomically.",
    (client) => endTransaction(client, "EXEC").execute(),
  ),
  discard: immediate("Discards the commands of a transaction, and ends WATCH.", (client) => {
    endTransaction(client, "DISCARD");
    return "OK";
  }),
  watch: {
    ...immediate("Watches keys: the next EXEC runs only if none has changed.", beginWatch),
    arity: -2,
    keys: ALL_KEYS,
  },
  unwatch: keyless(1, "Ends WATCH.", (client) => {
    endWatch(client);
    return "OK";
  }),
};
