/** Prepares the commands of a MULTI for EXEC. */

import type { ControlClient } from "../client/control_client.ts";
import type { CommandCall } from "../client/resp_command.ts";
import { forEachInSlices, scheduleCommand } from "../client/scheduling.ts";
import { parseDatabase, word } from "../datatypes/arguments.ts";
import { type RedisReply, ReplyError } from "../datatypes/reply.ts";
import type { KeyCommand } from "./plan.ts";
import { RequestFailed } from "./store.ts";

export interface QueuedCommand {
  readonly call: CommandCall;
  /** The command on keys that the call stands for; null if it is none, or already has its reply. */
  data: KeyCommand | null;
  reply?: RedisReply;
}

/**
 * Finds the database of each command, and the script of each EVALSHA. SCRIPT commands already run here, because an
 * EVALSHA may need the script of a SCRIPT LOAD.
 *
 * @throws {RequestFailed}
 */
export async function resolveCommands(
  client: ControlClient,
  calls: readonly CommandCall[],
): Promise<QueuedCommand[]> {
  let { database } = client;
  const commands = calls.map((call): QueuedCommand => ({ call, data: null }));
  const resolve = async (queued: QueuedCommand): Promise<void> => {
    const { command, words, keys } = queued.call;
    const meant = await replyOf(() => command.toData!(client, words));
    if (meant instanceof ReplyError) queued.reply = meant;
    else queued.data = { command, words: meant, keys, database };
  };
  await forEachInSlices(client, commands, (queued) => {
    const { command, words, keys } = queued.call;
    if (command.isData) queued.data = { command, words, keys, database };
    else if (command.toData) return resolve(queued);
    else if (word(words[0]) === "select") database = databaseAfter(words[1]!, database);
    else if (word(words[0]) === "script") {
      return runSingly(client, queued.call).then((reply) => void (queued.reply = reply));
    }
    return undefined;
  });
  return commands;
}

/** Runs a command as if it were outside MULTI. @throws {RequestFailed} if a request to the cluster has failed */
export function runSingly(
  client: ControlClient,
  { command, words, parameters }: CommandCall,
): Promise<RedisReply> {
  return replyOf(() => scheduleCommand(client, words.length, () => command.run(client, parameters)));
}

/** Calls `run`, and returns a command's error as its reply. */
async function replyOf<T>(run: () => T | Promise<T>): Promise<T | ReplyError> {
  try {
    return await run();
  } catch (error) {
    if (error instanceof ReplyError && !(error instanceof RequestFailed)) return error;
    throw error;
  }
}

function databaseAfter(selected: Uint8Array, database: number): number {
  try {
    return parseDatabase(selected);
  } catch (error) {
    if (error instanceof ReplyError) return database;
    throw error;
  }
}
