/**
 * Decides which calls are large. Large calls need a permit, and small ones never wait for them.
 *
 * The problem: a request of ten bytes may read a value of 8 MiB. Nobody knows that before the read, and afterwards the
 * memory is already allocated.
 *
 * The idea: a read's first attempt has a small size limit, and if the record is larger, a replica returns
 * only its size. The call then waits for a permit without holding any memory, and reads again. So only values
 * above the limit cost an extra round trip, and even they avoid it if this node is one of their replicas.
 * Redis commands have such a limit on their replies, and `list` has one on its page.
 */

import type { Failure } from "../dynamo/quorum/failure.ts";
import type { MemoryGrant, MemoryReservation } from "../runtime/memory_budget.ts";
import { definiteFailure } from "../messages/coordinator_protocol.ts";

/** A call whose value has at least this size counts as large, and must wait for a permit. */
const LARGE_BYTES = 64 * 1024;
/** With more calls in flight than this, the size limit of a read's first attempt shrinks in proportion. */
const FULL_READS = 64;
/** The size limit of a read's first attempt never shrinks below this, however many calls are in flight. */
export const MIN_READ_BYTES = 1024;

/** The failure of a call that could not get memory, or a permit to run as a large call, in time. */
export const NO_MEMORY = definiteFailure("overloaded", "this node has too many large requests; try again");

/** Returns the failure of a request whose memory reservation was not granted. */
export function memoryFailure({ account: { budget } }: MemoryReservation, grant: MemoryGrant): Failure {
  // Use `aborted` rather than `overloaded`, or any client that disconnects could make the node look unhealthy.
  if (grant === "closed") return definiteFailure("aborted", "the client has disconnected");
  const limit = `${budget.maxRequestBytes} bytes`;
  return definiteFailure(
    "too-much-memory",
    `the request and its reply need more than ${limit}; ask for less at once`,
  );
}

/** The failure of a call whose result exceeded its size limit. It is internal, and never reaches a client. */
export interface NeedsBytes extends Failure {
  /** The higher size limit with which to retry the call. */
  readonly neededBytes: number;
}

/** Returns the failure of a read whose record is larger than its `maxBytes`. */
export function overMaxBytes(neededBytes: number): NeedsBytes {
  return { ...definiteFailure("overloaded", "the value is too large to read now"), neededBytes };
}

export function needsBytes(outcome: object): outcome is NeedsBytes {
  return "neededBytes" in outcome;
}

export function isLarge(sizeBytes: number): boolean {
  return sizeBytes >= LARGE_BYTES;
}

/**
 * Returns the `maxBytes` of a read's first attempt. It shrinks as more calls are in flight, so that together these
 * reads fetch less than 33 MiB.
 */
export function firstReadBytes(callsInFlight: number): number {
  return Math.max(MIN_READ_BYTES, Math.floor((LARGE_BYTES - 1) * Math.min(1, FULL_READS / callsInFlight)));
}

/** Returns the `maxBytes` for a record of known size, with headroom in case the record grows before it is read. */
export function withHeadroom(sizeBytes: number): number {
  return sizeBytes + (sizeBytes >> 4);
}
