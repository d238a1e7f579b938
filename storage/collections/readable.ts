/**
 * Converts Redis collections to and from the human-readable form that the HTTP port, the client and the command line
 * use, and validates the collections that arrive through interfaces other than the Redis port.
 *
 * The form is JSON with one field, which is named after the type:
 *
 *     {"hash":[["name","ann"],["photo",{"base64":"/9j/"}]]}
 *     {"set":["a","b"]}
 *     {"zset":[["ann",1.5],["bob","inf"]]}
 *     {"list":["b","a","b"]}
 *
 * A hash is a list of pairs and not an object, because a field may have any bytes, or the name `__proto__`.
 *
 * The client imports this module, so it must not import the commands.
 */

import { Buffer } from "node:buffer";
import { compareBytes, decodeLatin1, decodeUtf8 } from "../util/bytes.ts";
import { readShownBytes, shownBytes } from "../util/shown_bytes.ts";
import {
  COLLECTIONS,
  compareScored,
  encodeField,
  encodeScored,
  fieldAt,
  hashOf,
  SCORE_BYTES,
  type ScoredMember,
  scoreIn,
  valueAt,
} from "./collections.ts";
import { encodeEntries, Entries, type EntryReader } from "./entries.ts";
import { JsonWriter } from "./json_writer.ts";
import { COLLECTION_CONTENT_TYPES, type CollectionType, redisTypeOf } from "./key_value.ts";

/** Bytes in JSON form: a string if they are valid UTF-8, and base64 otherwise. */
type ReadableBytes = string | { readonly base64: string };
/** A score in JSON form. Values that JSON cannot represent as numbers are written as strings. */
type ReadableScore = number | "inf" | "-inf" | "-0";

export type ReadableCollection =
  | { readonly hash: readonly (readonly [field: ReadableBytes, value: ReadableBytes])[] }
  | { readonly set: readonly ReadableBytes[] }
  | { readonly zset: readonly (readonly [member: ReadableBytes, score: ReadableScore])[] }
  | { readonly list: readonly ReadableBytes[] };

/** The members of a collection. Their order matters only for a list. */
export type CollectionContent =
  | { readonly type: "hash"; readonly members: readonly (readonly [field: Uint8Array, value: Uint8Array])[] }
  | { readonly type: "zset"; readonly members: readonly ScoredMember[] }
  | { readonly type: "set" | "list"; readonly members: readonly Uint8Array[] };

/** The collection types, which are also the possible field names in a collection's JSON form. */
export const COLLECTION_TYPES = Object.keys(COLLECTION_CONTENT_TYPES) as readonly CollectionType[];

/** Thrown if the given members or JSON do not form a valid collection. The message says why. */
export class InvalidCollection extends Error {
  override readonly name = "InvalidCollection";
}

const SPECIAL_SCORES = new Map<unknown, number>([["inf", Infinity], ["-inf", -Infinity], ["-0", -0]]);

/** Returns the readable form of a collection; null for every other value, and for a damaged collection. */
export function showCollection(value: Uint8Array, contentType?: string | null): ReadableCollection | null {
  const json = collectionJson(value, contentType);
  return json && JSON.parse(decodeUtf8(json));
}

/** Like {@link showCollection}, but returns one encoded line of JSON, including the trailing newline. */
export function collectionJson(value: Uint8Array, contentType?: string | null): Uint8Array | null {
  const type = contentType ? redisTypeOf({ contentType }) : "string";
  if (type === "string" || findFormatError(type, value) !== null) return null;
  const entries = Entries.decode(value)!;
  const writer = new JsonWriter(2 * value.length);
  const write: EntryReader<void> = (bytes, from, to) => {
    if (type === "set" || type === "list") return writer.member(bytes, from, to);
    writer.ascii("[");
    if (type === "hash") writer.member(bytes, fieldAt(bytes, from), valueAt(bytes, from));
    else writer.member(bytes, from + SCORE_BYTES, to);
    writer.ascii(",");
    if (type === "hash") writer.member(bytes, valueAt(bytes, from), to);
    else writer.ascii(JSON.stringify(showScore(scoreIn(bytes, from))));
    writer.ascii("]");
  };
  for (let index = 0; index < entries.length; index++) {
    writer.ascii(index === 0 ? `{"${type}":[` : ",");
    entries.read(index, write);
  }
  writer.ascii("]}\n");
  return writer.result;
}

/**
 * Returns any value as a JSON object with one field: the readable form for a collection, and otherwise `value` or
 * `value_base64`.
 */
export function showValue(
  value: Uint8Array,
  contentType?: string | null,
): ReadableCollection | Record<string, string> {
  return showCollection(value, contentType) ?? shownBytes("value", value);
}

function showScore(score: number): ReadableScore {
  if (score === Infinity) return "inf";
  if (score === -Infinity) return "-inf";
  return Object.is(score, -0) ? "-0" : score;
}

/**
 * Encodes a collection from the members in its readable JSON form, as `JSON.parse` returns them.
 *
 * @throws {InvalidCollection}
 *
 * @example
 * ```ts
 * import { readCollection, showCollection } from "./readable.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const { value, contentType } = readCollection("zset", [["bob", "inf"], ["ann", 1.5]]);
 * assertEquals(showCollection(value, contentType), { zset: [["ann", 1.5], ["bob", "inf"]] });
 * ```
 */
export function readCollection(
  type: CollectionType,
  members: unknown,
): { readonly value: Uint8Array; readonly contentType: string } {
  if (!Array.isArray(members)) throw new InvalidCollection(`${type}: expected a list`);
  if (type === "set" || type === "list") return encodeCollection({ type, members: members.map(readBytes) });
  if (!members.every((pair) => Array.isArray(pair) && pair.length === 2)) {
    throw new InvalidCollection(`${type}: expected a list of pairs`);
  }
  return encodeCollection(
    type === "hash"
      ? { type, members: members.map(([field, value]) => [readBytes(field), readBytes(value)]) }
      : { type, members: members.map((pair) => ({ member: readBytes(pair[0]), score: readScore(pair[1]) })) },
  );
}

function readBytes(shown: unknown): Uint8Array {
  // `Buffer.from` allocates short strings from a shared pool, which avoids a separate buffer for each member.
  if (typeof shown === "string" && shown.isWellFormed()) return Buffer.from(shown);
  const isEncoded = typeof shown === "object" && shown !== null && "base64" in shown &&
    Object.keys(shown).length === 1;
  const bytes = isEncoded ? readShownBytes("member", { member_base64: shown.base64 }) : null;
  if (bytes !== null) return bytes;
  throw new InvalidCollection('expected each member as text, or as {"base64":"…"}');
}

function readScore(shown: unknown): number {
  const score = Number.isFinite(shown) ? shown as number : SPECIAL_SCORES.get(shown);
  if (score !== undefined) return score;
  throw new InvalidCollection('expected each score as a finite number, "inf", "-inf" or "-0"');
}

/**
 * Encodes members as a collection value. The result may exceed the size limit for values.
 *
 * @throws {InvalidCollection}
 */
export function encodeCollection(
  content: CollectionContent,
): { readonly value: Uint8Array; readonly contentType: string } {
  const value = encodeEntries(sortedEntries(content));
  const formatError = findFormatError(content.type, value);
  if (formatError !== null) throw new InvalidCollection(`the ${content.type} is not valid: ${formatError}`);
  return { value, contentType: COLLECTION_CONTENT_TYPES[content.type] };
}

function sortedEntries({ type, members }: CollectionContent): readonly Uint8Array[] {
  switch (type) {
    case "hash":
      return members.toSorted(([a], [b]) => compareBytes(a, b)).map((pair) => encodeField(...pair));
    case "zset":
      return members.toSorted(compareScored).map(encodeScored);
    case "set":
      return members.toSorted(compareBytes);
    case "list":
      return members;
  }
}

/**
 * Returns why `value` is not a valid collection of this type, or null if it is valid. Commands rely on a collection
 * being sorted without checking it, so they would give wrong answers if an invalid collection were ever stored.
 */
export function findFormatError(type: CollectionType, value: Uint8Array): string | null {
  const entries = Entries.decode(value, undefined, COLLECTIONS[type].minBytes);
  if (entries === null) return "its bytes do not have the layout of a collection";
  if (entries.length === 0) return "it is empty";
  if (type === "list") return null;
  if (type === "zset" && hasRepeatedMember(entries)) return REPEATED;
  // The score of the previous entry, and the byte range of its name. The score is 0 except in a sorted set.
  let [lastScore, lastFrom, lastTo] = [0, 0, 0];
  const check: EntryReader<string | null> = (_, start, end) => {
    const from = type === "hash" ? fieldAt(value, start) : type === "zset" ? start + SCORE_BYTES : start;
    const to = type === "hash" ? valueAt(value, start) : end;
    // The field must fit into the entry, and its length must use the shortest varint encoding.
    if (type === "hash" && (to > end || value[from - 1]! >= 128)) return "the size of a field is wrong";
    const score = type === "zset" ? scoreIn(value, start) : 0;
    if (Number.isNaN(score)) return "a score is not a number";
    let order = lastTo === 0 || lastScore < score ? -1 : Number(lastScore > score);
    for (let at = 0; order === 0 && from + at < to && lastFrom + at < lastTo; at++) {
      order = value[lastFrom + at]! - value[from + at]!;
    }
    order ||= lastTo - lastFrom - (to - from);
    [lastScore, lastFrom, lastTo] = [score, from, to];
    if (order < 0) return null;
    return order === 0 ? REPEATED : "its members are not sorted";
  };
  let formatError: string | null = null;
  for (let index = 0; formatError === null && index < entries.length; index++) {
    formatError = entries.read(index, check);
  }
  return formatError;
}

const REPEATED = "a member occurs twice";

/** Whether a sorted set contains a member twice. Only the few members whose hash buckets collide are compared. */
function hasRepeatedMember(entries: Entries): boolean {
  const counts = new Uint8ClampedArray(16 * entries.length + 1);
  const bucketOf: EntryReader<number> = (bytes, from, to) =>
    hashOf(bytes, from + SCORE_BYTES, to) % counts.length;
  const buckets = new Int32Array(entries.length).map((_, rank) => entries.read(rank, bucketOf));
  for (const bucket of buckets) counts[bucket]!++;
  const seen = new Set<string>();
  return buckets.some((bucket, rank) =>
    counts[bucket]! > 1 && seen.size === seen.add(decodeLatin1(entries.at(rank).subarray(SCORE_BYTES))).size
  );
}
