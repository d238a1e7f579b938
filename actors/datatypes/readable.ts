/**
 * Collections outside the Redis port: their one readable form, and the check of collections that come from outside.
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

import { Buffer, isUtf8 } from "node:buffer";
import {
  compareBytes,
  decodeLatin1,
  decodeUtf8,
  encodeUtf8,
  varintAt,
  varintBytes,
} from "../../storage/util/bytes.ts";
import { readShownBytes, shownBytes } from "../../storage/util/shown_bytes.ts";
import {
  COLLECTIONS,
  compareScored,
  encodeField,
  encodeScored,
  RedisHash,
  RedisSortedSet,
  type ScoredMember,
} from "./collections.ts";
import { encodeEntries, Entries } from "./entries.ts";
import { COLLECTION_CONTENT_TYPES, type CollectionType, redisTypeOf } from "./key_value.ts";
import type { KeyValue } from "../dynamo/object/key_value.ts";

/** Text if the bytes are valid UTF-8. */
type ReadableBytes = string | { readonly base64: string };
/** A score is text if JSON has no such number. */
type ReadableScore = number | "inf" | "-inf" | "-0";

export type ReadableCollection =
  | { readonly hash: readonly (readonly [field: ReadableBytes, value: ReadableBytes])[] }
  | { readonly set: readonly ReadableBytes[] }
  | { readonly zset: readonly (readonly [member: ReadableBytes, score: ReadableScore])[] }
  | { readonly list: readonly ReadableBytes[] };

/** The members of a collection. Only the order of a list matters. */
export type CollectionContent =
  | { readonly type: "hash"; readonly members: readonly (readonly [field: Uint8Array, value: Uint8Array])[] }
  | { readonly type: "zset"; readonly members: readonly ScoredMember[] }
  | { readonly type: "set" | "list"; readonly members: readonly Uint8Array[] };

/** The names of the fields that the readable form can have. */
export const COLLECTION_TYPES = Object.keys(COLLECTION_CONTENT_TYPES) as readonly CollectionType[];

/** Thrown if members or JSON make no collection. The message says why. */
export class InvalidCollection extends Error {
  override readonly name = "InvalidCollection";
}

const SPECIAL_SCORES = new Map<unknown, number>([["inf", Infinity], ["-inf", -Infinity], ["-0", -0]]);

/** Returns the readable form of a collection; null for every other value, and for a damaged collection. */
export function showCollection(value: Uint8Array, contentType?: string | null): ReadableCollection | null {
  const type = contentType ? redisTypeOf({ contentType }) : "string";
  if (type === "string" || findFlaw(type, value) !== null) return null;
  const entries = Entries.decode(value)!;
  switch (type) {
    case "hash":
      return { hash: new RedisHash(entries).all().map(([field, value]) => [show(field), show(value)]) };
    case "zset":
      return {
        zset: new RedisSortedSet(entries).slice().map((one) => [show(one.member), showScore(one.score)]),
      };
    case "set":
      return { set: entries.slice().map(show) };
    case "list":
      return { list: entries.slice().map(show) };
  }
}

/** Returns any value as one field of JSON: a collection in its readable form, and else `value` or `value_base64`. */
export function showValue(
  value: Uint8Array,
  contentType?: string | null,
): ReadableCollection | Record<string, string> {
  return showCollection(value, contentType) ?? shownBytes("value", value);
}

function show(bytes: Uint8Array): ReadableBytes {
  // `decodeUtf8Strict` would throw an error inside for each binary member, which takes seconds for a large collection.
  return isUtf8(bytes) ? decodeUtf8(bytes) : { base64: Buffer.from(bytes).toString("base64") };
}

function showScore(score: number): ReadableScore {
  return score === Infinity ? "inf" : score === -Infinity ? "-inf" : Object.is(score, -0) ? "-0" : score;
}

/**
 * Reads the members of the readable form, as `JSON.parse` returns them.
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
): Required<Omit<KeyValue, "expiresMs">> {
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
  if (typeof shown === "string" && shown.isWellFormed()) return encodeUtf8(shown);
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

/** Returns the value that holds these members. It may exceed the limit of values. @throws {InvalidCollection} */
export function encodeCollection(content: CollectionContent): Required<Omit<KeyValue, "expiresMs">> {
  const value = encodeEntries(sortedEntries(content));
  const flaw = findFlaw(content.type, value);
  if (flaw !== null) throw new InvalidCollection(`the ${content.type} is not valid: ${flaw}`);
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
 * Returns why bytes are no collection of this type; null if they are one. The commands search a collection by its
 * order, and do not check it. So they would give wrong answers if a flawed collection were ever stored.
 */
export function findFlaw(type: CollectionType, value: Uint8Array): string | null {
  const entries = Entries.decode(value, undefined, COLLECTIONS[type].minBytes);
  if (entries === null) return "its bytes do not have the layout of a collection";
  if (entries.length === 0) return "it is empty";
  if (type === "list") return null;
  if (type === "set") return findDisorder(entries.length, (index) => entries.at(index), compareBytes);
  if (type === "hash") {
    for (let index = 0; index < entries.length; index++) {
      if (!hasField(entries.at(index))) return "the size of a field is wrong";
    }
    const hash = new RedisHash(entries);
    return findDisorder(entries.length, (index) => hash.at(index)[0], compareBytes);
  }
  const sorted = new RedisSortedSet(entries);
  const seen = new Set<string>();
  for (let rank = 0; rank < entries.length; rank++) {
    const { member, score } = sorted.at(rank);
    if (Number.isNaN(score)) return "a score is not a number";
    if (seen.add(decodeLatin1(member)).size <= rank) return REPEATED;
  }
  return findDisorder(entries.length, (rank) => sorted.at(rank), compareScored);
}

const REPEATED = "a member occurs twice";

function findDisorder<T>(length: number, at: (index: number) => T, compare: (a: T, b: T) => number) {
  for (let index = 1, last = at(0); index < length; index++) {
    const order = compare(last, last = at(index));
    if (order >= 0) return order === 0 ? REPEATED : "its members are not sorted";
  }
  return null;
}

/** Whether an entry of a hash begins with the shortest encoding of a size, and has a field of this size. */
function hasField(entry: Uint8Array): boolean {
  const sizeBytes = varintAt(entry, 0);
  const fieldAt = varintBytes(sizeBytes);
  return fieldAt + sizeBytes <= entry.length && entry[fieldAt - 1]! < 128;
}
