/** The messages of the actor that lists the keys of the whole cluster. */

import type { Failure } from "../dynamo/quorum/failure.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { SiblingValue } from "../dynamo/object/object.ts";

/** A position in a listing: the listing continues in `partition`, after the key `after`. */
export type ListPosition = {
  readonly partition: number;
  /** The listing continues after this key, in its stored form (`stored_key.ts`). Null: at the partition's beginning. */
  readonly after: Uint8Array | null;
};

/** Asks for the next keys of a listing. */
export type ListRequest = {
  /** Where the listing continues: the field `next` of the previous answer. Null to begin a listing. */
  readonly place: ListPosition | null;
  /** Only keys that begin with these bytes are listed. */
  readonly prefix: Uint8Array;
  /** The Redis database whose keys are listed. Default 0, the key space of all ports. */
  readonly database?: number;
  /** The maximum number of keys in the answer. A number above {@link MOST_LISTED} counts as that limit. */
  readonly most: number;
  /** When this time is over, the node stops searching and answers with the keys that it has found so far. */
  readonly timeoutMs: number;
};

/**
 * A listing request within a node. `Kv` adds `within` for a user who may read only some keys
 * (`actors/kv/rights.ts`).
 */
export type NarrowedRequest = ListRequest & {
  /** The prefixes that are searched instead of `prefix`. The answer does not depend on any other key. */
  readonly within?: readonly Uint8Array[];
};

/** A key in a listing. The key has a value, items (such as the fields of a hash), or both. */
export type ListedKey = {
  readonly key: Uint8Array;
  readonly hasValue: boolean;
  /** The type of the key's first item, one of `ITEM_TYPES`. Absent if the key has no items. */
  readonly itemType?: number;
};

/** The next keys of a listing. `keys` may be empty although more keys follow. */
export type Listed = {
  readonly ok: true;
  /** The listed keys, ordered by partition, and within a partition by key. */
  readonly keys: readonly ListedKey[];
  /** The place at which the next request continues; null if the listing is complete. */
  readonly next: ListPosition | null;
};

export const MOST_LISTED = 1000;

/** Asks for the next items of a key, such as the fields of a hash (`actors/dynamo/object/stored_key.ts`). */
export type ItemsRequest = {
  readonly key: Uint8Array;
  /** The type of the items, one of `ITEM_TYPES`. */
  readonly type: number;
  /** The first item name that may be in the answer: `next` of the previous answer. Null: begin with the first item. */
  readonly from: Uint8Array | null;
  /** The item name before which the listing stops. Null: list up to the last item. */
  readonly to: Uint8Array | null;
  readonly most: number;
  readonly timeoutMs: number;
};

/** An item of a key, such as a field of a hash, with its values. */
export type ListedItem = {
  readonly item: Uint8Array;
  /** The item's values. There may be several after concurrent writes. */
  readonly values: readonly SiblingValue[];
  /** The position in `values` of the value for readers that expect only one. Absent if it is 0. */
  readonly winner?: number;
  /** Pass this context to a write of the item, to replace exactly the values that were listed. */
  readonly context: Uint8Array;
};

/** The next items of a key, such as the fields of a hash, in order. `items` may be empty although more follow. */
export type ListedItems = {
  readonly ok: true;
  readonly items: readonly ListedItem[];
  /** The item name from which to continue; null if there are no more items. */
  readonly next: Uint8Array | null;
};

export type FirstItemRequest = Pick<ItemsRequest, "key" | "timeoutMs">;

/** The first item of a key, such as a field of a hash. `item` is null if the key has no items. */
export type FirstItem = {
  readonly ok: true;
  readonly item: Pick<ListedItem, "values" | "winner"> & { readonly type: number } | null;
};

export type KeyListerProtocol = {
  /**
   * To list all keys, ask again with `next` of each answer, until `next` is null. A key that exists from the first
   * request to the last answer is returned at least once. A key that was deleted, or has expired, before the first
   * request is not returned. Each answer takes several messages to the replicas, so ask for many keys at a time.
   */
  list: [NarrowedRequest, Listed | Failure];
  items: [ItemsRequest, ListedItems | Failure];
  firstItem: [FirstItemRequest, FirstItem | Failure];
  /** Reports that the connection to a member broke. This message is only sent within a node. */
  peerLost: [{ node: NodeId }, void];
};
