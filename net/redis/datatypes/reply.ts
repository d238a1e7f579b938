/**
 * Replies to Redis clients, and how they are written in the versions 2 and 3 of the Redis protocol (RESP).
 *
 * Version 3 has more types: maps, sets, doubles and one null. In version 2, a map is an array of keys and values in
 * turn, and a set is an array (https://redis.io/docs/latest/develop/reference/protocol-spec/).
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { ByteWriter } from "../../../storage/util/byte_writer.ts";
import { putPart } from "../../../storage/collections/entries.ts";

/** A reply to a Redis client. Its JavaScript type decides its RESP type: for example, bytes become a bulk string. */
export type RedisReply =
  | string
  | number
  | bigint
  | Uint8Array
  | null
  | ReplyError
  | Push
  | Double
  | Pairs
  | Streamed
  | EncodedReply
  | ByProtocol
  | typeof NULL_ARRAY
  | readonly RedisReply[]
  | ReadonlyMap<RedisReply, RedisReply>
  | ReadonlySet<RedisReply>;

/** An error reply. A command throws it or returns it. The message begins with a code in capitals, such as `ERR`. */
export class ReplyError extends Error {
  override readonly name = "ReplyError";
}

/** The error of a command that would succeed in Redis. A script does not expect it, and is therefore aborted. */
export class Unsupported extends ReplyError {}

// The error text matches Redis exactly, because clients compare it.
export const WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value";

/** A null array reply. RESP2 encodes it differently from a null string. */
export const NULL_ARRAY: unique symbol = Symbol("null array");

/** A list of pairs, such as members with their scores. RESP3 nests an array per pair; RESP2 uses one flat array. */
export class Pairs {
  constructor(readonly pairs: readonly (readonly [RedisReply, RedisReply])[]) {}
}

/** A reply that writes itself, so that its elements take no memory. It is valid only until the next command. */
export class Streamed {
  constructor(readonly writeTo: (writer: ReplyWriter) => void) {}
}

/** A reply that is already encoded in the client's protocol version. */
export class EncodedReply {
  constructor(readonly bytes: Uint8Array) {}
}

/** A script's reply whose form depends on the protocol version: `inResp2` in RESP2, or `head` then `rest` in RESP3. */
export class ByProtocol {
  constructor(
    readonly inResp2: RedisReply,
    readonly head: EncodedReply,
    readonly rest: readonly RedisReply[] = [],
  ) {}
}

/** A message that does not answer a command, such as a confirmation of SUBSCRIBE. RESP2 encodes it as an array. */
export class Push {
  constructor(readonly items: readonly RedisReply[]) {}
}

/** A floating-point reply. RESP2 has no such type, and encodes it as a bulk string. */
export class Double {
  constructor(readonly value: number) {}

  /** Formats the number as Redis 7.2 does: with the fewest digits that round-trip, and `inf` for infinity. */
  toString(): string {
    const { value } = this;
    if (Object.is(value, -0)) return "-0";
    if (Number.isSafeInteger(value) || !Number.isFinite(value)) {
      return String(value).replace("Infinity", "inf");
    }
    if (Number.isInteger(value) && Math.abs(value) <= 2 ** 62) return String(BigInt(value));
    if (Math.abs(value) >= 1e-3 && Math.abs(value) < 1e4) return String(value);
    const scientific = value.toExponential();
    const end = scientific.lastIndexOf("e");
    const exponent = Number(scientific.slice(end + 1));
    // The number of zeros after the significant digits. If negative, it counts the digits after the decimal point.
    const zeros = exponent + 1 - Math.max(1, end - 1 - Number(value < 0));
    if (zeros < 0) return zeros > -7 ? String(value) : scientific;
    return zeros < 8 ? scientific.slice(0, end).replace(".", "") + "0".repeat(zeros) : scientific;
  }
}

/** Returns a text as a bulk string. Replies that clients use as data are bulk strings, not simple strings. */
export const bulk: (text: string) => Uint8Array = encodeUtf8;

/** Returns a map whose keys are bulk strings. */
export function fields(entries: Readonly<Record<string, RedisReply>>): ReadonlyMap<RedisReply, RedisReply> {
  return new Map(Object.entries(entries).map(([name, value]) => [bulk(name), value]));
}

const CR = 13, LF = 10, COMMA = 44, ZERO = 48;
/** If the buffer has grown larger than this, {@link ReplyWriter.clear} replaces it by a smaller one. */
const LARGEST_KEPT_BYTES = 256 * 1024;

export class ReplyWriter extends ByteWriter {
  /** The version of the protocol: 2, or 3 after the command `HELLO 3`. */
  protocol: 2 | 3 = 2;

  override clear(): void {
    super.clear();
    if (this.target.length > LARGEST_KEPT_BYTES) this.target = new Uint8Array(LARGEST_KEPT_BYTES);
  }

  write(reply: RedisReply): void {
    if (reply instanceof Uint8Array) {
      this.#count("$", reply.length);
      this.bytes(reply);
      this.#end();
    } else if (typeof reply === "string") this.#line("+", reply);
    else if (typeof reply === "number" || typeof reply === "bigint") this.#line(":", reply);
    else if (reply === null) this.#line(this.protocol === 2 ? "$" : "_", this.protocol === 2 ? -1 : "");
    // A line end within the message would end the reply too early.
    else if (reply instanceof ReplyError) this.#line("-", reply.message.replaceAll(/[\r\n]+/g, " "));
    else if (reply instanceof Double) this.double(reply);
    else if (reply instanceof Streamed) reply.writeTo(this);
    else if (reply instanceof EncodedReply) this.bytes(reply.bytes);
    else if (reply instanceof ByProtocol) {
      if (this.protocol === 2) return this.write(reply.inResp2);
      this.write(reply.head);
      for (const item of reply.rest) this.write(item);
    } else if (reply === NULL_ARRAY) {
      this.#line(this.protocol === 2 ? "*" : "_", this.protocol === 2 ? -1 : "");
    } else if (reply instanceof Pairs) {
      this.#many("*", this.protocol === 2 ? reply.pairs.flat() : reply.pairs);
    } else if (reply instanceof Push) this.#many(">", reply.items);
    else if (reply instanceof Map) this.#many("%", [...reply].flat());
    else if (reply instanceof Set) this.#many("~", [...reply]);
    else this.#many("*", reply as readonly RedisReply[]);
  }

  /** Writes a part of `bytes` as a bulk string. */
  part(bytes: Uint8Array, from: number, to: number): void {
    this.#count("$", to - from);
    const at = this.advance(to - from);
    putPart(this.target, at, bytes, from, to);
    this.#end();
  }

  double(reply: Double, isBulk: boolean = this.protocol === 2): void {
    const text = reply.toString();
    if (isBulk) this.#count("$", text.length);
    else this.u8(COMMA);
    this.#line("", text);
  }

  /**
   * Writes the header of an aggregate: of RESP3 type `type`, or an array in RESP2. For a map, `count` includes both
   * keys and values.
   */
  begin(type: string, count: number): void {
    if (this.protocol === 2) this.#count("*", count);
    else this.#count(type, type === "%" ? count / 2 : count);
  }

  #many(type: string, items: readonly RedisReply[]): void {
    this.begin(type, items.length);
    for (const item of items) this.write(item);
  }

  /** Like `#line`, but writes small counts without creating a string, because a reply may contain millions of them. */
  #count(type: string, count: number): void {
    if (count > 99) return this.#line(type, count);
    let at = this.advance(count > 9 ? 5 : 4);
    const { target } = this;
    target[at++] = type.charCodeAt(0);
    if (count > 9) target[at++] = ZERO + Math.floor(count / 10);
    target[at++] = ZERO + count % 10;
    target[at++] = CR;
    target[at] = LF;
  }

  #line(type: string, content: string | number | bigint): void {
    const text = `${type}${content}`;
    const at = this.advance(text.length);
    for (let i = 0; i < text.length; i++) {
      const code = text.charCodeAt(i); // an error may quote a client's text, which need not be ASCII
      this.target[at + i] = code < 128 ? code : 63;
    }
    this.#end();
  }

  #end(): void {
    const at = this.advance(2);
    this.target[at] = CR;
    this.target[at + 1] = LF;
  }
}
