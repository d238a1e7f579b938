/** A command of the Redis port. */

import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import type { Arguments } from "../datatypes/arguments.ts";
import { type CommandSignature, KEY } from "../datatypes/command.ts";
import { type RedisReply, ReplyError } from "../datatypes/reply.ts";
import type { CommandClient } from "./command_client.ts";
import type { ControlClient } from "./control_client.ts";

/** One command, or one subcommand. `Client` is the part of its connection that it may use. */
export interface RedisCommand<Client = CommandClient> extends CommandSignature {
  /** Whether the command is a pure function of its keys (`net/redis/datatypes/`), so that it can be part of a step. */
  readonly isData?: boolean;
  /**
   * Whether the command joins an atomic step that waits for its key. `run` is not called for a command that shares a
   * step or a transaction with others.
   */
  readonly isShared?: boolean;
  /**
   * Returns the data command that this command stands for, as EVALSHA stands for EVAL. Then the command can be a part
   * of a transaction's step. `words` begins with the name of the command. @throws {ReplyError} the reply to the command
   */
  toData?(client: CommandClient, words: Arguments): Arguments | Promise<Arguments>;
  /**
   * Called in arrival order, before the command waits for its keys or for EXEC. Returns `words` unchanged, or the words
   * of a replacement command with the same keys.
   */
  onArrival?(client: CommandClient, words: Arguments): Arguments;
  /** Why the command is refused between MULTI and EXEC. Absent if it is allowed there. */
  readonly notInTransaction?: string;
  /** Whether the command also runs before the client has logged in. */
  readonly isOpen?: boolean;
  /** Whether the command runs as soon as it arrives, even between MULTI and EXEC. */
  readonly isImmediate?: boolean;
  /**
   * Whether the command runs after all earlier commands of its connection have ended, and before all later ones begin.
   * A command must run alone if it uses all keys, or changes the connection's state, for example the logged-in user.
   */
  readonly runsAlone?: boolean;
  /** Whether the command lists or deletes all keys of a database, although it names none. */
  readonly usesAllKeys?: boolean;
  /**
   * Whether the command publishes a message. It starts only after all earlier commands of its connection have finished,
   * so that subscribers can see their writes. It does not wait for earlier publishes, because messages stay in order
   * anyway.
   */
  readonly publishes?: boolean;
  /** The subcommands. If there are some, `run` is called only when the client names no subcommand. */
  readonly subcommands?: Commands<Client>;
  /** Run the command. It may return an error reply, throw it, or reject with it. */
  readonly run: (client: Client, parameters: Arguments) => RedisReply | Promise<RedisReply>;
}

export type Commands<Client = CommandClient> = Readonly<Record<string, RedisCommand<Client>>>;

/** A command with the arguments that a client has sent. */
export interface CommandCall {
  readonly command: RedisCommand<ControlClient>;
  /** The name of the command, and its arguments. */
  readonly words: Arguments;
  readonly parameters: Arguments;
  readonly keys: readonly Uint8Array[];
}

/** Make a command that uses no keys. */
export function keyless<Client = CommandClient>(
  arity: number,
  summary: string,
  run: RedisCommand<Client>["run"],
): RedisCommand<Client> {
  return { arity, summary, run };
}

/** Make a command that reads the key in its first argument. */
export function readsKey(arity: number, summary: string, run: RedisCommand["run"]): RedisCommand {
  return { arity, keys: KEY, summary, run };
}

/** Like {@link readsKey}, for a command that changes the key. */
export function writesKey(arity: number, summary: string, run: RedisCommand["run"]): RedisCommand {
  return { arity, keys: KEY, isWrite: true, summary, run };
}

/** Makes a command that consists of these subcommands, and of HELP. */
export function container<Client>(
  name: string,
  summary: string,
  commands: Commands<Client>,
): RedisCommand<Client> {
  const help = () =>
    Object.entries(subcommands).map(([sub, { summary }]) => `${sub.toUpperCase()}: ${summary}`);
  const subcommands: Commands<Client> = {
    ...commands,
    help: keyless<Client>(2, "Lists the subcommands.", help),
  };
  return { arity: -2, summary, subcommands, run: (_, [given]) => unknownSubcommand(name, given!) };
}

/** Makes commands fail with the error `refusal` unless the port is in this mode. */
export function onlyIn(
  mode: ControlClient["server"]["mode"],
  commands: Commands<ControlClient>,
  refusal: string,
): Commands<ControlClient> {
  const guarded = (command: RedisCommand<ControlClient>): RedisCommand<ControlClient> => ({
    ...command,
    run: (client, parameters) =>
      client.server.mode === mode ? command.run(client, parameters) : new ReplyError(refusal),
  });
  return Object.fromEntries(Object.entries(commands).map(([name, command]) => [name, guarded(command)]));
}

/** The error for an unknown command or subcommand. Its message echoes some of the request's arguments. */
export class UnknownCommand extends ReplyError {}

export function unknownSubcommand(command: string, given: Uint8Array): ReplyError {
  const name = decodeLatin1(given).slice(0, 128);
  return new UnknownCommand(`ERR unknown subcommand '${name}'. Try ${command.toUpperCase()} HELP.`);
}
