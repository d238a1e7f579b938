/** Converts keys and values, which may contain any bytes, to fields of JSON and back. */

import { decodeUtf8Strict, encodeUtf8 } from "./bytes.ts";

/** Bytes as a JSON field: text if they are valid UTF-8, and otherwise base64 in a field named `…_base64`. */
export function shownBytes(name: string, bytes: Uint8Array): Record<string, string> {
  const text = decodeUtf8Strict(bytes);
  return text === null ? { [`${name}_base64`]: bytes.toBase64() } : { [name]: text };
}

/** Read the field that {@link shownBytes} has made. Returns null if it is missing or not valid. */
export function readShownBytes(name: string, fields: Readonly<Record<string, unknown>>): Uint8Array | null {
  const [text, base64] = [fields[name], fields[`${name}_base64`]];
  if (typeof text === "string" && base64 === undefined) return text.isWellFormed() ? encodeUtf8(text) : null;
  if (typeof base64 !== "string" || text !== undefined) return null;
  return decodeBase64(base64);
}

/**
 * Decodes base64, with or without its padding. Returns null for any text that no encoder writes: by itself,
 * `fromBase64` skips white space and leftover bits, and so would turn "hello world" into seven arbitrary bytes.
 */
export function decodeBase64(text: string, alphabet: "base64" | "base64url" = "base64"): Uint8Array | null {
  try {
    const bytes = Uint8Array.fromBase64(text, { alphabet });
    return bytes.toBase64({ alphabet, omitPadding: !text.endsWith("=") }) === text ? bytes : null;
  } catch {
    return null;
  }
}
