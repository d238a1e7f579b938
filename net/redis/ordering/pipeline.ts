/**
 * The commands of one connection that have started, and whose replies have not been written yet.
 *
 * Clients send many commands without waiting for the replies (pipelining). By default, these take effect in order
 * (`sequence.ts`). With `resp.ordered: false`, only those with the same key or `{tag}` do (`task_order.ts`), and with
 * `resp.ordered: true`, every command runs alone. Commands that have queued up for one key are batched into one atomic
 * step. Replies are always sent in command order. A command that changes the database, the protocol or the user runs
 * alone, so every command sees the settings that apply at its position in the pipeline.
 *
 * A reply stays in memory until the replies to all earlier commands are sent. To limit this memory, the running
 * commands may use at most {@link MAX_KEYS} keys in total, and further commands wait. A command with more keys runs
 * alone, and a quick bulk load gets more room (`bulk_width.ts`).
 * A command that is batched into a queued step loads no additional value, so only its own bytes count: see
 * {@link Pipeline.weigh}.
 *
 * The bytes of each command are reserved from the node's memory budget before they are read
 * (`actors/runtime/memory_budget.ts`).
 */

import { RETRY_ERROR_DELAY_MS } from "../../../actors/calls/timeouts.ts";
import type { Clock } from "../../../storage/env/environment.ts";
import { ORDERED_TAIL } from "../keys/bulk_load.ts";
import { KEY_WEIGHT, MAX_WEIGHT, weightOf } from "./command_weight.ts";
import type { PipelineOrder } from "../options/port_options.ts";
import { MAX_KEYS, replyBytesOf } from "../client/gather.ts";
import { InFlight } from "../../wire/window.ts";
import { type RedisReply, ReplyError } from "../datatypes/reply.ts";
import type { Transaction } from "../keys/transaction.ts";
import { type MemoryAccount, MemoryReservation } from "../../../actors/runtime/memory_budget.ts";
import { equalBytes } from "../../../storage/util/bytes.ts";
import { isRetryError } from "../protocol/retry_errors.ts";
import type { CommandCall } from "../client/resp_command.ts";

export type OnReplySent = (reply: RedisReply, replyBytes: number) => void;

/** A command that runs, or whose reply waits until earlier replies are sent. `reply` is undefined while it runs. */
interface ReplySlot {
  reply: RedisReply | undefined;
  readonly hold: MemoryReservation;
  /** The keys of the command; null if it may use any key. */
  readonly keys: readonly Uint8Array[] | null;
  /** See {@link Pipeline.weigh}. */
  readonly weight: number;
  readonly onSent: OnReplySent;
  readonly hasEffect: boolean;
  /** Whether the command has ended. If its error is delayed, that is before `reply` is set. */
  hasEnded: boolean;
}

/** The parts of its session that a pipeline uses. */
interface PipelineOwner {
  readonly account: MemoryAccount;
  readonly transaction: Transaction | null;
  readonly unreadBytes: number;
  /** Whether an error that invites a retry must wait, because the rest of its pipeline may be in transit. */
  readonly delaysRetryErrors: boolean;
  readonly server: { readonly environment: { readonly clock: Pick<Clock, "after"> } };
  readonly runner: { errorReplyOf(error: unknown): ReplyError; widthFor(call: CommandCall): number };
}

export class Pipeline {
  /** The replies that cannot be sent yet, in order. */
  readonly #replies: ReplySlot[] = [];
  readonly #inFlight = new InFlight();
  #incoming: MemoryReservation;
  /** Whether the last command was a PUBLISH. */
  #hasPublished = false;
  /** The number of commands in `#replies` that have an effect. */
  #effectCount = 0;

  /**
   * @param send writes a reply, and returns its size in bytes
   * @param onProgress is called when a command has ended
   */
  constructor(
    readonly session: PipelineOwner,
    readonly order: PipelineOrder,
    readonly send: (reply: RedisReply) => number,
    readonly onProgress: () => void,
  ) {
    this.#incoming = new MemoryReservation(session.account);
  }

  get isEmpty(): boolean {
    return this.#replies.length === 0;
  }

  /** Whether a write or a PUBLISH has begun whose reply is not written yet. The reply being written does not count. */
  get hasEffects(): boolean {
    return this.#effectCount > 0;
  }

  /** The memory reserved for the command that is being received, and for its open transaction, if any. */
  get incoming(): MemoryReservation {
    return this.#incoming;
  }

  /** The memory reservation of the command whose reply is next. */
  get firstReservation(): MemoryReservation {
    return this.#replies[0]?.hold ?? this.#incoming;
  }

  /** Returns the memory reservation of the running command that uses `key`, or of the command that is running alone. */
  reservationOf(key?: Uint8Array): MemoryReservation {
    // Commands on one key run in order, so the running one is the first that has not ended. A command that is just
    // starting has no slot yet, and uses `#incoming`.
    for (const { hasEnded, keys, hold } of this.#replies) {
      if (hasEnded) continue;
      if (key === undefined || keys === null || keys.some((other) => equalBytes(other, key))) return hold;
    }
    return this.#incoming;
  }

  /** Returns a command's weight: how much of the pipeline's capacity it uses. `keys` is null if it runs alone. */
  weigh(
    call: CommandCall | ReplyError,
    keys: ReplySlot["keys"],
    sizeBytes: number,
    sharesStep: boolean,
  ): number {
    if (keys === null || this.order === "strict") return MAX_WEIGHT;
    if (sharesStep && sizeBytes < KEY_WEIGHT) return sizeBytes;
    const weight = weightOf(keys.length, sizeBytes);
    if (weight === MAX_WEIGHT || this.order === "by-key" || publishes(call)) return weight;
    // A sequence limits the weight of its running commands itself. It does not order the commands that use the
    // connection's state, such as PING, WATCH and EXEC, so those run alone.
    const isInSequence = keys.length > 0 && !(call instanceof ReplyError) && !call.command.isImmediate;
    if (!isInSequence) return MAX_WEIGHT;
    // A bulk load is recognised by the commands that wait behind the running ones, so the pipeline needs room for both.
    const commandCount = this.session.runner.widthFor(call) * MAX_KEYS + ORDERED_TAIL;
    return Math.ceil(weightOf(1, sizeBytes) * MAX_KEYS / commandCount);
  }

  /** Registers the next command. Returns how much weight must be free in the pipeline before the command may start. */
  announce(call: CommandCall | ReplyError, weight: number): number {
    // A PUBLISH waits for all earlier commands to finish, unless only other PUBLISH commands are in flight. In a
    // sequence, the next other command also waits for them.
    const isPublish = publishes(call);
    const waitsForAll = isPublish !== this.#hasPublished && (isPublish || this.order === "sequence");
    this.#hasPublished = isPublish;
    return waitsForAll ? MAX_WEIGHT : weight;
  }

  /** Whether the next command may begin. False if too many commands are running, or too many replies are unread. */
  hasRoom(weight: number): boolean {
    return !this.#inFlight.isFull(MAX_WEIGHT + 1 - weight, this.session.unreadBytes);
  }

  /** Send a reply after the replies to all earlier commands. Until then, the command keeps its memory and its keys. */
  add(
    reply: RedisReply | Promise<RedisReply>,
    keys: ReplySlot["keys"],
    weight: number,
    onSent: OnReplySent = () => {},
    hasEffect: boolean = false,
  ): void {
    const isReady = !(reply instanceof Promise) && !isRetryError(reply);
    if (isReady && this.#replies.length === 0) {
      onSent(reply, this.send(reply));
      return this.#incoming.resize(this.session.transaction?.sizeBytes ?? 0);
    }
    // The memory of a command that is queued inside MULTI remains charged to its transaction.
    const fresh = new MemoryReservation(this.session.account);
    const hold = this.session.transaction === null ? this.#incoming : fresh;
    if (this.session.transaction === null) this.#incoming = fresh;
    const place: ReplySlot = { reply: undefined, hasEnded: false, hold, keys, weight, onSent, hasEffect };
    if (hasEffect) this.#effectCount++;
    this.#inFlight.begin(weight);
    this.#replies.push(place);
    const commandBytes = hold.sizeBytes;
    const fill = (reply: RedisReply): void => {
      if (!place.hasEnded && isRetryError(reply) && this.session.delaysRetryErrors) {
        place.hasEnded = true;
        this.session.server.environment.clock.after(RETRY_ERROR_DELAY_MS, () => fill(reply));
        return;
      }
      place.hasEnded = true;
      place.reply = reply;
      if (place !== this.#replies[0]) hold.resize(commandBytes + replyBytesOf(reply));
      while (this.#replies[0]?.reply !== undefined) {
        const { reply, hold, weight, onSent, hasEffect } = this.#replies.shift()!;
        if (hasEffect) this.#effectCount--;
        const replyBytes = this.send(reply!);
        this.#inFlight.end(replyBytes, weight);
        onSent(reply!, replyBytes);
        hold.resize(0);
      }
      this.onProgress();
    };
    if (reply instanceof Promise) reply.then(fill, (error) => fill(this.session.runner.errorReplyOf(error)));
    else fill(reply);
  }
}

function publishes(call: CommandCall | ReplyError): boolean {
  return !(call instanceof ReplyError) && call.command.publishes === true;
}

/** Whether a command may write a key or publish a message, so that running it twice could do harm. */
export function hasEffect(call: CommandCall | ReplyError): boolean {
  if (call instanceof ReplyError) return false;
  return call.command.isWrite === true || publishes(call);
}

/** Returns the keys that a command uses; null if it runs alone. */
export function keysOf(call: CommandCall | ReplyError): ReplySlot["keys"] {
  if (call instanceof ReplyError) return [];
  const { command: { runsAlone, isData, toData }, keys } = call;
  if (runsAlone) return null;
  // A script without keys runs alone: it may need memory for its reply, and `reservationOf` can find a command's
  // reservation only by key, or if the command runs alone.
  if (keys.length === 0 && (isData || toData)) return null;
  return keys;
}
