import { type Arguments, type Commands, type RedisCommand, unknownSubcommand, word } from "./resp_command.ts";
import { latin1 } from "./command_reader.ts";
import { CLUSTER } from "./cluster_commands.ts";
import { CONNECTION } from "./connection_commands.ts";
import { DENAMO } from "./denamo_commands.ts";
import { EXPIRY } from "./expiry_commands.ts";
import { GENERIC } from "./generic_commands.ts";
import { HASHES } from "./hash_commands.ts";
import { KEYSPACE } from "./keyspace_commands.ts";
import { SENTINEL } from "./sentinel_commands.ts";
import { SERVER } from "./server_commands.ts";
import { SETS } from "./set_commands.ts";
import { SORTED_SETS } from "./sorted_set_commands.ts";
import { STRINGS } from "./string_commands.ts";
import { TRANSACTIONS } from "./transaction_commands.ts";
import { ReplyError } from "./reply.ts";
import { REFUSALS } from "./refused_commands.ts";

export const GROUPS: Readonly<Record<string, Commands>> = {
  string: STRINGS,
  hash: HASHES,
  set: SETS,
  "sorted-set": SORTED_SETS,
  generic: { ...GENERIC, ...EXPIRY, ...KEYSPACE },
  transactions: TRANSACTIONS,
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
  const { arity } = command;
  const fits = arity < 0 ? words.length >= -arity : words.length === arity;
  return fits
    ? { command, parameters, keys: keysOf(command, words) }
    : new ReplyError(`ERR wrong number of arguments for '${title}' command`);
}

function unknown([name, ...rest]: readonly Uint8Array[]): ReplyError {
  const refusal = REFUSALS.find(({ commands }) => commands.includes(word(name)));
  if (refusal !== undefined) {
    return new ReplyError(`ERR ${word(name).toUpperCase()} is not supported: ${refusal.reason}`);
  }
  const shown = rest.slice(0, 8).map((argument) => `'${latin1(argument.subarray(0, 128))}' `).join("");
  return new ReplyError(
    `ERR unknown command '${latin1(name!.subarray(0, 128))}', with args beginning with: ${shown}`,
  );
}

/** Returns the arguments that are keys. `words` begins with the name of the command. */
function keysOf({ keys }: RedisCommand, words: readonly Uint8Array[]): readonly Uint8Array[] {
  if (keys === undefined) return [];
  const [first, last, step] = keys;
  const found: Uint8Array[] = [];
  for (let at = first; at <= (last < 0 ? words.length + last : last); at += step) found.push(words[at]!);
  return found;
}
