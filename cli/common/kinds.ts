/** The value types that flags can have: all types that settings use, plus those that only commands use. */

import { parsed, type ValueKind } from "../../storage/util/value_kinds.ts";

export * from "../../storage/util/value_kinds.ts";

/** The version information (context) that `denamo get` prints, in hex. It is empty for a key that does not exist. */
export const context: ValueKind<Uint8Array> = parsed(
  "bytes in hexadecimal, an even number of digits 0-9 and a-f",
  "HEX",
  (text) => /^([0-9a-f]{2})*$/i.test(text) ? Uint8Array.fromHex(text) : undefined,
);

/** A prefix of the keys that a user may access. */
export const prefix: ValueKind<string> = parsed(
  "literal text that is not empty, has no control character, and does not end with * like a pattern",
  "PREFIX",
  (text) => /^$|\p{Cc}|\*$/u.test(text) ? undefined : text,
);
