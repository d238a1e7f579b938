/**
 * The messages that remove tombstones and old metadata (`objects/history.ts`) from a replica store, and that ask how
 * reliable its data is. `actors/repair/collector.ts` and `actors/repair/refiller.ts` send them.
 */

import type { Placement } from "./protocol.ts";

/** The keys from which tombstones or old metadata can be removed, by partition. */
export type RemovableKeys = readonly { readonly partition: number; readonly keys: readonly Uint8Array[] }[];

/** A key from which tombstones or old metadata can be removed, and the hash of its object (`encodeHash`). */
export interface RemovableKey {
  readonly key: Uint8Array;
  readonly hash: Uint8Array;
}

export interface Removal extends Placement {
  readonly keys: readonly RemovableKey[];
}

/** One hash for each requested key. A hash is null if nothing can be removed from the object. */
export interface Hashes {
  /** Whether this copy of the partition can take part in a round of tombstone collection. */
  readonly ok: boolean;
  readonly hashes: readonly (Uint8Array | null)[];
}

/** The answer if the copy of a partition cannot take part in a round of tombstone collection. */
export const NO_HASHES: Hashes = { ok: false, hashes: [] };

/** How reliable the data of a store is. */
export interface Standing {
  /** Whether the store may have lost old acknowledged writes, and not only the last ones before a crash. */
  readonly isSerious: boolean;
  /** The partitions that this store has to fetch from other owners. */
  readonly incomplete: readonly number[];
  /** The store refuses objects from before this round of tombstone collection (`collection.ts`). */
  readonly sealed: number;
}

export interface StoreLife {
  /** A random id. It changes with every start of the store, and whenever the store loses data. */
  readonly life: string;
  /** Whether all partitions are complete, and the store takes writes. */
  readonly isWell: boolean;
}

export type RemovalProtocol = {
  life: [Record<never, never>, StoreLife];
  /** List at most `most` keys from which tombstones or old metadata can be removed. Sent only by this node. */
  listRemovable: [{ most: number }, RemovableKeys];
  /** Return the hashes of the objects under these keys, once the objects are durable. */
  hashes: [Placement & { keys: readonly Uint8Array[] }, Hashes];
  /** Remove tombstones and old metadata from objects that still have these hashes. Returns how many objects changed. */
  remove: [Removal, { removed: number }];
  standing: [Record<never, never>, Standing];
  /** Rewrite the damaged files of the store. Sent only by this node. */
  mend: [Record<never, never>, void];
  /** If `isRebuilt`, drop a copy that may be outdated and fetch it again; else accept it. Sent only by this node. */
  resolve: [{ partition: number; isRebuilt: boolean }, void];
};
