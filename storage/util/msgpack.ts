/**
 * A strict MessagePack encoder and decoder for control messages and stored metadata. Client requests do not use it:
 * they have the fixed layouts of `net/PROTOCOL.md`.
 *
 * The decoder of `@std/msgpack` trusts its input. It may believe an array header that declares four billion elements,
 * recurse until the stack overflows, set `__proto__`, accept the same key twice, or return NaN or a bigint.
 * Its encoder allocates an array for each value, which took a fifth of the processor's time in a simulated cluster.
 *
 * The decoder in this file checks the bytes while it reads them. Every declared length must fit the remaining bytes.
 * Nesting and the number of values are limited. Only values that the encoder can write are accepted: plain objects,
 * arrays, strings, finite numbers, booleans, null, and `Uint8Array`s, which share the memory of the input. `schema.ts`
 * then checks the fields. The tests compare the encoder's bytes with those of `@std/msgpack`.
 */

import { ByteReader, LayoutError } from "./byte_reader.ts";
import { ByteWriter } from "./byte_writer.ts";
import { encodeUtf8 } from "./bytes.ts";
import { LIMITS } from "./limits.ts";

/** The error for a value that cannot be encoded, and for bytes that cannot be decoded. */
export class MsgpackError extends LayoutError {
  override readonly name = "MsgpackError";
}

/**
 * Encode null, a boolean, a number, a text, a `Uint8Array`, an array or a plain object. Throws a {@link MsgpackError}
 * for every value that {@link decodeMsgpack} would refuse, and for undefined and bigints.
 */
export function encodeMsgpack(value: unknown): Uint8Array<ArrayBuffer> {
  return encoder.encode(value);
}

/** Decode `bytes`, which must contain one value and nothing else. Throws a {@link MsgpackError} if they do not. */
export function decodeMsgpack(bytes: Uint8Array): unknown {
  const decoder = new Decoder(bytes);
  const value = decoder.value(0);
  decoder.done();
  return value;
}

function refuse(problem: string): never {
  throw new MsgpackError(`msgpack: ${problem}`);
}

/** Refuse NaN, infinities, and numbers beyond 2^53 - 1, because larger integers may have been rounded. */
function checkNumber(number: number): number {
  if (Math.abs(number) <= Number.MAX_SAFE_INTEGER) return number;
  return refuse(`${number} is not a number of at most 2^53-1`);
}

/** Refuse a text with a byte order mark at its beginning, because decoding would lose the mark. */
function checkText(text: string): void {
  if (text.charCodeAt(0) === 0xfeff) refuse("a text that begins with U+FEFF");
}

function checkDepth(depth: number): void {
  if (depth >= LIMITS.msgpackDepth) refuse(`nested deeper than ${LIMITS.msgpackDepth}`);
}

function checkKey(key: string): void {
  if (key === "__proto__") refuse("the key __proto__");
}

/** {@link Decoder} caches texts of up to this size, such as the ids of nodes, which are 32 hex digits. */
const SHORT_BYTES = 32;
/** How many short texts {@link Decoder} caches. This must be a power of two, because a bit mask selects the slot. */
const TEXTS = 4_096;
const texts: string[] = new Array(TEXTS).fill("");

/** Reads values. The parameter `depth` is the number of arrays and maps that contain the value. */
class Decoder extends ByteReader {
  #items = 0;

  value(depth: number): unknown {
    if (++this.#items > LIMITS.msgpackItems) this.fail("too many values");
    const type = this.u8();
    if (type <= 0x7f) return type;
    if (type >= 0xe0) return type - 256;
    if (type <= 0x8f) return this.#map(type & 0x0f, depth);
    if (type <= 0x9f) return this.#array(type & 0x0f, depth);
    if (type <= 0xbf) return this.#text(type & 0x1f);
    switch (type) {
      case 0xc0:
        return null;
      case 0xc2:
        return false;
      case 0xc3:
        return true;
      case 0xc4:
      case 0xc5:
      case 0xc6:
        return this.view(this.#unsigned(type - 0xc4));
      case 0xca:
        return checkNumber(this.f32());
      case 0xcb:
        return checkNumber(this.f64());
      case 0xcc:
      case 0xcd:
      case 0xce:
        return this.#unsigned(type - 0xcc);
      case 0xcf:
        return this.u64();
      case 0xd0:
        return this.u8() << 24 >> 24;
      case 0xd1:
        return this.u16() << 16 >> 16;
      case 0xd2:
        return this.u32() | 0;
      case 0xd3:
        return checkNumber((this.u32() | 0) * 2 ** 32 + this.u32());
      case 0xd9:
      case 0xda:
      case 0xdb:
        return this.#text(this.#unsigned(type - 0xd9));
      case 0xdc:
      case 0xdd:
        return this.#array(this.#unsigned(type - 0xdb), depth);
      case 0xde:
      case 0xdf:
        return this.#map(this.#unsigned(type - 0xdd), depth);
      default:
        return this.fail(`type 0x${type.toString(16)} is not used here`);
    }
  }

  override fail(problem: string): never {
    return refuse(problem);
  }

  /** Read an unsigned integer that is 2^`size` bytes long. `size` is 0, 1 or 2. */
  #unsigned(size: number): number {
    return size === 0 ? this.u8() : size === 1 ? this.u16() : this.u32();
  }

  #array(length: number, depth: number): unknown[] {
    this.#enter(length, depth);
    const values: unknown[] = [];
    for (let i = 0; i < length; i++) values.push(this.value(depth + 1));
    return values;
  }

  #map(length: number, depth: number): Record<string, unknown> {
    this.#enter(2 * length, depth);
    const map: Record<string, unknown> = {};
    for (let i = 0; i < length; i++) {
      const key = this.#key();
      checkKey(key);
      if (Object.hasOwn(map, key)) this.fail(`the key ${key} comes twice`);
      map[key] = this.value(depth + 1);
    }
    return map;
  }

  /** Reject an array or map that is nested too deeply, or that declares more elements than there are bytes left. */
  #enter(length: number, depth: number): void {
    checkDepth(depth);
    if (length > this.left) this.fail("cut short");
  }

  #key(): string {
    const type = this.u8();
    if (type >= 0xa0 && type <= 0xbf) return this.#text(type & 0x1f);
    if (type >= 0xd9 && type <= 0xdb) return this.#text(this.#unsigned(type - 0xd9));
    return this.fail("a map key that is no text");
  }

  /**
   * Read a text. Short ASCII texts are kept in a cache, because the same field names and node ids come again and
   * again, and decoding a text takes half a microsecond. In ASCII each character is one byte, so the bytes can be
   * compared with a cached text without decoding them.
   */
  #text(sizeBytes: number): string {
    if (sizeBytes > SHORT_BYTES) return this.#decode(sizeBytes);
    const bytes = this.source;
    const start = this.advance(sizeBytes);
    let hash = 0;
    for (let i = start; i < this.next; i++) hash = Math.imul(hash ^ bytes[i]!, 0x01000193);
    const slot = (hash ^ (hash >>> 15)) & (TEXTS - 1);
    const known = texts[slot]!;
    let same = 0;
    while (same < known.length && known.charCodeAt(same) === bytes[start + same]) same++;
    if (same === known.length && same === sizeBytes) return known;
    this.next = start;
    const text = this.#decode(sizeBytes);
    if (text.length === sizeBytes) texts[slot] = text; // only ASCII has as many characters as bytes
    return text;
  }

  #decode(sizeBytes: number): string {
    const text = this.text(sizeBytes);
    checkText(text);
    return text;
  }
}

/** The encoder's buffer starts at `FIRST_BYTES`. It is reused for the next value unless it grew beyond `KEPT_BYTES`. */
const FIRST_BYTES = 1024, KEPT_BYTES = 64 * 1024;

/** Writes values into a buffer, and uses the same buffer for the next value. */
class Encoder extends ByteWriter {
  encode(value: unknown): Uint8Array<ArrayBuffer> {
    this.next = 0;
    this.#value(value, 0);
    const bytes = this.result.slice();
    if (this.target.length > KEPT_BYTES) this.target = new Uint8Array(FIRST_BYTES);
    return bytes;
  }

  #value(value: unknown, depth: number): void {
    if (typeof value === "string") this.#text(value);
    else if (typeof value === "number") this.#number(value);
    else if (value === null) this.u8(0xc0);
    else if (typeof value === "boolean") this.u8(value ? 0xc3 : 0xc2);
    else if (typeof value !== "object") refuse(`a ${typeof value} cannot be encoded`);
    else if (value instanceof Uint8Array) {
      this.#unsigned(0xc4, value.length);
      this.bytes(value);
    } else if (Array.isArray(value)) {
      checkDepth(depth);
      if (value.length < 16) this.u8(0x90 | value.length);
      else this.#unsigned(0xdb, value.length, 1);
      for (const inner of value) this.#value(inner, depth + 1);
    } else this.#map(value as Record<string, unknown>, depth);
  }

  #map(map: Record<string, unknown>, depth: number): void {
    checkDepth(depth);
    const prototype = Object.getPrototypeOf(map);
    if (prototype !== null && prototype !== Object.prototype) refuse("an object that is not plain");
    const keys = Object.keys(map);
    if (keys.length < 16) this.u8(0x80 | keys.length);
    else this.#unsigned(0xdd, keys.length, 1);
    for (const key of keys) {
      checkKey(key);
      this.#text(key);
      this.#value(map[key], depth + 1);
    }
  }

  /** Write an integer of up to 32 bits in the shortest form, and any other number as a double. */
  #number(number: number): void {
    checkNumber(number);
    if (!Number.isInteger(number) || number >= 2 ** 32 || number < -(2 ** 31)) {
      this.u8(0xcb);
      this.f64(number);
    } else if (number >= -32 && number < 128) this.u8(number);
    else if (number >= 0) this.#unsigned(0xcc, number);
    else if (number >= -(2 ** 7)) {
      this.u8(0xd0);
      this.u8(number);
    } else if (number >= -(2 ** 15)) {
      this.u8(0xd1);
      this.u16(number);
    } else {
      this.u8(0xd2);
      this.u32(number);
    }
  }

  /**
   * Write a type byte, and then an unsigned number. The type byte is `type` for a number of 1 byte, `type + 1` for 2
   * bytes, and `type + 2` for 4 bytes. Arrays and maps set `least` to 1, because MessagePack writes their lengths in
   * at least 2 bytes.
   */
  #unsigned(type: number, number: number, least = 0): void {
    const size = Math.max(least, number < 2 ** 8 ? 0 : number < 2 ** 16 ? 1 : 2);
    this.u8(type + size);
    if (size === 0) this.u8(number);
    else if (size === 1) this.u16(number);
    else this.u32(number);
  }

  #text(text: string): void {
    if (text.length <= SHORT_BYTES && this.#ascii(text)) return;
    if (!text.isWellFormed()) refuse("a text with half a surrogate pair");
    checkText(text);
    const bytes = encodeUtf8(text);
    this.#textLength(bytes.length);
    this.bytes(bytes);
  }

  #textLength(sizeBytes: number): void {
    if (sizeBytes < 32) this.u8(0xa0 | sizeBytes);
    else this.#unsigned(0xd9, sizeBytes);
  }

  /** Write a short text if it has only ASCII characters. Otherwise write nothing and return false. */
  #ascii(text: string): boolean {
    const before = this.next;
    this.#textLength(text.length);
    const start = this.advance(text.length);
    for (let i = 0; i < text.length; i++) {
      const unit = text.charCodeAt(i);
      if (unit >= 0x80) {
        this.next = before;
        return false;
      }
      this.target[start + i] = unit;
    }
    return true;
  }
}

const encoder = new Encoder(FIRST_BYTES);
