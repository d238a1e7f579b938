/**
 * Reads frames from a byte stream. `PROTOCOL.md` describes their layout, and `frame_writer.ts` writes them.
 *
 * The naive reader takes a length, and waits for that many bytes. This has two problems. It believes the length, so
 * four bytes make it allocate 4 GiB. And it believes the contents, so a flipped bit becomes a stored value. This reader
 * compares the length with a limit before it does anything else, and verifies the CRC-32C before anything is decoded. A
 * large frame gets its own buffer, which grows with the bytes that have arrived.
 *
 * Messages are not copied: their keys and values are views of the read buffer. So nothing in a buffer is ever
 * overwritten. A full buffer is replaced by a new one, and is freed when its last view is gone. The drawback: a small
 * value that is kept keeps its whole buffer in memory. So connections with little traffic have small buffers, and code
 * that keeps a small value for long must copy it.
 *
 * A message that is too large for one frame arrives in several frames, and all but the last one are full. The reader
 * puts them together, so that no other code needs to know about this. It makes the buffer for the whole message only
 * when the last frame has arrived. So a few bytes cannot make it allocate a lot of memory.
 */

import { concatBytes, u32At } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { BUFFER_BYTES, Frame, HEADER_BYTES, PREFIX_BYTES, WireError } from "./frame.ts";

/** The first buffer of a connection has this size, because many connections carry little data. */
const FIRST_BUFFER_BYTES = 4096;
/** A buffer with less free space than this is replaced, unless the rest of the current frame fits into it. */
const MIN_BYTES = 512;
/** If a connection needs a larger buffer, the new one is this many times as large. */
const GROWTH = 4;

/**
 * Cuts a byte stream into frames. The stream may arrive in chunks of any size. Read bytes into {@link
 * FrameReader.space}, report their number with {@link FrameReader.fed}, and then call {@link FrameReader.next} until it
 * returns null.
 */
export class FrameReader {
  readonly #frame = new Frame();
  #bytes = new Uint8Array(FIRST_BUFFER_BYTES);
  #at = 0;
  #end = 0;
  #frameBytes = 0;
  /** The size of the next buffer, unless a large frame needs more. */
  #bufferBytes = FIRST_BUFFER_BYTES;
  /** The header of the first frame of a message that takes several frames; null if no such message is arriving. */
  #first: Pick<Frame, "message" | "number" | "remainingMs" | "trace"> | null = null;
  /** If a message takes several frames: the parts of its body that have arrived, and their total size. */
  #parts: Uint8Array[] = [];
  #partsBytes = 0;

  constructor(
    /** The largest frame allowed, in bytes, with its prefix. The limit is raised after the handshake. */
    public limitBytes: number,
    /** The largest message allowed, in bytes. It may come in several frames. */
    public messageBytes: number = limitBytes,
  ) {}

  /** The number of bytes that have arrived and were not returned as messages yet. */
  get waitingBytes(): number {
    return this.#end - this.#at + this.#partsBytes;
  }

  /** The size of the frame that is arriving; 0 if its length has not arrived yet. */
  get frameBytes(): number {
    return this.#frameBytes;
  }

  /** Returns the free part of the buffer, for incoming bytes. This part is never empty after `next` returned null. */
  space(): Uint8Array<ArrayBuffer> {
    const { length } = this.#bytes;
    const fits = this.#frameBytes > 0 && this.#at + this.#frameBytes <= length;
    if (length - this.#end < MIN_BYTES && !fits) this.#replaceBuffer();
    return this.#bytes.subarray(this.#end);
  }

  /**
   * Like {@link FrameReader.space}, but saves memory on a node with many clients. A pending read holds its buffer for
   * as long as the client is idle, so the buffer is large only while a frame is partly received.
   */
  smallSpace(): Uint8Array<ArrayBuffer> {
    const { length } = this.#bytes;
    const isEmpty = this.#at === this.#end;
    this.#bufferBytes = isEmpty ? LIMITS.idleBufferBytes : LIMITS.busyBufferBytes;
    if (isEmpty && length > this.#bufferBytes) this.#replaceBuffer();
    return this.space();
  }

  /** Record that `count` bytes were written to the start of {@link FrameReader.space}. */
  fed(count: number): void {
    this.#end += count;
    if (GROWTH * count > this.#bufferBytes) {
      this.#bufferBytes = Math.min(BUFFER_BYTES, GROWTH * this.#bufferBytes);
    }
  }

  /** Returns the next complete message; null if more bytes are needed. Throws a {@link WireError} if it is invalid. */
  next(): Frame | null {
    for (let frame = this.#next(); frame !== null; frame = this.#next()) {
      const isWholeMessage = !frame.more && this.#first === null;
      if (isWholeMessage || this.#assemble(frame)) return frame;
    }
    return null;
  }

  /**
   * Add a frame to a message that spans several frames. Returns true if it was the last frame. In that case, `frame` is
   * changed to hold the whole message.
   */
  #assemble(frame: Frame): boolean {
    const { message, number, remainingMs, trace } = frame;
    if (this.#first === null) this.#first = { message, number, remainingMs, trace };
    else if (message !== this.#first.message || number !== this.#first.number) {
      const interrupted = `message ${this.#first.message} was interrupted by message ${message}`;
      throw new WireError("unexpected-message", interrupted);
    } else if (trace !== undefined) {
      throw new WireError("bad-flags", "only the first frame of a message may have a trace context");
    }
    this.#partsBytes += frame.left;
    this.#parts.push(frame.rest());
    if (frame.more) return false;
    frame.openBody(concatBytes(...this.#parts));
    frame.remainingMs = this.#first.remainingMs;
    frame.trace = this.#first.trace;
    this.#first = null;
    this.#parts = [];
    this.#partsBytes = 0;
    return true;
  }

  #next(): Frame | null {
    const waiting = this.#end - this.#at;
    if (waiting < PREFIX_BYTES) return null;
    if (this.#frameBytes === 0) this.#frameBytes = this.#checkedLength();
    if (waiting < this.#frameBytes) return null;
    const at = this.#at + PREFIX_BYTES;
    const end = this.#at + this.#frameBytes;
    const expected = u32At(this.#bytes, this.#at + 4);
    if (crc32c(this.#bytes, 0, at, end) !== expected) {
      throw new WireError("bad-crc", "a frame does not match its CRC-32C");
    }
    this.#at = end;
    this.#frameBytes = 0;
    const frame = this.#frame;
    frame.open(this.#bytes, at, end);
    if (frame.more && end - at + PREFIX_BYTES !== this.limitBytes) {
      throw new WireError(
        "bad-flags",
        "only the last frame of a message may be below the maximum frame size",
      );
    }
    return frame;
  }

  #checkedLength(): number {
    const frameBytes = PREFIX_BYTES + u32At(this.#bytes, this.#at);
    if (frameBytes > this.limitBytes) {
      const excess = `a frame of ${frameBytes} bytes exceeds the limit of ${this.limitBytes}`;
      throw new WireError("bad-length", excess);
    }
    if (frameBytes < PREFIX_BYTES + HEADER_BYTES) {
      throw new WireError("bad-length", `a frame of ${frameBytes} bytes is too short for its header`);
    }
    const messageBytes = this.#partsBytes + frameBytes;
    if (messageBytes > this.messageBytes) {
      const excess = `a message of ${messageBytes} bytes exceeds the limit of ${this.messageBytes}`;
      throw new WireError("bad-length", excess);
    }
    return frameBytes;
  }

  /** Begin a new buffer, and move the unfinished frame into it. */
  #replaceBuffer(): void {
    const start = this.#bytes.subarray(this.#at, this.#end);
    // Derive the buffer size by dividing the frame's size. Multiplying up from a small size could land just below the
    // frame's size, and force another copy of nearly the whole frame.
    let largeBytes = this.#frameBytes;
    while (largeBytes > GROWTH * (start.length + MIN_BYTES)) largeBytes = Math.ceil(largeBytes / GROWTH);
    this.#bytes = new Uint8Array(Math.max(this.#bufferBytes, largeBytes));
    this.#bytes.set(start);
    // Release the old buffer, or an idle connection would keep its last large frame in memory.
    this.#frame.openBody(this.#bytes);
    this.#end = start.length;
    this.#at = 0;
  }
}
