/**
 * An engine as an `abstract-level` database. That is the interface of LevelDB and similar databases in JavaScript.
 *
 * The database is one partition. Its keys may be empty, but those of an engine may not, so each key gets a byte in
 * front. Iterators, and reads with a snapshot, show the database as it was at one moment. They use a snapshot of
 * the engine if it has snapshots, and else a copy of everything.
 */

import { AbstractLevel, AbstractSnapshot } from "abstract-level";
import type { Change, Engine } from "../../storage/engine/engine.ts";
import { EngineIterator, type IteratorOptions } from "./engine_iterator.ts";
import { now, PARTITION, rangeEntries, type ReadView, stored, viewOf } from "./read_view.ts";

/** The place of a database. */
export interface DatabaseLocation {
  /** Whether the database exists. */
  exists(): boolean;
  /** Open the engine. Creates the database if it does not exist. */
  open(): Promise<Engine>;
}

/** The options of a read that are used here. */
interface ReadOptions {
  readonly snapshot?: EngineSnapshot;
}

/** A change, as `abstract-level` gives it. */
interface Operation {
  readonly type: "put" | "del";
  readonly key: Uint8Array;
  readonly value?: Uint8Array;
}

/** The features of the database, for `abstract-level`. */
const MANIFEST = {
  encodings: { view: true },
  implicitSnapshots: true,
  explicitSnapshots: true,
  permanence: true,
  seek: true,
  has: true,
  getSync: true,
  createIfMissing: true,
  errorIfExists: true,
};

/** An engine as an `abstract-level` database. */
export class EngineLevel extends AbstractLevel<Uint8Array, string, string> {
  readonly #home: DatabaseLocation;
  #engine: Engine | null = null;

  /** @param home the place of the database @param options of `abstract-level` */
  constructor(home: DatabaseLocation, options: object = {}) {
    super(MANIFEST, options);
    this.#home = home;
  }

  #reader({ snapshot }: ReadOptions): Pick<Engine, "get" | "scan"> {
    return snapshot?.view ?? this.#engine!;
  }

  /** See `abstract-level`; so are all methods below. */
  async _open(options: { createIfMissing: boolean; errorIfExists: boolean }): Promise<void> {
    const exists = this.#home.exists();
    if (exists && options.errorIfExists) throw new Error("the database exists already");
    if (!exists && !options.createIfMissing) throw new Error("the database does not exist");
    this.#engine = await this.#home.open();
  }

  async _close(): Promise<void> {
    await this.#engine?.close();
  }

  _getSync(key: Uint8Array, options: ReadOptions): Uint8Array | undefined {
    return now(this.#reader(options).get(PARTITION, stored(key)))?.slice();
  }

  async _get(key: Uint8Array, options: ReadOptions): Promise<Uint8Array | undefined> {
    return await this._getSync(key, options);
  }

  async _getMany(keys: readonly Uint8Array[], options: ReadOptions): Promise<(Uint8Array | undefined)[]> {
    return await keys.map((key) => this._getSync(key, options));
  }

  async _has(key: Uint8Array, options: ReadOptions): Promise<boolean> {
    return await this._getSync(key, options) !== undefined;
  }

  async _hasMany(keys: readonly Uint8Array[], options: ReadOptions): Promise<boolean[]> {
    return await keys.map((key) => this._getSync(key, options) !== undefined);
  }

  async _put(key: Uint8Array, value: Uint8Array): Promise<void> {
    await this._batch([{ type: "put", key, value }]);
  }

  async _del(key: Uint8Array): Promise<void> {
    await this._batch([{ type: "del", key }]);
  }

  async _batch(operations: readonly Operation[]): Promise<void> {
    // Copy keys and values: the caller may change its own later, and the engine keeps what it gets.
    await this.#engine!.write(operations.map(({ key, value }): Change => {
      return { partition: PARTITION, key: stored(key), record: value?.slice() ?? null };
    }));
  }

  async _clear(options: IteratorOptions & ReadOptions & { limit: number }): Promise<void> {
    const entries = rangeEntries(this.#reader(options), options);
    if (options.reverse) entries.reverse();
    const cleared = options.limit < 0 ? entries : entries.slice(0, options.limit);
    await this._batch(cleared.map(([key]) => ({ type: "del", key })));
  }

  _iterator(options: IteratorOptions & ReadOptions): EngineIterator {
    const { snapshot } = options;
    return new EngineIterator(this, options, snapshot?.view ?? viewOf(this.#engine!), snapshot === undefined);
  }

  _snapshot(options: object): EngineSnapshot {
    return new EngineSnapshot({ owner: this, ...options }, viewOf(this.#engine!));
  }
}

/** The class itself. Its type leaves out the constructor. */
const Snapshot = AbstractSnapshot as unknown as new (options: object) => AbstractSnapshot;

/** A snapshot of the database. */
class EngineSnapshot extends Snapshot {
  /** @param options tell which database it belongs to @param view to read from */
  constructor(options: object, readonly view: ReadView) {
    super(options);
  }

  /** See `abstract-level`. */
  async _close(): Promise<void> {
    await this.view.release();
  }
}
