/**
 * A transaction whose changes are a function of several keys. The function belongs to the caller, and has no effect of
 * its own, so each attempt may run it again. It may see keys that were never so at one instant. Its result therefore
 * counts only if the attempt validates, even if that result is an error.
 */

import type { PartChange } from "../atomic/change_layout.ts";
import type { Failure } from "../quorum/failure.ts";

/** What the function returns for the keys that have been read so far. */
export type Computation =
  /** The changes of each key, in the order of the keys. */
  | { readonly ok: true; readonly changes: readonly (readonly PartChange[])[] }
  /** The function needs these keys, too. It runs again when they have been read. */
  | { readonly ok: true; readonly missingKeys: readonly Uint8Array[] }
  /** The function could not run. */
  | Failure;
