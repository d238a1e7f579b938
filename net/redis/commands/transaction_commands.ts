/** The commands that begin and end a transaction. `../keys/transaction.ts` runs it. */

import { equalBytes } from "../../../storage/util/bytes.ts";
import type { Arguments } from "../datatypes/arguments.ts";
import { ALL_KEYS } from "../datatypes/command.ts";
import { type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { type Commands, keyless, type RedisCommand } from "../client/resp_command.ts";
import type { ControlClient } from "../client/control_client.ts";
import { watch } from "../keys/store.ts";
import { Transaction } from "../keys/transaction.ts";
import type { WatchedKey } from "../client/watched_key.ts";

const SECOND_KEY = "WATCH is not supported for several keys: a transaction is atomic for one key";

/**
 * Implements WATCH. It is registered as soon as it arrives, so that it applies to the next EXEC. Only its read of the
 * key waits for earlier commands on that key.
 */
function beginWatch(client: ControlClient, keys: Arguments): RedisReply | Promise<RedisReply> {
  if (client.transaction !== null) throw new ReplyError("ERR WATCH inside MULTI is not allowed");
  const { database, watched: earlier } = client;
  const key = keys[0]!.slice();
  const watched: WatchedKey = client.watched ??= { key, database, seen: null, refusal: null };
  // After a failed WATCH, accept a new one on any single key. Libraries do not send UNWATCH in that case, so they must
  // be able to reach EXEC, which aborts and clears the failure.
  const first = watched.refusal === null ? watched : { key, database };
  if (first.database !== database || keys.some((other) => !equalBytes(other, first.key))) {
    watched.refusal = SECOND_KEY;
    throw new ReplyError(`ERR ${SECOND_KEY}`);
  }
  if (earlier !== null) return "OK";
  return client.runner.inKeyOrder([key], async () => {
    const atMs = client.server.environment.clock.now();
    try {
      watched.seen = { version: (await watch(client, key)).watched, atMs };
      return "OK";
    } catch (error) {
      watched.refusal = "WATCH has failed";
      throw error;
    }
  });
}

/** Clears a connection's transaction and its WATCH, and returns the transaction. */
function endTransaction(client: ControlClient, name: string) {
  const { transaction } = client;
  if (transaction === null) throw new ReplyError(`ERR ${name} without MULTI`);
  client.transaction = null;
  client.watched = null;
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
    "Runs a transaction: atomically on one key, or as a batch on several keys.",
    (client) => endTransaction(client, "EXEC").execute(),
  ),
  discard: immediate("Discards the commands of a transaction, and ends WATCH.", (client) => {
    endTransaction(client, "DISCARD");
    return "OK";
  }),
  watch: {
    ...immediate("Watches one key: the next EXEC runs only if it has not changed.", beginWatch),
    arity: -2,
    keys: ALL_KEYS,
  },
  unwatch: keyless(1, "Ends WATCH.", (client) => {
    client.watched = null;
    return "OK";
  }),
};
