/**
 * Runs commands that include a function of several keys, such as RENAME or a script. A transaction reads the keys, the
 * commands run here on their values, and the results are written if no key has changed meanwhile
 * (`actors/dynamo/transaction/computation.ts`). Otherwise the commands run again. They have no effect of their own, so
 * the messages of a script wait for the commit.
 *
 * A script may use keys that it has not declared. Those count as absent for the rest of that run, which so reveals all
 * keys whose names do not depend on their values. Then they are read, and the commands run again.
 */

import { reportBug } from "../../../actors/calls/bugs.ts";
import type { PartChange } from "../../../actors/dynamo/atomic/change_layout.ts";
import type { Shown } from "../../../actors/dynamo/object/conflicts.ts";
import { clientKeyOf, readStoredKey, storedKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import type { Computation } from "../../../actors/dynamo/transaction/computation.ts";
import { checkAccess } from "../../../actors/kv/call_checks.ts";
import { definiteFailure } from "../../../actors/messages/coordinator_protocol.ts";
import type { Publication } from "../../../actors/messages/redis_port_protocol.ts";
import type { MemoryReservation } from "../../../actors/runtime/memory_budget.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { CommandClient } from "../client/command_client.ts";
import { replyBytesOf } from "../client/gather.ts";
import { checkMessage, publishCommitted } from "../client/publishing.ts";
import { roleOf } from "../datatypes/command.ts";
import { type KeyState, StepAborted, type StepGuard } from "../datatypes/key_space.ts";
import { type EncodedReply, Unsupported } from "../datatypes/reply.ts";
import { openSpace, runTimed, withinWork } from "./local_step.ts";
import type { KeyCommand, NamedKey } from "./plan.ts";
import { foundIn, RequestFailed, takeMemory, transact } from "./store.ts";

/** Takes the messages that the script at this position among the commands has published. */
export type OnMessages = (position: number, messages: readonly Publication[]) => void;

const TOO_MANY_ROUNDS = definiteFailure(
  "bad-request",
  `the script still uses other keys that are not in KEYS after ${LIMITS.scriptRounds} rounds; nothing was changed`,
);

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
    const first = await evaluator.run([], []);
    if ("missingKeys" in first) parts = first.missingKeys.map((key) => ({ key, watched: undefined }));
  }
  if (parts.length > 0) {
    let rounds = 0;
    const compute = async (stored: readonly Uint8Array[], read: readonly Shown[]): Promise<Computation> => {
      rounds = stored.length === parts.length ? 1 : rounds + 1;
      try {
        return rounds > LIMITS.scriptRounds ? TOO_MANY_ROUNDS : await evaluator.run(stored, read);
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
  #result: Omit<Evaluation, "changes"> | RequestFailed | undefined;
  #paidBytes = 0;
  #hasEnded = false;

  constructor(
    readonly client: CommandClient,
    readonly commands: readonly KeyCommand[],
    readonly hold: MemoryReservation,
  ) {
    this.#seed = client.server.environment.random.integer(2 ** 32);
  }

  /** @throws {RequestFailed} if the commands cannot run now */
  async run(stored: readonly Uint8Array[], read: readonly Shown[]): Promise<Computation & { ok: true }> {
    try {
      for (let lackingBytes; (lackingBytes = await this.#try(stored, read)) !== undefined;) {
        if (typeof lackingBytes !== "number") return lackingBytes;
        await takeMemory(this.hold, lackingBytes);
        this.#paidBytes += lackingBytes;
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

  /** Runs the commands once. If their results need more memory than is free, returns how much is lacking. */
  async #try(
    stored: readonly Uint8Array[],
    read: readonly Shown[],
  ): Promise<Computation & { ok: true } | number | undefined> {
    const result = await withinWork(
      this.client,
      (maxWork) => this.#hasEnded ? undefined : this.#evaluate(stored, read, maxWork),
    );
    if (result === undefined || this.#hasEnded) return undefined;
    if ("missingKeys" in result) return { ok: true, missingKeys: result.missingKeys };
    const { replies, messages, changes } = result;
    const lackingBytes = sizeOf(result) - this.#paidBytes;
    if (!this.hold.tryTake(lackingBytes)) return lackingBytes;
    this.#paidBytes += lackingBytes;
    this.#result = { replies, messages };
    return { ok: true, changes };
  }

  /** @throws {StepAborted} */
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
      publish(channel, payload, isSharded) {
        const message = { channel, payload, isSharded };
        checkMessage(client, message);
        messages.getOrInsert(space.position, []).push(message);
        return client.server.subscriptions.countSubscribers(message);
      },
    };
    const keys = stored.map((key, at) =>
      [clientKeyOf(key), foundIn(read[at]!), readStoredKey(key)?.database ?? 0] as const
    );
    const databases = commands.map(({ database }) => database);
    const space = openSpace(client, { keys, databases, guard, maxWork, seed: this.#seed, mayWrite: true });
    let replies: EncodedReply[] = [];
    try {
      replies = runTimed(client, space, commands.map(({ words }) => words));
    } catch (error) {
      const mayBeMisled = space.keys.length > keys.length && space.keys.length <= LIMITS.transactionKeys;
      if (!(error instanceof StepAborted && mayBeMisled)) throw error;
    }
    const missingKeys = space.keys.slice(keys.length).map(({ name, database }) =>
      storedKeyOf(name, database)
    );
    if (missingKeys.length > 0) return { missingKeys };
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
