/**
 * The queue of messages that wait for an actor, and the count of messages that no actor handled (dead letters).
 *
 * A mailbox is a ring buffer that doubles its size when needed. `Array.prototype.shift` moves every element of a large
 * array, and a linked list allocates memory for every message; a ring buffer does neither. Taking a message clears its
 * slot, so that the garbage collector can free the message.
 */

import type { Log } from "../../storage/env/environment.ts";
import type { Address } from "./messages.ts";

const SMALLEST = 16;

/** The messages that wait for one actor: a first-in, first-out queue with a limit. */
export class Mailbox<T> {
  #slots: (T | undefined)[] = new Array(SMALLEST).fill(undefined);
  #mask = SMALLEST - 1;
  #head = 0;
  #length = 0;

  /** @param capacity how many messages may wait; `Infinity` if something else limits the queue */
  constructor(readonly capacity: number) {
    if (!(capacity >= 1)) {
      throw new RangeError(`the capacity of a mailbox must be at least 1, not ${capacity}`);
    }
  }

  get length(): number {
    return this.#length;
  }

  /** Append a message. Returns false and changes nothing if the mailbox is full. */
  offer(message: T): boolean {
    if (this.#length >= this.capacity) return false;
    this.force(message);
    return true;
  }

  force(message: T): void {
    if (this.#length > this.#mask) this.#grow();
    this.#slots[(this.#head + this.#length) & this.#mask] = message;
    this.#length++;
  }

  /** Returns the oldest message, and leaves it in the queue. */
  peek(): T | undefined {
    return this.#slots[this.#head];
  }

  /** Remove and return the oldest message. Undefined if there is none. */
  take(): T | undefined {
    if (this.#length === 0) return undefined;
    const message = this.#slots[this.#head];
    this.#slots[this.#head] = undefined;
    this.#head = (this.#head + 1) & this.#mask;
    this.#length--;
    return message;
  }

  #grow(): void {
    const older = this.#slots.slice(this.#head);
    const newer = this.#slots.slice(0, this.#head);
    this.#slots = older.concat(newer, new Array(this.#slots.length).fill(undefined));
    this.#mask = this.#slots.length - 1;
    this.#head = 0;
  }
}

/**
 * Why a message was not handled. `no-actor`: no actor has this name, or the actor system has stopped. `no-handler`: the
 * actor has no handler for this kind of message. `crashed`: the message was still in the mailbox when the actor crashed
 * or was restarted. `stale`: the sending actor had already stopped.
 */
type DeadLetterReason = "no-actor" | "no-handler" | "crashed" | "stale";

/** Counts the dead letters of one actor system: the messages that no actor handled. */
export class DeadLetters {
  count = 0;

  constructor(readonly log: Log) {}

  /** Count a message that was not handled. Logs only the 1st, 2nd, 4th, 8th and so on of these messages. */
  add(to: Address, kind: string, reason: DeadLetterReason): void {
    this.count++;
    if (Number.isInteger(Math.log2(this.count))) {
      this.log.warn("dead letter", { to: to.actor, node: to.node, kind, reason, total: this.count });
    }
  }
}
