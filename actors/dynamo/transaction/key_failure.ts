/** Says which of a transaction's keys an error is about. */

import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { printable } from "../../../storage/util/printable.ts";
import { clientKeyOf } from "../object/stored_key.ts";
import type { Failure } from "../quorum/failure.ts";

const SHOWN_BYTES = 100;

/** Returns the failure with the start of the stored key in its message. */
export function aboutKey(failure: Failure, stored: Uint8Array): Failure {
  const key = clientKeyOf(stored);
  const text = decodeUtf8(key.subarray(0, SHOWN_BYTES)) + (key.length > SHOWN_BYTES ? "…" : "");
  return { ...failure, message: `key ${printable(JSON.stringify(text))}: ${failure.message}` };
}
