import type { Environment } from "../../storage/env/environment.ts";
import { printable, printableData } from "../../storage/util/printable.ts";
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
  /**
   * Too few replicas responded in time. For `health`, `status` and `cluster-state`, it means that requests are failing.
   */
  quorum: 5,
  /** The node does not respond, rejects the login, or belongs to another cluster. */
  connect: 6,
  /** The condition of a write did not hold, so nothing was written. */
  condition: 7,
  /** Partial success: an import may have missed keys, a backup or export is unsafe, or a restored backup is damaged. */
  partial: 8,
  /** A restart will not help: the node was removed from its cluster, or must not use its data directory. */
  permanent: 9,
} as const;

export type RunningNode = Pick<Node, "endpoint" | "terminated" | "stop" | "renew">;

/** The client options that select which nodes to contact, and the `onDial` callback for when connecting starts. */
export type NodeChoice = {
  readonly [K in "discover" | "zone" | "clusterId" | "onDial"]?: ConnectOptions[K] | undefined;
};

export interface Context {
  readonly terminal: Terminal;
  /**
   * Connect to a node at one of these addresses (`host:port`). The client uses other members only if `discover` is set.
   * If the addresses were reported by a node, also pass `clusterId`, because a node of another cluster may answer
   * there.
   */
  connect(addresses: string | string[], choice?: NodeChoice): Promise<NodeClient>;
  /** Resolves a host name in advance, so that `connect` does not have to wait for a slow DNS server. Never rejects. */
  lookUp?(host: string): Promise<void>;
  startNode(options: NodeOptions): Promise<RunningNode>;
  /** The disk, the clock and other parts of this machine, for commands that work on the files of a stopped node. */
  environment(): Promise<Environment>;
  /**
   * Returns the path safety checks for commands that write to a node's files as root; null if the process is not root.
   */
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
  /** Flags that can replace the positional arguments (`words`), one flag each. The two styles cannot be mixed. */
  readonly wordFlags?: readonly string[];
  /** Groups of flags that cannot be used together. */
  readonly rivals?: readonly (readonly string[])[];
  /** Flags that belong to a similar command, written with their dashes, and the advice to print if one is used here. */
  readonly refuses?: { readonly flags: readonly string[]; readonly advice: string };
  /** Lazily loads this command's subcommands, for those that are too large to load at startup. */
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

/**
 * The flags that say which node a command connects to. `run.ts` takes their defaults from environment variables and the
 * node's configuration file.
 */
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
  /**
   * @param cause the error message, an error whose message is used, or the lines of a message. A line break within one
   * of these is escaped, because it comes from quoted input.
   */
  constructor(cause: unknown, readonly exitCode: number = EXIT.failed) {
    const lines: readonly string[] = Array.isArray(cause) ? cause : [reasonOf(cause)];
    super(lines.map(printable).join("\n"));
  }
}

export function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Whether to print JSON: the user asks for it, or standard output is not a terminal. */
export function wantsJson(flags: { readonly json: boolean }, { terminal }: Context): boolean {
  return flags.json || !terminal.interactive;
}

/**
 * Print a result: as JSON if {@link wantsJson} returns true, and otherwise as the text that `inWords` returns. The
 * strings that `inWords` gets are already escaped.
 */
export function show<T>(
  flags: { readonly json: boolean },
  context: Context,
  result: T,
  inWords: (result: T, paint: Paint) => string,
): void {
  if (wantsJson(flags, context)) answer(context, result);
  else context.terminal.out(inWords(printableData(result), paint(context.terminal.coloured)));
}

export function answer(context: Context, value: unknown): void {
  context.terminal.out(printable(JSON.stringify(value)) + "\n");
}

/** Prints a line of JSON on standard error. */
export function warnInJson(context: Context, value: unknown): void {
  context.terminal.err(printable(JSON.stringify(value)) + "\n");
}

/** Like `T`, but properties that may be undefined are optional. */
type Given<T> =
  & { [K in keyof T as undefined extends T[K] ? never : K]: T[K] }
  & { [K in keyof T as undefined extends T[K] ? K : never]?: Exclude<T[K], undefined> };

export function given<T extends object>(object: T): Given<T> {
  return Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined)) as Given<T>;
}
