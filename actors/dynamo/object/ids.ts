import type { Random } from "../../../storage/env/environment.ts";

/** The id of a member of the ring: 16 random bytes as 32 hex digits. It is stored in the node's data directory. */
export type NodeId = string;

/**
 * The id of a writer in version vectors: 32 hex digits. A store takes a new one at each start, which begins with
 * {@link STORE_PREFIX}. A re-sent write uses its request id.
 */
export type WriterId = string;

/** The id of one client write: 32 hex digits, unique in the cluster. All attempts of the write have the same id. */
export type RequestId = string;

/**
 * The ids of stores begin with these digits, and request ids must not. Otherwise a retry marker could cover the
 * versions of a store.
 */
export const STORE_PREFIX = "ff";

/** The writer of a rewrite marker (`object.ts`) is the id of a store, with these digits in place of its prefix. */
export const REWRITE_MARKER_PREFIX = "fe";

/** A sender begins all its request ids with the same bytes, this many. A counter follows. */
export const REQUEST_PREFIX_BYTES = 10;

/** Returns random bytes with which a sender begins its request ids. They never begin with {@link STORE_PREFIX}. */
export function newRequestPrefix(random: Pick<Random, "bytes">): Uint8Array {
  const prefix = random.bytes(REQUEST_PREFIX_BYTES);
  prefix[0]! &= 0x7f;
  return prefix;
}

/** The stored state of one key (its versions and its version vector), encoded as bytes by `codec.ts`. */
export type EncodedObject = Uint8Array;
