/**
 * Redis collections as the bodies of requests and answers.
 *
 * The readable form (`actors/datatypes/readable.ts`) has a content type of its own, such as
 * `application/vnd.denamo.hash+json`. With `application/json`, a client that reads a collection and writes it back
 * would turn it into a string.
 */

import { COLLECTION_CONTENT_TYPES } from "../../actors/datatypes/key_value.ts";
import {
  COLLECTION_TYPES,
  collectionJson,
  InvalidCollection,
  readCollection,
} from "../../actors/datatypes/readable.ts";
import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import { decodeUtf8 } from "../../storage/util/bytes.ts";
import { shownBytes } from "../../storage/util/shown_bytes.ts";
import { accepts, refusal } from "./http_message.ts";
import { parseJson } from "./node_routes.ts";

/** The most commas and opening brackets in a body. Sorting more members would take longer than a step. */
export const MAX_PARTS = 100_000;

interface TypedBytes {
  readonly value: Uint8Array;
  readonly contentType?: string | undefined;
}

/** Returns a value as it is sent. A collection is sent as JSON, unless the client accepts only its stored bytes. */
export function toBody<T extends TypedBytes>(stored: T, accept: string | undefined): T {
  const { value, contentType } = stored;
  if (contentType === undefined) return stored;
  const readableType = `${contentType}+json`;
  const wantsBytes = !accepts(accept, readableType) &&
    (accepts(accept, contentType) || accepts(accept, "application/octet-stream"));
  const readable = wantsBytes ? null : collectionJson(value, contentType);
  if (readable === null) return stored;
  return { ...stored, value: readable, contentType: readableType };
}

/** Returns a value with its attributes as JSON. The members of a collection never become objects. */
export function valueJson({ value, ...more }: SiblingValue): string {
  const collection = collectionJson(value, more.contentType);
  if (collection === null) return JSON.stringify({ ...shownBytes("value", value), ...more });
  return `${decodeUtf8(collection.subarray(0, -"}\n".length))},${JSON.stringify(more).slice(1)}`;
}

/** Returns a body as it is stored. @throws {HttpError} if it claims to be a collection in JSON, and is none */
export function fromBody(body: TypedBytes): TypedBytes {
  const mediaType = body.contentType?.split(";")[0]?.trim().toLowerCase();
  const type = mediaType &&
    COLLECTION_TYPES.find((one) => `${COLLECTION_CONTENT_TYPES[one]}+json` === mediaType);
  if (!type) return body;
  const parsed = parseJson(body.value, MAX_PARTS);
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
