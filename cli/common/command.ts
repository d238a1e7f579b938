import type { Environment } from "../../storage/env/environment.ts";
import type { ConnectOptions } from "../../net/client/client_options.ts";
import type { Node, NodeOptions } from "../../net/server/node.ts";
import { booleanFlag, type Flags, optional, type Values, withDefault } from "./flags.ts";
import * as kind from "./kinds.ts";
import type { NodeClient } from "./node_client.ts";
import { type Paint, paint } from "./paint.ts";
import type { RootGuard } from "./root_guard.ts";
import type { Terminal } from "./terminal.ts";

export const EXIT = {
  /** The command succeeded. */
  done: 0,
  /** Any failure that has no exit code of its own. */
  failed: 1,
  /** The command line or the configuration is invalid. */
  usage: 2,
  /** The key has no value: it was never written, was deleted, or has expired. */
  notFound: 3,
  /** The key has several values (siblings), but the user asked for a single value. */
  siblings: 4,
  /** Too few replicas responded in time. From `health`, `status` and `cluster-state`: requests fail. */
  quorum: 5,
  /** The node does not respond, rejects the login, or belongs to another cluster. */
  connect: 6,
  /** The condition of a write did not hold, so nothing was written. */
  condition: 7,
  /** An import has listed keys that it could not copy, a backup is unsafe, or a damaged backup was restored. */
  partial: 8,
  /** A restart will not help: the node was removed from its cluster, or must not use its data directory. */
  permanent: 9,
} as const;

export type RunningNode = Pick<Node, "endpoint" | "terminated" | "stop" | "renew">;

/** The options of a client that decide which nodes it asks, and report when it begins to. */
export type NodeChoice = {
  readonly [K in "discover" | "zone" | "clusterId" | "onDial"]?: ConnectOptions[K] | undefined;
};

export interface Context {
  readonly terminal: Terminal;
  /**
   * Connect to a node at one of these addresses (`host:port`). Only `discover` lets the client use other members. Give
   * the `clusterId` with addresses that a node has reported, because nodes of another cluster may answer there.
   */
  connect(addresses: string | string[], choice?: NodeChoice): Promise<NodeClient>;
  /** Looks up a host name ahead of `connect`, which then waits for no slow name server. Never rejects. */
  lookUp?(host: string): Promise<void>;
  startNode(options: NodeOptions): Promise<RunningNode>;
  /** The disk, the clock and other parts of this machine, for commands that work on the files of a stopped node. */
  environment(): Promise<Environment>;
  /** The checks for commands that write to a node's files; null unless the process runs as root. */
  rootGuard?(): Promise<RootGuard | null>;
}

export interface Command<F extends Flags = Flags> {
  /** The name that the user types: one or two words. */
  readonly name: string;
  readonly summary: string;
  readonly details?: string;
  /** Example command lines, without the leading `denamo`. */
  readonly examples: readonly string[];
  readonly flags: F;
  /** The positional arguments, as help shows them: `PATH` is required, `[KEY]` optional, and `[MEMBER...]` a list. */
  readonly words?: readonly string[];
  /** Flags that may take the place of `words`, one for each word. A command line has all the words or all the flags. */
  readonly wordFlags?: readonly string[];
  /** Groups of flags that cannot be used together. */
  readonly rivals?: readonly (readonly string[])[];
  /** Flags of a similar command, with their dashes, and the advice that a user gets for giving one to this command. */
  readonly refuses?: { readonly flags: readonly string[]; readonly advice: string };
  /** Loads the commands that begin with this name, if they are too large to load with all others. */
  loadSubcommands?(): Promise<readonly Command[]>;
  /** Run the command. Returns the exit code; undefined means {@link EXIT}.done. */
  run(values: Values<F>, context: Context, words: readonly string[]): Promise<number | void> | number | void;
}

/** Commands that `denamo help` lists under one title. */
export interface HelpSection {
  readonly title: string;
  readonly commands: readonly Command[];
}

/** Returns the command unchanged. TypeScript uses this call to derive the types of the flags' values. */
export function command<const F extends Flags>(definition: Command<F>): Command<F> {
  return definition;
}

/** The flags of a command that asks a node. `run.ts` takes their defaults from the variables and the node's file. */
export const WHERE = {
  port: withDefault(kind.port, 3001, "The node's port", "p"),
  host: withDefault(kind.host, "127.0.0.1", "The node's host"),
  "config-path": optional(
    kind.name("FILE"),
    "Read port, host and secret from this file (DENAMO_CONFIG_PATH)",
  ),
};

export const JSON_FLAG = { json: booleanFlag("Print JSON, even on a terminal") };

/** An error that ends a command. The user sees the name of the command and the message, but no stack trace. */
export class CommandError extends Error {
  /** @param cause the error message, or an error whose message is used */
  constructor(cause: unknown, readonly exitCode: number = EXIT.failed) {
    super(reasonOf(cause));
  }
}

export function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Whether to print JSON: the user asks for it, or standard output is not a terminal. */
export function wantsJson(flags: { readonly json: boolean }, { terminal }: Context): boolean {
  return flags.json || !terminal.interactive;
}

/** Print a result: as JSON if {@link wantsJson} returns true, and otherwise as the text that `inWords` returns. */
export function show<T>(
  flags: { readonly json: boolean },
  context: Context,
  result: T,
  inWords: (result: T, paint: Paint) => string,
): void {
  if (wantsJson(flags, context)) answer(context, result);
  else context.terminal.out(inWords(result, paint(context.terminal.coloured)));
}

export function answer(context: Context, value: unknown): void {
  context.terminal.out(JSON.stringify(value) + "\n");
}

/** Like `T`, but properties that may be undefined are optional. */
type Given<T> =
  & { [K in keyof T as undefined extends T[K] ? never : K]: T[K] }
  & { [K in keyof T as undefined extends T[K] ? K : never]?: Exclude<T[K], undefined> };

export function given<T extends object>(object: T): Given<T> {
  return Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined)) as Given<T>;
}
