/**
 * How commands read and write keys. Each access to a key is one linearizable read, or one atomic change;
 * reads of several keys are not a snapshot. Every write goes through the key's leader, even a plain SET, so
 * that one node orders them all.
 */

import { encodeCalls } from "../../../actors/calls/executor.ts";
import { decodeLatin1, equalBytes } from "../../../storage/util/bytes.ts";
import type { AtomicChange } from "../../../actors/dynamo/atomic/change.ts";
import type { Failure } from "../../../actors/dynamo/quorum/failure.ts";
import type { Arguments } from "../datatypes/arguments.ts";
import { Entries } from "../../../storage/collections/entries.ts";
import {
  conflictError,
  type FoundValue,
  KeySpace,
  StepAborted,
  type StepSetting,
} from "../datatypes/key_space.ts";
import { expiryOf, type KeyValue } from "../../../actors/dynamo/object/key_value.ts";
import { findDataCommand, runStep } from "../datatypes/step.ts";
import type { Kv } from "../../../actors/kv/kv.ts";
import type { KvChange, KvClient, KvOutcome } from "../../../actors/kv/kv_request.ts";
import type { User } from "../../../actors/admin_rules/users.ts";
import { commandNames } from "../../../actors/kv/slow_log.ts";
import { runScript } from "../lua/engine.ts";
import { definiteFailure } from "../../../actors/messages/coordinator_protocol.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { gather, replyBytesOf } from "../client/gather.ts";
import { type Shown, winningValue } from "../../../actors/dynamo/object/conflicts.ts";
import { storedKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import { bulk, EncodedReply, ReplyError } from "../datatypes/reply.ts";
import type { RedisCommand } from "../client/resp_command.ts";
import type { CommandClient } from "../client/command_client.ts";
import { asLongWork, clientNumberOf, inSlice } from "../client/scheduling.ts";
import { SHORT_STEP_WORK } from "../../../actors/runtime/long_work.ts";
import { memoryFailure, MIN_READ_BYTES } from "../../../actors/calls/large_calls.ts";
import type { MemoryReservation } from "../../../actors/runtime/memory_budget.ts";
import type { WatchedVersion } from "../client/watched_key.ts";

/** Maps a failure code to the first word of its error reply, which clients check. Codes not listed here get `ERR`. */
const CODES: Partial<Record<Failure["code"], string>> = {
  forbidden: "NOPERM",
  "quorum-unmet": "CLUSTERDOWN",
  unavailable: "CLUSTERDOWN",
  stopping: "CLUSTERDOWN",
  "held-up": "CLUSTERDOWN",
  overloaded: "TRYAGAIN",
  "ring-changing": "TRYAGAIN",
  timeout: "TIMEOUT",
};

/**
 * Whether a failure maps to CLUSTERDOWN or TRYAGAIN. Cluster clients retry after these errors, so they may be sent only
 * if nothing has changed.
 */
export function invitesRetry({ code }: Failure): boolean {
  return CODES[code] === "CLUSTERDOWN" || CODES[code] === "TRYAGAIN";
}

/** The error reply to a command that failed because the cluster could not read or write a key. */
export class RequestFailed extends ReplyError {
  /** @param mayHaveWritten whether the command may have changed a key */
  constructor(readonly failure: Failure, readonly mayHaveWritten = !failure.definite) {
    const code = CODES[failure.code] ?? "ERR";
    const isInDoubt = !failure.definite || (mayHaveWritten && invitesRetry(failure));
    const unsure = mayHaveWritten ? "; the command may have taken effect anyway" : "";
    super(`${isInDoubt ? "TIMEOUT" : code} ${failure.message}${unsure}`);
  }
}

/**
 * Wraps a command that makes several requests. If one request fails after another has written, the error says that the
 * command may have taken effect. Writes are counted per connection, so the error also says this if another
 * command on the same connection has written in the meantime.
 */
export function inSteps(run: RedisCommand["run"]): RedisCommand["run"] {
  return async (client, parameters) => {
    const { writes } = client;
    try {
      return await run(client, parameters);
    } catch (error) {
      throw error instanceof RequestFailed && client.writes > writes
        ? new RequestFailed(error.failure, true)
        : error;
    }
  };
}

/** Returns the outcome of a request if the request succeeded. @throws {RequestFailed} if it failed */
export function unwrap<T extends { readonly ok: true }>(outcome: T | Failure): T {
  if (outcome.ok) return outcome;
  throw new RequestFailed(outcome);
}

/** Removes duplicate keys, preserving their order. */
export function distinct(keys: Arguments): Arguments {
  return keys.length < 2 ? keys : [...new Map(keys.map((key) => [decodeLatin1(key), key])).values()];
}

/** Keys with their values. Null: the key does not exist. */
export type FoundKeys = StepSetting["keys"];

function foundIn(shown: Shown): FoundValue | null {
  const winner = winningValue(shown);
  return winner !== null && shown.values.length > 1 ? { ...winner, hasConflict: true } : winner;
}

/** Reads each key on its own. @throws {ReplyError} if the values are too large together */
export async function readAll(
  client: CommandClient,
  keys: Arguments,
  calls?: readonly Arguments[],
): Promise<FoundKeys> {
  if (keys.length === 1) return [[keys[0]!, await readAs(client, keys[0]!, (found) => found, calls)]];
  let sizeBytes = 0;
  return await gather(keys, async (key) => {
    const found = await readAs(client, key, (found) => found, calls);
    sizeBytes += key.length + (found?.value.length ?? 0);
    if (sizeBytes <= LIMITS.stepBytes) return [key, found] as const;
    throw new ReplyError(
      `ERR the keys have more than ${LIMITS.stepBytes} bytes together; use fewer keys at once`,
    );
  });
}

/**
 * Performs a linearizable read. Its causal context is not signed, because it never leaves the Redis port.
 *
 * @throws {RequestFailed}
 */
export function readUnsealed(
  kv: Pick<Kv, "submit">,
  user: User | null,
  storedKey: Uint8Array,
  from: KvClient,
  hold?: MemoryReservation,
) {
  return new Promise<KvOutcome<"linearizable-get">>((answer) => {
    const reply = { answer, from, contextFor: "port", memory: hold && (() => hold) } as const;
    kv.submit(user, { kind: "linearizable-get", key: storedKey }, reply);
  }).then(unwrap);
}

/**
 * Reads a key and its version, for the `watched` option of a later {@link change}. If the caller keeps the value, it
 * passes the reservation `hold`, to which the value's memory is charged.
 */
export async function watch(
  client: CommandClient,
  key: Uint8Array,
  database = client.database,
  hold?: MemoryReservation,
) {
  const outcome = await readUnsealed(client.server.kv, client.user, storedKeyOf(key, database), client, hold);
  const found = foundIn(outcome);
  const watched: WatchedVersion = { context: outcome.context.slice(), exists: found !== null };
  return { found, watched };
}

/**
 * Reads a key and transforms its value with `shown`, which gets null if the key does not exist. The value's memory is
 * charged to the command until it ends, unless `keepsValue` is false. `calls` label the read in traces.
 */
export function readAs<T>(
  client: CommandClient,
  key: Uint8Array,
  shown: (found: FoundValue | null) => T,
  calls?: readonly Arguments[],
  keepsValue = true,
): Promise<T> {
  return new Promise((resolve, reject) => {
    client.refuseIfStale();
    const { onRead } = client;
    const request = { kind: "linearizable-get", key: storedKeyOf(key, client.database) } as const;
    client.server.kv.submit(client.user, request, {
      from: client,
      calls,
      contextFor: onRead === null ? "nobody" : "port",
      memory: keepsValue ? () => client.reservationOf(key) : undefined,
      answer(outcome) {
        if (!outcome.ok) return reject(new RequestFailed(outcome));
        onRead?.(key, outcome.context.slice());
        const found = foundIn(outcome);
        if (found === null) client.server.misses++;
        else client.server.hits++;
        resolve(shown(found));
      },
    });
  });
}

/**
 * The overhead that each additional input key adds to the size of an atomic step, besides its name and value. It also
 * bounds the number of such keys.
 */
const INPUT_OVERHEAD_BYTES = 512;

const DEL = bulk("del");
const ONE = bulk(":1\r\n");

/** Whether the reply of a step is the integer 1. */
export function isOne({ bytes }: EncodedReply): boolean {
  return equalBytes(bytes, ONE);
}

/** Delete a key. Returns whether it existed. */
export async function remove(
  client: CommandClient,
  key: Uint8Array,
  database = client.database,
): Promise<boolean> {
  return isOne((await change(client, key, [[DEL, key]], { database })).replies![0]!);
}

/**
 * Makes sure that earlier in-doubt writes to a key can no longer take effect. A write command calls this when it has
 * found nothing to do. One of those writes may be applied at this very moment, so the read-only command `check`
 * examines the key again. Returns whether the reply to `check` is 1.
 */
export async function settle(
  client: CommandClient,
  key: Uint8Array,
  database = client.database,
  check: Arguments = [bulk("exists"), key],
): Promise<boolean> {
  return isOne((await change(client, key, [check], { database, isWrite: true })).replies![0]!);
}

/**
 * Runs read-only commands on this node, on values that were already fetched. The replies take over the memory reserved
 * for those values. If the replies need more memory and none is free, they are discarded, and the commands run again
 * once memory is available.
 */
export async function runHere(
  client: CommandClient,
  keys: FoundKeys,
  calls: readonly Arguments[],
  options: LocalStepOptions = {},
  paidBytes = keys.reduce((sum, [, found]) => sum + (found?.value.length ?? 0), 0),
): Promise<EncodedReply[]> {
  const replies = await runOnce(client, keys, calls, options);
  const sizeBytes = replyBytesOf(replies);
  if (Math.max(sizeBytes, paidBytes) <= MIN_READ_BYTES) return replies;
  const hold = client.reservationOf(keys[0]?.[0]);
  if (hold.tryTake(Math.max(sizeBytes - paidBytes, -hold.sizeBytes))) return replies;
  return takeMemory(hold, sizeBytes - paidBytes).then(() => runHere(client, keys, calls, options, sizeBytes));
}

/** Waits until `sizeBytes` more memory is reserved for a command. @throws {RequestFailed} if that is refused */
export async function takeMemory(hold: MemoryReservation, sizeBytes: number): Promise<void> {
  const grant = await hold.take(sizeBytes);
  if (grant !== "granted") throw new RequestFailed(memoryFailure(hold, grant));
}

async function runOnce(
  client: CommandClient,
  keys: FoundKeys,
  calls: readonly Arguments[],
  options: LocalStepOptions,
): Promise<EncodedReply[]> {
  const { shortStepWork = SHORT_STEP_WORK } = client.server.options;
  try {
    return await inSlice(client, () => runWithin(shortStepWork, client, keys, calls, options));
  } catch (error) {
    if (!(error instanceof RequestFailed) || error.failure.code !== "too-much-work") throw error;
  }
  return await asLongWork(client, () => {
    client.refuseIfStale();
    return runWithin(LIMITS.stepWork, client, keys, calls, options);
  });
}

function runWithin(
  maxWork: number,
  client: CommandClient,
  keys: FoundKeys,
  calls: readonly Arguments[],
  { mayEndEarly }: LocalStepOptions,
): EncodedReply[] {
  const { options, environment: { random } } = client.server;
  // Allow write commands only if there are no keys: all they can do then is report invalid arguments.
  const setting = {
    keys,
    maxWork,
    nowMs: options.wallMs(),
    seed: random.integer(2 ** 32),
    mayWrite: keys.length === 0,
    mayEndEarly,
    runScript,
  };
  const step = () => runStep(new KeySpace(setting), calls, client.protocol);
  const describe = () => ({ command: commandNames(calls), key: keys[0]?.[0], user: client.user?.name });
  try {
    return (options.metrics.slow?.timeStep(step, describe) ?? step()).map((bytes) => new EncodedReply(bytes));
  } catch (error) {
    if (!(error instanceof StepAborted)) throw error;
    throw new RequestFailed({ ok: false, code: error.code, message: error.message, definite: true });
  }
}

type LocalStepOptions = Pick<StepSetting, "mayEndEarly">;

export interface StepOptions extends LocalStepOptions {
  /** The key's database. Default: the database that the connection has selected. */
  readonly database?: number;
  /** The other keys that the commands read. */
  readonly inputs?: FoundKeys;
  /** The commands run only if the key has not changed since this read. */
  readonly watched?: WatchedVersion;
  /** Whether the step counts as a write. Default: true if one of its commands may write. */
  readonly isWrite?: boolean;
  /** See `KvChange.onApplied`. Gets the number of commands that have run. */
  readonly onApplied?: ((count: number) => void) | undefined;
}

/**
 * Runs commands on one key at its leader, as one atomic change (`actors/dynamo/atomic/change.ts`). `replies` is null if
 * the key has changed since `watched`.
 *
 * @throws {RequestFailed}
 */
export function change(
  client: CommandClient,
  key: Uint8Array,
  calls: readonly Arguments[],
  { inputs, watched, isWrite, mayEndEarly, onApplied, database = client.database }: StepOptions = {},
): Promise<{ readonly isWritten: boolean; readonly replies: readonly EncodedReply[] | null }> {
  const { user, protocol, server: { kv, environment: { random } } } = client;
  return new Promise((resolve, reject) => {
    // Check the size before encoding: many EVALSHAs may each expand to the same large script, making the encoding far
    // larger than the request.
    checkStepSize(calls.reduce((sum, words) => words.reduce((sum, { length }) => sum + length, sum), 0));
    const encoded = encodeCalls(calls);
    checkStepSize(encoded.length, inputs);
    const mayWrite = isWrite ?? calls.some((words) => findDataCommand(words)!.isWrite);
    const storedKey = storedKeyOf(key, database);
    client.refuseIfStale(mayWrite ? storedKey : undefined);
    let step: AtomicChange = {
      kind: "commands",
      calls: encoded,
      protocol,
      seed: random.integer(2 ** 32),
      mayWrite,
      client: clientNumberOf(client),
      maxAnswerBytes: client.account.hasRoom(kv.firstReadBytes) ? kv.firstReadBytes : MIN_READ_BYTES,
    };
    if (inputs) {
      step = { ...step, inputs: inputs.map(([name, found]) => ({ name, held: found && asKeyValue(found) })) };
    }
    if (user) step = { ...step, user: user.name };
    if (mayEndEarly) step = { ...step, mayEndEarly };
    if (watched) step = { ...step, watched };
    const request: KvChange = {
      kind: "change",
      key: storedKey,
      change: step,
      onApplied: onApplied && ((answer) => onApplied(Entries.decode(answer)!.length)),
    };
    kv.submit(user, request, {
      from: client,
      contextFor: "nobody",
      memory: () => client.reservationOf(key),
      answer(outcome) {
        if (outcome.ok ? outcome.isWritten : !outcome.definite) client.writes++;
        if (!outcome.ok) return reject(new RequestFailed(outcome));
        const { isWritten, answer } = outcome;
        const replies = answer && Entries.decode(answer)!.slice().map((bytes) => new EncodedReply(bytes));
        resolve({ isWritten, replies });
      },
    });
  });
}

/**
 * Throws if an atomic step is too large for a message to another node. The check also applies when this node is the
 * leader, so that the client gets the same answer whichever node leads.
 */
function checkStepSize(callsBytes: number, inputs: FoundKeys = []): void {
  let sizeBytes = callsBytes;
  for (const [name, found] of inputs) {
    sizeBytes += name.length + (found?.value.length ?? 0) + INPUT_OVERHEAD_BYTES;
  }
  if (sizeBytes <= LIMITS.stepBytes) return;
  const sizes = `${sizeBytes} bytes, the limit is ${LIMITS.stepBytes}`;
  throw new RequestFailed(
    definiteFailure(
      "too-large",
      `the commands and the other keys that they read total ${sizes}; nothing was changed`,
    ),
  );
}

/** Strips a read result down to its value, expiry and content type. @throws {ReplyError} on a conflict */
function asKeyValue(found: FoundValue): KeyValue {
  if (found.hasConflict) throw conflictError();
  const { value, contentType } = found;
  return { value, ...expiryOf(found), ...(contentType !== undefined && { contentType }) };
}
