/**
 * Reads the records of an engine, and checks them before they are used. Reading a single key never throws:
 * errors are logged, and damaged records are also counted. A scan does throw the engine's errors.
 *
 * The replica store also changes its objects only through this class, so that the cached records (`recent_records.ts`)
 * and the cached leader terms stay consistent with the engine. A term is cached only when it is read, and evicted by
 * every event that may change its record. If the disk silently damages that record, the cache still has the term that
 * the store promised.
 */

import {
  type Change,
  type Engine,
  isDamage,
  type SalvageOwner,
  type ScanOptions,
  type ScanPage,
} from "../../storage/engine/engine.ts";
import { NOT_PREFETCHED, type Prefetch, requireKeys } from "../../storage/engine/prefetch.ts";
import type { Clock, Log, LogFields } from "../../storage/env/environment.ts";
import { type StoredObject, verifyValues } from "../dynamo/object/object.ts";
import { decodeObject } from "../dynamo/object/codec.ts";
import type { EncodedObject } from "../dynamo/object/ids.ts";
import { termOf } from "../dynamo/atomic/term.ts";
import { isInternalKey, isTermKey, termKeyOf } from "../dynamo/object/stored_key.ts";
import type { Term } from "../dynamo/object/winner.ts";
import { findInternalRecords, internalKeysOf, type InternalRecords } from "./key_counts.ts";
import { RecentRecords } from "./recent_records.ts";

/** Why a record cannot be read. `unreadable`: the disk cannot read it now. `unavailable`: the store is closed. */
export type RecordFailure = "unreadable" | "unavailable";

/** A record, null if there is none, or why it cannot be read. */
export type RecordRead = EncodedObject | null | RecordFailure;

/**
 * {@link Records.readMany} stops reading ahead once it holds this many bytes, and reads the other records on demand.
 */
const READ_AHEAD_BYTES = 512 * 1024;

/** Sent in place of a damaged record. The coordinator fails to decode it, and then repairs this replica. */
const DAMAGED: EncodedObject = new Uint8Array(0);

/** A change, and the record that it replaces: null if there is none, undefined if it is damaged. */
export interface Replacement extends Change {
  readonly before?: EncodedObject | null | undefined;
}

/** Applies changes to an engine. Throws and rejects like {@link Engine.write}. */
export interface RecordWriter {
  write(changes: readonly Replacement[]): Promise<void>;
}

export class Records {
  readonly #writer: RecordWriter;
  /** How many unexpected events, such as a damaged record, were logged since the start. */
  alarms = 0;
  /** Whether the store is closed. A closed store reads no records. */
  isClosed = false;
  /** The prefetch state of the running handler; set only if the handler can be aborted and rerun (`prefetcher.ts`). */
  prefetch: Prefetch | undefined;
  readonly #recent: RecentRecords;
  /** Caches the leader term of each partition, because every atomic read and write needs it. */
  readonly #terms = new Map<number, Term>();
  #internal: InternalRecords | null = null;

  /** @param writer applies all changes. The replica store passes its index, which adds local records to each write. */
  constructor(readonly engine: Engine, readonly log: Log, clock: Clock, writer: RecordWriter = engine) {
    this.#recent = new RecentRecords(clock);
    this.#writer = writer;
  }

  /**
   * Returns the record of a key, null if there is none, or why it cannot be read. If `isNeededAgain` is true, the
   * record is kept for {@link Records.recall}. If the record exceeds `maxBytes`, only its size is returned.
   */
  read(partition: number, key: Uint8Array, isNeededAgain?: boolean): EncodedObject | null | RecordFailure;
  read(
    partition: number,
    key: Uint8Array,
    isNeededAgain?: boolean,
    maxBytes?: number,
  ): EncodedObject | null | RecordFailure | number;
  read(partition: number, key: Uint8Array, isNeededAgain = false, maxBytes = Infinity) {
    if (this.isClosed) return "unavailable";
    try {
      const record = this.engine.get(partition, key, maxBytes);
      if (typeof record === "number") return record;
      if (record !== null && record.length > maxBytes) return record.length;
      this.#recent.onRead(record);
      if (isNeededAgain) this.#recent.keep(partition, key, record);
      return record;
    } catch (error) {
      this.unreadable("a record could not be read", error);
      return isDamage(error) ? DAMAGED : "unreadable";
    }
  }

  /**
   * Like {@link Records.read}, but returns a recently read record from the cache. So it may miss disk damage that has
   * occurred since. Repairs must not use it, because they have to find out whether the record is intact on disk.
   */
  recall(partition: number, key: Uint8Array, isNeededAgain = false): EncodedObject | null | RecordFailure {
    const record = this.isClosed ? undefined : this.#recent.find(partition, key);
    return record === undefined ? this.read(partition, key, isNeededAgain) : record;
  }

  /** Whether {@link Records.recall} would return this very array from the cache. */
  isCached(partition: number, key: Uint8Array, record: EncodedObject): boolean {
    return this.#recent.find(partition, key) === record;
  }

  /** Returns the term of a partition; undefined if it cannot be read. Calls `onDamaged` if its record is damaged. */
  recallTerm(partition: number, onDamaged: () => void): Term | undefined {
    const known = this.isClosed ? undefined : this.#terms.get(partition);
    if (known !== undefined) return known;
    const record = this.recall(partition, termKeyOf(partition));
    if (typeof record === "string") return undefined;
    const object = record && this.decode(record);
    if (record !== null && object === null) {
      onDamaged();
      return undefined;
    }
    const term = termOf(object);
    this.#terms.set(partition, term);
    return term;
  }

  /** Tells `prefetch` what {@link Records.read} needs. */
  wantRead(prefetch: Prefetch, partition: number, key: Uint8Array, maxBytes?: number): void {
    this.engine.prefetching?.prefetchKey(prefetch, partition, key, maxBytes);
  }

  /** Tells `prefetch` what {@link Records.recall} needs. */
  wantRecall(prefetch: Prefetch, partition: number, key: Uint8Array): void {
    if (this.#recent.find(partition, key) === undefined) this.wantRead(prefetch, partition, key);
  }

  /** Tells `prefetch` what {@link Records.recallTerm} needs. */
  wantTerm(prefetch: Prefetch, partition: number): void {
    if (!this.#terms.has(partition)) this.wantRecall(prefetch, partition, termKeyOf(partition));
  }

  /**
   * Ensures that the records of these keys are prefetched; see {@link requireKeys}. Call it before reading many keys.
   *
   * @throws `NOT_PREFETCHED` if the handler must wait
   */
  require(partition: number, keys: Iterable<Uint8Array>, limitBytes?: number): void {
    if (this.prefetch !== undefined) requireKeys(this.engine, this.prefetch, partition, keys, limitBytes);
  }

  /**
   * Like {@link Records.require}, but also returns a function that gives the record of `keys[index]`. That function is
   * valid until the next write. While the disk is fast, this takes one lookup for each key instead of two.
   *
   * @throws `NOT_PREFETCHED` if the handler must wait
   */
  readMany(
    partition: number,
    keys: readonly Uint8Array[],
    limitBytes = Infinity,
    isNeededAgain = false,
  ): (index: number) => RecordRead {
    const reads: RecordRead[] = [];
    let readBytes = 0;
    for (const key of keys) {
      if (
        readBytes >= Math.min(limitBytes, READ_AHEAD_BYTES) || this.prefetch?.hasBegun || this.isDiskSlow()
      ) break;
      const read = this.read(partition, key, isNeededAgain);
      reads.push(read);
      if (read instanceof Uint8Array) readBytes += read.length;
    }
    this.require(partition, keys.slice(reads.length), limitBytes - readBytes);
    return (index) =>
      index < reads.length ? reads[index] as RecordRead : this.read(partition, keys[index]!, isNeededAgain);
  }

  /** Like {@link Records.readMany}, but skips the engine if all records are cached; see {@link Records.recall}. */
  recallMany(partition: number, keys: readonly Uint8Array[]): (index: number) => RecordRead {
    const kept = keys.map((key) => this.#recent.find(partition, key));
    if (this.isClosed || kept.includes(undefined)) return this.readMany(partition, keys);
    return (index) => kept[index] as RecordRead;
  }

  /** Whether a synchronous disk read could block the node for a long time. */
  isDiskSlow(): boolean {
    return true;
  }

  /** See {@link Engine.scan}. @throws `NOT_PREFETCHED` if the handler must wait */
  scan(options: ScanOptions): ScanPage {
    return this.engine.scan({ ...options, prefetch: this.prefetch });
  }

  /**
   * The sizes of the terms and ledgers. Cached, because every status report needs them.
   *
   * @throws `NOT_PREFETCHED` if the handler must wait
   */
  get internal(): InternalRecords {
    const { prefetch } = this;
    if (this.#internal === null && prefetch !== undefined && this.engine.stats().refusing !== "closed") {
      for (const partition of this.engine.partitions({ mayBeEmpty: true })) {
        for (const key of internalKeysOf(partition)) this.wantRead(prefetch, partition, key);
      }
      if (prefetch.wantedBytes > 0) throw NOT_PREFETCHED;
    }
    return this.#internal ??= findInternalRecords(this.engine);
  }

  /** See {@link Engine.write}. Even if the promise rejects, the engine returns the new records from now on. */
  write(changes: readonly Replacement[]): Promise<void> {
    // The engine's write throttle does not delay a term or a ledger. Otherwise a call that needs one would be
    // throttled twice, and could time out.
    const isInternal = changes.length === 1 && isInternalKey(changes[0]!.key);
    const durable = this.#writer.write(isInternal ? [{ ...changes[0]!, isThrottleExempt: true }] : changes);
    for (const { partition, key, record } of changes) {
      this.#recent.onWrite(partition, key, record);
      if (isInternalKey(key)) this.#internal?.note(partition, key, record);
      if (isTermKey(key)) this.#terms.delete(partition);
    }
    return durable;
  }

  /** See {@link Engine.sync}. */
  sync(): Promise<void> {
    return this.engine.sync();
  }

  /** See {@link Engine.dropPartition}. */
  dropPartition(partition: number): Promise<void> {
    this.#forget();
    return this.engine.dropPartition(partition);
  }

  /** See `Salvaging.salvage`. */
  async salvage(owner: SalvageOwner): Promise<void> {
    try {
      await this.engine.salvaging?.salvage(owner);
    } finally {
      this.#forget();
    }
  }

  /** Decodes a record. If it is damaged, logs this and returns null: a damaged object must never be merged. */
  decode(record: EncodedObject): StoredObject | null {
    try {
      const object = decodeObject(record);
      if (verifyValues(object)) return object;
      this.alarm("a value does not match its CRC-32C");
    } catch (error) {
      this.alarm("a record could not be decoded", { error: String(error) });
    }
    return null;
  }

  /** Whether a read returned an intact record, or established that the key has none. */
  isIntact(record: EncodedObject | null | RecordFailure): record is EncodedObject | null {
    return record === null || (typeof record !== "string" && this.decode(record) !== null);
  }

  /**
   * Logs and counts an event that should never happen. Also clears the caches, so that later reads see any disk damage.
   */
  alarm(message: string, fields: LogFields = {}): void {
    this.alarms++;
    this.#forget();
    this.log.error(message, fields);
  }

  /**
   * Logs a failed read. Only data corruption also increments `alarms`, because other disk errors may be temporary.
   * `NOT_PREFETCHED` is no failure, and is thrown again.
   */
  unreadable(message: string, error: unknown): void {
    if (error === NOT_PREFETCHED) throw error;
    const fields = { error: String(error) };
    if (isDamage(error)) this.alarm(message, fields);
    else this.log.warn(message, fields);
  }

  #forget(): void {
    this.#recent.clear();
    this.#terms.clear();
    this.#internal = null;
  }
}
