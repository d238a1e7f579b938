/**
 * The output queue for replies that a client has not read yet. Small replies share a buffer; large values and published
 * messages are queued without copying.
 */

import { ReplyWriter } from "../datatypes/reply.ts";
import { isLarge } from "../../../actors/calls/large_calls.ts";
import { Queue } from "../../../actors/runtime/queue.ts";
import { concatBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { SharedBytes, unpinned } from "./shared_bytes.ts";

/** Small chunks are combined into one socket write until they reach this size. */
const WRITE_BYTES = 16 * 1024;

type Chunk = Uint8Array | SharedBytes;

const bytesOf = (chunk: Chunk) => chunk instanceof SharedBytes ? chunk.bytes : chunk;

export class ReplyOutput extends ReplyWriter {
  /** The part of {@link ReplyOutput.unreadBytes} that is shared with other clients. */
  sharedBytes = 0;
  /** The chunks that come before the contents of the buffer. */
  readonly #chunks = new Queue<Chunk>(Infinity);
  #chunksBytes = 0;
  /** The chunk that is currently being written to the socket. */
  #sending: Chunk | null = null;
  /** The second buffer for double buffering: the socket sends from one while later replies fill the other. */
  #spare = new Uint8Array(256);

  get unreadBytes(): number {
    return this.#chunksBytes + this.length;
  }

  override bytes(bytes: Uint8Array): void {
    if (isLarge(bytes.length)) this.#append(unpinned(bytes));
    else super.bytes(bytes);
  }

  share(shared: SharedBytes): void {
    shared.retain();
    this.sharedBytes += shared.bytes.length;
    this.#append(shared);
  }

  /** Returns the next bytes for the socket. They count as unread until {@link ReplyOutput.sent} is called. */
  take(): Uint8Array {
    const first = this.#chunks.peek();
    if (first !== undefined && bytesOf(first).length >= WRITE_BYTES) {
      this.#sending = this.#chunks.take()!;
      return bytesOf(this.#sending);
    }
    const bytes = first === undefined ? this.#swap() : this.#joinSmall();
    this.#sending = bytes;
    this.#chunksBytes += bytes.length;
    return bytes;
  }

  sent(): void {
    if (this.#sending !== null) this.#drop(this.#sending);
    this.#sending = null;
    this.#spare = shrunk(this.#spare);
    if (this.length === 0) this.target = shrunk(this.target);
  }

  override clear(): void {
    this.sent();
    while (this.#chunks.length > 0) this.#drop(this.#chunks.take()!);
    super.clear();
  }

  protected override grow(sizeBytes: number): void {
    if (isLarge(this.length)) this.#cut();
    if (this.length + sizeBytes > this.target.length) super.grow(sizeBytes);
  }

  #swap(): Uint8Array {
    const { result, target } = this;
    this.target = this.#spare;
    this.#spare = target;
    this.next = 0;
    return result;
  }

  #joinSmall(): Uint8Array {
    const parts: Uint8Array[] = [];
    for (let sizeBytes = 0; sizeBytes < WRITE_BYTES && this.#chunks.length > 0;) {
      const bytes = bytesOf(this.#chunks.peek()!);
      if (bytes.length >= WRITE_BYTES) break;
      parts.push(bytes);
      sizeBytes += bytes.length;
      this.#drop(this.#chunks.take()!);
    }
    return parts.length === 1 ? parts[0]! : concatBytes(...parts);
  }

  #append(chunk: Chunk): void {
    this.#cut();
    this.#chunks.force(chunk);
    this.#chunksBytes += bytesOf(chunk).length;
  }

  /** Turns the contents of the buffer into a chunk. */
  #cut(): void {
    if (this.length === 0) return;
    this.#chunks.force(this.result.slice());
    this.#chunksBytes += this.length;
    this.next = 0;
  }

  #drop(chunk: Chunk): void {
    this.#chunksBytes -= bytesOf(chunk).length;
    if (!(chunk instanceof SharedBytes)) return;
    this.sharedBytes -= chunk.bytes.length;
    chunk.release();
  }
}

/** Replaces an empty buffer that is too large for an idle connection. */
function shrunk(buffer: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer> {
  return buffer.length > LIMITS.idleBufferBytes ? new Uint8Array(256) : buffer;
}
