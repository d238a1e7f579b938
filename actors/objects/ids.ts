/** The id of a member of the ring: 16 random bytes as 32 hex digits. It is stored in the node's data directory. */
export type NodeId = string;

/** The id under which a store creates versions: 32 hex digits, like {@link NodeId}, but new at each start. */
export type ActorId = string;

/** The id of one client write: 16 random bytes as 32 hex digits. All retries of the write have the same id. */
export type RequestId = string;

/** The stored state of one key (its versions and its version vector), encoded as bytes by `codec.ts`. */
export type EncodedObject = Uint8Array;
