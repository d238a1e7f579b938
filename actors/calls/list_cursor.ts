/**
 * Encodes the cursor of `list` as text. The cursor holds only the key after which the listing continues, so any node
 * and any port can resume it at any time. It grants no access: each call has its own prefix, range and permissions.
 */

import { LIMITS } from "../../storage/util/limits.ts";

/** Returns base64url, which needs no escapes in a URL. */
export function encodeCursor(key: Uint8Array): string {
  // Use `btoa`, because the client also runs on versions of Node that lack `toBase64`.
  return btoa(String.fromCharCode(...key)).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

/** Reads a text that {@link encodeCursor} has written. Returns undefined for any other text. */
export function decodeCursor(text: string): Uint8Array | undefined {
  if (!/^[\w-]+$/.test(text) || text.length % 4 === 1) return undefined;
  const key = Uint8Array.from(
    atob(text.replaceAll("-", "+").replaceAll("_", "/")),
    (character) => character.charCodeAt(0),
  );
  return key.length <= LIMITS.keyBytes && encodeCursor(key) === text ? key : undefined;
}
