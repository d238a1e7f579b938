/** The messages of the actor that lists the keys of the whole cluster. */

import type { Address } from "../runtime/messages.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { SiblingValue } from "../dynamo/object/object.ts";

/** A position in a listing: the listing continues in `partition`, after the key `after`. */
export type ListPosition = {
  readonly partition: number;
  /** The listing continues after this key, in its stored form (`stored_key.ts`). Null: at the partition's beginning. */
  readonly after: Uint8Array | null;
};

/** As the `database` of a listing: the databases 1 to 15 together. One listing of them costs less than fifteen. */
export const OTHER_DATABASES = -1;

/** The listings with these values of `database` return the keys of all Redis databases. */
export const ALL_DATABASES: readonly number[] = [0, OTHER_DATABASES];

/** Asks for the next keys of a listing. */
export type ListRequest = {
  /** Where the listing continues: the field `next` of the previous answer. Null to begin a listing. */
  readonly place: ListPosition | null;
  /** Only keys that begin with these bytes are listed. */
  readonly prefix: Uint8Array;
  /** The Redis database whose keys are listed, or -1 for the databases 1 to 15 together. Default 0. */
  readonly database?: number;
  /** The maximum number of keys in the answer. A number above {@link MAX_LISTED} counts as that limit. */
  readonly most: number;
  /** When this time is over, the node stops searching and answers with the keys that it has found so far. */
  readonly timeoutMs: number;
};

/** `plain` asks R owners. `majority` is a strict listing: it agrees with linearizable reads, and has no items. */
export type ListConsistency = "plain" | "majority";

/**
 * A listing request within a node. `Kv` adds `within` for a user who may read only some keys
 * (`actors/kv/rights.ts`).
 */
export type NarrowedRequest = ListRequest & {
  /** The prefixes that are searched instead of `prefix`. The answer does not depend on any other key. */
  readonly within?: readonly Uint8Array[];
  /** Default: `plain`. */
  readonly consistency?: ListConsistency;
  /** Only these partitions are listed. Default: all. */
  readonly share?: ReadonlySet<number> | undefined;
};

/** A key in a listing. The key has a value, items, or both. */
export type ListedKey = {
  readonly key: Uint8Array;
  /** The Redis database of the key. Absent for database 0. */
  readonly database?: number;
  readonly hasValue: boolean;
  readonly hasItems: boolean;
  /**
   * Only in a strict listing: the attributes of the value on which a majority of the owners agree. If it is absent
   * there, the key may exist or not, and only a linearizable read can tell.
   */
  readonly agreed?: Pick<SiblingValue, "contentType" | "expiresMs">;
};

/** The next keys of a listing. `keys` may be empty although more keys follow. */
export type Listed = {
  readonly ok: true;
  /** The listed keys, ordered by partition, and within a partition by key. */
  readonly keys: readonly ListedKey[];
  /** The place at which the next request continues; null if the listing is complete. */
  readonly next: ListPosition | null;
};

export const MAX_LISTED = 1000;
/** The key lister asks a store for at most this many keys at once. They take a few milliseconds at each of the two. */
export const SLICE_KEYS = 250;

/** Asks for the next items of a key (`actors/dynamo/object/stored_key.ts`). */
export type ItemsRequest = {
  readonly key: Uint8Array;
  /** The first item name that may be in the answer: `next` of the previous answer. Null: begin with the first item. */
  readonly from: Uint8Array | null;
  /** The item name before which the listing stops. Null: list up to the last item. */
  readonly to: Uint8Array | null;
  /** Whether to list the same items in descending order. The next request then has `next` as its `to`. */
  readonly reverse?: boolean;
  readonly most: number;
  readonly timeoutMs: number;
};

/** An item of a key, with its values. */
export type ListedItem = {
  readonly item: Uint8Array;
  /** The item's values. There may be several after concurrent writes. */
  readonly values: readonly SiblingValue[];
  /** The position in `values` of the value for readers that expect only one. Absent if it is 0. */
  readonly winner?: number;
  /** Pass this context to a write of the item, to replace exactly the values that were listed. */
  readonly context: Uint8Array;
};

/** The next items of a key, in order. `items` may be empty although more follow. */
export type ListedItems = {
  readonly ok: true;
  readonly items: readonly ListedItem[];
  /** The item name from which to continue; null if there are no more items. */
  readonly next: Uint8Array | null;
};

/** A listing of a port. The key lister sends the outcome to `origin`, with the message `answer`. */
export interface ListingCall<R> {
  readonly request: R;
  readonly origin: Address<"listener" | "http" | "redis_port">;
  readonly correlationId: number;
}

export type KeyListerProtocol = {
  /**
   * To list all keys, ask again with `next` of each answer, until `next` is null. A key that exists from the first
   * request to the last answer is returned at least once. A key that was deleted, or has expired, before the first
   * request is not returned. Each answer takes several messages to the replicas, so ask for many keys at a time.
   */
  list: [ListingCall<NarrowedRequest>, void];
  items: [ListingCall<ItemsRequest>, void];
  /** Reports that the connection to a member broke. This message is only sent within a node. */
  peerLost: [{ node: NodeId }, void];
};
