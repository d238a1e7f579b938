/**
 * Records in partition 2 of an engine in memory, for tests that count what is read.
 *
 * @module
 */

import type { Change, Engine, ScanOptions } from "../../../storage/engine/engine.ts";
import { KeyIndex } from "../../../storage/keys/key_index.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { encodeObject } from "../../dynamo/object/codec.ts";
import { buildVersion, type StoredObject } from "../../dynamo/object/object.ts";
import { fake } from "../../runtime/testing/fake.ts";
import { Records } from "../records.ts";

/** The partition that has the records. */
export const PARTITION = 2;

/** The key with the number `n`. Keys sort like their numbers. */
export function keyOf(n: number): Uint8Array {
  return Uint8Array.of(n >> 8, n & 255);
}

/** The number of a key. */
export function numberOf(key: Uint8Array): number {
  return key[0]! << 8 | key[1]!;
}

/** An object with one sibling for each argument. Null is a tombstone, and a value has one byte by default. */
export function objectOf(
  ...versions: readonly ({ readonly sizeBytes?: number; readonly expiresMs?: number } | null)[]
): StoredObject {
  const siblings = versions.map((version, n) => {
    const value = version && new Uint8Array(version.sizeBytes ?? 1).fill(7);
    const dot = { writerId: `${n}`.repeat(32), counter: 1 };
    const expiresMs = version?.expiresMs === Infinity ? undefined : version?.expiresMs;
    const write = { dot, requestId: "f".repeat(32), value, crc32c: value ? crc32c(value) : 0, expiresMs };
    return buildVersion(write, 1, false);
  });
  return { vector: siblings.map(({ dot }) => dot), siblings };
}

/** Holds records, and counts those that are read. */
export class CountedRecords {
  /** The number of records or heads that were read. */
  reads = 0;
  /** Their size together. */
  readBytes = 0;
  /** Keeps the records, and counts the reads. */
  readonly engine: Engine;
  /** Reads the records, as a store does. */
  readonly records: Records;
  readonly #index = new KeyIndex();

  /** Begins without records. */
  constructor() {
    const count = (
      record: Uint8Array | null,
    ) => (this.reads++, this.readBytes += record?.length ?? 0, record);
    const get = (partition: number, key: Uint8Array) => count(this.#index.get(partition, key));
    const scan = (options: ScanOptions) => {
      // Like `lsm`, this engine does not count the whole records in a page of heads.
      const page = this.#index.scan(options.headsOnly ? { ...options, limitBytes: Infinity } : options);
      for (const { record } of page.entries) count(record);
      return page;
    };
    const write = (changes: readonly Change[]) => {
      for (const change of changes) this.#index.apply(change, 0);
      return Promise.resolve();
    };
    const partitions = () => this.#index.partitions();
    this.engine = { get, scan, write, partitions, count: () => this.#index.keys } as unknown as Engine;
    const { clock, log } = fake().environment;
    this.records = new Records(this.engine, log, clock);
  }

  /** Stores an object or a record under the key with the number `n`. Null removes the key. */
  store(n: number, object: StoredObject | Uint8Array | null): void {
    const record = object === null || object instanceof Uint8Array ? object : encodeObject(object);
    const before = this.#index.get(PARTITION, keyOf(n));
    void this.records.write([{ partition: PARTITION, key: keyOf(n), record, before }]);
  }
}
