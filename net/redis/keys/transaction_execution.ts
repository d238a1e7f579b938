/**
 * Runs the plan of a transaction (`transaction_plan.ts`), and builds the reply to EXEC.
 *
 * The problem: a client that receives nothing for a few seconds times out, and often resends its transaction.
 *
 * The idea: most clients restart their timeout whenever bytes arrive. So a long transaction streams its reply: it sends
 * each element of the array as soon as that element and all earlier ones are ready. The array header is sent only with
 * the first element, so until then EXEC can still fail as a whole. Afterwards every element must follow, or the
 * connection must close.
 */

import { UNCOUNTED_BYTES } from "../../../actors/kv/kv.ts";
import type { MemoryReservation } from "../../../actors/runtime/memory_budget.ts";
import type { ControlClient } from "../client/control_client.ts";
import { runOnKey } from "./data_commands.ts";
import { type Arguments, word } from "../datatypes/arguments.ts";
import { bulk, EncodedReply, NULL_ARRAY, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { checkPairs } from "../datatypes/string_commands.ts";
import { gather, MAX_KEYS, replyBytesOf } from "../client/gather.ts";
import type { CommandCall } from "../client/resp_command.ts";
import { forEachInSlices, scheduleCommand } from "../client/scheduling.ts";
import { withoutRetry } from "../protocol/retry_errors.ts";
import { invitesRetry, RequestFailed, takeMemory } from "./store.ts";
import { fragmentKeysOf, joinReplies, type KeyStep, type PlanPart, split } from "./transaction_plan.ts";
import type { WatchedVersion } from "../client/watched_key.ts";

/** An empty placeholder that stands in the pipeline for a reply that has already been streamed to the client. */
export const ALREADY_SENT = new EncodedReply(new Uint8Array(0));

const HAS_FAILED = "another command of the transaction has failed";
const NOT_RUN = new ReplyError(`ERR not run, because ${HAS_FAILED}`);
const PARTLY_RUN = new ReplyError(`ERR the command was run for only some of its keys, because ${HAS_FAILED}`);

/**
 * A transaction starts streaming its reply after running this long, or immediately if it has more than {@link MAX_KEYS}
 * steps.
 */
const STREAM_AFTER_MS = 500;

/** One run of a transaction's plan. */
export class Execution {
  readonly #calls: readonly CommandCall[];
  /** From this time on, the reply is streamed. */
  readonly #streamAt: number;
  /** The memory reserved for the transaction, excluding its replies. */
  readonly #commandBytes: number;
  /** For each command that runs in per-key atomic steps, its single-key fragments and their replies so far. */
  readonly #fragments = new Map<CommandCall, { readonly words: Arguments; reply?: EncodedReply }[]>();
  /** The replies to the commands that did not run in a per-key atomic step. */
  readonly #replies = new Map<CommandCall, RedisReply>();
  /** The commands whose request to the cluster failed. */
  readonly #failed = new Set<CommandCall>();
  /** The failure that stopped the transaction. If there are several, one with an unknown outcome takes precedence. */
  #failure: RequestFailed | null = null;
  /** Whether any command that may have side effects has run, as opposed to one that only reads keys. */
  #hasEffects = false;
  #hasWatchedChanged = false;
  /** How many elements of the streamed reply have been sent so far. */
  #sentCount = 0;
  /** How many single-key fragments of the next command to be answered are known to have completed. */
  #readyFragmentCount = 0;

  /** @param watched the version seen by WATCH; the transaction's single step runs only if its key still has it */
  constructor(
    readonly client: ControlClient,
    readonly parts: readonly PlanPart[],
    readonly watched?: WatchedVersion,
  ) {
    this.#calls = parts.flatMap(({ calls }) => calls);
    this.#commandBytes = this.#hold.sizeBytes;
    const isLong = parts.flatMap(({ rounds }) => rounds.flat()).length > MAX_KEYS;
    this.#streamAt = client.server.environment.clock.now() + (isLong ? 0 : STREAM_AFTER_MS);
    if (isLong) client.watchForHangUp();
  }

  /** Returns the reply to EXEC, or {@link ALREADY_SENT}. */
  async run(): Promise<RedisReply> {
    try {
      for (const part of this.parts) await this.#runPart(part);
      return this.#finish();
    } catch (error) {
      // Once streaming has begun, close the connection: the client would mistake an error for the next array element.
      if (this.#sentCount > 0) this.client.close();
      throw error;
    }
  }

  // --- running ----------------------------------------------------------------------------------------------

  get #hold(): MemoryReservation {
    return this.client.reservationOf(this.#calls[0]?.keys[0]);
  }

  get #isStopped(): boolean {
    return this.#failure !== null || this.#hasWatchedChanged;
  }

  async #runPart({ calls, rounds }: PlanPart): Promise<void> {
    await forEachInSlices(this.client, calls, (call) => this.#attempt([], () => this.#prepare(call)));
    for (const steps of rounds) await gather(steps, (step) => this.#runStep(step));
    for (const call of calls.filter((call) => this.#isLeftOver(call))) {
      await this.#attempt([call], () => this.#runSingly(call));
      await this.#attempt([], () => takeMemory(this.#hold, replyBytesOf(this.#replies.get(call))));
      this.#sendReady();
    }
  }

  /** Whether a command belongs to no per-key atomic step and has not run yet, so that it must run on its own. */
  #isLeftOver(call: CommandCall): boolean {
    return !this.#fragments.has(call) && !this.#replies.has(call);
  }

  /** Splits a command into single-key fragments, or records the error that prevents it from running. */
  async #prepare(call: CommandCall): Promise<void> {
    const { command, words, parameters } = call;
    // Run SCRIPT commands first, because an EVALSHA in this transaction may need the script from a SCRIPT LOAD.
    if (word(words[0]) === "script") return await this.#runSingly(call);
    if (!fragmentKeysOf(call)?.length) return;
    const data = await replyOf(() => {
      if (word(words[0]) === "mset") checkPairs("mset", parameters);
      return command.toData?.(this.client, words) ?? words;
    });
    if (data instanceof ReplyError) this.#replies.set(call, data);
    else this.#fragments.set(call, split(data).map((words) => ({ words })));
  }

  async #runStep({ key, database, fragments: planned }: KeyStep): Promise<void> {
    const { watched } = this;
    const fragments = planned.flatMap(([call, index]) => this.#fragments.get(call)?.[index] ?? []);
    await this.#attempt(planned.map(([call]) => call), async () => {
      const options = { database, ...(watched && { watched }) };
      const replies = await runOnKey(this.client, key, fragments.map(({ words }) => words), options);
      this.#hasWatchedChanged = replies === null;
      replies?.forEach((reply, index) => fragments[index]!.reply = reply);
    });
    this.#sendReady();
  }

  async #runSingly(call: CommandCall): Promise<void> {
    const reply = await replyOf(() =>
      scheduleCommand(this.client, call.words.length, () => call.command.run(this.client, call.parameters))
    );
    this.#replies.set(call, reply);
  }

  /**
   * Calls `run` to execute `calls`, unless the transaction has stopped. A failed cluster request stops the transaction.
   */
  async #attempt(calls: readonly CommandCall[], run: () => Promise<void>): Promise<void> {
    if (this.#sentCount > 0) await this.client.whenRead(() => {});
    if (this.#isStopped) return;
    try {
      await run();
      this.#hasEffects ||= calls.some(({ command, keys }) => command.isWrite || keys.length === 0);
    } catch (error) {
      if (!(error instanceof RequestFailed)) throw error;
      if (this.#failure === null || !error.failure.definite) this.#failure = error;
      for (const call of calls) this.#failed.add(call);
    }
  }

  // --- replying ---------------------------------------------------------------------------------------------

  #finish(): RedisReply {
    if (this.#sentCount > 0) {
      while (this.#sentCount < this.#calls.length) this.#sendNext();
      return ALREADY_SENT;
    }
    if (this.#hasWatchedChanged) return NULL_ARRAY;
    if (this.#failure !== null && !this.#hasEffects) return this.#failure;
    return this.#calls.map((call) => this.#replyTo(call));
  }

  #sendReady(): void {
    if (this.#isStopped || !this.#mayStream()) return;
    // Do not stream in a stale session: it may be withholding the replies to earlier commands.
    if (this.client.isStale()) return this.client.onStale();
    while (this.#isNextReady()) this.#sendNext();
  }

  #mayStream(): boolean {
    const { environment, subscriptions } = this.client.server;
    if (environment.clock.now() < this.#streamAt) return false;
    // Do not stream to a subscriber, because published messages could land between the array's elements.
    return this.client.isNext(this.#hold) && subscriptions.countOf(this.client) === 0;
  }

  #isNextReady(): boolean {
    const call = this.#calls[this.#sentCount];
    if (call === undefined) return false;
    const fragments = this.#fragments.get(call);
    if (fragments === undefined) return this.#replies.has(call);
    while (fragments[this.#readyFragmentCount]?.reply !== undefined) this.#readyFragmentCount++;
    return this.#readyFragmentCount === fragments.length;
  }

  #sendNext(): void {
    const call = this.#calls[this.#sentCount]!;
    if (this.#sentCount === 0) this.client.sendPart(new EncodedReply(bulk(`*${this.#calls.length}\r\n`)));
    this.#sentCount++;
    this.#readyFragmentCount = 0;
    this.client.runner.sendElement(call, this.#replyTo(call));
    this.#release(call);
  }

  /** Releases the memory reserved for a command's reply once it is streamed. Its bytes now count as unread output. */
  #release(call: CommandCall): void {
    const hold = this.#hold;
    const replies = this.#fragments.get(call)?.map(({ reply }) => reply) ?? [this.#replies.get(call)];
    for (const sizeBytes of replies.map(replyBytesOf)) {
      if (sizeBytes > UNCOUNTED_BYTES) hold.resize(Math.max(this.#commandBytes, hold.sizeBytes - sizeBytes));
    }
    this.#fragments.delete(call);
    this.#replies.set(call, ALREADY_SENT);
  }

  #replyTo(call: CommandCall): RedisReply {
    if (this.#replies.has(call)) return withoutRetry(this.#replies.get(call)!);
    const fragments = this.#fragments.get(call);
    const replies = fragments?.flatMap(({ reply }) => reply ?? []) ?? [];
    if (replies.length === fragments?.length) return joinReplies(call, replies);
    const failure = this.#failure;
    if (failure === null || !this.#failed.has(call)) return replies.length > 0 ? PARTLY_RUN : NOT_RUN;
    const isInDoubt = replies.length > 0 || invitesRetry(failure.failure);
    if (isInDoubt) return new RequestFailed(failure.failure, true);
    // The failure's message may claim that nothing was changed, so add that other steps have run.
    return failure.mayHaveWritten
      ? failure
      : new ReplyError(`${failure.message} (other parts of the transaction have run)`);
  }
}

/** Calls `run`, and returns a command error as the reply. @throws {RequestFailed} if a cluster request failed */
async function replyOf<T>(run: () => T | Promise<T>): Promise<T | ReplyError> {
  try {
    return await run();
  } catch (error) {
    if (error instanceof ReplyError && !(error instanceof RequestFailed)) return error;
    throw error;
  }
}
