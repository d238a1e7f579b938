/**
 * Holds the replies of one connection until those to all earlier commands are written. Until then, each command keeps
 * the memory that was reserved for it before it was read (`actors/runtime/memory_budget.ts`).
 */

import { RETRY_ERROR_DELAY_MS } from "../../../actors/calls/timeouts.ts";
import { type MemoryAccount, MemoryReservation } from "../../../actors/runtime/memory_budget.ts";
import type { Clock } from "../../../storage/env/environment.ts";
import { equalBytes } from "../../../storage/util/bytes.ts";
import { replyBytesOf } from "../client/gather.ts";
import type { CommandCall } from "../client/resp_command.ts";
import { type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { isRetryError } from "../protocol/retry_errors.ts";

export type OnReplySent = (reply: RedisReply, replyBytes: number) => void;

/** A command that runs, or whose reply waits until earlier replies are sent. `reply` is undefined while it runs. */
interface ReplySlot {
  reply: RedisReply | undefined;
  readonly hold: MemoryReservation;
  /** The keys of the command; null if it may use any key. */
  readonly keys: readonly Uint8Array[] | null;
  readonly onSent: OnReplySent;
  readonly hasEffect: boolean;
  /** Whether the command has ended. If its error is delayed, that is before `reply` is set. */
  hasEnded: boolean;
}

/** The parts of its session that {@link Replies} uses. */
interface RepliesOwner {
  readonly account: MemoryAccount;
  readonly transaction: { readonly sizeBytes: number } | null;
  /** Whether an error that invites a retry must wait, because the rest of its pipeline may be in transit. */
  readonly delaysRetryErrors: boolean;
  readonly server: { readonly environment: { readonly clock: Pick<Clock, "after"> } };
  readonly runner: { errorReplyOf(error: unknown): ReplyError };
}

export class Replies {
  /** The replies that cannot be sent yet, in order. */
  readonly #replies: ReplySlot[] = [];
  #incoming: MemoryReservation;
  /** The number of commands in `#replies` that have an effect. */
  #effectCount = 0;

  /**
   * @param send writes a reply, and returns its size in bytes
   * @param onProgress is called when a command has ended
   */
  constructor(
    readonly session: RepliesOwner,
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

  /** Sends a reply after the replies to all earlier commands. */
  add(
    reply: RedisReply | Promise<RedisReply>,
    keys: ReplySlot["keys"],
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
    const place: ReplySlot = { reply: undefined, hasEnded: false, hold, keys, onSent, hasEffect };
    if (hasEffect) this.#effectCount++;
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
        const { reply, hold, onSent, hasEffect } = this.#replies.shift()!;
        if (hasEffect) this.#effectCount--;
        onSent(reply!, this.send(reply!));
        hold.resize(0);
      }
      this.onProgress();
    };
    if (reply instanceof Promise) reply.then(fill, (error) => fill(this.session.runner.errorReplyOf(error)));
    else fill(reply);
  }
}

/** Whether a command may write a key or publish a message, so that running it twice could do harm. */
export function hasEffect(call: CommandCall | ReplyError): boolean {
  return !(call instanceof ReplyError) && (call.command.isWrite === true || call.command.publishes === true);
}
