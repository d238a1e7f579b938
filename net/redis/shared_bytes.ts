/** A published message waits for many subscribers and members. It is in memory once, and so it counts once. */

import type { MemoryBudget } from "../../actors/runtime/memory_budget.ts";

/** The memory that waiting bytes take besides their length, and the memory for each of their readers. */
export const SHARED_OVERHEAD_BYTES = 512;
const READER_OVERHEAD_BYTES = 16;

/** The messages that wait for all subscribers of a port, or for all members. */
export class MessagePool {
  /** The pool may always have this size, so that a large request costs no healthy receiver its messages. */
  readonly minBytes: number;
  subscriptionBytes = 0;
  #sizeBytes = 0;
  #isClosed = false;

  constructor(readonly budget: MemoryBudget) {
    this.minBytes = budget.maxBytes / 8;
  }

  get isFull(): boolean {
    return this.#sizeBytes > this.minBytes && !this.budget.hasRoomForMessages;
  }

  add(sizeBytes: number): void {
    if (this.#isClosed) return;
    this.#sizeBytes += sizeBytes;
    this.budget.addMessages(sizeBytes);
  }

  addSubscriptions(sizeBytes: number): void {
    if (this.#isClosed) return;
    this.subscriptionBytes += sizeBytes;
    this.budget.subscriptionBytes += sizeBytes;
  }

  close(): void {
    this.addSubscriptions(-this.subscriptionBytes);
    this.add(-this.#sizeBytes);
    this.#isClosed = true;
  }
}

/** Bytes that count for as long as they have a reader. */
export class SharedBytes {
  readonly bytes: Uint8Array;
  #readers = 0;

  constructor(readonly pool: MessagePool, bytes: Uint8Array) {
    this.bytes = unpinned(bytes);
  }

  retain(): void {
    this.pool.add(this.#costOf(this.#readers++));
  }

  release(): void {
    this.pool.add(-this.#costOf(--this.#readers));
  }

  #costOf(otherReaders: number): number {
    return otherReaders > 0 ? READER_OVERHEAD_BYTES : this.bytes.length + SHARED_OVERHEAD_BYTES;
  }
}

/** Copies bytes that are a part of a clearly larger buffer, so that a queue does not keep that buffer in memory. */
export function unpinned(bytes: Uint8Array): Uint8Array {
  return bytes.buffer.byteLength - bytes.length > bytes.length / 8 ? bytes.slice() : bytes;
}
