/**
 * The messages that remove tombstones and old metadata (`objects/history.ts`) from a replica store, and that ask how
 * reliable its data is. `actors/repair/collector.ts` and `actors/repair/refiller.ts` send them.
 */

import { FIELD, PAGE_ENTRIES, placement } from "./protocol.ts";
import { flag, integer, list, nullable, type ProtocolOf, record, type Shaped } from "../runtime/shape.ts";

/** The keys from which tombstones or old metadata can be removed, by partition. */
export type RemovableKeys = readonly { readonly partition: number; readonly keys: readonly Uint8Array[] }[];

export const REMOVAL_MESSAGES = {
  /** Return the hashes of the objects under these keys, once the objects are durable. */
  hashes: {
    body: record({ ...placement, keys: FIELD.keys }),
    reply: record({
      /** Whether this copy of the partition can take part in a round of tombstone collection. */
      ok: flag,
      /** One hash for each key. A hash is null if nothing can be removed from the object. */
      hashes: list(nullable(FIELD.hash), PAGE_ENTRIES),
    }),
  },
  /** Remove tombstones and old metadata from objects that still have these hashes. Returns how many objects changed. */
  remove: {
    body: record({ ...placement, keys: list(record({ key: FIELD.key, hash: FIELD.hash }), PAGE_ENTRIES) }),
    reply: record({ removed: integer(0, PAGE_ENTRIES) }),
  },
  /** Report how reliable the data of the store is. */
  standing: {
    body: record({}),
    reply: record({
      /** Whether the store may have lost old acknowledged writes, and not only the last ones before a crash. */
      isSerious: flag,
      /** The partitions that this store has to fetch from other owners. */
      incomplete: FIELD.partitions,
      /** The store refuses objects from before this round of tombstone collection (`collection.ts`). */
      sealed: integer(0),
    }),
  },
};
export type Hashes = Shaped<typeof REMOVAL_MESSAGES.hashes.reply>;
export type Removal = Shaped<typeof REMOVAL_MESSAGES.remove.body>;
export type RemovableKey = Removal["keys"][number];
export type Standing = Shaped<typeof REMOVAL_MESSAGES.standing.reply>;

/** The answer if the copy of a partition cannot take part in a round of tombstone collection. */
export const NO_HASHES: Hashes = { ok: false, hashes: [] };

export interface StoreLife {
  /** A random id. It changes with every start of the store, and whenever the store loses data. */
  readonly life: string;
  /** Whether all partitions are complete, and the store takes writes. */
  readonly isWell: boolean;
}

export type RemovalProtocol = ProtocolOf<typeof REMOVAL_MESSAGES> & {
  life: [Record<never, never>, StoreLife];
  /** List at most `most` keys from which tombstones or old metadata can be removed. Sent only by this node. */
  listRemovable: [{ most: number }, RemovableKeys];
  /** Rewrite the damaged files of the store. Sent only by this node. */
  mend: [Record<never, never>, void];
  /** If `isRebuilt`, drop a copy that may be outdated and fetch it again; else accept it. Sent only by this node. */
  resolve: [{ partition: number; isRebuilt: boolean }, void];
};
