/** Validates the arguments of `getMany`, `setMany` and `deleteMany`, and builds their results. `batch.ts` runs them. */

import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { validateCollection, validateKey, validateValue } from "../../actors/kv/validate.ts";
import { type Bytes, type SetOptions, toBytes } from "./client_options.ts";
import { BatchError, type ClientFailure, DenamoError, type Outcome } from "./errors.ts";
import type { KeyWrite } from "./request_builder.ts";
import { encodeValue } from "./values.ts";

/** Returns copies of the keys, in their stored form. Throws if one of them is not valid. */
export function readKeys(verb: string, keys: Iterable<Bytes>, database = 0): Uint8Array[] {
  return readEach<Bytes, Uint8Array>(verb, "keys", keys, (key) => {
    const stored = storedKeyOf(toBytes(key), database);
    return validateKey(stored) ?? stored;
  });
}

/** Returns the writes of `setMany`, with copies of the keys and values. Throws if one entry is not valid. */
export function readEntries(entries: Iterable<readonly [Bytes, unknown]>, options: SetOptions): KeyWrite[] {
  return readEach<readonly [Bytes, unknown], KeyWrite>("setMany", "entries", entries, (entry) => {
    if (!Array.isArray(entry) || entry.length !== 2) throw new TypeError("expected a pair [key, value]");
    const key = storedKeyOf(toBytes(entry[0]), options.database);
    const { bytes: value, contentType } = encodeValue(entry[1], options.contentType);
    return validateKey(key) ?? validateValue(value) ?? validateCollection(value, contentType) ??
      { key, value, options: { ...options, contentType, replace: true } };
  });
}

function readEach<T, R extends object>(
  verb: string,
  name: string,
  list: Iterable<T>,
  read: (element: T) => R | ClientFailure,
): R[] {
  // Reject strings and byte arrays: they are iterable, but each is a single key rather than a list.
  if (typeof list !== "object" || list === null || ArrayBuffer.isView(list) || !(Symbol.iterator in list)) {
    throw new TypeError(
      `${verb} needs its ${name} in an array, or in another iterable such as a Set or a Map`,
    );
  }
  return Array.from(list, (element, at) => {
    let result;
    try {
      result = read(element);
    } catch (error) {
      throw error instanceof TypeError ? new TypeError(`${verb}: ${name}[${at}]: ${error.message}`) : error;
    }
    if (!("code" in result)) return result;
    throw new DenamoError({ ...result, message: `${verb}: ${name}[${at}]: ${result.message}` });
  });
}

/** Returns the result of each outcome. Throws a {@link BatchError} if at least one has failed. */
export function unwrapAll<T extends { readonly ok: true }, R>(
  kind: "read" | "write",
  outcomes: readonly Outcome<T>[],
  toResult: (success: T) => R,
): R[] {
  const failures = outcomes.filter((outcome): outcome is ClientFailure => !outcome.ok);
  if (failures.length === 0) return (outcomes as T[]).map((success) => toResult(success));
  // All keys that were never sent share one failure. Create one error for each distinct failure, because capturing a
  // stack trace for each key would take seconds.
  const errors = new Map([...new Set(failures)].map((failure) => [failure, new DenamoError(failure)]));
  const results = outcomes.map((outcome) => outcome.ok ? toResult(outcome) : errors.get(outcome)!);
  const first = failures[0]!;
  const count = `${failures.length} of ${outcomes.length} keys have failed`;
  const message = `${count}, the first at position ${outcomes.indexOf(first)}: ${first.message}`;
  const definite = kind === "read" || outcomes.every((outcome) => !outcome.ok && outcome.definite);
  throw new BatchError({ ...first, message, definite }, results);
}
