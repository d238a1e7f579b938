/**
 * An index of the keys in a replica store: the hash trees, the keys with tombstones or old metadata that can be
 * removed, the times at which values expire, and runs of deleted keys. Every write updates the index. After a start,
 * the store reads all records to build the hash trees (`trees.ts`), and also fills the rest of the index.
 */

import type { EncodedObject } from "../dynamo/object/ids.ts";
import { hasLongHistory, isDeleted } from "../dynamo/object/pruning.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { fromHex, toHex } from "../../storage/util/bytes.ts";
import { justAfter, keyBefore } from "../../storage/keys/neighbours.ts";
import { ExpiryIndex } from "./expiry.ts";
import { readHead, scanHeads } from "./heads.ts";
import { Listings } from "./listings.ts";
import type { Records } from "./records.ts";
import type { ObjectStore } from "./object_store.ts";
import type { ReplicaStoreProtocol } from "../messages/store_protocol.ts";
import { Trees } from "./trees.ts";
import type { NodeContext } from "../messages/directory.ts";
import type { ReplicaStoreOptions } from "./options.ts";

/** {@link KnownKeys} remembers at most `MAX_OF_ONE` keys per partition, and at most `MAX` keys in total. */
const MAX_OF_ONE = 1_000;
const MAX = 65_536;
/** It remembers fewer long keys: their hex strings have about this size together. */
const MAX_BYTES = 8 * 1024 * 1024;

/** The least pause between two slices of building the hash trees. A failed slice is retried after `SURVEY_RETRY_MS`. */
const SURVEY_PAUSE_MS = 1;
const SURVEY_RETRY_MS = 1_000;

export class UpkeepKeys {
  /** Keys that hold only tombstones. */
  readonly tombstones = new KnownKeys(isDeleted);
  /**
   * Live keys whose objects have enough outdated metadata to be worth a cleanup (`actors/dynamo/object/pruning.ts`).
   */
  readonly histories: KnownKeys;
  readonly expiry: ExpiryIndex;
  readonly trees: Trees;
  readonly listings: Listings;
  readonly #budget: ReplicaStoreOptions["budget"];
  #isSurveying = false;

  constructor(
    { leafKeys, longHistory, memory, budget }: ReplicaStoreOptions,
    readonly objects: ObjectStore,
    readonly context: Pick<NodeContext<ReplicaStoreProtocol>, "after">,
  ) {
    this.#budget = budget;
    this.histories = new KnownKeys((object) => hasLongHistory(object, longHistory));
    this.expiry = new ExpiryIndex(objects, memory?.expiry);
    this.trees = new Trees({
      leafKeys,
      objects,
      wake: () => this.#surveyAfter(0),
      onMet: (partition, key, object) => this.#note(partition, key, object),
    });
    this.listings = new Listings(objects, this.trees);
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
    for (const part of [this.tombstones, this.histories, this.expiry, this.listings.deleted]) {
      part.forget(partition);
    }
    this.trees.forget(partition);
  }

  /** Begins to search for the keys that did not fit into {@link KnownKeys}. Call this after keys were cleaned up. */
  searchLeftOut(): void {
    this.#surveyAfter(0);
  }

  /** Reads a part of the store to fill the index, and schedules the next part. Clients are served in between. */
  async survey(): Promise<void> {
    let result = await this.trees.survey();
    for (const known of [this.tombstones, this.histories]) {
      if (result === "done") result = await known.search(this.objects);
    }
    this.#isSurveying = false;
    const pauseMs = Math.max(SURVEY_PAUSE_MS, this.#budget?.cooldownMs ?? 0);
    if (result !== "done") this.#surveyAfter(result === "more" ? pauseMs : SURVEY_RETRY_MS);
  }

  #surveyAfter(delayMs: number): void {
    if (this.#isSurveying) return;
    this.#isSurveying = true;
    this.context.after(delayMs, "survey", {});
  }

  #note(partition: number, key: Uint8Array, object: StoredObject | null): void {
    if (object !== null) this.expiry.note(partition, key, object);
    if (object === null || !isDeleted(object)) this.listings.deleted.revive(partition, key);
    this.tombstones.note(partition, key, object);
    this.histories.note(partition, key, object);
  }
}

/**
 * A bounded set of keys whose tombstones or old metadata can be removed. The predicate `isOne` selects these keys. When
 * the set is full, it remembers only the range in which further keys lie. When it has room again, it scans the heads of
 * that range until it is full, and later continues from there.
 */
export class KnownKeys {
  size = 0;
  /** The number of keys whose tombstones or old metadata were removed since the store started. */
  collected = 0;
  /** For each partition: the range of the keys that were left out because this set was full. Both ends are in hex. */
  readonly #more = new Map<number, { first: string; last: string }>();
  readonly #keys = new Map<number, Set<string>>();
  #sizeBytes = 0;

  constructor(readonly isOne: (object: StoredObject) => boolean) {}

  /** Adds the key to this set if its new `object` needs a cleanup. Otherwise, or if `object` is null, removes it. */
  note(partition: number, key: Uint8Array, object: StoredObject | null): void {
    const keys = this.#keys.get(partition);
    if (object === null || !this.isOne(object)) {
      if (keys === undefined || !keys.delete(toHex(key))) return;
      this.size--;
      this.#sizeBytes -= 2 * key.length;
      if (keys.size === 0) this.#keys.delete(partition);
      return;
    }
    const name = toHex(key);
    if (keys?.has(name)) return;
    if (!this.#hasRoom(partition)) return this.#leaveOut(partition, name);
    if (keys === undefined) this.#keys.set(partition, new Set([name]));
    else keys.add(name);
    this.size++;
    this.#sizeBytes += name.length;
  }

  /** Returns at most `limit` of the remembered keys of a partition, in the order in which they became known. */
  of(partition: number, limit: number): Uint8Array[] {
    return [...this.#keys.get(partition) ?? []].slice(0, limit).map((name) => fromHex(name)!);
  }

  partitions(): number[] {
    return [...this.#keys.keys()];
  }

  forget(partition: number): void {
    for (const name of this.#keys.get(partition) ?? []) this.#sizeBytes -= name.length;
    this.size -= this.#keys.get(partition)?.size ?? 0;
    this.#keys.delete(partition);
    this.#more.delete(partition);
  }

  /** Reads one page to find keys that were left out. Returns `done` if there are none, or there is no room for them. */
  async search(records: Records): Promise<"more" | "done" | "failed"> {
    const [partition, range] = this.#more.entries().find(([partition]) => this.#hasRoom(partition)) ?? [];
    if (partition === undefined || range === undefined || records.isClosed) return "done";
    try {
      const scanned = scanHeads(records, partition, keyBefore(fromHex(range.first)!), fromHex(range.last));
      // An `await` would let a write run between reading a key and noting it.
      const { entries, done } = scanned instanceof Promise ? await scanned : scanned;
      for (const entry of entries) {
        if (!this.#hasRoom(partition)) return "more";
        const outline = readHead(records, partition, entry)?.object;
        // An outline has no values, and the size of the values decides whether a history is worth removing.
        const record = outline && this.isOne(outline) ? records.read(partition, entry.key) : null;
        if (record instanceof Uint8Array) this.note(partition, entry.key, records.decode(record));
        range.first = toHex(justAfter(entry.key));
      }
      if (done && this.#more.get(partition) === range) this.#more.delete(partition);
      return "more";
    } catch (error) {
      if (!records.isClosed) records.unreadable("the search for tombstones failed", error);
      return "failed";
    }
  }

  #hasRoom(partition: number): boolean {
    return this.size < MAX && this.#sizeBytes < MAX_BYTES &&
      (this.#keys.get(partition)?.size ?? 0) < MAX_OF_ONE;
  }

  #leaveOut(partition: number, name: string): void {
    const { first = name, last = name } = this.#more.get(partition) ?? {};
    this.#more.set(partition, { first: name < first ? name : first, last: name > last ? name : last });
  }
}
