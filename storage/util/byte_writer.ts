/** Writes fields one after the other into a buffer that grows. Numbers are big-endian. */

import { encodeUtf8, putHex, putU16, putU32, putU64 } from "./bytes.ts";
import { LIMITS } from "./limits.ts";

/** Converts floating-point numbers to bytes. One shared view is faster than a new view for each number. */
const scratch = new DataView(new ArrayBuffer(8));

/** Writes fields into a buffer. `byte_reader.ts` has an example. */
export class ByteWriter {
  /** The minor protocol version of the node that will read these bytes. Fields of later versions are left out. */
  minor = 0;
  protected target: Uint8Array<ArrayBuffer>;
  protected next = 0;

  /** @param initial the first buffer, or its size; it is replaced by a larger one when needed */
  constructor(initial: number | Uint8Array<ArrayBuffer> = 256) {
    this.target = typeof initial === "number" ? new Uint8Array(initial) : initial;
  }

  /** All bytes written so far. The array is valid only until more bytes are written. */
  get result(): Uint8Array<ArrayBuffer> {
    return this.target.subarray(0, this.next);
  }

  /** The number of bytes written so far. */
  get length(): number {
    return this.next;
  }

  /** Begin again with an empty buffer. */
  clear(): void {
    this.next = 0;
  }

  u8(value: number): void {
    const at = this.advance(1);
    this.target[at] = value;
  }

  u16(value: number): void {
    const at = this.advance(2);
    putU16(this.target, at, value);
  }

  u32(value: number): void {
    const at = this.advance(4);
    putU32(this.target, at, value);
  }

  /** Write an integer from 0 to 2^53 - 1 in eight bytes. */
  u64(value: number): void {
    const at = this.advance(8);
    putU64(this.target, at, value);
  }

  /** Write a 64-bit floating-point number (IEEE 754). */
  f64(value: number): void {
    scratch.setFloat64(0, value);
    this.u32(scratch.getUint32(0));
    this.u32(scratch.getUint32(4));
  }

  /** Write bytes without their length. */
  bytes(bytes: Uint8Array): void {
    const at = this.advance(bytes.length);
    this.target.set(bytes, at);
  }

  /** Convert hex digits to bytes, and write the bytes. */
  hex(hex: string): void {
    const at = this.advance(hex.length >>> 1);
    putHex(this.target, at, hex);
  }

  /** Write the length of a text in two bytes, then the text in UTF-8. Throws if the text exceeds `LIMITS.nameBytes`. */
  name(text: string): void {
    const bytes = encodeUtf8(text);
    if (bytes.length > LIMITS.nameBytes) {
      throw new RangeError(`a text has ${bytes.length} bytes, but at most ${LIMITS.nameBytes} are allowed`);
    }
    this.u16(bytes.length);
    this.bytes(bytes);
  }

  /** Reserve the next `sizeBytes` bytes. Returns the position where they begin. Enlarges the buffer if needed. */
  protected advance(sizeBytes: number): number {
    if (this.next + sizeBytes > this.target.length) this.grow(sizeBytes);
    const at = this.next;
    this.next = at + sizeBytes;
    return at;
  }

  /** Enlarge the buffer, so that `sizeBytes` more bytes fit. */
  protected grow(sizeBytes: number): void {
    const larger = new Uint8Array(Math.max(this.next + sizeBytes, 2 * this.target.length));
    larger.set(this.result);
    this.target = larger;
  }
}
