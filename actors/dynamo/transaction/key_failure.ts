/** Says whether a transaction's error is about one of its keys, or about its ledger. */

import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { printable } from "../../../storage/util/printable.ts";
import { clientKeyOf } from "../object/stored_key.ts";
import type { Failure } from "../quorum/failure.ts";

const SHOWN_BYTES = 100;

export const NO_LEDGER: Failure = {
  ok: false,
  code: "quorum-unmet",
  message: "a transaction needs a majority of the owners of its ledger, but too few nodes can be reached",
  definite: true,
};

/** Returns the failure of a commit as its caller should see it. The leader's message calls the ledger "the key". */
export function aboutLedger(failure: Failure): Failure {
  const message = failure.code === "quorum-unmet" && !failure.isDiskFull
    ? NO_LEDGER.message
    : `the transaction's ledger (an internal key) could not record the commit: ${failure.message}`;
  return { ...failure, message };
}

/** Returns the failure with the start of the stored key in its message. */
export function aboutKey(failure: Failure, stored: Uint8Array): Failure {
  const key = clientKeyOf(stored);
  const text = decodeUtf8(key.subarray(0, SHOWN_BYTES)) + (key.length > SHOWN_BYTES ? "…" : "");
  return { ...failure, message: `key ${printable(JSON.stringify(text))}: ${failure.message}` };
}
