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
  InvalidCollection,
  readCollection,
  showCollection,
} from "../../actors/datatypes/readable.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { accepts, refusal } from "./http_message.ts";
import { parseJson } from "./node_routes.ts";

/** The most commas and opening brackets in a body. That is enough for a hash with 100,000 fields. */
const MAX_PARTS = 500_000;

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
  const readable = wantsBytes ? null : showCollection(value, contentType);
  if (readable === null) return stored;
  return { ...stored, value: encodeUtf8(`${JSON.stringify(readable)}\n`), contentType: readableType };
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
