/**
 * Memory accounting for published messages. A message may be queued for many subscribers, or for many cluster members.
 * They share one copy of it, so it is counted only once.
 */

import type { MemoryBudget } from "../../../actors/runtime/memory_budget.ts";

/** The fixed memory overhead of a queued message buffer, and the overhead for each additional receiver. */
export const SHARED_OVERHEAD_BYTES = 512;
const READER_OVERHEAD_BYTES = 16;

/** Tracks the memory of the messages queued for all subscribers of a Redis port, or for all cluster members. */
export class MessagePool {
  /**
   * The pool never counts as full below this size, so that a large request that exhausts the memory budget does not
   * make healthy receivers lose messages.
   */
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

/** Reference-counted bytes, which are charged to a pool for as long as any receiver holds them. */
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

/**
 * Copies `bytes` if it is a view into a buffer that is more than an eighth larger, so that queueing it does not keep
 * that buffer in memory.
 */
export function unpinned(bytes: Uint8Array): Uint8Array {
  return bytes.buffer.byteLength - bytes.length > bytes.length / 8 ? bytes.slice() : bytes;
}
