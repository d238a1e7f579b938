/** The value types that flags can have: all types that settings use, plus those that only commands use. */

import { leftoverInPrefix } from "../../storage/util/leftovers.ts";
import { list, name, parsed, type ValueKind, withoutLeftovers } from "../../storage/util/value_kinds.ts";

export * from "../../storage/util/value_kinds.ts";

/** The version information (context) that `denamo get` prints, in hex. It is empty for a key that does not exist. */
export const context: ValueKind<Uint8Array> = parsed(
  "bytes in hexadecimal, an even number of digits 0-9 and a-f",
  "HEX",
  (text) => /^([0-9a-f]{2})*$/i.test(text) ? Uint8Array.fromHex(text) : undefined,
);

/**
 * Key prefixes. A prefix may contain spaces, so only commas separate them. A space at the end of one is rejected: it is
 * probably a slip, but removing it would allow more keys.
 */
export const prefixes: ValueKind<readonly string[]> = list(
  withoutLeftovers(
    { ...name("PREFIX"), expected: "literal prefixes, separated by commas" },
    leftoverInPrefix,
  ),
  /, */,
);
