/**
 * A part is everything that a transaction does to one key: checks, and then changes. It runs as one atomic change, and
 * its answer is a report for the transaction's coordinator (`../transaction/transaction.ts`).
 */

import {
  array,
  encodeWhole,
  flag,
  type Layout,
  nullable,
  option,
  optional,
  sized,
  struct,
  text,
  u16,
  u32,
  u64,
  u8,
} from "../../../storage/util/binary.ts";
import { assert } from "../../../storage/util/assert.ts";
import { readWhole } from "../../../storage/util/byte_reader.ts";
import { ByteWriter } from "../../../storage/util/byte_writer.ts";
import { Slab } from "../../../storage/util/slab.ts";
import type { TransactionAttempt } from "../object/intent.ts";
import type { Dot } from "../object/version_vector.ts";
import type { AtomicChange } from "./change_layout.ts";

export type Part = AtomicChange & { readonly kind: "part" };
export type Prepare = Part & { readonly attempt: TransactionAttempt };

/** What running a part has found out. */
export interface PartFindings {
  /** The positions of the checks that have failed. If there are any, no change has run. */
  readonly failedChecks: readonly number[];
  /** Whether all checks have failed and can never pass again, because they name versions that have been replaced. */
  readonly hasFailedForGood: boolean;
  /** The answer of each change that has run. */
  readonly answers: readonly (Uint8Array | null)[];
  /** When the value on which the part depends expires. Absent if it never does, or if the part depends on none. */
  readonly expiresMs?: number | undefined;
  /** For a part that has stored an intent: the size of the old values, which were written again beside it. */
  readonly keptBytes?: number | undefined;
}

export interface PartReport extends PartFindings {
  /** Names the state that the part has found (see {@link nameState}). Empty if that state has no version. */
  readonly state: string;
  /** Whether that state comes from a plain write. */
  readonly isPlain: boolean;
  /** Whether the key has a value in that state. */
  readonly exists?: boolean | undefined;
  /** Whether the part has had to wait for another transaction. */
  readonly hasWaited?: boolean | undefined;
}

const answer = struct({ flags: u8, bytes: nullable(1, "follows", sized(u32)) });
const report: Layout<PartReport> = struct({
  flags: u8,
  hasFailedForGood: flag(1),
  isPlain: flag(2),
  expiresMs: optional(4, u64),
  hasWaited: option(8),
  exists: option(16),
  keptBytes: optional(32, u32),
  state: text(u8),
  failedChecks: array(u16, u16),
  answers: array<Uint8Array | null>(u16, {
    write: (to, bytes) => answer.write(to, { bytes }),
    read: (from) => answer.read(from).bytes,
  }),
});

/** The size of a report whose answers are short. */
const USUAL_BYTES = 96;
const slab = new Slab(8 * 1024, USUAL_BYTES);

export function encodeReport(found: PartReport): Uint8Array {
  return encodeWhole(report, found, new ByteWriter(slab.take(USUAL_BYTES)));
}

export function decodeReport(bytes: Uint8Array | null): PartReport {
  const found = bytes && readWhole(bytes, report.read);
  assert(found !== null, "the answer to a part is not a report");
  return found;
}

/**
 * Names the state of a key by the origin of its winner, and by whether it exists. Unlike a context, the name survives
 * a rewrite and an aborted intent, and changes when the value expires.
 */
export function nameState({ writerId, counter }: Dot, exists: boolean): string {
  return `${writerId}${exists ? "+" : "-"}${counter}`;
}

/** Whether a change is a part that stores its effect as an intent. */
export function isPrepare(change: AtomicChange): change is Prepare {
  return change.kind === "part" && change.attempt !== undefined && change.changes.length > 0;
}
