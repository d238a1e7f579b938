/**
 * Runs a command on several keys without a transaction, so that other clients may see a part of its effect.
 * `splitting.ts` says when that is allowed.
 */

import { type PartChange, SETTLE } from "../../../actors/dynamo/atomic/change_layout.ts";
import type { Shown } from "../../../actors/dynamo/object/conflicts.ts";
import { storedKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import type { KvChange, KvOutcome } from "../../../actors/kv/kv_request.ts";
import { definiteFailure } from "../../../actors/messages/coordinator_protocol.ts";
import { sleep } from "../../../storage/env/sleep.ts";
import { backoffMs } from "../../../storage/util/backoff.ts";
import { equalBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { CommandClient } from "../client/command_client.ts";
import { gather } from "../client/gather.ts";
import { idOf } from "../datatypes/key_space.ts";
import { type EncodedReply, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { collectKeys, runAtomically } from "./atomic_run.ts";
import { Evaluator } from "./computed_run.ts";
import { runHere } from "./local_step.ts";
import { isDivisible, joinReplies, type KeyCommand, type KeyStep, planSteps } from "./plan.ts";
import { readAs, readUnsealed, RequestFailed } from "./store.ts";

const PAUSE = { minMs: 2, maxMs: 100 };
const TOO_BUSY = definiteFailure("overloaded", "other clients keep changing the keys");
const HALF_DONE =
  "ERR another client changed the source meanwhile; it was copied, and this command did not remove it";

/** @throws {RequestFailed} */
export async function runKeyByKey(client: CommandClient, command: KeyCommand): Promise<RedisReply> {
  if (!isDivisible(command)) return await (command.command.isWrite ? writeInTurn : readEach)(client, command);
  const { steps, fragments } = await planSteps(client, [command]);
  await gather(steps, (step) => runKeyStep(client, step));
  return joinReplies(fragments.get(command)!);
}

/** Runs one step of a plan on its own, and records the replies in its fragments. @throws {RequestFailed} */
export async function runKeyStep(
  client: CommandClient,
  { key, database, fragments }: KeyStep,
): Promise<void> {
  const keys = [key];
  const commands = fragments.map(({ of: { command }, words }) => ({ command, words, keys, database }));
  (await runAtomically(client, commands))!.forEach((reply, at) => fragments[at]!.reply = reply);
}

/** Runs a function that only reads, such as SUNION. */
async function readEach(client: CommandClient, { words, keys }: KeyCommand): Promise<RedisReply> {
  let sizeBytes = 0;
  const distinct = [...new Map(keys.map((key) => [idOf(key, 0), key])).values()];
  const found = await gather(distinct, async (key) => {
    const value = await readAs(client, key, (found) => found, [words]);
    sizeBytes += key.length + (value?.value.length ?? 0);
    if (sizeBytes <= LIMITS.stepBytes) return [key, value] as const;
    throw new ReplyError(
      `ERR the keys have more than ${LIMITS.stepBytes} bytes together; use fewer keys at once`,
    );
  });
  return (await runHere(client, found, [words]))[0]!;
}

/**
 * Runs a function that writes, such as RENAME: reads its keys, and writes each if it has not changed since. The
 * destination comes first in both rounds. So older data never replaces newer data, and what is moved always exists
 * under at least one key.
 */
async function writeInTurn(client: CommandClient, command: KeyCommand): Promise<RedisReply> {
  const { server: { kv, environment: { clock, random } }, user } = client;
  const hold = client.reservationOf(command.keys[0]);
  const named = (await collectKeys(client, [command])).map(({ key, database }) => storedKeyOf(key, database));
  const keys = command.command.destination === 0 ? named : named.toReversed();
  const read = (key: Uint8Array) => readUnsealed(kv, user, key, client, hold);
  const { sizeBytes } = hold;
  const deadline = clock.now() + LIMITS.defaultDeadlineMs;
  /** The reply of an attempt that has written the destination, but not the source. */
  let owed: EncodedReply | undefined;
  for (let failures = 0; clock.now() < deadline; hold.resize(sizeBytes)) {
    const values = [await read(keys[0]!), ...await gather(keys.slice(1), read)];
    const evaluator = new Evaluator(client, [command], hold);
    const result = await evaluator.run(keys, values);
    if ("missingKeys" in result) {
      keys.unshift(...result.missingKeys);
      continue;
    }
    const reply = evaluator.takeResult().replies[0]!;
    if (owed && !equalBytes(owed.bytes, reply.bytes)) throw new ReplyError(HALF_DONE);
    let isDone = true;
    for (const [at, [change]] of result.changes.entries()) {
      if (change === undefined) continue;
      isDone = await writeIfUnchanged(client, keys[at]!, values[at]!, change);
      if (!isDone) break;
      if (change.kind === "overwrite") owed = reply;
    }
    if (isDone) return reply;
    await sleep(clock, backoffMs(PAUSE, failures++, random.next()));
  }
  throw new RequestFailed(TOO_BUSY);
}

/** Applies an overwrite, or only settles the key. Returns false if the key has changed since `read`. */
async function writeIfUnchanged(
  client: CommandClient,
  key: Uint8Array,
  read: Shown & { readonly context: Uint8Array },
  change: PartChange,
): Promise<boolean> {
  client.refuseIfStale(key);
  const isWrite = change.kind === "overwrite";
  const request: KvChange = {
    kind: "change",
    key,
    change: isWrite ? { ...change, kind: "compareAndSet", context: read.context } : SETTLE,
  };
  const outcome = await new Promise<KvOutcome<"change">>((answer) =>
    client.server.kv.submit(client.user, request, { answer, from: client, contextFor: "port" })
  );
  if (isWrite && (outcome.ok ? outcome.isWritten : !outcome.definite)) client.writes++;
  if (!outcome.ok) throw new RequestFailed(outcome);
  const { isWritten, values } = outcome;
  if (isWrite) return isWritten;
  const isSame = ({ value }: Shown["values"][number], at: number) =>
    equalBytes(value, read.values[at]!.value);
  return values.length === read.values.length && values.every(isSame);
}
