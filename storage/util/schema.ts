/**
 * A schema describes the fields that a decoded value must have, and gives the value its type.
 *
 * Bytes from a peer or a disk decode to `unknown`. A schema checks every field that it knows, and copies only these
 * fields into a new value. So fields that a newer version of denamo has added are left out, and the new value does
 * not have the prototype of the input. An error names the first field that is wrong.
 *
 * @example
 * ```ts
 * import { hexId, integer, list, optional, record, type Infer, schema, SchemaError, text } from "./schema.ts";
 * import { assertEquals, assertThrows } from "@std/assert";
 *
 * const member = record({ id: hexId(16), zone: optional(text(256)) });
 * const ring = record({ epoch: integer(1), members: list(member, 1024) });
 * type RingShape = Infer<typeof ring>;
 *
 * const good: RingShape = schema(ring, { epoch: 1, members: [{ id: "00".repeat(16) }], later: true });
 * assertEquals(good, { epoch: 1, members: [{ id: "00".repeat(16) }] });
 * assertThrows(
 *   () => schema(ring, { epoch: 1, members: [{ id: "0x" }] }),
 *   SchemaError,
 *   "members[0].id: expected 32 lower-case hex digits, got text",
 * );
 * ```
 */

import { Buffer } from "node:buffer";

/** The error for a value that does not have the expected schema. */
export class SchemaError extends Error {
  override readonly name = "SchemaError";
  /**
   * @param path the wrong field, such as `members[3].zone`; empty for the whole value
   * @param expected a description of the right value, for people
   * @param got the value that is there
   */
  constructor(readonly path: string, readonly expected: string, got: unknown) {
    super(`${path === "" ? "value" : path}: expected ${expected}, got ${kindOf(got)}`);
  }
}

/** Checks a value and returns it with its type. Throws a {@link SchemaError} with `path` if the value is wrong. */
export type Schema<T> = (value: unknown, path: string) => T;

/** The type of the values that a schema accepts. */
export type Infer<S> = S extends Schema<infer T> ? T : never;

/** A field that may be missing. {@link optional} creates it. */
export interface OptionalField<T> {
  /** The schema of the field if it is there. */
  readonly optional: Schema<T>;
}

/** The fields of a {@link record}. */
export type Fields = { readonly [name: string]: Schema<unknown> | OptionalField<unknown> };

/** The type of a record with the fields `F`. */
export type RecordOf<F extends Fields> =
  & { readonly [K in keyof F as F[K] extends OptionalField<unknown> ? never : K]: Infer<F[K]> }
  & { readonly [K in keyof F as F[K] extends OptionalField<unknown> ? K : never]?: OptionalOf<F[K]> };

/** The type of an optional field if it is there. */
export type OptionalOf<F> = F extends OptionalField<infer T> ? T : never;

/** The messages that an actor accepts from other nodes. A message without a `reply` can only be sent with `tell`. */
export type Messages = {
  readonly [kind: string]: { readonly body: Schema<unknown>; readonly reply?: Schema<unknown> };
};

/** Derives the body type and the reply type of each message from the validators (schemas) that `M` declares. */
export type ProtocolOf<M extends Messages> = {
  [K in keyof M]: [
    M[K]["body"] extends Schema<infer T> ? T : never,
    M[K] extends { readonly reply: Schema<infer T> } ? T : void,
  ];
};

/**
 * Check a value, and return it with its type.
 *
 * @throws {SchemaError} with the name of the first wrong field.
 */
export function schema<T>(expected: Schema<T>, value: unknown): T {
  return expected(value, "");
}

/** An integer from `min` to `max`. */
export function integer(
  min = Number.MIN_SAFE_INTEGER,
  max: number = Number.MAX_SAFE_INTEGER,
): Schema<number> {
  return (value, path) => {
    if (Number.isSafeInteger(value) && (value as number) >= min && (value as number) <= max) {
      return value as number;
    }
    throw new SchemaError(path, `a whole number from ${min} to ${max}`, value);
  };
}

/** A finite number from `min` to `max`. */
export function real(min: number, max: number): Schema<number> {
  return (value, path) => {
    if (typeof value === "number" && value >= min && value <= max && Number.isFinite(value)) return value;
    throw new SchemaError(path, `a number from ${min} to ${max}`, value);
  };
}

/** True or false. */
export const flag: Schema<boolean> = (value, path) => {
  if (typeof value === "boolean") return value;
  throw new SchemaError(path, "true or false", value);
};

/** A text whose size in UTF-8 is from `minBytes` to `maxBytes`. */
export function text(maxBytes: number, minBytes = 0): Schema<string> {
  return (value, path) => {
    if (typeof value === "string" && value.length <= maxBytes) {
      const sizeBytes = Buffer.byteLength(value);
      if (sizeBytes >= minBytes && sizeBytes <= maxBytes) return value;
    }
    throw new SchemaError(path, `text of ${minBytes} to ${maxBytes} bytes`, value);
  };
}

/** An id of `sizeBytes` bytes, written as lower-case hex. */
export function hexId(sizeBytes: number): Schema<string> {
  const pattern = new RegExp(`^[0-9a-f]{${2 * sizeBytes}}$`);
  return (value, path) => {
    if (typeof value === "string" && pattern.test(value)) return value;
    throw new SchemaError(path, `${2 * sizeBytes} lower-case hex digits`, value);
  };
}

/** A byte array of `minBytes` to `maxBytes` bytes. The bytes are not copied. */
export function bytes(maxBytes: number, minBytes = 0): Schema<Uint8Array> {
  return (value, path) => {
    if (value instanceof Uint8Array && value.length >= minBytes && value.length <= maxBytes) return value;
    throw new SchemaError(path, `${minBytes} to ${maxBytes} bytes`, value);
  };
}

/** One of several texts. */
export function oneOf<const T extends string>(...choices: readonly T[]): Schema<T> {
  return (value, path) => {
    const found = choices.find((choice) => choice === value);
    if (found !== undefined) return found;
    throw new SchemaError(path, `one of ${choices.join(", ")}`, value);
  };
}

/** Null, or a value of the schema `inner`. */
export function nullable<T>(inner: Schema<T>): Schema<T | null> {
  return (value, path) => value === null ? null : inner(value, path);
}

/** A list of at most `max` values of the schema `inner`. */
export function list<T>(inner: Schema<T>, max: number): Schema<readonly T[]> {
  return (value, path) => {
    if (!Array.isArray(value) || value.length > max) {
      throw new SchemaError(path, `a list of at most ${max} items`, value);
    }
    const items: T[] = [];
    for (const item of value) {
      try {
        items.push(inner(item, path));
      } catch {
        // Check the invalid item again, so that the error names its index. Building a path for every item is slow.
        items.push(inner(item, `${path}[${items.length}]`));
      }
    }
    return items;
  };
}

/** A field of a {@link record} that may be missing. */
export function optional<T>(inner: Schema<T>): OptionalField<T> {
  return { optional: inner };
}

/** A plain object with the given fields. Other fields are left out of the result. */
export function record<const F extends Fields>(fields: F): Schema<RecordOf<F>> {
  const names = Object.entries(fields);
  return (value, path) => {
    if (!isPlain(value)) throw new SchemaError(path, "a record", value);
    const known: Record<string, unknown> = {};
    for (const [name, field] of names) {
      const inner = Object.hasOwn(value, name) ? value[name] : undefined;
      if (typeof field !== "function" && inner === undefined) continue;
      const expected = typeof field === "function" ? field : field.optional;
      known[name] = expected(inner, pathTo(path, name));
    }
    return known as RecordOf<F>;
  };
}

/** Like {@link record}, but refuses unknown fields. Use it for what people write, to find misspelt names. */
export function exact<const F extends Fields>(fields: F): Schema<RecordOf<F>> {
  const known = record(fields);
  return (value, path) => {
    for (const [name, fieldValue] of Object.entries(isPlain(value) ? value : {})) {
      if (fieldValue === undefined || Object.hasOwn(fields, name)) continue;
      const names = Object.keys(fields).join(", ");
      const expected = names === "" ? "no field" : `no field but ${names}`;
      throw new SchemaError(pathTo(path, name), expected, fieldValue);
    }
    return known(value, path);
  };
}

/** One of several kinds of records. The field `tag` names the kind, and `cases` maps each kind to its other fields. */
export function tagged<const K extends string, const C extends { readonly [tag: string]: Fields }>(
  tag: K,
  cases: C,
): Schema<{ [T in keyof C & string]: { readonly [P in K]: T } & RecordOf<C[T]> }[keyof C & string]> {
  const schemas = new Map(Object.entries(cases).map(([name, fields]) => [name, record(fields)]));
  const names = oneOf(...schemas.keys());
  return (value, path) => {
    if (!isPlain(value)) throw new SchemaError(path, "a record", value);
    const name = names(Object.hasOwn(value, tag) ? value[tag] : undefined, pathTo(path, tag));
    return { [tag]: name, ...schemas.get(name)!(value, path) } as never;
  };
}

/** A result record: it has the schema `success` if its field `ok` is true, and the schema `failure` if it is false. */
export function outcome<S, F>(
  success: Schema<S>,
  failure: Schema<F>,
): Schema<Flat<{ readonly ok: true } & S> | Flat<{ readonly ok: false } & F>> {
  const head = record({ ok: flag });
  return (value, path) => {
    const { ok } = head(value, path);
    return { ok, ...(ok ? success : failure)(value, path) } as never;
  };
}

/** Flattens an intersection of object types into a single object type. */
export type Flat<T> = T extends unknown ? { [K in keyof T]: T[K] } : never;

/** `unknown` if the types `A` and `B` have the same fields, including the optional ones. Otherwise `never`. */
export type Same<A, B> = [Complete<A>, Complete<B>] extends [Complete<B>, Complete<A>] ? unknown : never;

/** Makes all optional fields of a type required, at any depth. */
type Complete<T> = T extends Uint8Array ? Uint8Array
  : T extends object ? { readonly [K in keyof T]-?: Complete<Exclude<T[K], undefined>> }
  : T;

function pathTo(path: string, field: string): string {
  return path === "" ? field : `${path}.${field}`;
}

function isPlain(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !ArrayBuffer.isView(value);
}

function kindOf(value: unknown): string {
  if (value === undefined) return "nothing";
  if (value === null) return "null";
  if (Array.isArray(value)) return `a list of ${value.length}`;
  if (value instanceof Uint8Array) return `${value.length} bytes`;
  if (typeof value === "number" || typeof value === "boolean") return String(value);
  if (typeof value === "object") return "a record";
  return typeof value === "string" ? "text" : `a ${typeof value}`;
}
