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
import type { Accept } from "./accept.ts";
import { MAX_PARTS } from "./collection_bodies.ts";
import { type ConvertingCall, scheduleConversion } from "./conversion.ts";
import { HttpError, mediaTypeOf } from "./http_message.ts";
import { parseJson } from "./parse_json.ts";

export const BINARY = "application/octet-stream";
export const JSON_TYPE = "application/json";
export const ENVELOPE_TYPE = "application/vnd.denamo.values+json";
const MULTIPART = "multipart/mixed";

/** Whether the client prefers siblings as the parts of a multipart body to their envelope. */
export function wantsParts(accept: Accept): boolean {
  const parts = accept.weightOf(MULTIPART) ?? 0;
  const envelope = accept.weightOf(ENVELOPE_TYPE) ?? 0;
  if (parts === 0 || parts !== envelope) return parts > envelope;
  return (accept.named(MULTIPART) ?? accept.named("multipart/*")) !== undefined;
}

/**
 * Whether a body of this content type must not be sent: the client has refused the type, or expects plain JSON. If the
 * header only asks for other types, it is ignored, as HTTP allows.
 */
export function refuses(accept: Accept, contentType: string): boolean {
  const weight = weightOfBody(accept, contentType);
  if (weight !== undefined) return weight === 0;
  return (accept.named(JSON_TYPE) ?? 0) > 0 && !wantsParts(accept);
}

/**
 * Chooses the form of a single value: as it is, with the type `ownType`; as plain JSON, with the type `jsonType`; or in
 * the envelope, which wins a tie, but is never chosen by a wildcard. Returns null if the client refuses them all.
 */
export async function chooseForm(
  call: ConvertingCall,
  accept: Accept,
  value: SiblingValue,
  ownType: string,
): Promise<"envelope" | { readonly jsonType?: string } | null> {
  const own = weightOfBody(accept, ownType) ?? 0;
  const json = accept.named(JSON_TYPE) ?? 0;
  const envelope = wantsParts(accept) ? 0 : accept.named(ENVELOPE_TYPE) ?? 0;
  if (json > Math.max(own, envelope)) {
    const jsonType = await jsonTypeOf(call, value);
    if (jsonType !== null && accept.named(mediaTypeOf(jsonType)) !== 0) return { jsonType };
  }
  if (envelope > 0 && envelope >= own) return "envelope";
  return refuses(accept, ownType) ? null : {};
}

/** A client that asks for arbitrary bytes accepts every type that it does not name. */
function weightOfBody(accept: Accept, contentType: string): number | undefined {
  const type = mediaTypeOf(contentType);
  const bytes = accept.named(BINARY) ?? 0;
  if (bytes === 0) return accept.weightOf(type);
  return accept.named(type) ?? Math.max(bytes, accept.weightOf(type) ?? 0);
}

/**
 * Returns the content type with which a value is sent to a client that needs JSON; null if the value is not JSON. As in
 * the native client, the stored type decides. A value without one, such as a Redis string, must parse as JSON.
 */
async function jsonTypeOf(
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
