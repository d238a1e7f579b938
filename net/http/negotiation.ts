/**
 * Decides from the `Accept` header whether a read returns the value or its envelope: a JSON document with the key's
 * values, their attributes and the causal context.
 *
 * HTTP libraries send `Accept: application/json` whenever a program expects JSON. If that selected the envelope, a
 * program that reads a value, changes a field and writes it back would store the envelope over the value. So the
 * envelope has a media type of its own, and `application/json` selects a value that is JSON, or nothing.
 */

import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import { kindOfType } from "../client/values.ts";
import { MAX_PARTS } from "./collection_bodies.ts";
import { type ConvertingCall, scheduleConversion } from "./conversion.ts";
import { acceptedRanges, accepts, HttpError, mediaTypeOf } from "./http_message.ts";
import { parseJson } from "./parse_json.ts";

export const BINARY = "application/octet-stream";
export const JSON_TYPE = "application/json";
export const ENVELOPE_TYPE = "application/vnd.denamo.values+json";

/** Whether the client asks for the envelope by name. A wildcard does not count. */
export function wantsEnvelope(accept: string | undefined): boolean {
  return accept !== undefined && acceptedRanges(accept).includes(ENVELOPE_TYPE);
}

/** Whether the client expects plain JSON, and accepts neither a body of this content type nor arbitrary bytes. */
export function needsJson(accept: string | undefined, contentType: string): boolean {
  if (!accepts(accept, JSON_TYPE) || accepts(accept, BINARY)) return false;
  return !accepts(accept, mediaTypeOf(contentType));
}

/**
 * Returns the content type with which a value is sent to a client that needs JSON; null if the value is not JSON. As in
 * the native client, the stored type decides. A value without one, such as a Redis string, must parse as JSON.
 */
export async function jsonTypeOf(
  call: ConvertingCall,
  { value, contentType }: SiblingValue,
): Promise<string | null> {
  const kind = kindOfType(contentType ?? null);
  if (kind !== null) return kind === "json" ? contentType! : null;
  try {
    await scheduleConversion(call, value.length, () => void parseJson(value, MAX_PARTS));
    return JSON_TYPE;
  } catch (error) {
    if (error instanceof HttpError) return null;
    throw error;
  }
}
