/**
 * Converts between the values of a program (JSON, text, bytes) and the bytes and content type that a node stores.
 *
 * The content type says how to read a value. But `increment`, Redis clients and the command line store none, and a
 * counter must arrive as a number. So a value without a type has its type inferred from its content: a JSON object,
 * array, number or boolean if possible, else text, else bytes. Text and bytes are stored with a type only if that
 * inference could be wrong, as for the text `12`. So most of them need no space for a type.
 */

import { isUtf8 } from "node:buffer";
import { redisTypeOf } from "../../storage/collections/key_value.ts";
import { showCollection } from "../../storage/collections/readable.ts";
import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";
import { decodeUtf8, encodeUtf8, equalBytes } from "../../storage/util/bytes.ts";
import { DenamoError } from "./errors.ts";

/**
 * A value that a key can hold: a `Uint8Array`, text, a finite number, a boolean, or a plain object or array of JSON
 * values. Null is allowed only inside an object or array. Properties that are undefined are left out.
 */
export type Value = string | number | boolean | object;

/** A value as it is sent to a node. */
export interface Encoded {
  readonly bytes: Uint8Array;
  readonly contentType: string | undefined;
}

type Kind = "json" | "text" | "bytes";

const CONTENT_TYPES: Readonly<Record<Kind, string>> = {
  json: "application/json",
  text: "text/plain; charset=utf-8",
  bytes: "application/octet-stream",
};

/** Text that is read as JSON if it has no content type: an object, an array, a number or a boolean. */
const LIKE_JSON = /^\s*(?:[[{]|(?:-?\d[\d.eE+-]*|true|false)\s*$)/;

/**
 * Returns a copy of `value` as bytes, and the content type with which {@link decodeValue} gives the value back.
 *
 * @param contentType the caller's own type, which is stored instead; null stores none
 * @throws {TypeError} if `value` is not a {@link Value}
 */
export function encodeValue(value: unknown, contentType?: string | null): Encoded {
  const kind = kindOfValue(value);
  const bytes = kind === "bytes" ? new Uint8Array(value as Uint8Array) : encodeUtf8(toText(value));
  if (contentType !== undefined) return { bytes, contentType: contentType ?? undefined };
  const needsType = kind === "json" || (kind === "text" ? LIKE_JSON.test(value as string) : isUtf8(bytes));
  return { bytes, contentType: needsType ? CONTENT_TYPES[kind] : undefined };
}

/**
 * Like {@link encodeValue}, for a value that replaces the `old` values. If it equals an old value, the old encoding is
 * returned, because re-encoding would turn another client's `1.10` into `1.1`. Otherwise, the old content type is kept
 * if all old values share it and it suits the new value. The type of a Redis collection is always kept, so that the
 * node rejects the write rather than turning the collection into JSON.
 */
export function encodeUpdated(value: unknown, old: readonly Encoded[]): Encoded {
  const oldTypes = old.map(({ contentType }) => contentType ?? null);
  const collection = oldTypes.find((type) => type && redisTypeOf({ contentType: type }) !== "string");
  if (collection) return encodeValue(value, collection);
  const kind = kindOfValue(value);
  const [first = null] = oldTypes;
  const stays = oldTypes.every((type) => type === first) && kindOfType(first) === kind;
  const encoded = encodeValue(value, stays ? first : undefined);
  return old.find((stored) => decodesTo(stored, kind, encoded.bytes)) ?? encoded;
}

/** Whether `stored` decodes to a value of this kind, which {@link encodeValue} would turn into `bytes`. */
function decodesTo(stored: Encoded, kind: Kind, bytes: Uint8Array): boolean {
  const value = decodeValue(stored.bytes, stored.contentType ?? null);
  if (kindOfValue(value) !== kind) return false;
  try {
    return equalBytes(encodeValue(value).bytes, bytes);
  } catch {
    return false; // some values can be read but not written, such as `[1e999]`
  }
}

/**
 * Decodes stored bytes. A Redis collection is returned in its readable form, and JSON's null as undefined.
 *
 * @throws {DenamoError} `bad-value` if the bytes do not fit their type, or hold an integer that JavaScript would round
 */
export function decodeValue(bytes: Uint8Array, contentType: string | null): unknown {
  const kind = kindOfType(contentType);
  if (kind === "bytes") return showCollection(bytes, contentType) ?? bytes;
  if (!isUtf8(bytes)) {
    return kind === null ? bytes : refuseStored(`has the type ${contentType}, but is not UTF-8`);
  }
  const text = decodeUtf8(bytes);
  if (kind === "text") return text;
  if (kind === null && !LIKE_JSON.test(text)) return text;
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return kind === null ? text : refuseStored(`has the type ${contentType}, but is not JSON`);
  }
  if (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER && `${value}` !== text.trim()) {
    refuseStored("is a number that JavaScript cannot hold exactly");
  }
  if (typeof value === "object" && hasRoundedInteger(text)) {
    refuseStored("contains a whole number that JavaScript cannot hold exactly");
  }
  return value ?? undefined;
}

/** Whether valid JSON text contains an integer that parsing would round, such as a 64-bit id. */
function hasRoundedInteger(json: string): boolean {
  if (!/\d{16}/.test(json)) return false;
  const outsideTexts = json.replace(/\\./g, "").replace(/"[^"]*"/g, "");
  return (outsideTexts.match(/[\d.eE+-]+/g) ?? []).some((token) =>
    /^-?\d{16,}$/.test(token) && `${Number(token)}` !== token
  );
}

/** Passes through the result of an application callback. Throws a `TypeError` if the result is a promise. */
export function refusePromise<T>(name: "change" | "merge", result: T): T {
  if (typeof (result as PromiseLike<unknown> | null | undefined)?.then !== "function") return result;
  Promise.resolve(result).catch(() => {}); // an unhandled rejection would crash the process
  throw new TypeError(`${name} must not be async: it has to return the new value, not a promise of it`);
}

function refuseStored(reason: string): never {
  throw new DenamoError(
    definiteFailure("bad-value", `the stored value ${reason}; read it with text() or bytes()`),
  );
}

function kindOfValue(value: unknown): Kind {
  if (value instanceof Uint8Array) return "bytes";
  return typeof value === "string" ? "text" : "json";
}

/**
 * Classifies a content type as JSON, text or bytes. Returns null if it is missing or is the form type, which is
 * uninformative because `curl -d` sends it for any data.
 */
export function kindOfType(contentType: string | null): Kind | null {
  const type = contentType?.split(";")[0]?.trim().toLowerCase();
  if (type === undefined || type === "application/x-www-form-urlencoded") return null;
  if (/[/+]json$/.test(type)) return "json";
  return type.startsWith("text/") ? "text" : "bytes";
}

function toText(value: unknown): string {
  if (typeof value === "string") {
    if (value.isWellFormed()) return value;
    throw new TypeError("the text contains a lone surrogate, so it cannot be encoded as UTF-8");
  }
  if (value === null) throw new TypeError("null is not a valid value; to remove a key, call delete");
  const jsonError = findJsonError(value, []);
  if (jsonError === null) return JSON.stringify(value);
  const advice = value instanceof Promise
    ? "await it"
    : "convert it to text, a number, an array or an object";
  throw new TypeError(`value${jsonError}, which JSON cannot hold; ${advice}`);
}

/**
 * Describes the part of `value` that `JSON.stringify` would change or drop, such as `.age is NaN`; null if none.
 * Undefined properties are allowed.
 */
function findJsonError(value: unknown, parents: object[]): string | null {
  if (value === null || typeof value === "string" || typeof value === "boolean") return null;
  if (typeof value === "number") return Number.isFinite(value) ? null : ` is ${value}`;
  if (typeof value !== "object") return value === undefined ? " is undefined" : ` is a ${typeof value}`;
  if (parents.includes(value)) return " is a circular reference";
  const isArray = Array.isArray(value);
  // Jest runs tests with a separate `Object` global, so do not compare with `Object.prototype`.
  const prototype = Object.getPrototypeOf(value);
  if (!isArray && prototype !== null && Object.getPrototypeOf(prototype) !== null) {
    return ` is an instance of ${value.constructor?.name || "a class"}`;
  }
  parents.push(value);
  for (const name of isArray ? value.keys() : Object.keys(value)) {
    const part = (value as Record<string, unknown>)[name];
    const jsonError = part === undefined && !isArray ? null : findJsonError(part, parents);
    if (jsonError !== null) return (isArray ? `[${name}]` : `.${name}`) + jsonError;
  }
  parents.pop();
  return null;
}
