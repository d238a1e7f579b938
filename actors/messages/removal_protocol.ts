/**
 * The messages that remove tombstones and old metadata (`actors/dynamo/object/pruning.ts`) from a replica store, and
 * that ask whether the store has lost data. `actors/repair/tombstone_collector.ts` and `actors/repair/recovery.ts` send
 * them.
 */

import { cooldown, FIELD, PAGE_ENTRIES, placement } from "./store_protocol.ts";
import type { Placement } from "../dynamo/ring/ownership.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import {
  flag,
  hexId,
  type Infer,
  integer,
  list,
  nullable,
  optional,
  type ProtocolOf,
  record,
  SchemaError,
  text,
} from "../../storage/util/schema.ts";

/** A range in a partition's index of removable keys. The bounds are opaque outside the store; null means unbounded. */
export interface IndexRange {
  readonly partition: number;
  readonly after: Uint8Array | null;
  readonly upTo: Uint8Array | null;
}

/** Keys of one partition whose tombstones or old metadata (`actors/dynamo/object/pruning.ts`) can be removed. */
export interface RemovablePage {
  readonly keys: readonly Uint8Array[];
  /** The hash of each key's object; null if the object cannot be read. The objects may not be durable yet. */
  readonly hashes: readonly (Uint8Array | null)[];
  /** The bound at which this page ends, and after which the next one begins. */
  readonly last: Uint8Array | null;
  /** The timestamp of the index position `last`, in milliseconds since the Unix epoch; 0 for an empty page. */
  readonly lastMs: number;
  /** Whether this is the last page of the range. */
  readonly isDone: boolean;
  readonly readBytes: number;
}

/** An object's old metadata: unused version vector entries. */
const history = record({
  vector: list(record({ writerId: hexId(16), counter: integer(1) }), LIMITS.vectorEntries),
});

/**
 * The fields of a `remove` request. It uses parallel lists instead of one record per key, because encoding the field
 * names for each key would cost as much as removing the key.
 */
const removalFields = record({
  ...placement,
  keys: FIELD.keys,
  hashes: list(FIELD.hash, PAGE_ENTRIES),
  histories: optional(list(nullable(history), PAGE_ENTRIES)),
});

const removal: typeof removalFields = (value, path) => {
  const body = removalFields(value, path);
  const { keys, hashes, histories = hashes } = body;
  if (hashes.length === keys.length && histories.length === keys.length) return body;
  throw new SchemaError(path, "lists of equal length", value);
};

export const REMOVAL_MESSAGES = {
  /** Return the hashes of the objects under these keys, once the objects are durable. */
  hashes: {
    body: record({ ...placement, keys: FIELD.keys, withHistories: optional(flag) }),
    reply: record({
      /** False if this replica cannot take part in the garbage collection of this partition's tombstones now. */
      ok: flag,
      /** One object hash for each requested key; null if the object has no tombstones or old metadata to remove. */
      hashes: list(nullable(FIELD.hash), PAGE_ENTRIES),
      /**
       * Each key's old metadata, if `withHistories` is set. An entry is null if the key has too little old metadata to
       * be worth pruning, or if the reply has reached its size limit.
       */
      histories: optional(list(nullable(history), PAGE_ENTRIES)),
      ...cooldown,
    }),
  },
  /**
   * Remove tombstones and old metadata from each object that still has the hash given for its key. From any other
   * object, remove only the metadata in `histories`. Returns how many objects were changed or removed, once that is
   * durable. `hasMore` means that some changes did not fit into one write, or could not be written, so the request
   * should be repeated.
   */
  remove: {
    body: removal,
    reply: record({ removed: integer(0, PAGE_ENTRIES), hasMore: optional(flag), ...cooldown }),
  },
  /** Report which partitions of the store are incomplete, and how much data may be lost. */
  integrity: {
    body: record({}),
    reply: record({
      /** The partitions that do not count for reads until this store has fetched them from other owners. */
      incomplete: FIELD.partitions,
      /**
       * The incomplete partitions that may have lost old acknowledged writes, not just the last ones before a crash.
       */
      lost: FIELD.partitions,
      /** The partitions that have data in damaged files. Salvaging the files will show whether any of it is lost. */
      damaged: FIELD.partitions,
      /** An id that changes when the store restarts or loses data. */
      runId: text(64),
      /** The last sealed round of tombstone collection: the store refuses objects sent in earlier rounds. */
      sealed: integer(0),
    }),
  },
  /** Make all writes that the store has accepted so far durable. Returns false if the disk fails. */
  sync: { body: record({}), reply: flag },
};
export type Hashes = Infer<typeof REMOVAL_MESSAGES.hashes.reply>;
export type Removal = Infer<typeof REMOVAL_MESSAGES.remove.body>;
export type Removed = Infer<typeof REMOVAL_MESSAGES.remove.reply>;
export type Integrity = Infer<typeof REMOVAL_MESSAGES.integrity.reply>;

/** A key, with the hash and perhaps the old metadata of the object on which all owners have agreed. */
export interface RemovableKey {
  readonly key: Uint8Array;
  readonly hash: Uint8Array;
  readonly history?: Infer<typeof history>;
}

/** Returns the body of a `remove` request. */
export function removalOf({ partition, epoch }: Placement, agreed: readonly RemovableKey[]): Removal {
  const histories = agreed.map(({ history }) => history ?? null);
  return {
    partition,
    epoch,
    keys: agreed.map(({ key }) => key),
    hashes: agreed.map(({ hash }) => hash),
    ...histories.some((history) => history !== null) && { histories },
  };
}

/** The reply to a `hashes` request if this replica cannot take part in the garbage collection of tombstones now. */
export const NO_HASHES: Hashes = { ok: false, hashes: [] };

export interface StoreRun {
  /** A random id that changes whenever the replica store starts or loses data. */
  readonly runId: string;
  /** Whether the store accepts writes, and none of its partitions is missing data. */
  readonly isHealthy: boolean;
}

export type RemovalProtocol = ProtocolOf<typeof REMOVAL_MESSAGES> & {
  describeRun: [Record<never, never>, StoreRun];
  /**
   * Name the partitions that may have removable keys, and whose first owner is this node. Also count the tombstones of
   * the whole store. Never sent to a peer.
   */
  describeRemovable: [Record<never, never>, { partitions: readonly number[]; tombstones: number }];
  /** Read the first page of a range, the oldest keys first; null if the disk fails. Never sent to a peer. */
  listRemovable: [IndexRange, RemovablePage | null];
  /**
   * Flush all objects whose hashes the store has reported, unless its disk is full or its engine cannot flush. Returns
   * false if the flush fails. Never sent to a peer.
   */
  flushListed: [Record<never, never>, boolean];
  /** Rewrite the damaged files of the store. Never sent to a peer. */
  salvage: [Record<never, never>, void];
  /**
   * Tells the store what to do with a partition whose copy may be outdated. If `isRebuilt` is true, the store must drop
   * its copy and fetch the partition again. Otherwise it keeps the copy. Never sent to a peer.
   */
  resolve: [{ partition: number; isRebuilt: boolean }, void];
};
