/** Converts keys and values, which may contain any bytes, to fields of JSON and back. */

import { encodeUtf8 } from "../actors/runtime/bytes.ts";

/** Decodes UTF-8 and keeps a byte order mark, because it is part of the value. */
const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Bytes as a JSON field: text if they are valid UTF-8, and otherwise base64 in a field named `…_base64`. */
export function shownBytes(name: string, bytes: Uint8Array): Record<string, string> {
  try {
    return { [name]: UTF8.decode(bytes) };
  } catch {
    return { [`${name}_base64`]: bytes.toBase64() };
  }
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
