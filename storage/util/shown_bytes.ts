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
  try {
    return Uint8Array.fromBase64(base64);
  } catch {
    return null;
  }
}
