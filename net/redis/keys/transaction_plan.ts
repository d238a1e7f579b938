/**
 * Divides the commands of a transaction into atomic steps, and orders the steps. `transaction_execution.ts` runs them.
 *
 * The problem: a step is atomic for one key, but libraries mix keys, as in `HGETALL k; ZREM pending k; DEL k`.
 *
 * The naive attempt: run the commands in their order. Another client's write of `k` may then come between HGETALL and
 * DEL, and is lost. And if the node dies in `MSET a b; EXPIRE a; EXPIRE b`, the keys never expire.
 *
 * The idea: commands on different keys cannot see each other's effects. So all commands on one key can be one step, and
 * the replies stay the same. The step runs at the position of its last command, so a final `DEL lock` still comes last.
 * Only a command such as RENAME or DBSIZE sees other keys. Such a command splits the transaction into parts that run in
 * sequence.
 *
 * Libraries also use a transaction as a batch of thousands of keys, which is too slow with one step at a time. Similar
 * steps rarely depend on each other's order, so they run concurrently ({@link groupInRounds}).
 */

import { type Arguments, parseDatabase, word } from "../datatypes/arguments.ts";
import { EncodedReply, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { isBulk } from "./bulk_load.ts";
import type { ControlClient } from "../client/control_client.ts";
import { stepKeyOf } from "./data_commands.ts";
import { forEachInSlices } from "../client/scheduling.ts";
import { isOne } from "./store.ts";
import type { CommandCall } from "../client/resp_command.ts";

/** One atomic step: all commands on one key within one part of a transaction. */
export interface KeyStep {
  readonly key: Uint8Array;
  readonly database: number;
  /**
   * The step's commands. A multi-key command is split by key ({@link split}), and `index` selects this key's fragment.
   */
  readonly fragments: (readonly [call: CommandCall, index: number])[];
}

export interface PlanPart {
  /** The commands, in order. Those that are in no per-key step, except SCRIPT, run one by one after all the steps. */
  readonly calls: readonly CommandCall[];
  /** The per-key steps, grouped into rounds. Rounds run in sequence, and the steps within a round run concurrently. */
  readonly rounds: readonly (readonly KeyStep[])[];
}

const countOnes = (replies: readonly EncodedReply[]) => replies.filter(isOne).length;

/** For each multi-key command that treats its keys independently, the function that merges the per-key replies. */
const JOINS: Readonly<Record<string, (replies: readonly EncodedReply[]) => RedisReply>> = {
  del: countOnes,
  unlink: countOnes,
  exists: countOnes,
  touch: countOnes,
  mget: (replies) => replies.map(({ bytes }) => new EncodedReply(bytes.subarray("*1\r\n".length))),
  mset: () => "OK",
};

/**
 * Splits a command such as MSET into one command per key. Any other command is returned unchanged as the only element.
 */
export function split(words: Arguments): readonly Arguments[] {
  const name = word(words[0]);
  if (!Object.hasOwn(JOINS, name)) return [words];
  const [fragments, width] = [[] as Arguments[], name === "mset" ? 2 : 1];
  for (let at = 1; at < words.length; at += width) {
    fragments.push([words[0]!, ...words.slice(at, at + width)]);
  }
  return fragments;
}

/** Merges the replies to a command's single-key fragments into one reply. */
export function joinReplies({ words }: CommandCall, replies: readonly EncodedReply[]): RedisReply {
  return replies.length === 1 ? replies[0]! : JOINS[word(words[0])]!(replies);
}

/**
 * Returns the keys by which a command is divided into single-key commands: `DEL a b` runs as `DEL a` and `DEL b`.
 * Returns null if the command needs several keys at once, like RENAME. Such a command must run after all earlier
 * commands of the transaction, and before all later ones.
 */
export function fragmentKeysOf(call: CommandCall): Arguments | null {
  const name = nameOf(call);
  // Commands such as DBSIZE have no key argument, but depend on all keys.
  if (call.command.usesAllKeys) return null;
  if (call.keys.length === 0 || Object.hasOwn(JOINS, name)) return call.keys;
  const key = stepKeyOf(call);
  return key && [key];
}

/** Plans a transaction, and returns its parts in execution order. There is always at least one part. */
export async function planTransaction(
  client: ControlClient,
  all: readonly CommandCall[],
): Promise<PlanPart[]> {
  let { database } = client;
  const parts: PlanPart[] = [];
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
      // Reinsert the step, so that the map stays ordered by each step's last command.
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
 * Groups per-key steps into rounds. The rounds run in sequence, and the steps of one round run concurrently.
 * Consecutive steps share a round if they all come from the same MSET, or end with the same multi-key
 * command. In a bulk load (`./bulk_load.ts`) it is enough that their commands have the same names, unless `isOrdered`
 * is set. A transaction is known as a whole, so only its own last steps stay in order, and not those of each run.
 */
async function groupInRounds(client: ControlClient, steps: readonly KeyStep[]): Promise<KeyStep[][]> {
  const allowsBulk = client.server.options.isOrdered !== true;
  const rounds: KeyStep[][] = [];
  let shared = new Set<CommandCall | string>();
  await forEachInSlices(client, steps, (step, index) => {
    const calls = step.fragments.map(([call]) => call);
    const own = new Set<CommandCall | string>(calls.filter((call) => nameOf(call) === "mset"));
    own.add(calls.at(-1)!);
    if (allowsBulk && isBulk(steps.length - 1 - index)) own.add([...new Set(calls.map(nameOf))].join());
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
