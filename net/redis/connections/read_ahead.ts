/**
 * Keeps reading from a session's socket while its next command has to wait. There are two reasons to do so:
 *
 * - Only a read shows that the client has hung up.
 * - Many clients send a whole pipeline before they read a reply. If the node stopped reading until they read, the two
 *   would deadlock.
 */

import type { MemoryAccount } from "../../../actors/runtime/memory_budget.ts";
import { Queue } from "../../../actors/runtime/queue.ts";
import { type Connection, NetworkError } from "../../../storage/env/environment.ts";
import { LIMITS } from "../../../storage/util/limits.ts";

/**
 * The size of a read-ahead chunk. The first belongs to the connection; further ones are charged to the memory budget.
 */
const CHUNK_BYTES = LIMITS.busyBufferBytes;

/** The parts of the session that {@link ReadAhead} uses. */
export interface InputOwner {
  readonly connection: Pick<Connection, "read">;
  readonly account: MemoryAccount;
  /** Whether the session needs more than one chunk of input to be read ahead. */
  readonly readsAhead: boolean;
  /** Records that `count` bytes have just arrived. Returns the current time on the monotonic clock. */
  onArrival(count: number): number;
}

interface Chunk {
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** The range of `bytes` that has been received, but not yet consumed by the session. */
  at: number;
  end: number;
  /** When the first unconsumed byte arrived. */
  arrivedAt: number;
}

export class ReadAhead {
  /** Whether the input has ended, or the connection has broken. */
  hasEnded = false;
  /** When the bytes of the last {@link ReadAhead.read} arrived. */
  arrivedAt = 0;
  readonly #chunks = new Queue<Chunk>(Infinity);
  #last = this.#addChunk();
  #isWanted = false;
  #pending: Promise<void> | null = null;

  constructor(readonly owner: InputOwner) {}

  /** Whether there is buffered input that the session has not consumed yet. */
  get hasInput(): boolean {
    const { at, end } = this.#chunks.peek()!;
    return at < end;
  }

  /** Whether nothing is buffered or pending, so that the next input must be read directly from the connection. */
  get isEmpty(): boolean {
    return !this.hasInput && this.#pending === null && !this.hasEnded;
  }

  /** Whether reading ahead has filled its first chunk, and the memory budget has no room for more. */
  get isOutOfMemory(): boolean {
    const usesMemory = this.#chunks.peek()!.end === CHUNK_BYTES;
    return usesMemory && !this.owner.account.budget.hasRoomToReadAhead;
  }

  /** Reads ahead until the next call of {@link ReadAhead.read}. No other read may be in flight. */
  start(): void {
    this.#isWanted = true;
    this.#fill();
  }

  /** Like the connection's `read`, but returns input that was read ahead. Must not be called if `isEmpty` is true. */
  async read(into: Uint8Array<ArrayBuffer>): Promise<number | null> {
    this.#isWanted = false;
    if (!this.hasInput) await this.#pending;
    if (!this.hasInput) return this.hasEnded ? null : 0;
    const chunk = this.#chunks.peek()!;
    const count = Math.min(into.length, chunk.end - chunk.at);
    into.set(chunk.bytes.subarray(chunk.at, chunk.at + count));
    chunk.at += count;
    this.arrivedAt = chunk.arrivedAt;
    if (chunk.at === CHUNK_BYTES && chunk !== this.#last) {
      this.#chunks.take();
      this.owner.account.releaseReadAhead(CHUNK_BYTES);
    }
    return count;
  }

  #fill(): void {
    if (this.#pending !== null || this.hasEnded || !this.#makeRoom()) return;
    const chunk = this.#last;
    this.#pending = this.owner.connection.read(chunk.bytes.subarray(chunk.end)).then((count) => {
      this.#pending = null;
      this.hasEnded = count === null;
      if (count === null) return;
      const now = this.owner.onArrival(count);
      if (chunk.at === chunk.end) chunk.arrivedAt = now;
      chunk.end += count;
      if (this.#isWanted) this.#fill();
    });
    // Only record a broken connection here. `read` throws the error once the buffered input is used up.
    this.#pending.catch((error) => this.hasEnded = error instanceof NetworkError);
  }

  /** Makes room for more input, adding a chunk if necessary and allowed. Returns whether there is room. */
  #makeRoom(): boolean {
    if (!this.hasInput) {
      this.#last.at = 0;
      this.#last.end = 0;
    }
    if (this.#last.end < CHUNK_BYTES) return true;
    if (!this.owner.readsAhead || !this.owner.account.tryReadAhead(CHUNK_BYTES)) return false;
    this.#last = this.#addChunk();
    return true;
  }

  #addChunk(): Chunk {
    const chunk = { bytes: new Uint8Array(CHUNK_BYTES), at: 0, end: 0, arrivedAt: 0 };
    this.#chunks.force(chunk);
    return chunk;
  }
}
