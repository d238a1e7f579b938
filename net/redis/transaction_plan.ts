/**
 * Divides the commands of a transaction into atomic steps, and orders these. `transaction_execution.ts` runs them.
 *
 * The problem: a step is atomic for one key, but libraries mix keys, as in `HGETALL k; ZREM pending k; DEL k`.
 *
 * The naive attempt: run the commands in their order. Another client's write of `k` may then come between HGETALL and
 * DEL, and is lost. And if the node dies in `MSET a b; EXPIRE a; EXPIRE b`, the keys never expire.
 *
 * The idea: commands of different keys cannot see each other's effects. So all commands of a key can be one step, and
 * the replies stay the same. The step stands in the place of its last command, so a final `DEL lock` still comes last.
 * Only a command such as RENAME or DBSIZE sees other keys. It divides the transaction into parts.
 *
 * Libraries also use a transaction as a batch of thousands of keys, which is too slow with one step at a time. Similar
 * steps rarely depend on each other's order, so these run side by side ({@link groupInRounds}).
 */

import { type Arguments, word } from "./datatypes/arguments.ts";
import { EncodedReply, type RedisReply, ReplyError } from "./datatypes/reply.ts";
import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { parseDatabase } from "./connection_commands.ts";
import type { ControlClient } from "./control_client.ts";
import { stepKeyOf } from "./data_commands.ts";
import { MAX_KEYS } from "./gather.ts";
import { KEYSPACE } from "./keyspace_commands.ts";
import { forEachInSlices } from "./scheduling.ts";
import { isOne } from "./store.ts";
import type { CommandCall } from "./resp_command.ts";

/** All commands of a part that use one key. */
export interface KeyStep {
  readonly key: Uint8Array;
  readonly database: number;
  /** Each fragment is a command, and the index of this key among the command's fragments ({@link split}). */
  readonly fragments: (readonly [call: CommandCall, index: number])[];
}

export interface TransactionPart {
  /** The commands, in their order. Those that are in no step run after all steps, one by one. */
  readonly calls: readonly CommandCall[];
  /** The rounds run one after the other, and the steps of a round side by side. */
  readonly rounds: readonly (readonly KeyStep[])[];
}

const countOnes = (replies: readonly EncodedReply[]) => replies.filter(isOne).length;

/** The commands that treat each of their keys on its own, and how the replies for the keys make one reply. */
const JOINS: Readonly<Record<string, (replies: readonly EncodedReply[]) => RedisReply>> = {
  del: countOnes,
  unlink: countOnes,
  exists: countOnes,
  touch: countOnes,
  mget: (replies) => replies.map(({ bytes }) => new EncodedReply(bytes.subarray("*1\r\n".length))),
  mset: () => "OK",
};

/** Returns a command for each key of a command such as MSET; otherwise only the command itself. */
export function split(words: Arguments): readonly Arguments[] {
  const name = word(words[0]);
  if (!Object.hasOwn(JOINS, name)) return [words];
  const [fragments, width] = [[] as Arguments[], name === "mset" ? 2 : 1];
  for (let at = 1; at < words.length; at += width) {
    fragments.push([words[0]!, ...words.slice(at, at + width)]);
  }
  return fragments;
}

/** Makes the reply to a command from the replies to its fragments. */
export function joinReplies({ words }: CommandCall, replies: readonly EncodedReply[]): RedisReply {
  return replies.length === 1 ? replies[0]! : JOINS[word(words[0])]!(replies);
}

/** Returns the key of each fragment of a command; null if the command divides its transaction. */
export function fragmentKeysOf(call: CommandCall): Arguments | null {
  const name = nameOf(call);
  // Commands such as DBSIZE name no key, but use all.
  if (Object.hasOwn(KEYSPACE, name)) return null;
  if (call.keys.length === 0 || Object.hasOwn(JOINS, name)) return call.keys;
  const key = stepKeyOf(call);
  return key && [key];
}

/** Returns the parts of a transaction, at least one. */
export async function planTransaction(
  client: ControlClient,
  all: readonly CommandCall[],
): Promise<TransactionPart[]> {
  let { database } = client;
  const parts: TransactionPart[] = [];
  const calls: CommandCall[] = [];
  const steps = new Map<string, KeyStep>();
  const endPart = async () => {
    parts.push({ calls: calls.splice(0), rounds: await groupInRounds(client, [...steps.values()]) });
    steps.clear();
  };
  await forEachInSlices(client, all, (call) => {
    calls.push(call);
    const keys = fragmentKeysOf(call);
    keys?.forEach((key, index) => {
      const id = `${database} ${decodeLatin1(key)}`;
      const step = steps.get(id) ?? { key, database, fragments: [] };
      step.fragments.push([call, index]);
      // The map keeps the steps in the order of their last commands.
      steps.delete(id);
      steps.set(id, step);
    });
    database = databaseAfter(call, database);
    return keys === null ? endPart() : undefined;
  });
  await endPart();
  return parts;
}

/**
 * Consecutive steps are one round if they all share an MSET, or their last command. In a batch it is enough that their
 * commands have the same names. The last steps are no part of it: they may mark it as done, as `SET ready 1` does.
 */
async function groupInRounds(client: ControlClient, steps: readonly KeyStep[]): Promise<KeyStep[][]> {
  const batchLength = client.server.options.isOrdered ? 0 : steps.length - MAX_KEYS;
  const rounds: KeyStep[][] = [];
  let shared = new Set<CommandCall | string>();
  await forEachInSlices(client, steps, (step, index) => {
    const calls = step.fragments.map(([call]) => call);
    const own = new Set<CommandCall | string>(calls.filter((call) => nameOf(call) === "mset"));
    own.add(calls.at(-1)!);
    if (index < batchLength) own.add([...new Set(calls.map(nameOf))].join());
    shared = shared.intersection(own);
    if (shared.size === 0) {
      rounds.push([]);
      shared = own;
    }
    rounds.at(-1)!.push(step);
  });
  return rounds;
}

function nameOf({ words }: CommandCall): string {
  return word(words[0]);
}

function databaseAfter({ words }: CommandCall, database: number): number {
  try {
    return word(words[0]) === "select" ? parseDatabase(words[1]!) : database;
  } catch (error) {
    if (error instanceof ReplyError) return database;
    throw error;
  }
}
