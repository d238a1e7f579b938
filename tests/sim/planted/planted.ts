/**
 * Lists the planted bugs that are caught in simulated histories, and formats the table that shows how each was caught.
 *
 * @module
 */

import { ATOMIC_BUGS } from "./atomic.ts";
import type { Bug, Detection } from "./bug.ts";
import { CLIENT_BUGS } from "./clients.ts";
import { COLLECTION_BUGS } from "./tombstone_gc.ts";
import { PREFETCH_BUGS } from "./prefetches.ts";
import { HINT_BUGS } from "./hints.ts";
import { LATE_WRITE_BUGS } from "./late_writes.ts";
import { MACHINE_BUGS } from "./machines.ts";
import { QUORUM_BUGS } from "./quorums.ts";
import { RING_BUGS } from "./rings.ts";
import { SALVAGE_BUGS } from "./salvage.ts";
import { STEP_BUGS } from "./steps.ts";
import { STORE_BUGS } from "./stores.ts";
import { TRANSACTION_BUGS } from "./transactions.ts";
import { TREE_BUGS } from "./trees.ts";
import { LISTING_BUGS } from "./listings.ts";
import { TYPE_BUGS } from "./types.ts";
import { VERSION_BUGS } from "./versions.ts";
import { WRITE_TIME_BUGS } from "./write_times.ts";

/** The planted bugs of all subjects that have a plan of calls and faults, in one list. */
export const PLANTED: readonly Bug[] = [
  ...QUORUM_BUGS,
  ...VERSION_BUGS,
  ...STORE_BUGS,
  ...PREFETCH_BUGS,
  ...TREE_BUGS,
  ...RING_BUGS,
  ...CLIENT_BUGS,
  ...LATE_WRITE_BUGS,
  ...HINT_BUGS,
  ...MACHINE_BUGS,
  ...COLLECTION_BUGS,
  ...SALVAGE_BUGS,
  ...TYPE_BUGS,
  ...LISTING_BUGS,
  ...ATOMIC_BUGS,
  ...WRITE_TIME_BUGS,
  ...STEP_BUGS,
  ...TRANSACTION_BUGS,
];

const NAME_WIDTH = Math.max(...PLANTED.map(({ name }) => name.length));

/** Formats one row of the results table: the bug's name, the seed that caught it, and the kind of violation. */
export function row({ name }: Bug, detection: Detection | null): string {
  const caught = detection === null
    ? "   - not caught"
    : `${String(detection.seed).padStart(4)} ${detection.checker}`;
  return `${name.padEnd(NAME_WIDTH)} ${caught}`;
}
