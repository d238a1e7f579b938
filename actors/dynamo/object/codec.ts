/**
 * Encodes objects as bytes. The disk, the wire and the hash tree use the same bytes. `storage/FORMAT.md`, "Object",
 * describes the layout.
 *
 * The encoding is canonical: two objects are equal exactly when their bytes are equal. So replicas can be compared
 * without decoding them. For this reason, and because the bytes may come from a damaged disk or a faulty peer,
 * {@link decodeObject} accepts only what {@link encodeObject} writes. It does not check the values themselves.
 * `verifyValues` does that, with the CRC-32C that is stored beside each value.
 *
 * Every request runs this code, so it avoids slow calls. The strings of recent ids are cached
 * (`storage/util/hex_cache.ts`), and small encodings share a buffer (`storage/util/slab.ts`).
 */

import { assert } from "../../../storage/util/assert.ts";
import {
  array,
  checked,
  encodeWhole,
  recurringHex,
  struct,
  text,
  u64,
  u8,
  word,
} from "../../../storage/util/binary.ts";
import { ByteReader, readWhole } from "../../../storage/util/byte_reader.ts";
import { ByteWriter } from "../../../storage/util/byte_writer.ts";
import { putBytes, putHex, putU16, putU32, putU64 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { Slab } from "../../../storage/util/slab.ts";
import {
  BALLOT,
  EXPIRES,
  ID_BYTES,
  INHERITS,
  INTENT_MARK,
  KEEPS_SIBLINGS,
  LATE_MARK,
  NEEDS_BALLOT,
  OVERWRITE,
  putId,
  RECENT_IDS,
  RECENT_TERMS,
  REWRITE,
  SIBLING_BYTES,
  TOMBSTONE,
  TYPED,
  VERSION,
} from "./layout.ts";
import { type Dot, isCounter, type VersionVector } from "./version_vector.ts";
import { isContentType, type NewSibling, type Sibling, sizeBytes, type StoredObject } from "./object.ts";
import type { EncodedObject, WriterId } from "./ids.ts";
import { type Intent, INTENT_EFFECTS, transactionAttempt } from "./intent.ts";
import type { Term } from "./winner.ts";

const NO_BYTES = new Uint8Array(0);
const slab = new Slab(64 * 1024, 4 * 1024);

const intentField = struct({
  attempt: transactionAttempt,
  effect: word(INTENT_EFFECTS),
  contentType: checked(
    text(u8),
    (type) => type === "" || isContentType(type),
    "a content type that is not valid",
  ),
  replaces: array(null, struct({ writerId: recurringHex(RECENT_IDS), counter: u64 })),
});
const intentWriter = new ByteWriter();

/** Thrown when bytes are not the encoding of an object. */
export class ObjectFormatError extends Error {
  override readonly name = "ObjectFormatError";
}

/** Encodes an object. Small encodings share a buffer, so copy the bytes if they are kept for a long time. */
export function encodeObject(object: StoredObject): EncodedObject {
  const { vector, siblings } = object;
  if (vector.length > 0xffff) {
    throw new RangeError(`cannot encode a version vector with ${vector.length} entries: the limit is 65535`);
  }
  const bytes = slab.take(sizeBytes(object));
  bytes[0] = VERSION;
  let at = putU16(bytes, 1, vector.length);
  for (const { writerId, counter } of vector) {
    at = putId(bytes, at, writerId);
    at = putU64(bytes, at, counter);
  }
  at = putU32(bytes, at, siblings.length);
  let writerIndex = 0;
  let lastCounter = 0;
  for (const sibling of siblings) {
    const { writerId, counter } = sibling.dot;
    for (; writerIndex < vector.length && vector[writerIndex]!.writerId !== writerId; writerIndex++) {
      lastCounter = 0;
    }
    // Check now: `decodeObject` rejects an object that breaks these rules, so the key would be unreadable on every
    // replica.
    assert(counter <= (vector[writerIndex]?.counter ?? 0), "the version vector does not cover a sibling");
    assert(counter > lastCounter, "the siblings are not sorted, or two have the same dot");
    lastCounter = counter;
    at = putSibling(bytes, at, sibling, writerIndex);
  }
  return bytes;
}

function putSibling(
  bytes: Uint8Array,
  start: number,
  sibling: Sibling,
  writerIndex: number,
): number {
  let at = putU64(bytes, putU16(bytes, start, writerIndex), sibling.dot.counter);
  const flags = flagsOf(sibling);
  bytes[at++] = flags;
  at = putU32(bytes, at, sibling.crc32c);
  at = putU64(bytes, at, sibling.wallMs);
  at = putU32(bytes, at, sibling.value.length);
  at = putId(bytes, at, sibling.requestId);
  if (flags >= EXPIRES) at = putOptions(bytes, at, sibling);
  bytes.set(sibling.value, at);
  return at + sibling.value.length;
}

function flagsOf(sibling: Sibling): number {
  const { tombstone, isOverwrite, expiresMs, contentType, inherited, ballot, rewriteOf } = sibling;
  return (tombstone ? TOMBSTONE : 0) | (isOverwrite ? OVERWRITE : 0) |
    (expiresMs === undefined ? 0 : EXPIRES) | (contentType === undefined && !sibling.intent ? 0 : TYPED) |
    (inherited ? INHERITS : 0) | (ballot ? BALLOT : 0) | (rewriteOf ? REWRITE : 0) |
    (sibling.keepsSiblings ? KEEPS_SIBLINGS : 0);
}

/** Writes the optional fields of a sibling. */
function putOptions(bytes: Uint8Array, start: number, sibling: Sibling): number {
  const { expiresMs, contentType, inherited, ballot, rewriteOf, intent } = sibling;
  let at = start;
  if (expiresMs !== undefined) at = putU64(bytes, at, expiresMs);
  if (intent !== undefined) at = putIntent(bytes, at, intent, contentType);
  else if (contentType !== undefined) {
    bytes[at++] = contentType.length;
    for (let i = 0; i < contentType.length; i++) bytes[at++] = contentType.charCodeAt(i);
  }
  if (inherited !== undefined) at = putDot(bytes, putU64(bytes, at, inherited.wallMs), inherited.dot);
  if (ballot !== undefined) at = putU64(bytes, putHex(bytes, at, ballot.term), ballot.serial);
  return rewriteOf === undefined ? at : putDot(bytes, at, rewriteOf);
}

function putIntent(bytes: Uint8Array, start: number, intent: Intent, contentType: string = ""): number {
  const { attempt, effect, replaces } = intent;
  intentWriter.clear();
  const field = encodeWhole(intentField, { attempt, effect, contentType, replaces }, intentWriter);
  bytes[start] = INTENT_MARK;
  return putBytes(bytes, putU32(bytes, start + 1, field.length), field);
}

function putDot(bytes: Uint8Array, at: number, { writerId, counter }: Dot): number {
  return putU64(bytes, putId(bytes, at, writerId), counter);
}

/**
 * Decodes an object. Its values are views of the bytes, not copies.
 *
 * @throws {ObjectFormatError} when the bytes are not a valid encoding of an object.
 */
export function decodeObject(bytes: EncodedObject): StoredObject {
  const reader = new ObjectReader(bytes);
  const version = reader.u8() & ~LATE_MARK;
  if (version !== VERSION) {
    throw new ObjectFormatError(`the object has format ${version}, and this release reads format ${VERSION}`);
  }
  const vector = readVector(reader);
  const count = reader.u32();
  if (count * SIBLING_BYTES > reader.left) {
    throw new ObjectFormatError("the object is too short for its number of siblings");
  }
  const siblings = new Array<Sibling>(count);
  let previous: Dot | null = null;
  let lastIndex = 0;
  for (let i = 0; i < count; i++) {
    const writerIndex = reader.u16();
    const sibling = readSibling(reader, vector, writerIndex);
    const { counter } = sibling.dot;
    if (
      previous !== null &&
      (writerIndex < lastIndex || (writerIndex === lastIndex && counter <= previous.counter))
    ) {
      throw new ObjectFormatError("the object has siblings out of order");
    }
    siblings[i] = sibling;
    previous = sibling.dot;
    lastIndex = writerIndex;
  }
  reader.done();
  return { vector, siblings };
}

function readVector(reader: ObjectReader): VersionVector {
  const count = reader.u16();
  if (count > LIMITS.vectorEntries) {
    throw new ObjectFormatError(
      `the version vector has ${count} entries, but the limit is ${LIMITS.vectorEntries}`,
    );
  }
  const vector = new Array<Dot>(count);
  for (let i = 0; i < count; i++) {
    const writerId = reader.writerId();
    const counter = reader.counter();
    if (i > 0 && writerId <= vector[i - 1]!.writerId) {
      throw new ObjectFormatError("the entries of the version vector are not sorted");
    }
    vector[i] = { writerId, counter };
  }
  return vector;
}

function readSibling(reader: ObjectReader, vector: VersionVector, writerIndex: number): Sibling {
  const dot = readDot(reader, vector, writerIndex);
  const flags = reader.u8();
  const tombstone = (flags & TOMBSTONE) !== 0;
  const crc32c = reader.u32();
  const wallMs = reader.u64();
  const valueBytes = reader.u32();
  if (tombstone && (valueBytes > 0 || crc32c > 0)) {
    throw new ObjectFormatError("the object has a tombstone that contains a value");
  }
  // An atomic change uses its writer id as its request id, so the id can be read through the writer id cache.
  const requestId = flags & BALLOT ? reader.writerId() : reader.hex(ID_BYTES);
  const sibling: NewSibling = { dot, requestId, tombstone, value: NO_BYTES, crc32c, wallMs };
  if (flags & EXPIRES) sibling.expiresMs = reader.u64();
  if (flags & TYPED) readTypeOrIntent(reader, sibling);
  if (flags & OVERWRITE) sibling.isOverwrite = true;
  if (flags & INHERITS) sibling.inherited = { wallMs: reader.u64(), dot: reader.dot() };
  if (flags & BALLOT) sibling.ballot = { term: reader.term(), serial: reader.u64() };
  if (flags & KEEPS_SIBLINGS) sibling.keepsSiblings = true;
  if (flags & REWRITE) sibling.rewriteOf = reader.dot();
  const needsBallot = (flags & NEEDS_BALLOT) !== 0 || sibling.intent !== undefined;
  if (needsBallot && !(flags & BALLOT)) {
    throw new ObjectFormatError(
      "a stored value has flags that only an atomic change can set, but no ballot",
    );
  }
  sibling.value = reader.view(valueBytes);
  return sibling;
}

function readTypeOrIntent(reader: ObjectReader, sibling: NewSibling): void {
  const length = reader.u8();
  if (length !== INTENT_MARK) {
    sibling.contentType = reader.contentType(length);
    return;
  }
  const field = readWhole(reader.view(reader.u32()), intentField.read);
  if (field === null) throw new ObjectFormatError("the object has an intent that is not valid");
  const { attempt, effect, contentType, replaces } = field;
  sibling.intent = { attempt, effect, replaces };
  if (contentType !== "") sibling.contentType = contentType;
}

function readDot(reader: ObjectReader, vector: VersionVector, writerIndex: number): Dot {
  const entry = vector[writerIndex];
  const counter = reader.counter();
  if (entry === undefined || counter > entry.counter) {
    throw new ObjectFormatError("the object has a sibling whose version is missing in the version vector");
  }
  // If the version's id equals its writer's entry in the version vector, reuse that entry object to save memory.
  return counter === entry.counter ? entry : { writerId: entry.writerId, counter };
}

/** Reads the fields of an encoded object. Throws an {@link ObjectFormatError} if a field is not valid. */
class ObjectReader extends ByteReader {
  counter(): number {
    const counter = this.u64();
    return isCounter(counter) ? counter : this.fail("a counter of 0");
  }

  writerId(): WriterId {
    return this.recurringHex(RECENT_IDS);
  }

  term(): Term {
    return this.recurringHex(RECENT_TERMS);
  }

  dot(): Dot {
    return { writerId: this.writerId(), counter: this.counter() };
  }

  contentType(length: number): string {
    const text = this.text(length);
    return isContentType(text) ? text : this.fail("a content type that is not valid");
  }

  override fail(problem: string): never {
    throw new ObjectFormatError(problem);
  }
}
