/**
 * Serves the commands on keys, whose functions are in `../datatypes/`. `../keys/atomic_run.ts` decides where they run.
 */

import type { CommandClient } from "../client/command_client.ts";
import type { Commands, RedisCommand } from "../client/resp_command.ts";
import { type Arguments, word } from "../datatypes/arguments.ts";
import { type DataCommand, type DataCommands, keysOf } from "../datatypes/command.ts";
import { bulk, type RedisReply } from "../datatypes/reply.ts";
import { runAtomically } from "../keys/atomic_run.ts";
import { runKeyByKey } from "../keys/key_by_key.ts";
import { checkKeys, type KeyCommand } from "../keys/plan.ts";
import { maySplit, prefersSplit } from "../keys/splitting.ts";
import { inSteps, readAs, replyToGet } from "../keys/store.ts";

/** Wraps the pure data commands as commands of the Redis port. */
export function served(commands: DataCommands): Commands {
  return Object.fromEntries(Object.entries(commands).map(([name, command]) => [name, serve(name, command)]));
}

function serve(name: string, command: DataCommand): RedisCommand {
  const { run: _, ...signature } = command;
  if (name === "get") return { ...signature, isData: true, run: get };
  const first = bulk(name);
  const run: RedisCommand["run"] = (client, parameters) => {
    const words = [first, ...parameters];
    return runAlone(client, { command, words, keys: keysOf(command, words), database: client.database });
  };
  return { ...signature, isData: true, isShared: true, run };
}

async function runAlone(client: CommandClient, call: KeyCommand): Promise<RedisReply> {
  checkKeys(client, call);
  try {
    if (!prefersSplit(client, call)) return (await runAtomically(client, [call]))![0]!;
  } catch (error) {
    if (!maySplit(call, error)) throw error;
  }
  client.server.options.metrics.incompatibilities.add("not-isolated", word(call.words[0]).toUpperCase());
  return await inSteps(() => runKeyByKey(client, call))(client, []);
}

const GET = [[bulk("get")]];

function get(client: CommandClient, [key]: Arguments): Promise<RedisReply> {
  return readAs(client, key!, replyToGet, GET);
}
