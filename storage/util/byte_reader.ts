/**
 * Reads fields in the order in which `byte_writer.ts` wrote them. Numbers are big-endian. Data from peers and disks may
 * be damaged or malicious. So a reader never reads beyond the end of its bytes, even if a length in the data is wrong.
 */

import { decodeUtf8Strict, toHex, u16At, u32At, u64At } from "./bytes.ts";
import type { HexCache } from "./hex_cache.ts";

/** Converts bytes to floating-point numbers. One shared view is faster than a new view for each number. */
const scratch = new DataView(new ArrayBuffer(8));

/** A reused buffer for converting ids to hex. Copying an id into it is faster than creating a `subarray`. */
const id = new Uint8Array(16);

/** The error for bytes that do not have the expected layout. */
export class LayoutError extends Error {
  override readonly name: string = "LayoutError";
}

/**
 * Reads fields from bytes. Each method reads one type of field. If the next bytes are not a valid field of this
 * type, the method throws the error of {@link ByteReader.fail}.
 *
 * @example
 * ```ts
 * import { ByteReader } from "./byte_reader.ts";
 * import { ByteWriter } from "./byte_writer.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const writer = new ByteWriter();
 * writer.u8(7);
 * writer.u64(2 ** 40);
 * writer.name("foo");
 * const reader = new ByteReader(writer.result);
 * assertEquals([reader.u8(), reader.u64(), reader.name(), reader.left], [7, 2 ** 40, "foo", 0]);
 * ```
 */
export class ByteReader {
  /** The bytes to read. */
  protected source: Uint8Array;
  /** The minor version of the wire protocol that the sender used. Fields that later versions added are absent. */
  minor = 0;
  protected next = 0;
  /** The position after the last byte that may be read. */
  protected end: number;

  /** @param bytes the bytes to read; {@link ByteReader.view} returns parts of this array, not copies */
  constructor(bytes: Uint8Array = new Uint8Array(0)) {
    this.source = bytes;
    this.end = bytes.length;
  }

  /** How many bytes have not been read yet. */
  get left(): number {
    return this.end - this.next;
  }

  u8(): number {
    return this.source[this.advance(1)]!;
  }

  u16(): number {
    return u16At(this.source, this.advance(2));
  }

  u32(): number {
    return u32At(this.source, this.advance(4));
  }

  /** Read an unsigned 64-bit number. Fails for numbers beyond 2^53 - 1, which would have to be rounded. */
  u64(): number {
    const value = u64At(this.source, this.advance(8));
    return value > Number.MAX_SAFE_INTEGER ? this.fail("a number past 2^53-1") : value;
  }

  /** Read a 64-bit floating-point number (IEEE 754). */
  f64(): number {
    scratch.setUint32(0, this.u32());
    scratch.setUint32(4, this.u32());
    return scratch.getFloat64(0);
  }

  /** Read a 32-bit floating-point number. */
  f32(): number {
    scratch.setUint32(0, this.u32());
    return scratch.getFloat32(0);
  }

  /** Read a boolean: a byte that is 1 or 0. */
  flag(): boolean {
    const value = this.u8();
    return value > 1 ? this.fail(`${value} where 0 or 1 should be`) : value === 1;
  }

  /** Read `sizeBytes` bytes without copying them. */
  view(sizeBytes: number): Uint8Array {
    const at = this.advance(sizeBytes);
    return this.source.subarray(at, at + sizeBytes);
  }

  /** Read `sizeBytes` bytes that the caller may keep. A subclass may return a copy, so that its buffer can be freed. */
  bytes(sizeBytes: number): Uint8Array {
    return this.view(sizeBytes);
  }

  /** Read all bytes that are left. The caller may keep them. */
  rest(): Uint8Array {
    return this.bytes(this.left);
  }

  /** Read `sizeBytes` bytes as lower-case hex. */
  hex(sizeBytes: number): string {
    if (sizeBytes !== id.length) return toHex(this.view(sizeBytes));
    const at = this.advance(sizeBytes);
    for (let i = 0; i < sizeBytes; i++) id[i] = this.source[at + i]!;
    return toHex(id);
  }

  /** Like {@link ByteReader.hex}, for an id that occurs again and again. */
  recurringHex(cache: HexCache): string {
    return cache.read(this.source, this.advance(cache.sizeBytes));
  }

  /** Read `sizeBytes` bytes as UTF-8. */
  text(sizeBytes: number): string {
    return decodeUtf8Strict(this.view(sizeBytes)) ?? this.fail("text that is not UTF-8");
  }

  /** Read the length of a text, which takes two bytes, and then the text in UTF-8. */
  name(): string {
    return this.text(this.u16());
  }

  /** Read `count` items. Each takes at least `minBytes`, so a `count` that cannot fit in the input fails early. */
  many<T>(count: number, minBytes: number, read: () => T): T[] {
    if (count * minBytes > this.left) this.fail("an item count exceeds the remaining bytes");
    const items: T[] = [];
    for (let i = 0; i < count; i++) items.push(read());
    return items;
  }

  /** Fail if there are bytes left. */
  done(): void {
    if (this.left > 0) this.fail(`${this.left} bytes too many`);
  }

  /** Skip `sizeBytes` bytes. Returns the position where they begin. */
  protected advance(sizeBytes: number): number {
    const at = this.next;
    if (sizeBytes > this.end - at) this.fail("cut short");
    this.next = at + sizeBytes;
    return at;
  }

  /** Throw a {@link LayoutError}. Subclasses may throw an error of their own. */
  fail(problem: string): never {
    throw new LayoutError(problem);
  }
}

/** Decode exactly one value from `bytes`. Returns null if `read` fails, or if bytes are left after the value. */
export function readWhole<T>(bytes: Uint8Array, read: (reader: ByteReader) => T): T | null {
  const reader = new ByteReader(bytes);
  try {
    const found = read(reader);
    reader.done();
    return found;
  } catch (error) {
    if (error instanceof LayoutError) return null;
    throw error;
  }
}
