/**
 * Divides commands by their keys.
 *
 * Commands on different keys cannot see each other's effects. So all commands on one key can run as one step, at the
 * key's leader, and the replies stay the same. A command such as MSET is first split into one fragment for each key.
 * Only a function of several keys, such as RENAME, cannot be divided.
 */

import type { WatchedVersion } from "../../../actors/dynamo/atomic/change_layout.ts";
import { storedKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import { checkAccess } from "../../../actors/kv/call_checks.ts";
import { equalBytes } from "../../../storage/util/bytes.ts";
import type { CommandClient } from "../client/command_client.ts";
import type { CommandCall } from "../client/resp_command.ts";
import { forEachInSlices } from "../client/scheduling.ts";
import { type Arguments, word } from "../datatypes/arguments.ts";
import { type CommandSignature, roleOf } from "../datatypes/command.ts";
import { idOf } from "../datatypes/key_space.ts";
import { EncodedReply, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { checkPairs } from "../datatypes/string_commands.ts";
import { isOne, RequestFailed } from "./store.ts";

/** A command of `../datatypes/`, with its arguments. */
export interface DataCall {
  readonly command: CommandSignature;
  readonly words: Arguments;
  readonly keys: Arguments;
}

/** A {@link DataCall} in the database that is selected at its position. */
export interface KeyCommand extends DataCall {
  readonly database: number;
}

export interface NamedKey {
  readonly key: Uint8Array;
  readonly database: number;
  /** If set, the commands run only if the key has not changed since this read. */
  readonly watched?: WatchedVersion | undefined;
}

/** What one command does to one key. */
export interface Fragment {
  readonly of: KeyCommand;
  words: Arguments;
  reply?: RedisReply;
}

/** All commands on one key. */
export interface KeyStep extends NamedKey {
  readonly fragments: Fragment[];
}

export interface KeyPlan {
  /** The steps, in the order of their last commands. */
  readonly steps: readonly KeyStep[];
  readonly fragments: ReadonlyMap<KeyCommand, readonly Fragment[]>;
}

const countOnes = (replies: readonly EncodedReply[]) => replies.filter(isOne).length;

/** For each command that treats its keys independently, the function that merges the replies of its fragments. */
const JOINS: Readonly<Record<string, (replies: readonly EncodedReply[]) => RedisReply>> = {
  del: countOnes,
  unlink: countOnes,
  exists: countOnes,
  touch: countOnes,
  mget: (replies) => replies.map(({ bytes }) => new EncodedReply(bytes.subarray("*1\r\n".length))),
  mset: () => "OK",
};

/** Returns the single key of a command that can run as part of an atomic step; null for any other command. */
export function stepKeyOf({ command, words, keys }: DataCall): Uint8Array | null {
  const [key] = keys;
  return key && keys.every((other) => equalBytes(other, key)) && !command.namesDatabase?.(words) ? key : null;
}

/** Like {@link stepKeyOf}, but only for commands that join a waiting step of their key. */
export function sharedKeyOf(call: CommandCall): Uint8Array | null {
  return call.command.isShared ? stepKeyOf(call) : null;
}

/** Whether a command is a series of fragments on one key each. */
export function isDivisible(call: DataCall): boolean {
  return stepKeyOf(call) !== null || Object.hasOwn(JOINS, word(call.words[0]));
}

/** @throws {RequestFailed} if a key that a command names is invalid, or forbidden to the user */
export function checkKeys(client: CommandClient, { command, keys }: DataCall): void {
  for (const [index, key] of keys.entries()) {
    const failure = checkAccess(client.user, roleOf(command, index), storedKeyOf(key, client.database));
    if (failure !== null) throw new RequestFailed(failure);
  }
}

/** Plans commands that are all {@link isDivisible}. A watched key has a step even if no command uses it. */
export async function planSteps(
  client: CommandClient,
  commands: readonly KeyCommand[],
  watched: readonly NamedKey[] = [],
): Promise<KeyPlan> {
  const steps = new Map<string, KeyStep>(
    watched.map((own) => [idOf(own.key, own.database), { ...own, fragments: [] }]),
  );
  const fragments = new Map<KeyCommand, Fragment[]>();
  await forEachInSlices(client, commands, (of) => {
    const { words, keys, database } = of;
    const refusal = of.command.isWrite ? refusalOf(words) : null;
    const own: Fragment[] = refusal === null ? [] : [{ of, words, reply: refusal }];
    fragments.set(of, own);
    const isWhole = stepKeyOf(of) !== null;
    const width = (words.length - 1) / keys.length;
    const add = (key: Uint8Array, at: number): void => {
      const fragment = {
        of,
        words: isWhole ? words : [words[0]!, ...words.slice(1 + at * width, 1 + (at + 1) * width)],
      };
      const id = idOf(key, database);
      const step = steps.get(id) ?? { key, database, fragments: [] };
      // If MSET or DEL names a key again, only the last time counts.
      if (of.command.isWrite && step.fragments.at(-1)?.of === of) {
        step.fragments.at(-1)!.words = fragment.words;
      } else {
        own.push(fragment);
        step.fragments.push(fragment);
      }
      // Reinsert the step, so that the map stays ordered by each step's last command.
      steps.delete(id);
      steps.set(id, step);
    };
    if (refusal === null) return isWhole ? add(keys[0]!, 0) : forEachInSlices(client, keys, add);
  });
  return { steps: [...steps.values()], fragments };
}

/** Returns the error of an MSET that must set none of its keys; otherwise null. */
function refusalOf(words: Arguments): ReplyError | null {
  try {
    if (word(words[0]) === "mset") checkPairs("mset", words.slice(1));
    return null;
  } catch (error) {
    if (error instanceof ReplyError) return error;
    throw error;
  }
}

const ERROR_MARK = "-".charCodeAt(0);

/** Merges the replies of a command's fragments, which must all have run. An error of one is the reply to all. */
export function joinReplies(fragments: readonly Fragment[]): RedisReply {
  const replies = fragments.map(({ reply }) => reply!);
  if (replies.length === 1) return replies[0]!;
  const error = replies.find((reply) => !(reply instanceof EncodedReply) || reply.bytes[0] === ERROR_MARK);
  return error ?? JOINS[word(fragments[0]!.words[0])]!(replies as EncodedReply[]);
}
