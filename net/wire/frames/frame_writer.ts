/**
 * Writes frames. Each connection has one output buffer, which collects frames until `Channel` passes them to
 * the socket.
 */

import { crc32c } from "../../../storage/util/crc32c.ts";
import type { InstantWriter } from "../../../storage/util/binary.ts";
import { ByteWriter } from "../../../storage/util/byte_writer.ts";
import { putU32, putU64, u32At, u64At } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { FLAG_MORE, FLAG_TRACE, HEADER_BYTES, PREFIX_BYTES, TRACE_BYTES } from "./frame.ts";

/** Parts of a message of at least this size are not copied into the buffer, but go directly to the socket. */
export const LARGE_BYTES = 64 * 1024;
const SMALLEST_BUFFER_BYTES = 1024;
const LARGEST_BUFFER_BYTES = 64 * 1024;

/**
 * Writes frames one after the other: call {@link FrameWriter.begin}, write the parts of the body, and call
 * {@link FrameWriter.end}. Then {@link FrameWriter.take} returns the data for the socket, in one chunk unless
 * there is much of it.
 *
 * A full buffer is replaced by a larger one. If it has the largest size already, it becomes a chunk, and the frame
 * continues in a new buffer. A message that is larger than one frame is cut into several frames when it ends.
 */
export class FrameWriter extends ByteWriter implements InstantWriter {
  /**
   * Converts a local time to a timestamp on the clock of the node that accepted the connection. `Channel`
   * sets this; the default returns 0 (unknown).
   */
  stampOf: (localMs: number) => number = () => 0;
  /** The total size of the finished frames that {@link FrameWriter.take} has not returned yet. */
  sizeBytes = 0;
  /** The largest message that may be written, in bytes. It may take several frames. */
  messageBytes: number;
  readonly #limitBytes: number;
  /** The offset in the buffer of the first byte that is not yet part of a finished chunk of output. */
  #chunkAt = 0;
  #chunks: Uint8Array[] = [];

  // The state of the frame that is being written. `#crc` and `#length` cover its bytes up to the position `#crcAt`.
  #prefix = this.target;
  #prefixAt = 0;
  #chunksBefore = 0;
  #crc = 0;
  #crcAt = 0;
  #length = 0;

  readonly #stamp: () => number;

  constructor(limitBytes: number, messageBytes: number = limitBytes, stamp: () => number = () => 0) {
    super(SMALLEST_BUFFER_BYTES);
    this.#stamp = stamp;
    this.#limitBytes = limitBytes;
    this.messageBytes = messageBytes;
  }

  /**
   * Start a frame. `message` is the message type. `Header` in `net/wire/messages/message.ts` describes the other
   * parameters.
   */
  begin(message: number, number: number, remainingMs: number, trace?: Uint8Array): void {
    this.#begin(message, trace ? FLAG_TRACE : 0, number, remainingMs, this.#stamp(), trace);
  }

  #begin(
    message: number,
    flags: number,
    number: number,
    remainingMs: number,
    stamp: number,
    trace?: Uint8Array,
  ): void {
    const headBytes = PREFIX_BYTES + HEADER_BYTES + TRACE_BYTES;
    if (this.next + headBytes > this.target.length) this.#switchBuffer(headBytes, false);
    this.#chunksBefore = this.#chunks.length;
    this.#prefix = this.target;
    this.#prefixAt = this.next;
    const at = this.next + PREFIX_BYTES;
    this.#crcAt = at;
    this.#crc = 0;
    this.#length = 0;
    this.target[at] = message;
    this.target[at + 1] = flags;
    putU64(this.target, at + 2, number);
    putU32(this.target, at + 10, remainingMs);
    this.next = putU32(this.target, at + 14, stamp);
    if (!trace) return;
    if (trace.length !== TRACE_BYTES) throw new RangeError("a trace context must have 25 bytes");
    this.bytes(trace);
  }

  /** Write bytes as they are. Large arrays are not copied: do not change them before they are sent. */
  override bytes(bytes: Uint8Array): void {
    if (bytes.length >= LARGE_BYTES) this.#large(bytes);
    else super.bytes(bytes);
  }

  /** Finish the message. If it is larger than the limit, removes it and returns false. */
  end(): boolean {
    this.#sum();
    const frameBytes = PREFIX_BYTES + this.#length;
    if (frameBytes > this.messageBytes) {
      this.abandon();
      return false;
    }
    if (frameBytes > this.#limitBytes) this.#split();
    else this.#seal();
    return true;
  }

  #seal(): void {
    putU32(this.#prefix, putU32(this.#prefix, this.#prefixAt, this.#length), this.#crc);
    this.sizeBytes += PREFIX_BYTES + this.#length;
  }

  /** Replace a frame that is too large by several frames. This is rare, so it need not be fast. */
  #split(): void {
    const header = this.#prefixAt + PREFIX_BYTES;
    const [message, flags] = [this.#prefix[header]!, this.#prefix[header + 1]!];
    const number = u64At(this.#prefix, header + 2);
    const [remainingMs, stamp] = [u32At(this.#prefix, header + 10), u32At(this.#prefix, header + 14)];
    const headBytes = PREFIX_BYTES + HEADER_BYTES + (flags & FLAG_TRACE ? TRACE_BYTES : 0);
    let left = PREFIX_BYTES + this.#length - headBytes;
    this.#cut();
    const [first, ...parts] = this.#chunks.splice(this.#chunksBefore);
    const start = this.#prefixAt - first!.byteOffset;
    if (start > 0) this.#chunks.push(first!.subarray(0, start));
    const head = first!.subarray(start, start + headBytes);
    const trace = flags & FLAG_TRACE ? head.slice(PREFIX_BYTES + HEADER_BYTES) : undefined;
    let room = this.#limitBytes - headBytes;
    this.#begin(message, flags | FLAG_MORE, number, remainingMs, stamp, trace);
    for (const part of [first!.subarray(start + headBytes), ...parts]) {
      for (let at = 0; at < part.length;) {
        if (room === 0) {
          this.#sum();
          this.#seal();
          room = this.#limitBytes - PREFIX_BYTES - HEADER_BYTES;
          this.#begin(message, left > room ? FLAG_MORE : 0, number, remainingMs, stamp);
        }
        const count = Math.min(room, part.length - at);
        this.bytes(part.subarray(at, at + count));
        at += count;
        left -= count;
        room -= count;
      }
    }
    this.#sum();
    this.#seal();
  }

  /** Discard the frame that is being written, and keep all earlier frames in the output. */
  abandon(): void {
    const inOneBuffer = this.#prefix === this.target;
    const started = this.#chunks[this.#chunksBefore];
    this.#chunks.length = this.#chunksBefore;
    if (started === undefined) {
      this.next = this.#prefixAt;
      return;
    }
    const before = this.#prefixAt - started.byteOffset;
    if (before > 0) this.#chunks.push(started.subarray(0, before));
    if (!inOneBuffer) this.next = 0;
    this.#chunkAt = this.next;
  }

  /** Returns the data for the socket, in order. The arrays are valid until {@link FrameWriter.written} is called. */
  take(): Uint8Array[] {
    this.#cut();
    const chunks = this.#chunks;
    this.#chunks = [];
    this.sizeBytes = 0;
    return chunks;
  }

  /** Call this when the socket has taken all data. The buffer is then used again from its start. */
  written(): void {
    if (this.sizeBytes === 0) {
      this.next = 0;
      this.#chunkAt = 0;
    }
  }

  /** Replaces the buffer with a smaller one if it is empty and larger than an idle connection needs. */
  shrink(): void {
    if (this.next > 0 || this.target.length <= LIMITS.idleBufferBytes) return;
    this.target = new Uint8Array(LIMITS.idleBufferBytes);
    this.#prefix = this.target;
  }

  protected override grow(sizeBytes: number): void {
    this.#switchBuffer(sizeBytes, true);
  }

  /**
   * Make room when the buffer is full. If the buffer holds little pending output, copy that output to a larger buffer.
   * Otherwise queue the output as a finished chunk, and continue in a new buffer.
   */
  #switchBuffer(sizeBytes: number, inFrame: boolean): void {
    const filled = this.next - this.#chunkAt;
    const moved = filled + sizeBytes <= LARGEST_BUFFER_BYTES;
    if (!moved && inFrame) this.#sum();
    if (!moved) this.#cut();
    const start = this.target.subarray(this.#chunkAt, this.next);
    const prefixMoves = inFrame && moved && this.#prefix === this.target && this.#prefixAt >= this.#chunkAt;
    const length = Math.max(start.length + sizeBytes, Math.min(LARGEST_BUFFER_BYTES, this.target.length * 2));
    this.target = new Uint8Array(length);
    this.target.set(start);
    this.#crcAt -= this.#chunkAt;
    if (prefixMoves) {
      this.#prefix = this.target;
      this.#prefixAt -= this.#chunkAt;
    }
    this.next = start.length;
    this.#chunkAt = 0;
  }

  #large(bytes: Uint8Array): void {
    this.#sum();
    this.#cut();
    this.#chunks.push(bytes);
    this.#crc = crc32c(bytes, this.#crc);
    this.#length += bytes.length;
  }

  /** Update the checksum and the length of the frame: include the bytes that were written since the last update. */
  #sum(): void {
    this.#crc = crc32c(this.target, this.#crc, this.#crcAt, this.next);
    this.#length += this.next - this.#crcAt;
    this.#crcAt = this.next;
  }

  #cut(): void {
    if (this.next > this.#chunkAt) this.#chunks.push(this.target.subarray(this.#chunkAt, this.next));
    this.#chunkAt = this.next;
  }
}
