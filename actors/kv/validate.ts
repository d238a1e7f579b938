/** Validates arguments of requests, in the client and again in the node. Each function returns null, or the failure. */

import { redisTypeOf } from "../../storage/collections/key_value.ts";
import { findFormatError } from "../../storage/collections/readable.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { isContentType } from "../dynamo/object/object.ts";
import { readStoredKey } from "../dynamo/object/stored_key.ts";
import { beginsWith, compareBytes } from "../../storage/util/bytes.ts";
import type { ListRequest } from "../messages/listing_protocol.ts";
import { definiteFailure } from "../messages/coordinator_protocol.ts";

/**
 * Check the format and size of a key in its internal encoding, which `actors/dynamo/object/stored_key.ts` describes.
 */
export function validateKey(stored: Uint8Array): Failure | null {
  const read = readStoredKey(stored);
  if (read === null) return definiteFailure("bad-request", "the stored key is not valid");
  const { key } = read;
  if (key.length === 0) return definiteFailure("bad-request", "the key is empty; it needs at least 1 byte");
  return validateSize("key", key, LIMITS.keyBytes);
}

/** Check that the bounds and the cursor of `list` are keys with its prefix. */
export function validateList(
  request: Pick<ListRequest, "prefix" | "from" | "to" | "cursor">,
): Failure | null {
  for (const name of ["prefix", "from", "to", "cursor"] as const) {
    const key = request[name];
    if (key === null) continue;
    const failure = validateSize(`option ${name}`, key, LIMITS.keyBytes);
    if (failure !== null) return failure;
    if (beginsWith(key, request.prefix)) continue;
    const message = name === "cursor"
      ? "the cursor does not come from a list with this prefix"
      : `the option ${name} is a whole key, so it must begin with the prefix`;
    return definiteFailure("bad-request", message);
  }
  if (request.from !== null && request.to !== null && compareBytes(request.from, request.to) > 0) {
    return definiteFailure(
      "bad-request",
      "the option from is greater than the option to; from is the lower bound, even in a reverse listing",
    );
  }
  return null;
}

/** Check the size of a value. Null is valid: it stands for a delete. */
export function validateValue(value: Uint8Array | null): Failure | null {
  return value && validateSize("value", value, LIMITS.valueBytes);
}

/** Matches the content types of Redis collections, even in a different letter case or with a suffix or parameter. */
const LIKE_A_COLLECTION = /^application\/vnd\.denamo\.(hash|set|zset|list)\b/i;

/**
 * Check that a value whose content type denotes a Redis collection is a valid collection. Other values are not checked.
 */
export function validateCollection(
  value: Uint8Array | null,
  contentType: string | undefined,
): Failure | null {
  if (contentType === undefined || value === null || !LIKE_A_COLLECTION.test(contentType)) return null;
  const type = redisTypeOf({ contentType });
  if (type === "string") return definiteFailure("bad-request", `the content type ${contentType} is reserved`);
  const formatError = findFormatError(type, value);
  if (formatError === null) return null;
  const advice = "change a collection with Redis commands, or replace it by a value of another content type";
  return definiteFailure("bad-request", `the value is not a valid Redis ${type}: ${formatError}; ${advice}`);
}

/** Check a value against the CRC-32C that its client has sent, if any. The checksum of a delete is 0. */
export function validateChecksum(value: Uint8Array | null, checksum: number | undefined): Failure | null {
  if (checksum === undefined || checksum === (value === null ? 0 : crc32c(value))) return null;
  return definiteFailure("bad-request", "the value does not match its CRC-32C");
}

function validateSize(name: string, { length }: Uint8Array, limitBytes: number): Failure | null {
  if (length <= limitBytes) return null;
  return definiteFailure("too-large", `the ${name} has ${length} bytes, the limit is ${limitBytes}`);
}

/** Check that the option `name` is an integer from 1 to `max`, or is absent. */
export function validateCount(name: string, count: number | undefined, max: number): Failure | null {
  if (count === undefined) return null;
  if (Number.isInteger(count) && count >= 1 && count <= max) return null;
  return definiteFailure("bad-request", `${name} = ${count}: expected a whole number from 1 to ${max}`);
}

export function validateContentType(contentType: string | undefined): Failure | null {
  if (contentType === undefined || isContentType(contentType)) return null;
  return definiteFailure("bad-request", "a content type must have 1 to 255 printable ASCII characters");
}

/** Check that a timeout is positive. A timeout above the maximum is no error: it is lowered to the maximum later. */
export function validateTimeout(timeoutMs: number | undefined): Failure | null {
  if (timeoutMs === undefined || timeoutMs > 0) return null;
  return definiteFailure("bad-request", `timeoutMs = ${timeoutMs}: expected more than 0`);
}
