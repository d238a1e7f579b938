/**
 * A message as it arrives: the header of its frame, and a reader for its body. `frame_reader.ts` reads messages from a
 * byte stream.
 */

import { ByteReader } from "../../../storage/util/byte_reader.ts";
import { u32At, u64At } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { FrameHeader, InstantReader } from "../../../storage/util/binary.ts";
import { fromWire } from "./sent_at.ts";

/** Size of a frame's prefix: the length of the frame and its checksum. The checksum does not cover the prefix. */
export const PREFIX_BYTES = 8;
/** Size of the header, which follows the prefix: message number, flags, request number, time left, time of sending. */
export const HEADER_BYTES = 18;
/** Size of a trace context: W3C trace id (16 bytes), span id (8) and flags (1). */
export const TRACE_BYTES = 25;
/** Flag: a trace context follows the header. */
export const FLAG_TRACE = 1;
/** Flag: the body continues in the next frame. All bits except this one and `FLAG_TRACE` must be 0. */
export const FLAG_MORE = 2;

/** Why a connection is closed. */
export type WireErrorCode =
  /** The length is over the limit, or too small for a header. */
  | "bad-length"
  /** The checksum does not match. */
  | "bad-crc"
  /** A flag is unknown, or not allowed in this frame. */
  | "bad-flags"
  /** The message number is unknown, or the other side may not send this message now. */
  | "unexpected-message"
  /** The body does not have the layout of its message. */
  | "bad-body"
  /** The other side refused the handshake, or is not the node that this side meant to reach. */
  | "refused";

/** The bytes on a connection are not valid, so the connection is closed. */
export class WireError extends Error {
  override readonly name = "WireError";
  constructor(readonly code: WireErrorCode, detail: string) {
    super(`${code}: ${detail}`);
  }
}

/** The size of a normal read buffer. A buffer stays in memory as long as any key or value in it is used. */
export const BUFFER_BYTES: number = 64 * 1024;
/** Keys and values up to this size are copied out of an oversized read buffer, so that the buffer can be freed. */
const SMALL_BYTES = 1024;

/**
 * One message: the header of its frame, and a reader for its body. Reading past the end of the body throws a
 * {@link WireError}. The `FrameReader` uses a single `Frame` again and again, so its contents are valid only until
 * the next call of `FrameReader.next`. Arrays that were read from it stay valid.
 */
export class Frame extends ByteReader implements FrameHeader, InstantReader {
  /** The number that identifies the type of the message. */
  message = 0;
  /** The number of the request to which this message belongs; 0 if there is none. */
  number = 0;
  /** Milliseconds until the deadline; 0 if there is none. */
  remainingMs = 0;
  /**
   * The time at which the frame was sent, on the clock of the node that accepted the connection. The connecting side
   * sends an estimate of that clock (`sent_at.ts`), or 0 until it has one.
   */
  stamp = 0;
  /** The estimated time at which the frame was sent, converted to the local clock. */
  sentAt = 0;
  /** The id of the node that sent the frame; empty if it is not known. */
  sender = "";
  /** The trace context, if the frame has one. */
  trace: Uint8Array | undefined = undefined;
  /** Whether the body continues in the next frame. Always false in a frame from `FrameReader.next`. */
  more = false;

  /** When the sender stops waiting for an answer, on this side's clock. */
  get deadline(): number {
    const remainingMs = this.remainingMs === 0 ? LIMITS.defaultDeadlineMs : this.remainingMs;
    return this.sentAt + Math.min(remainingMs, LIMITS.deadlineMs);
  }

  instantOf(stamp: number): number {
    return fromWire(stamp, this.sentAt);
  }

  /** Used by the `FrameReader`: read the frame whose checksummed part is `[at, end)` of `bytes`. */
  open(bytes: Uint8Array<ArrayBuffer>, at: number, end: number): void {
    this.source = bytes;
    this.next = at;
    this.end = end;
    const header = this.advance(HEADER_BYTES);
    this.message = bytes[header]!;
    const flags = bytes[header + 1]!;
    if (flags & ~(FLAG_TRACE | FLAG_MORE)) {
      throw new WireError("bad-flags", `message number ${this.message} has unknown flags: ${flags}`);
    }
    this.number = u64At(bytes, header + 2);
    if (this.number > Number.MAX_SAFE_INTEGER) this.fail("a number past 2^53-1");
    this.remainingMs = u32At(bytes, header + 10);
    this.stamp = u32At(bytes, header + 14);
    this.trace = flags & FLAG_TRACE ? this.bytes(TRACE_BYTES) : undefined;
    this.more = (flags & FLAG_MORE) !== 0;
  }

  /** Used by the `FrameReader`: read a body that was put together from several frames. */
  openBody(body: Uint8Array<ArrayBuffer>): void {
    this.source = body;
    this.next = 0;
    this.end = body.length;
    this.more = false;
  }

  /** Read the next `sizeBytes` bytes. The caller may keep them. */
  override bytes(sizeBytes: number): Uint8Array<ArrayBuffer> {
    const view = this.view(sizeBytes) as Uint8Array<ArrayBuffer>;
    return sizeBytes <= SMALL_BYTES && this.source.length > BUFFER_BYTES ? view.slice() : view;
  }

  override fail(problem: string): never {
    throw new WireError("bad-body", `message ${this.message}: ${problem}`);
  }
}
