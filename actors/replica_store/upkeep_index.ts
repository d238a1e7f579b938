/**
 * An index of the keys in a replica store: the hash trees, the keys with tombstones or old metadata that can be
 * removed, and the times at which values expire. Every write updates the index. After a start, the store reads all
 * records to build the hash trees (`trees.ts`), and also fills the rest of the index.
 */

import type { EncodedObject } from "../dynamo/object/ids.ts";
import { hasLongHistory, isDeleted } from "../dynamo/object/history.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { fromHex, toHex } from "../../storage/util/bytes.ts";
import { ExpiryIndex } from "./expiry.ts";
import type { ObjectStore } from "./object_store.ts";
import type { ReplicaStoreProtocol } from "../messages/store_protocol.ts";
import { Trees } from "./trees.ts";
import type { NodeContext } from "../messages/directory.ts";
import type { ReplicaStoreOptions } from "./options.ts";

/** {@link KnownKeys} remembers at most `MOST_OF_ONE` keys per partition, and at most `MOST` keys in total. */
const MOST_OF_ONE = 1_000;
const MOST = 65_536;

/** The pause between two steps of building the hash trees. A failed step is retried after `SURVEY_RETRY_MS`. */
const SURVEY_PAUSE_MS = 1;
const SURVEY_RETRY_MS = 1_000;

export class UpkeepKeys {
  /** Keys that hold only tombstones. */
  readonly tombstones = new KnownKeys(isDeleted);
  /**
   * Live keys whose objects have enough outdated metadata to be worth a cleanup (`actors/dynamo/object/history.ts`).
   */
  readonly histories: KnownKeys;
  readonly expiry: ExpiryIndex;
  readonly trees: Trees;
  #isSurveying = false;

  constructor(
    { leafKeys, longHistory }: ReplicaStoreOptions,
    objects: ObjectStore,
    readonly context: Pick<NodeContext<ReplicaStoreProtocol>, "after">,
  ) {
    this.histories = new KnownKeys((object) => hasLongHistory(object, longHistory));
    this.expiry = new ExpiryIndex(objects);
    this.trees = new Trees({
      leafKeys,
      objects,
      wake: () => this.#surveyAfter(0),
      onMet: (partition, key, object) => this.#note(partition, key, object),
    });
  }

  /**
   * Updates the index after a write. `object` is the decoded new object. The caller may pass null if the object has no
   * tombstone, expiry time or old metadata. `before` is the old record: null if there was none, undefined if damaged.
   */
  onWrite(
    { partition, key }: { readonly partition: number; readonly key: Uint8Array },
    object: StoredObject | null,
    record: EncodedObject,
    before: EncodedObject | null | undefined,
  ): void {
    this.#note(partition, key, object);
    if (before === undefined) this.trees.doubt(partition, key);
    else if (before !== record) this.trees.onCommit(partition, key, before, record);
  }

  forget(partition: number): void {
    for (const known of [this.tombstones, this.histories]) known.forget(partition);
    this.trees.forget(partition);
  }

  /** Rescans a partition whose keys to clean up overflowed {@link KnownKeys}, after the listed keys were cleaned up. */
  surveyExhausted(): void {
    for (const known of [this.tombstones, this.histories]) {
      const partition = known.takeExhausted();
      if (partition !== null) this.trees.resurvey(partition);
    }
  }

  /** Reads a part of the store to build the hash trees, and schedules the next part. Clients are served in between. */
  async survey(): Promise<void> {
    const result = await this.trees.survey();
    this.#isSurveying = false;
    if (result !== "done") this.#surveyAfter(result === "more" ? SURVEY_PAUSE_MS : SURVEY_RETRY_MS);
  }

  #surveyAfter(delayMs: number): void {
    if (this.#isSurveying) return;
    this.#isSurveying = true;
    this.context.after(delayMs, "survey", {});
  }

  #note(partition: number, key: Uint8Array, object: StoredObject | null): void {
    if (object !== null) this.expiry.note(partition, object);
    this.tombstones.note(partition, key, object);
    this.histories.note(partition, key, object);
  }
}

/**
 * A bounded set of keys whose tombstones or old metadata can be removed. The predicate `isOne` selects these keys. When
 * the set is full, further keys are left out. After the remembered keys of a partition are cleaned up, the store scans
 * the partition again to find the rest.
 */
export class KnownKeys {
  size = 0;
  /** The number of keys whose tombstones or old metadata were removed since the store started. */
  collected = 0;
  /** Partitions with keys that need a cleanup but were left out of this set because it was full. */
  readonly #more = new Set<number>();
  readonly #keys = new Map<number, Set<string>>();

  constructor(readonly isOne: (object: StoredObject) => boolean) {}

  /** Adds the key to this set if its new `object` needs a cleanup. Otherwise, or if `object` is null, removes it. */
  note(partition: number, key: Uint8Array, object: StoredObject | null): void {
    const keys = this.#keys.get(partition);
    if (object === null || !this.isOne(object)) {
      if (keys === undefined || !keys.delete(toHex(key))) return;
      this.size--;
      if (keys.size === 0) this.#keys.delete(partition);
      return;
    }
    const name = toHex(key);
    if (keys?.has(name)) return;
    if (this.size >= MOST || (keys?.size ?? 0) >= MOST_OF_ONE) return void this.#more.add(partition);
    if (keys === undefined) this.#keys.set(partition, new Set([name]));
    else keys.add(name);
    this.size++;
  }

  /** Returns at most `most` of the remembered keys of a partition, in the order in which they became known. */
  of(partition: number, most: number): Uint8Array[] {
    return [...this.#keys.get(partition) ?? []].slice(0, most).map((name) => fromHex(name)!);
  }

  partitions(): number[] {
    return [...this.#keys.keys()];
  }

  forget(partition: number): void {
    this.size -= this.#keys.get(partition)?.size ?? 0;
    this.#keys.delete(partition);
    this.#more.delete(partition);
  }

  /**
   * Returns a partition to rescan, or null. A partition needs a rescan if some of its keys did not fit in this set, and
   * the set now holds none of its keys.
   */
  takeExhausted(): number | null {
    if (this.size >= MOST) return null;
    for (const partition of this.#more) {
      if (this.#keys.has(partition)) continue;
      this.#more.delete(partition);
      return partition;
    }
    return null;
  }
}
