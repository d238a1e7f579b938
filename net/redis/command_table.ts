import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { type Arguments, word, wrongArity } from "./datatypes/arguments.ts";
import { type Commands, type RedisCommand, unknownSubcommand } from "./resp_command.ts";
import { CLUSTER } from "./cluster_commands.ts";
import { CONNECTION } from "./connection_commands.ts";
import { served } from "./data_commands.ts";
import { fitsArity, keysOf } from "./datatypes/command.ts";
import { DATA_GROUPS } from "./datatypes/step.ts";
import { DENAMO } from "./denamo_commands.ts";
import { KEYSPACE } from "./keyspace_commands.ts";
import { PUBSUB } from "./pubsub_commands.ts";
import { SCRIPTING } from "./script_commands.ts";
import { SENTINEL } from "./sentinel_commands.ts";
import { SERVER } from "./server_commands.ts";
import { BETWEEN_DATABASES } from "./several_keys.ts";
import { TRANSACTIONS } from "./transaction_commands.ts";
import { ReplyError } from "./datatypes/reply.ts";
import { REFUSALS } from "./refused_commands.ts";

export const GROUPS: Readonly<Record<string, Commands>> = {
  ...Object.fromEntries(Object.entries(DATA_GROUPS).map(([group, commands]) => [group, served(commands)])),
  generic: { ...served(DATA_GROUPS.generic), ...BETWEEN_DATABASES, ...KEYSPACE },
  scripting: SCRIPTING,
  transactions: TRANSACTIONS,
  pubsub: PUBSUB,
  connection: CONNECTION,
  server: SERVER,
  sentinel: SENTINEL,
  cluster: CLUSTER,
  denamo: DENAMO,
};

export const COMMANDS: Commands = Object.assign({}, ...Object.values(GROUPS));

export function groupOf(name: string): string {
  return Object.keys(GROUPS).find((group) => Object.hasOwn(GROUPS[group]!, name))!;
}

export interface CommandCall {
  readonly command: RedisCommand;
  /** The name of the command, and its arguments. */
  readonly words: Arguments;
  readonly parameters: Arguments;
  readonly keys: readonly Uint8Array[];
}

/** Find a command from its name and arguments. Returns the error reply if there is no such command. */
export function findCommand(words: readonly Uint8Array[]): CommandCall | ReplyError {
  const name = word(words[0]);
  let command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name]! : undefined;
  if (command === undefined) return unknown(words);
  let title = name;
  let parameters = words.slice(1);
  if (command.subcommands !== undefined && words.length > 1) {
    const inner = word(words[1]);
    if (!Object.hasOwn(command.subcommands, inner)) return unknownSubcommand(name, words[1]!);
    command = command.subcommands[inner]!;
    title = `${name}|${inner}`;
    parameters = words.slice(2);
  }
  return fitsArity(command, words)
    ? { command, words, parameters, keys: keysOf(command, words) }
    : wrongArity(title);
}

function unknown([name, ...rest]: readonly Uint8Array[]): ReplyError {
  const refusal = REFUSALS.find(({ commands }) => commands.includes(word(name)));
  if (refusal !== undefined) {
    return new ReplyError(`ERR ${word(name).toUpperCase()} is not supported: ${refusal.reason}`);
  }
  const shown = rest.slice(0, 8).map((argument) => `'${decodeLatin1(argument.subarray(0, 128))}' `).join("");
  return new ReplyError(
    `ERR unknown command '${decodeLatin1(name!.subarray(0, 128))}', with args beginning with: ${shown}`,
  );
}
