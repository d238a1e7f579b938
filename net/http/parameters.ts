/**
 * Reads the path and the query of a request. A parameter is defined once, and the OpenAPI document uses its definition.
 *
 * Keys are bytes, so a path is never decoded or normalised as a whole. Otherwise `a%2Fb` could become the path `a/b`,
 * and `%FF` could become the character U+FFFD.
 */

import { decodeUtf8Strict } from "../../storage/util/bytes.ts";
import { didYouMean } from "../../storage/util/suggest.ts";
import { refusal } from "./http_message.ts";
import type { JsonSchema } from "./openapi.ts";

/** Says why {@link percentDecode} has failed. */
export const NOT_ENCODED =
  "not percent-encoded; write % as %25, and each byte outside ASCII as % and two hex digits";

export interface Parameter<T> {
  readonly description: string;
  /** The allowed values, for the OpenAPI document. */
  readonly schema: JsonSchema;
  /** The allowed values, for error messages. */
  readonly expected: string;
  readonly isRequired?: true;
  /** Returns the value, or undefined if it is not allowed. */
  read(value: Uint8Array): T | undefined;
}

export type Parameters = Readonly<Record<string, Parameter<unknown>>>;

type ValueOf<P> = P extends Parameter<infer T> ? T : never;

export type ValuesOf<P extends Parameters> =
  & { readonly [K in keyof P as P[K] extends { isRequired: true } ? K : never]: ValueOf<P[K]> }
  & { readonly [K in keyof P as P[K] extends { isRequired: true } ? never : K]?: ValueOf<P[K]> };

/** Make a parameter whose value is UTF-8 text. `parse` returns undefined if the text is not allowed. */
export function text<T>(
  expected: string,
  description: string,
  parse: (text: string) => T | undefined,
): Parameter<T> {
  const read = (value: Uint8Array) => {
    const decoded = decodeUtf8Strict(value);
    return decoded === null ? undefined : parse(decoded);
  };
  return { description, schema: { type: "string" }, expected, read };
}

export function whole(min: number, max: number, description: string): Parameter<number> {
  const parameter = text(`a whole number from ${min} to ${max}`, description, (digits) => {
    const number = /^\d{1,16}$/.test(digits) ? Number(digits) : NaN;
    return number >= min && number <= max ? number : undefined;
  });
  return { ...parameter, schema: { type: "integer", minimum: min, maximum: max } };
}

const FLAGS = new Map([["true", true], ["false", false]]);

export function flag(description: string): Parameter<boolean> {
  const parameter = text("true or false", description, (word) => FLAGS.get(word));
  return { ...parameter, schema: { type: "boolean" } };
}

export function bytes(maxBytes: number, description: string): Parameter<Uint8Array> {
  return {
    description,
    schema: { type: "string" },
    expected: `at most ${maxBytes} bytes`,
    read: (value) => value.length <= maxBytes ? value : undefined,
  };
}

export function required<T>(parameter: Parameter<T>): Parameter<T> & { readonly isRequired: true } {
  return { ...parameter, isRequired: true };
}

/** Parse the query string of a URL, in which `+` stands for a space. @throws {HttpError} if a parameter is not valid */
export function readQuery<P extends Parameters>(query: string, known: P): ValuesOf<P> {
  const values: Record<string, unknown> = {};
  for (const part of query === "" ? [] : query.split("&")) {
    const [, name, encoded] = /^([^=]*)=?(.*)$/s.exec(part)!;
    const parameter = Object.hasOwn(known, name!) ? known[name!]! : null;
    if (parameter === null) {
      const names = Object.keys(known);
      const allowed = names.length === 0 ? "this path takes no parameters" : `expected ${names.join(", ")}`;
      throw refusal("bad-request", `unknown parameter ${name}${didYouMean(name!, names) || `; ${allowed}`}`);
    }
    if (Object.hasOwn(values, name!)) throw refusal("bad-request", `the parameter ${name} is given twice`);
    const decoded = percentDecode(encoded!.replaceAll("+", " "));
    if (decoded === null) throw refusal("bad-request", `${name} = ${encoded}: ${NOT_ENCODED}`);
    const value = parameter.read(decoded);
    if (value === undefined) {
      throw refusal("bad-request", `${name} = ${encoded}: expected ${parameter.expected}`);
    }
    values[name!] = value;
  }
  for (const [name, { isRequired, expected }] of Object.entries(known)) {
    if (isRequired && !Object.hasOwn(values, name)) {
      throw refusal("bad-request", `the parameter ${name} is missing: expected ${expected}`);
    }
  }
  return values as ValuesOf<P>;
}

/**
 * Split the target of a request into path and query. A key may also be given as `/v1/keys/?key=KEY`,
 * because browsers remove the keys `.` and `..` from a path.
 */
export function splitTarget(target: string): { readonly path: string; readonly query: string } {
  const local = target.replace(
    /^([^?]*\/)\?key=([^&]*)&?/,
    (_, path, key) => `${path}${key.replaceAll("+", "%20")}?`,
  );
  const at = local.indexOf("?");
  return at < 0 ? { path: local, query: "" } : { path: local.slice(0, at), query: local.slice(at + 1) };
}

/** Decode percent-encoded text. Returns null if it is not valid. */
export function percentDecode(text: string): Uint8Array | null {
  const bytes = new Uint8Array(text.length);
  let sizeBytes = 0;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code > 0x7e) return null;
    if (code !== PERCENT) {
      bytes[sizeBytes++] = code;
      continue;
    }
    const digits = text.slice(at + 1, at + 3);
    if (!/^[\da-f]{2}$/i.test(digits)) return null;
    bytes[sizeBytes++] = parseInt(digits, 16);
    at += 2;
  }
  return bytes.subarray(0, sizeBytes);
}

const PERCENT = 0x25;
