/**
 * How the keys and values of a Deno KV database are stored. `storage/FORMAT.md`, "Deno KV", has the layout.
 *
 * Deno encodes a key as a tuple whose bytes sort in the key's order. A stored key has braces around the first part, so
 * that it becomes the hash tag. The closing brace keeps the order: one encoded part begins with another only if it
 * continues with ff (an escaped zero), and ff sorts after the brace just as it sorts after the type of any next part.
 */

import { afterPrefix, concatBytes, encodeUtf8, equalBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";

/** A value as Deno has encoded it, with the versionstamp of the commit that wrote it. */
export interface StampedValue {
  readonly stamp: Uint8Array;
  readonly encoding: number;
  readonly data: Uint8Array;
}

/** The encodings of values, as KV Connect numbers them. */
export const ENCODING = { v8: 1, u64: 2, bytes: 3 } as const;
export const STAMP_BYTES = 10;

/** The first bytes of the tuple's parts. An integer's type is `zero` plus or minus its length, up to eight bytes. */
const TYPE = {
  bytes: 1,
  text: 2,
  longNegative: 11,
  zero: 20,
  longPositive: 29,
  number: 33,
  false: 38,
  true: 39,
};
const ESCAPE = 0xff;
const ESCAPE_BYTE = Uint8Array.of(ESCAPE);
const CLOSING_BRACE = encodeUtf8("}");

/** Converts between Deno's keys and the keys under which one database stores them. */
export class KeyLayout {
  /** The size of the largest key that the database can store, as Deno encodes it. */
  readonly maxKeyBytes: number;
  readonly #prefix: Uint8Array;

  constructor(database: string) {
    // A colon in a name would put one database below the prefix of another, and so within its users' permissions.
    if (typeof database !== "string" || !/^[\w.-]{1,64}$/.test(database)) {
      throw new TypeError("the name of a database has 1 to 64 letters, digits, dots, dashes or underscores");
    }
    this.#prefix = encodeUtf8(`kv:${database}:{`);
    this.maxKeyBytes = LIMITS.keyBytes - this.#prefix.length - CLOSING_BRACE.length;
  }

  fits(key: Uint8Array): boolean {
    return key.length <= this.maxKeyBytes;
  }

  /** Also converts the bound of a range, which need not be a tuple. An incomplete first part gets no closing brace. */
  toStored(key: Uint8Array): Uint8Array {
    const end = findEndOfFirstPart(key);
    if (end === null) return concatBytes(this.#prefix, key);
    return concatBytes(this.#prefix, key.subarray(0, end), CLOSING_BRACE, key.subarray(end));
  }

  fromStored(stored: Uint8Array): Uint8Array {
    const wrapped = stored.subarray(this.#prefix.length);
    const end = findEndOfFirstPart(wrapped);
    if (end === null || wrapped[end] !== CLOSING_BRACE[0]) {
      throw new Error("the database holds a key that Deno KV has not written");
    }
    return concatBytes(wrapped.subarray(0, end), wrapped.subarray(end + 1));
  }

  /** Returns the options of `list` for a range. Within one first part, the prefix includes the whole hash tag. */
  toRange(start: Uint8Array, end: Uint8Array): Record<"prefix" | "from" | "to", Uint8Array> {
    const part = start.subarray(0, findEndOfFirstPart(start) ?? 0);
    // Deno ends the range below a first part with ff, which after text looks like the escape of its final zero.
    const endsWithPart = part.length > 0 && equalBytes(end, concatBytes(part, ESCAPE_BYTE));
    const from = shorten(this.toStored(start));
    const to = shorten(endsWithPart ? concatBytes(this.toStored(part), ESCAPE_BYTE) : this.toStored(end));
    const shared = from.findIndex((byte, at) => byte !== to[at]);
    return { prefix: shared < 0 ? from : from.subarray(0, shared), from, to };
  }
}

/** Replaces a bound that is longer than any key by a shorter one that has the same keys on each side. */
function shorten(bound: Uint8Array): Uint8Array {
  return bound.length <= LIMITS.keyBytes ? bound : afterPrefix(bound.subarray(0, LIMITS.keyBytes))!;
}

/** Returns the length of a tuple's first part; null if the bytes do not begin with a complete part. */
function findEndOfFirstPart(tuple: Uint8Array): number | null {
  const [type = 0, size = 0] = tuple;
  let end = Infinity;
  if (type === TYPE.bytes || type === TYPE.text) {
    const last = tuple.findIndex((byte, at) => byte === 0 && tuple[at + 1] !== ESCAPE);
    if (last > 0) end = last + 1;
  } else if (type === TYPE.longNegative) end = 2 + (size ^ 0xff);
  else if (type === TYPE.longPositive) end = 2 + size;
  else if (type > TYPE.longNegative && type < TYPE.longPositive) end = 1 + Math.abs(type - TYPE.zero);
  else if (type === TYPE.number) end = 9;
  else if (type === TYPE.false || type === TYPE.true) end = 1;
  return end <= tuple.length ? end : null;
}

export function encodeStamped({ stamp, encoding, data }: StampedValue): Uint8Array {
  return concatBytes(stamp, Uint8Array.of(encoding), data);
}

/** @throws {Error} if something other than this module has written the value */
export function decodeStamped(bytes: Uint8Array): StampedValue {
  const encoding = bytes[STAMP_BYTES] ?? 0;
  const data = bytes.subarray(STAMP_BYTES + 1);
  const isU64 = encoding === ENCODING.u64 && data.length === 8;
  if (!isU64 && encoding !== ENCODING.v8 && encoding !== ENCODING.bytes) {
    throw new Error("the database holds a value that Deno KV has not written");
  }
  return { stamp: bytes.subarray(0, STAMP_BYTES), encoding, data };
}
