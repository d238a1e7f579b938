import type { Random } from "../../../storage/env/environment.ts";

/** The id of a member of the ring: 16 random bytes as 32 hex digits. It is stored in the node's data directory. */
export type NodeId = string;

/**
 * The id of a writer in version vectors: 32 hex digits. A store generates a new id, beginning with
 * {@link STORE_PREFIX}, each time it starts. A retried write uses its request id as its writer id.
 */
export type WriterId = string;

/** The id of one client write: 32 hex digits, unique in the cluster. All attempts of the write have the same id. */
export type RequestId = string;

/**
 * The writer ids of stores begin with these hex digits, and request ids must not. A retried write adds its request id
 * to the version vector, where it could otherwise cover the versions that a store has created.
 */
export const STORE_PREFIX = "ff";

/**
 * The writer id of a rewrite marker (see `object.ts`) is a store's writer id with {@link STORE_PREFIX} replaced by
 * these digits.
 */
export const REWRITE_MARKER_PREFIX = "fe";

/** The length of the random prefix that all request ids of one sender share. The rest of the id is a counter. */
export const REQUEST_PREFIX_BYTES = 10;

/** Returns a random prefix for a sender's request ids. The prefix never begins with {@link STORE_PREFIX}. */
export function newRequestPrefix(random: Pick<Random, "bytes">): Uint8Array {
  const prefix = random.bytes(REQUEST_PREFIX_BYTES);
  prefix[0]! &= 0x7f;
  return prefix;
}

/** The stored state of one key (its versions and its version vector), encoded as bytes by `codec.ts`. */
export type EncodedObject = Uint8Array;
