/**
 * Strict MessagePack for control messages and stored metadata. Client requests do not use it: they have the fixed
 * layouts of `net/PROTOCOL.md`. `@std/msgpack` encodes, after a check that the value can be decoded again.
 *
 * The decoder of `@std/msgpack` trusts its input. It may believe an array header that declares four billion elements,
 * recurse until the stack overflows, set `__proto__`, accept the same key twice, or return NaN or a bigint.
 * A few megabytes of input can make it allocate a gigabyte.
 *
 * The decoder in this file checks the bytes while it reads them. Every declared length must fit the remaining bytes.
 * Nesting and the number of values are limited. Only values that the encoder can write are accepted: plain objects,
 * arrays, strings, finite numbers, booleans, null, and `Uint8Array`s, which share the memory of the input. `schema.ts`
 * then checks the fields.
 */

import { encode } from "@std/msgpack/encode";
import { ByteReader, LayoutError } from "./byte_reader.ts";
import { LIMITS } from "./limits.ts";

/** The error for a value that cannot be encoded, and for bytes that cannot be decoded. */
export class MsgpackError extends LayoutError {
  override readonly name = "MsgpackError";
}

/**
 * Encode null, a boolean, a number, a text, a `Uint8Array`, an array or a plain object. Throws a {@link MsgpackError}
 * for values that {@link decodeMsgpack} would refuse, and for undefined and bigints. The exception is
 * `LIMITS.msgpackItems`, which only the decoder checks.
 */
export function encodeMsgpack(value: unknown): Uint8Array<ArrayBuffer> {
  checkValue(value, 0);
  return encode(value as never); // only the JSR version of the package exports a type for encodable values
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

/** Refuse a text that begins with a byte order mark, which a `TextDecoder` drops by default. */
function checkText(text: string): void {
  if (text.charCodeAt(0) === 0xfeff) refuse("a text that begins with U+FEFF");
}

function checkDepth(depth: number): void {
  if (depth >= LIMITS.msgpackDepth) refuse(`nested deeper than ${LIMITS.msgpackDepth}`);
}

function checkKey(key: string): void {
  if (key === "__proto__") refuse("the key __proto__");
}

/** Refuse a value that would not be decoded as it was. `depth` is the number of arrays and maps that contain it. */
function checkValue(value: unknown, depth: number): void {
  if (value === null || typeof value === "boolean" || value instanceof Uint8Array) return;
  if (typeof value === "number") {
    checkNumber(value);
    return;
  }
  if (typeof value === "string") {
    if (!value.isWellFormed()) refuse("text with a lone surrogate");
    return checkText(value);
  }
  if (typeof value !== "object") refuse(`a ${typeof value} cannot be encoded`);
  checkDepth(depth);
  if (Array.isArray(value)) {
    for (const inner of value) checkValue(inner, depth + 1);
    return;
  }
  const prototype = Object.getPrototypeOf(value);
  if (prototype !== null && prototype !== Object.prototype) refuse("an object that is not plain");
  for (const key of Object.keys(value)) {
    checkKey(key);
    checkValue(key, depth);
    checkValue((value as Record<string, unknown>)[key], depth + 1);
  }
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
    return this.fail("a map key that is not text");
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
