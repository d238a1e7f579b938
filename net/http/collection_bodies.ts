/**
 * Redis collections as the bodies of requests and answers.
 *
 * The readable form (`storage/collections/readable.ts`) has a content type of its own, such as
 * `application/vnd.denamo.hash+json`. With `application/json`, a client that reads a collection and writes it back
 * would turn it into a string.
 */

import {
  COLLECTION_CONTENT_TYPES,
  type CollectionType,
  redisTypeOf,
} from "../../storage/collections/key_value.ts";
import {
  COLLECTION_TYPES,
  collectionJson,
  InvalidCollection,
  readCollection,
} from "../../storage/collections/readable.ts";
import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { shownBytes } from "../../storage/util/shown_bytes.ts";
import type { Accept } from "./accept.ts";
import { mediaTypeOf, refusal } from "./http_message.ts";
import { parseJson } from "./parse_json.ts";
import { isLarge } from "../../actors/calls/large_calls.ts";
import { type ConvertingCall, scheduleConversion } from "./conversion.ts";

/**
 * The maximum number of commas and opening brackets in a JSON body, which bounds the size of the collection. A body
 * with more is refused, because sorting its members would block the node for longer than a Redis command is allowed to.
 */
export const MAX_PARTS = 50_000;

interface TypedBytes {
  readonly value: Uint8Array;
  readonly contentType?: string | undefined;
}

/** For each byte value, its length after escaping in a JSON string. */
const ESCAPED_BYTES = Uint8Array.from(
  { length: 256 },
  (_, byte) => JSON.stringify(String.fromCharCode(byte)).length - 2,
);

export function isCollection({ contentType }: TypedBytes): boolean {
  return contentType !== undefined && redisTypeOf({ contentType }) !== "string";
}

/** A collection is sent as JSON, unless the client prefers its stored bytes. */
export function wantsReadable(stored: TypedBytes, accept: Accept): boolean {
  if (!isCollection(stored)) return false;
  const contentType = stored.contentType!;
  const asStored = accept.named(contentType) ?? accept.weightOf("application/octet-stream") ?? 0;
  return (accept.weightOf(`${contentType}+json`) ?? 0) >= asStored;
}

/** Converts a stored value to a response body: a collection becomes JSON if `accept` allows it. */
export function toBody<T extends TypedBytes>(stored: T, accept: Accept): T {
  const { value, contentType } = stored;
  const readable = wantsReadable(stored, accept) ? collectionJson(value, contentType) : null;
  return readable === null ? stored : { ...stored, value: readable, contentType: `${contentType}+json` };
}

/**
 * Returns the JSON of a value and its attributes, in chunks. A collection is converted directly, without creating an
 * object for each member.
 */
export function valueJson({ value, ...more }: SiblingValue): readonly Uint8Array[] {
  const collection = collectionJson(value, more.contentType);
  if (collection !== null) {
    return [collection.subarray(0, -"}\n".length), encodeUtf8(`,${JSON.stringify(more).slice(1)}`)];
  }
  const isBloated = isLarge(value.length) && escapedBytes(value) > 2 * value.length;
  const shown = isBloated ? { value_base64: value.toBase64() } : shownBytes("value", value);
  return [encodeUtf8(JSON.stringify({ ...shown, ...more }))];
}

function escapedBytes(text: Uint8Array): number {
  let sizeBytes = 0;
  for (let at = 0; at < text.length; at++) sizeBytes += ESCAPED_BYTES[text[at]!]!;
  return sizeBytes;
}

/**
 * Converts a request body to its stored form.
 *
 * @throws {HttpError} if its content type declares a JSON collection, but the body is not a valid one
 */
export function fromBody(call: ConvertingCall, body: TypedBytes): TypedBytes | Promise<TypedBytes> {
  const mediaType = body.contentType && mediaTypeOf(body.contentType);
  const type = mediaType &&
    COLLECTION_TYPES.find((candidate) => `${COLLECTION_CONTENT_TYPES[candidate]}+json` === mediaType);
  return type ? scheduleConversion(call, body.value.length, () => parseCollection(type, body.value)) : body;
}

function parseCollection(type: CollectionType, json: Uint8Array): TypedBytes {
  const parsed = parseJson(json, MAX_PARTS);
  const fields = typeof parsed === "object" ? Object.entries(parsed ?? {}) : [];
  if (fields.length !== 1 || fields[0]![0] !== type) {
    throw refusal("bad-request", `expected a JSON object whose only field is "${type}"`);
  }
  try {
    return readCollection(type, fields[0]![1]);
  } catch (error) {
    throw error instanceof InvalidCollection ? refusal("bad-request", error.message) : error;
  }
}
