/** The table of all commands, and the command COMMAND, which describes the table. */

import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { type Arguments, word, wrongArity } from "../datatypes/arguments.ts";
import {
  type CommandCall,
  type Commands,
  container,
  keyless,
  type RedisCommand,
  UnknownCommand,
  unknownSubcommand,
} from "../client/resp_command.ts";
import { CLUSTER } from "./cluster_commands.ts";
import { CONNECTION } from "./connection_commands.ts";
import { served } from "./data_commands.ts";
import { fitsArity, keysOf } from "../datatypes/command.ts";
import { DATA_GROUPS } from "../datatypes/step.ts";
import { DENAMO } from "./denamo_commands.ts";
import { KEYSPACE } from "./keyspace_commands.ts";
import { PUBSUB } from "./pubsub_commands.ts";
import { SCRIPTING } from "./script_commands.ts";
import { SENTINEL } from "./sentinel_commands.ts";
import { checkCount, SERVER } from "./server_commands.ts";
import { TRANSACTIONS } from "./transaction_commands.ts";
import { bulk, fields, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { NO_CONFIG_SET, NO_NOTIFICATIONS, REFUSALS } from "./refused_commands.ts";
import type { ControlClient } from "../client/control_client.ts";

const SUBCOMMANDS: Commands = {
  count: keyless(2, "Returns the number of commands.", () => Object.keys(COMMANDS).length),
  list: keyless(2, "Returns the names of all commands.", () => Object.keys(COMMANDS).map(bulk)),
  info: keyless(-2, "Returns the arity, flags and key positions of commands.", (_, names) => {
    return named(names).map(([name, command]) => command === undefined ? null : description(name, command));
  }),
  docs: keyless(-2, "Returns the documentation of commands.", (_, names) => {
    const docs = new Map<RedisReply, RedisReply>();
    for (const [name, command] of named(names)) {
      if (command === undefined) continue;
      docs.set(bulk(name), fields({ summary: bulk(command.summary), group: bulk(groupOf(name)) }));
    }
    return docs;
  }),
  getkeys: keyless(-3, "Returns the arguments of a command that are keys.", (_, words) => {
    const found = findCommand(words);
    if (found instanceof ReplyError) throw new ReplyError("ERR Invalid command specified");
    if (found.keys.length === 0) throw new ReplyError("ERR The command has no key arguments");
    // `keys` has the destination first, but Redis lists the keys in argument order.
    return found.command.findDestination?.(words) ? found.keys.toReversed() : found.keys;
  }),
};

const COMMAND: RedisCommand = {
  ...container("command", "Describes the commands.", SUBCOMMANDS),
  arity: -1,
  run: () => Object.entries(COMMANDS).map(([name, command]) => description(name, command)),
};

export const GROUPS: Readonly<Record<string, Commands<ControlClient>>> = {
  ...Object.fromEntries(Object.entries(DATA_GROUPS).map(([group, commands]) => [group, served(commands)])),
  generic: { ...served(DATA_GROUPS.generic), ...KEYSPACE },
  scripting: SCRIPTING,
  transactions: TRANSACTIONS,
  pubsub: PUBSUB,
  connection: CONNECTION,
  server: { command: COMMAND, ...SERVER },
  sentinel: SENTINEL,
  cluster: CLUSTER,
  denamo: DENAMO,
};

export const COMMANDS: Commands<ControlClient> = Object.assign({}, ...Object.values(GROUPS));

export function groupOf(name: string): string {
  return Object.keys(GROUPS).find((group) => Object.hasOwn(GROUPS[group]!, name))!;
}

/**
 * Finds a command from its name and arguments. Returns an error reply if there is no such command, or if the
 * number of arguments is wrong.
 */
export function findCommand(words: readonly Uint8Array[]): CommandCall | ReplyError {
  const name = word(words[0]);
  let command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name]! : undefined;
  if (command === undefined) return unknown(words);
  let title = name;
  let parameters = words.slice(1);
  if (command.subcommands !== undefined && words.length > 1) {
    const inner = word(words[1]);
    if (name === "config" && inner === "set") return refuseConfigSet(words);
    if (!Object.hasOwn(command.subcommands, inner)) return unknownSubcommand(name, words[1]!);
    command = command.subcommands[inner]!;
    title = `${name}|${inner}`;
    parameters = words.slice(2);
  }
  return fitsArity(command, words)
    ? { command, words, parameters, keys: keysOf(command, words) }
    : wrongArity(title);
}

/** Libraries send CONFIG SET to turn keyspace notifications on, so the error for that setting names the real cause. */
function refuseConfigSet(words: readonly Uint8Array[]): ReplyError {
  return new ReplyError(word(words[2]) === "notify-keyspace-events" ? NO_NOTIFICATIONS : NO_CONFIG_SET);
}

function unknown([name, ...rest]: readonly Uint8Array[]): ReplyError {
  const refusal = REFUSALS.find(({ commands }) => commands.includes(word(name)));
  if (refusal !== undefined) {
    return new ReplyError(`ERR ${word(name).toUpperCase()} is not supported: ${refusal.reason}`);
  }
  const shown = rest.slice(0, 8).map((argument) => `'${decodeLatin1(argument.subarray(0, 128))}' `).join("");
  return new UnknownCommand(
    `ERR unknown command '${decodeLatin1(name!.subarray(0, 128))}', with args beginning with: ${shown}`,
  );
}

/** Returns a command as COMMAND INFO describes it. */
function description(
  name: string,
  { arity, keys = [0, 0, 0], isWrite, subcommands = {} }: RedisCommand<ControlClient>,
): RedisReply {
  const flags = keys[0] === 0 ? [] : [isWrite ? "write" : "readonly"];
  const specs = keys[0] === 0 ? [] : [fields({
    flags: new Set([isWrite ? "RW" : "RO"]),
    begin_search: fields({ type: bulk("index"), spec: fields({ index: keys[0] }) }),
    find_keys: fields({
      type: bulk("range"),
      spec: fields({ lastkey: keys[1] < 0 ? keys[1] : keys[1] - keys[0], keystep: keys[2], limit: 0 }),
    }),
  })];
  const inner = Object.entries(subcommands).map(([sub, command]) => description(`${name}|${sub}`, command));
  return [bulk(name), arity, new Set(flags), ...keys, new Set<RedisReply>(), [], specs, inner];
}

function named(names: Arguments): (readonly [string, RedisCommand<ControlClient> | undefined])[] {
  checkCount(names);
  if (names.length === 0) return Object.entries(COMMANDS);
  return names.map(word).map((name) => [name, Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined]);
}
