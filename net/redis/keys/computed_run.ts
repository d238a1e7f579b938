/**
 * Runs commands that include a function of several keys, such as RENAME or a script. A transaction reads the keys, the
 * commands run here on their values, and the results are written if no key has changed meanwhile
 * (`actors/dynamo/transaction/computation.ts`). Otherwise the commands run again. They have no effect of their own, so
 * the messages of a script wait for the commit.
 *
 * A script may use keys that it has not declared. Those count as absent for the rest of that run, which so reveals all
 * keys whose names do not depend on their values. Then they are read, and the commands run again (`script_rounds.ts`).
 * In the same way, PUBLISH first returns 0, and the commands run again once the subscribers have been counted.
 */

import { reportBug } from "../../../actors/calls/bugs.ts";
import type { PartChange } from "../../../actors/dynamo/atomic/change_layout.ts";
import type { Shown } from "../../../actors/dynamo/object/conflicts.ts";
import { clientKeyOf, readStoredKey, storedKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import type { Computation } from "../../../actors/dynamo/transaction/computation.ts";
import { checkAccess } from "../../../actors/kv/call_checks.ts";
import type { Publication } from "../../../actors/messages/redis_port_protocol.ts";
import type { MemoryReservation } from "../../../actors/runtime/memory_budget.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { CommandClient } from "../client/command_client.ts";
import { replyBytesOf } from "../client/gather.ts";
import { checkMessage, publishCommitted } from "../client/publishing.ts";
import { ReceiverCounts } from "../client/receiver_counts.ts";
import { roleOf } from "../datatypes/command.ts";
import { type KeyState, StepAborted, type StepGuard } from "../datatypes/key_space.ts";
import { type EncodedReply, Unsupported } from "../datatypes/reply.ts";
import { openSpace, runTimed, withinWork } from "./local_step.ts";
import type { KeyCommand, NamedKey } from "./plan.ts";
import { ScriptRounds } from "./script_rounds.ts";
import { foundIn, RequestFailed, takeMemory, transact, unwrap } from "./store.ts";

/** Takes the messages that the script at this position among the commands has published. */
export type OnMessages = (position: number, messages: readonly Publication[]) => void;

/** Returns the reply to each command; null if a watched key has changed. @throws {RequestFailed} */
export async function runComputed(
  client: CommandClient,
  commands: readonly KeyCommand[],
  keys: readonly NamedKey[],
  hold: MemoryReservation,
  onMessages?: OnMessages,
): Promise<readonly EncodedReply[] | null> {
  const evaluator = new Evaluator(client, commands, hold);
  let parts = keys.map(({ key, database, watched }) => ({ key: storedKeyOf(key, database), watched }));
  if (parts.length === 0) {
    const first = unwrap(await evaluator.run([], []));
    if ("missingKeys" in first) parts = first.missingKeys.map((key) => ({ key, watched: undefined }));
  }
  if (parts.length > 0) {
    const compute = async (stored: readonly Uint8Array[], read: readonly Shown[]): Promise<Computation> => {
      try {
        return await evaluator.run(stored, read);
      } catch (error) {
        const { log, options } = client.server;
        return error instanceof RequestFailed ? error.failure : reportBug(error, log, options.metrics);
      }
    };
    const reads = parts.map((part) => ({ ...part, checks: [], changes: [], showsValues: true }));
    const calls = commands.map(({ words }) => words);
    const request = { kind: "transaction", parts: reads, compute } as const;
    const outcome = await transact(client, request, hold, calls, writtenKeysOf(commands)).finally(() =>
      evaluator.end()
    );
    if (!outcome.isCommitted) return null;
  }
  const { replies, messages } = evaluator.takeResult();
  for (const [position, own] of messages) {
    if (onMessages) onMessages(position, own);
    else await publishCommitted(client, own);
  }
  return replies;
}

/** The distinct keys that the commands name and may write, in their stored form. */
function writtenKeysOf(commands: readonly KeyCommand[]): Uint8Array[] {
  const written = commands.flatMap(({ command, keys, database }) =>
    keys.filter((_, index) => roleOf(command, index) === "write").map((key) => storedKeyOf(key, database))
  );
  return [...new Map(written.map((key) => [key.toHex(), key])).values()];
}

/** What a run on all the keys that it needs has produced. */
interface Evaluation {
  readonly replies: readonly EncodedReply[];
  readonly messages: ReadonlyMap<number, readonly Publication[]>;
  readonly changes: readonly (readonly PartChange[])[];
}

/** Runs the commands as often as needed, and keeps the result of the last run. */
export class Evaluator {
  /** The same in every run, so that a script that chooses a key at random finds it in the next run. */
  readonly #seed: number;
  readonly #rounds: ScriptRounds;
  #receivers: ReceiverCounts | undefined;
  #result: Omit<Evaluation, "changes"> | RequestFailed | undefined;
  #paidBytes = 0;
  #hasEnded = false;

  constructor(
    readonly client: CommandClient,
    readonly commands: readonly KeyCommand[],
    readonly hold: MemoryReservation,
  ) {
    this.#seed = client.server.environment.random.integer(2 ** 32);
    this.#rounds = new ScriptRounds(client.server);
  }

  /** @throws {RequestFailed} if the commands cannot run now */
  async run(stored: readonly Uint8Array[], read: readonly Shown[]): Promise<Computation> {
    const isNewAttempt = this.#rounds.begin(stored, read);
    if (isNewAttempt) this.#receivers = undefined;
    try {
      while (!this.#hasEnded) {
        const computed = await this.#try(stored, read);
        if (computed !== null) return computed;
      }
    } catch (error) {
      // An abort depends on the values, so it counts only if the transaction finds that they belong to one instant.
      if (!(error instanceof RequestFailed) || error.failure.code === "held-up") throw error;
      this.#result = error;
    }
    return { ok: true, changes: stored.map(() => []) };
  }

  /** Called when the transaction has ended. A run that still waits for its turn then does nothing. */
  end(): void {
    this.#hasEnded = true;
  }

  /** Returns the result of the last run. @throws {RequestFailed} if that run was aborted */
  takeResult(): Omit<Evaluation, "changes"> {
    if (this.#result instanceof RequestFailed) throw this.#result;
    return this.#result!;
  }

  /** Runs the commands once. If the run lacks counts of subscribers, or memory, gets them and returns null. */
  async #try(stored: readonly Uint8Array[], read: readonly Shown[]): Promise<Computation | null> {
    const result = await withinWork(
      this.client,
      (maxWork) => this.#hasEnded ? undefined : this.#evaluate(stored, read, maxWork),
    );
    if (result === undefined || this.#hasEnded) return null;
    if ("missingKeys" in result) {
      const failure = this.#rounds.countIncomplete();
      if (failure !== null) return failure;
      if (!this.#receivers?.hasGuessed) {
        return { ok: true, missingKeys: this.#rounds.chooseKeys(result.missingKeys) };
      }
      // The counts come first, because they may decide which keys the script uses.
      await this.#receivers.count();
      return null;
    }
    const { replies, messages, changes } = result;
    const lackingBytes = sizeOf(result) - this.#paidBytes;
    if (!this.hold.tryTake(lackingBytes)) return this.#awaitMemory(lackingBytes);
    this.#paidBytes += lackingBytes;
    this.#result = { replies, messages };
    return { ok: true, changes };
  }

  /** Waits in a function of its own, so that the results for which there is no memory are not kept meanwhile. */
  async #awaitMemory(sizeBytes: number): Promise<null> {
    await takeMemory(this.hold, sizeBytes);
    this.#paidBytes += sizeBytes;
    return null;
  }

  /** Returns only `missingKeys` if the run has lacked keys or counts of subscribers. @throws {StepAborted} */
  #evaluate(
    stored: readonly Uint8Array[],
    read: readonly Shown[],
    maxWork: number,
  ): Evaluation | { readonly missingKeys: Uint8Array[] } {
    const { client, commands } = this;
    const messages = new Map<number, Publication[]>();
    const guard: StepGuard = {
      checkKey(name, role) {
        const failure = checkAccess(client.user, role, storedKeyOf(name, 0));
        if (failure === null) return;
        throw failure.code === "forbidden"
          ? new RequestFailed(failure)
          : new Unsupported(`ERR ${failure.message}`);
      },
      publish: (channel, payload, isSharded) => {
        const message = { channel, payload, isSharded };
        checkMessage(client, message);
        messages.getOrInsert(space.position, []).push(message);
        this.#receivers ??= new ReceiverCounts(client.server);
        return this.#receivers.guess(message);
      },
    };
    const keys = stored.map((key, at) =>
      [clientKeyOf(key), foundIn(read[at]!), readStoredKey(key)?.database ?? 0] as const
    );
    const databases = commands.map(({ database }) => database);
    const { nowMs } = this.#rounds;
    const space = openSpace(client, {
      keys,
      databases,
      guard,
      maxWork,
      nowMs,
      seed: this.#seed,
      mayWrite: true,
    });
    let replies: EncodedReply[] = [];
    try {
      replies = runTimed(client, space, commands.map(({ words }) => words));
    } catch (error) {
      const lacksKeys = space.keys.length > keys.length && space.keys.length <= LIMITS.transactionKeys;
      const mayBeMisled = lacksKeys || this.#receivers?.hasGuessed;
      if (!(error instanceof StepAborted && mayBeMisled)) throw error;
    } finally {
      this.#rounds.spend(maxWork - space.workLeft);
    }
    const missingKeys = space.keys.slice(keys.length).map(({ name, database }) =>
      storedKeyOf(name, database)
    );
    if (missingKeys.length > 0 || this.#receivers?.hasGuessed) return { missingKeys };
    return { replies, messages, changes: space.keys.map((key, at) => changesOf(key, read[at]!)) };
  }
}

/** A key that a write has left as it was must still be settled (`actors/dynamo/atomic/leader.ts`). */
function changesOf(key: KeyState, { values }: Shown): PartChange[] {
  const removesSiblings = key.isOverwritten && values.length > 0;
  if (!key.isChanged && !removesSiblings) return key.isTarget ? [{ kind: "read" }] : [];
  const next = key.value();
  if (next === null) return [{ kind: "overwrite", value: null }];
  const { value, expiresMs, contentType } = next;
  return [{
    kind: "overwrite",
    value,
    ...(expiresMs !== undefined && { expiresMs }),
    ...(contentType !== undefined && { contentType }),
  }];
}

function sizeOf({ replies, messages, changes }: Evaluation): number {
  const payloads = [...messages.values()].flat().map(({ payload }) => payload);
  const values = changes.flat().map((change) => "value" in change ? change.value : null);
  return replyBytesOf([replies, payloads, values]);
}
