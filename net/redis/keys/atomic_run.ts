/**
 * Runs commands as one atomic and isolated unit, in the cheapest way that their keys allow:
 *
 *     the commands                   run as                           and their code runs
 *     write one key                  one atomic change                at the key's leader
 *     only read one key              one linearizable read            here
 *     only read several keys         a transaction that only reads    here
 *     can be divided by key          a transaction with one part      at each written key's leader, and
 *       (`plan.ts`)                    for each key                     here for the other keys
 *     include a function of          a transaction that computes      here (`computed_run.ts`)
 *       several keys                   its changes
 *
 * A script that names one key is first taken at its word. If it then uses another key or publishes a message, its step
 * is aborted without effect, and the unit runs again in the last way.
 */

import { firstReadBytes } from "../../../actors/calls/large_calls.ts";
import type { Shown } from "../../../actors/dynamo/object/conflicts.ts";
import { storedKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import type { Shortcut, TransactionPart } from "../../../actors/dynamo/transaction/transaction.ts";
import { definiteFailure } from "../../../actors/messages/coordinator_protocol.ts";
import type { MemoryReservation } from "../../../actors/runtime/memory_budget.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { CommandClient } from "../client/command_client.ts";
import { clientNumberOf, forEachInSlices } from "../client/scheduling.ts";
import { type Arguments, word } from "../datatypes/arguments.ts";
import { idOf, TOO_MANY_KEYS } from "../datatypes/key_space.ts";
import { bulk, EncodedReply, type RedisReply } from "../datatypes/reply.ts";
import { findDataCommand } from "../datatypes/step.ts";
import { type OnMessages, runComputed } from "./computed_run.ts";
import { runHere } from "./local_step.ts";
import { isDivisible, joinReplies, type KeyCommand, type KeyStep, type NamedKey, planSteps } from "./plan.ts";
import {
  change,
  countRead,
  decodeReplies,
  encodeStep,
  mayNeedTransaction,
  readAs,
  replyToGet,
  RequestFailed,
  type StepOptions,
  transact,
} from "./store.ts";

export interface UnitOptions {
  /** The keys that must not have changed since WATCH. */
  readonly watched?: readonly NamedKey[];
  /** Takes the messages of scripts after the commit. By default they are published at once. */
  readonly onMessages?: OnMessages;
}

/** Returns the reply to each command; null if a watched key has changed. @throws {RequestFailed} */
export async function runAtomically(
  client: CommandClient,
  commands: readonly KeyCommand[],
  { watched = [], onMessages }: UnitOptions = {},
): Promise<readonly RedisReply[] | null> {
  const keys = await collectKeys(client, commands, watched);
  const hold = client.reservationOf(keys[0]?.key);
  const areDivisible = commands.every(isDivisible);
  const onlyCounts = commands.length > 0 && commands.every(countsKeys);
  try {
    if (keys.length === 1 && areDivisible) {
      const [{ key, database, watched }] = keys as [NamedKey];
      return await runOnKey(client, key, commands.map(({ words }) => words), { database, watched });
    }
    if (commands.every(onlyReads) && !onlyCounts) {
      return await readTogether(client, commands, keys, hold);
    }
    // The script of a key that is only read would run after the commit, which is too late to ask for other keys.
    if (areDivisible && commands.every(({ command }) => command.isWrite || !command.isScript)) {
      return await runSteps(client, commands, watched, hold);
    }
  } catch (error) {
    const calls = commands.map(({ words }) => words);
    if (!(error instanceof RequestFailed && mayNeedTransaction(calls, error.failure))) throw error;
  }
  return await runComputed(client, commands, keys, hold, onMessages);
}

function onlyReads({ command }: KeyCommand): boolean {
  return !command.isWrite && !command.isScript;
}

/** Returns the distinct keys of a unit. @throws {RequestFailed} if they are too many for a transaction */
export async function collectKeys(
  client: CommandClient,
  commands: readonly KeyCommand[],
  watched: readonly NamedKey[] = [],
): Promise<NamedKey[]> {
  const named = new Map(watched.map((key) => [idOf(key.key, key.database), key]));
  const all = commands.flatMap(({ keys, database }) => keys.map((key) => ({ key, database })));
  const maxKeys = commands.every(onlyReads) ? LIMITS.readTransactionKeys : LIMITS.transactionKeys;
  await forEachInSlices(client, all, (own) => {
    named.getOrInsert(idOf(own.key, own.database), own);
    if (named.size > maxKeys) {
      throw new RequestFailed(definiteFailure("too-large", TOO_MANY_KEYS));
    }
  });
  return [...named.values()];
}

/**
 * Runs commands that all use one key, as one atomic step. Returns their replies; null if the key has changed since
 * `watched`.
 */
export async function runOnKey(
  client: CommandClient,
  key: Uint8Array,
  calls: readonly Arguments[],
  options: StepOptions = {},
): Promise<readonly EncodedReply[] | null> {
  const { watched, database = client.database } = options;
  const needsLeader = watched !== undefined || database !== client.database ||
    calls.some((words) => findDataCommand(words)!.isWrite);
  if (needsLeader) return await change(client, key, calls, options);
  return runHere(client, [[key, await readAs(client, key, (found) => found, calls)]], calls, options);
}

async function readTogether(
  client: CommandClient,
  commands: readonly KeyCommand[],
  keys: readonly NamedKey[],
  hold: MemoryReservation,
): Promise<readonly RedisReply[] | null> {
  const calls = commands.map(({ words }) => words);
  const options = { databases: commands.map(({ database }) => database), hold };
  if (keys.length === 0) return await runHere(client, [], calls, options);
  const parts = keys.map((key) => partOf(key, [], true));
  const outcome = await transact(client, { kind: "transaction", parts }, hold, calls);
  if (!outcome.isCommitted) return null;
  const found = keys.map(({ key, database }, at) =>
    [key, countRead(client, outcome.parts[at]!), database] as const
  );
  return await runHere(client, found, calls, options);
}

/**
 * Runs commands that are all divisible, and of which none is a read-only script, as a transaction with one part for
 * each key. Returns null if a watched key has changed.
 *
 * @param shortcut set if the commands need not be atomic, and only want to save time
 * @throws {RequestFailed}
 */
export async function runSteps(
  client: CommandClient,
  commands: readonly KeyCommand[],
  watched: readonly NamedKey[],
  hold: MemoryReservation,
  shortcut?: Shortcut,
): Promise<readonly RedisReply[] | null> {
  const { steps, fragments } = await planSteps(client, commands, watched);
  const parts = steps.map((step) => {
    if (isCounted(step)) return { ...partOf(step, [], false), showsExistence: true };
    if (!step.fragments.some(({ of }) => of.command.isWrite)) {
      return partOf(step, [], step.fragments.length > 0);
    }
    const change = encodeStep(
      client,
      step.fragments.map(({ words }) => words),
      true,
      firstReadBytes(steps.length),
    );
    // A shortcut must not keep its other keys waiting for the permit for long work.
    if (shortcut === undefined) change.client = clientNumberOf(client);
    return partOf(step, [change], false);
  });
  if (parts.length > 0) {
    const calls = commands.map(({ words }) => words);
    const outcome = await transact(client, { kind: "transaction", parts, shortcut }, hold, calls);
    if (!outcome.isCommitted) return null;
    for (const [at, step] of steps.entries()) {
      const result = outcome.parts[at]!;
      const [answer] = result.answers;
      if (answer) decodeReplies(answer).forEach((reply, index) => step.fragments[index]!.reply = reply);
      else if (result.exists !== undefined) answerCounts(client, step, result.exists);
      else if (isLoneGet(step)) step.fragments[0]!.reply = replyToGet(countRead(client, result));
      else await answerReads(client, step, result, hold);
    }
  }
  return commands.map((command) => joinReplies(fragments.get(command)!));
}

/** Whether a command only counts the keys that exist, so that it needs none of their values. */
function countsKeys({ words }: { readonly words: Arguments }): boolean {
  return ["exists", "touch"].includes(word(words[0]));
}

function isCounted({ fragments }: KeyStep): boolean {
  return fragments.length > 0 && fragments.every(countsKeys);
}

function answerCounts({ server }: CommandClient, { fragments }: KeyStep, exists: boolean): void {
  for (const fragment of fragments) {
    server[exists ? "hits" : "misses"]++;
    fragment.reply = new EncodedReply(bulk(`:${exists ? fragment.words.length - 1 : 0}\r\n`));
  }
}

function isLoneGet({ fragments }: KeyStep): boolean {
  return fragments.length === 1 && word(fragments[0]!.words[0]) === "get";
}

/**
 * Runs the commands on a key that a committed transaction has only read. Each runs on its own, so that no step is long,
 * and a failure affects no other command.
 */
async function answerReads(
  client: CommandClient,
  { key, fragments }: KeyStep,
  read: Shown,
  hold: MemoryReservation,
): Promise<void> {
  for (const [index, fragment] of fragments.entries()) {
    const found = countRead(client, read);
    const paidBytes = index === fragments.length - 1 ? found?.value.length ?? 0 : 0;
    try {
      fragment.reply = (await runHere(client, [[key, found]], [fragment.words], { hold }, paidBytes))[0]!;
    } catch (error) {
      if (!(error instanceof RequestFailed)) throw error;
      fragment.reply = error;
    }
  }
}

function partOf(
  { key, database, watched }: NamedKey,
  changes: TransactionPart["changes"],
  showsValues: boolean,
): TransactionPart {
  return { key: storedKeyOf(key, database), checks: [], watched, changes, showsValues };
}
