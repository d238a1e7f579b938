/** The Redis commands that treat a string as bits. Bit 0 is the highest bit of the first byte. */

import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { type Arguments, int64Argument, parseInteger, SYNTAX_ERROR, word } from "./arguments.ts";
import { type DataCommands, reads, writes } from "./command.ts";
import { parseInt64 } from "../../../storage/util/decimal.ts";
import type { KeySpace, KeyState } from "./key_space.ts";
import { type RedisReply, ReplyError } from "./reply.ts";
import { clampStringRange } from "./string_commands.ts";

const NO_BYTES = new Uint8Array(0);
/** Scanning this many bytes counts as one unit of work towards the limit of a step. */
const BYTES_PER_UNIT = 12;
const HASH_SIGN = 35;
/** A lookup table with the number of set bits in each byte value. */
const ONES = Uint8Array.from({ length: 256 }, (_, byte) => byte.toString(2).replaceAll("0", "").length);

/** Returns the bit at `offset`. Bits beyond the end of the string read as 0. */
const bitAt = (bytes: Uint8Array, offset: number) => (bytes[offset >>> 3] ?? 0) >> 7 - (offset & 7) & 1;

function putBit(bytes: Uint8Array, offset: number, bit: number): void {
  const mask = 128 >> (offset & 7);
  bytes[offset >>> 3] = bytes[offset >>> 3]! & ~mask | bit * mask;
}

/** Parses a bit offset. If `width` is given, the form `#N` means N times `width`, so `#2` is the third field. */
function parseOffset(given: Uint8Array, width?: number): number {
  const invalid = "ERR bit offset is not an integer or out of range";
  const offset = width !== undefined && given[0] === HASH_SIGN
    ? width * parseInteger(given.subarray(1), invalid)
    : parseInteger(given, invalid);
  if (offset < 0 || offset >= 2 ** 32) throw new ReplyError(invalid);
  return offset;
}

function setBit(key: KeyState, [at, given]: Arguments): RedisReply {
  const offset = parseOffset(at!);
  if (word(given) !== "0" && word(given) !== "1") {
    throw new ReplyError("ERR bit is not an integer or out of range");
  }
  const [old, bit] = [bitAt(key.string() ?? NO_BYTES, offset), Number(word(given))];
  const minBytes = (offset >>> 3) + 1;
  if (old !== bit || minBytes > (key.string()?.length ?? 0)) {
    putBit(key.mutableString(minBytes), offset, bit);
  }
  return old;
}

/** Parses the BYTE or BIT option. Returns the unit of the range's indexes, in bits. */
function parseUnit(given: Uint8Array | undefined): number {
  if (given !== undefined && word(given) !== "byte" && word(given) !== "bit") {
    throw new ReplyError(SYNTAX_ERROR);
  }
  return word(given) === "bit" ? 1 : 8;
}

/** Returns the offset of the first bit in a range, and the offset after its last bit. */
function bitRange(key: KeyState, first: number, last: number, unit: number): readonly [number, number] {
  const [from, to] = clampStringRange(first, last, 8 * key.string()!.length / unit);
  return [from * unit, to * unit];
}

function countBits(key: KeyState, words: Arguments): RedisReply {
  const bytes = key.string();
  if (bytes === null) return 0;
  if (words.length === 1 || words.length > 3) throw new ReplyError(SYNTAX_ERROR);
  const [first, last] = words.length === 0 ? [0, -1] : [parseInteger(words[0]), parseInteger(words[1])];
  if (first < 0 && first > last) return 0;
  let [from, to] = bitRange(key, first, last, parseUnit(words[2]));
  key.space.spend((to - from) / 8 / BYTES_PER_UNIT);
  let count = 0;
  while (from < to && from % 8 > 0) count += bitAt(bytes, from++);
  while (from < to && to % 8 > 0) count += bitAt(bytes, --to);
  for (let at = from >>> 3; at < to >>> 3; at++) count += ONES[bytes[at]!]!;
  return count;
}

function findBit(key: KeyState, [given, ...words]: Arguments): RedisReply {
  const bit = parseInteger(given);
  if (bit !== 0 && bit !== 1) throw new ReplyError("ERR The bit argument must be 1 or 0.");
  const bytes = key.string();
  if (bytes === null) return bit === 1 ? -1 : 0;
  if (words.length > 3) throw new ReplyError(SYNTAX_ERROR);
  const first = words.length > 0 ? parseInteger(words[0]) : 0;
  const unit = parseUnit(words[2]);
  const [from, to] = bitRange(key, first, words.length > 1 ? parseInteger(words[1]) : -1, unit);
  const skipped = bit === 1 ? 0 : 255;
  let offset = from;
  while (offset < to && bitAt(bytes, offset) !== bit) {
    let at = offset >>> 3;
    while (at < to >>> 3 && bytes[at] === skipped) at++;
    offset = Math.max(offset + 1, 8 * at);
  }
  key.space.spend((offset - from) / 8 / BYTES_PER_UNIT);
  if (offset < to) return offset;
  // If no end was given, the string counts as padded with zeros, so a search for 0 finds the first bit after it.
  const hasEnd = words.length >= 2;
  return bit === 0 && !hasEnd && from < to ? offset : -1;
}

function combine(space: KeySpace, [given, destination, ...names]: Arguments): RedisReply {
  const operation = ["and", "or", "xor", "not"].indexOf(word(given));
  const isNot = word(given) === "not";
  if (operation < 0) throw new ReplyError(SYNTAX_ERROR);
  if (isNot && names.length > 1) {
    throw new ReplyError("ERR BITOP NOT must be called with a single source key.");
  }
  const sources = names.map((name) => space.key(name).string() ?? NO_BYTES);
  const result = new Uint8Array(sources.reduce((max, { length }) => Math.max(max, length), 0));
  if (operation === 0 || isNot) result.fill(255);
  for (const source of sources) {
    space.spend(2 * result.length / BYTES_PER_UNIT);
    const { length } = source;
    if (operation === 0) result.fill(0, length);
    if (operation === 0) { for (let at = 0; at < length; at++) result[at]! &= source[at]!; }
    else if (operation === 1) { for (let at = 0; at < length; at++) result[at]! |= source[at]!; }
    else for (let at = 0; at < length; at++) result[at]! ^= source[at]!;
  }
  space.key(destination!).overwrite(result.length === 0 ? null : { value: result });
  return result.length;
}

/** One GET, SET or INCRBY of the command BITFIELD. */
interface FieldAccess {
  readonly verb: string;
  readonly isSigned: boolean;
  readonly width: number;
  readonly offset: number;
  readonly amount: bigint;
  readonly overflow: string;
}

function parseFieldType(given: Uint8Array): Pick<FieldAccess, "isSigned" | "width"> {
  const text = decodeLatin1(given.subarray(0, 32));
  const [isSigned, width] = [text[0] === "i", Number(parseInt64(text.slice(1)))];
  if ((isSigned || text[0] === "u") && width >= 1 && width <= (isSigned ? 64 : 63)) {
    return { isSigned, width };
  }
  throw new ReplyError(
    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
  );
}

/** The number of arguments of each subcommand of BITFIELD. */
const ARGUMENT_COUNTS = new Map([["overflow", 1], ["get", 2], ["set", 3], ["incrby", 3]]);

function parseAccesses(words: Arguments): FieldAccess[] {
  const accesses: FieldAccess[] = [];
  let overflow = "wrap";
  for (let at = 0; at < words.length;) {
    const verb = word(words[at++]);
    const count = ARGUMENT_COUNTS.get(verb);
    if (count === undefined || at + count > words.length) throw new ReplyError(SYNTAX_ERROR);
    const [first, place, given] = words.slice(at, at + count);
    at += count;
    if (verb === "overflow") {
      overflow = word(first);
      if (!["wrap", "sat", "fail"].includes(overflow)) {
        throw new ReplyError("ERR Invalid OVERFLOW type specified");
      }
      continue;
    }
    const { isSigned, width } = parseFieldType(first!);
    const offset = parseOffset(place!, width);
    accesses.push({ verb, isSigned, width, offset, overflow, amount: given ? int64Argument(given) : 0n });
  }
  return accesses;
}

function accessField(bytes: Uint8Array, access: FieldAccess): bigint | null {
  const { verb, isSigned, width, offset, amount, overflow } = access;
  const wrap = (number: bigint) => isSigned ? BigInt.asIntN(width, number) : BigInt.asUintN(width, number);
  let digits = "0b";
  for (let at = offset; at < offset + width; at++) digits += at < 8 * bytes.length ? bitAt(bytes, at) : 0;
  const old = wrap(BigInt(digits));
  if (verb === "get") return old;
  let wanted = amount;
  if (verb === "incrby") wanted += old;
  // As in Redis, setting an unsigned field to a negative number counts as overflow, not underflow.
  else if (!isSigned) wanted = BigInt.asUintN(64, amount);
  let next = wrap(wanted);
  if (next !== wanted && overflow === "fail") return null;
  if (next !== wanted && overflow === "sat") {
    const greatest = (1n << BigInt(width - Number(isSigned))) - 1n;
    const least = isSigned ? -greatest - 1n : 0n;
    next = wanted > greatest ? greatest : least;
  }
  digits = BigInt.asUintN(width, next).toString(2).padStart(width, "0");
  for (let at = 0; at < width; at++) putBit(bytes, offset + at, Number(digits[at] === "1"));
  return verb === "set" ? old : next;
}

function accessFields(key: KeyState, words: Arguments, isReadOnly: boolean): RedisReply {
  key.space.spend(36 * words.length);
  const accesses = parseAccesses(words);
  const end = accesses.reduce(
    (max, access) => access.verb === "get" ? max : Math.max(max, access.offset + access.width),
    0,
  );
  if (end > 0 && isReadOnly) throw new ReplyError("ERR BITFIELD_RO only supports the GET subcommand");
  const bytes = end > 0 ? key.mutableString(Math.ceil(end / 8)) : key.string() ?? NO_BYTES;
  return accesses.map((access) => accessField(bytes, access));
}

export const BIT_COMMANDS: DataCommands = {
  setbit: writes(4, "Sets or clears a bit. Returns its old value.", setBit),
  getbit: reads(3, "Returns a bit.", (key, [at]) => {
    const offset = parseOffset(at!);
    return bitAt(key.string() ?? NO_BYTES, offset);
  }),
  bitcount: reads(-2, "Counts the set bits. Options: a range, BYTE, BIT.", countBits),
  bitpos: reads(
    -3,
    "Returns the offset of the first set or clear bit. Options: a range, BYTE, BIT.",
    findBit,
  ),
  bitop: {
    arity: -4,
    keys: [2, -1, 1],
    isWrite: true,
    destination: 0,
    summary: "Combines strings with AND, OR, XOR or NOT, and writes the result to the first key.",
    run: combine,
  },
  bitfield: writes(
    -2,
    "Reads and changes integers within a string: GET, SET, INCRBY, OVERFLOW.",
    (key, words) => {
      return accessFields(key, words, false);
    },
  ),
  bitfield_ro: reads(-2, "Like BITFIELD, with GET only.", (key, words) => accessFields(key, words, true)),
};
