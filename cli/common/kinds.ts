/** The value types that flags can have: all types that settings use, plus a causal context. */

import { parsed, type ValueKind } from "../../storage/util/value_kinds.ts";

export * from "../../storage/util/value_kinds.ts";

/** The version information (context) that `denamo get` prints, in hex. It is empty for a key that does not exist. */
export const context: ValueKind<Uint8Array> = parsed(
  "bytes in hexadecimal, an even number of digits 0-9 and a-f",
  "HEX",
  (text) => /^([0-9a-f]{2})*$/i.test(text) ? Uint8Array.fromHex(text) : undefined,
);
