/**
 * The current state of a store: the log, the memtables, the current version (set of SSTables), and the open SSTables.
 *
 * When a memtable is full, it is frozen, and a new memtable takes all later writes. The log begins a new segment at the
 * same time. So the earlier segments can be removed when the frozen memtable has been flushed.
 *
 * @module
 */

import { EngineError } from "../engine/engine.ts";
import { LOCAL, localPartition } from "../engine/local.ts";
import type { Journal } from "../journal/journal.ts";
import { CHANGES_RECORD, DROP_RECORD, encodeDrop } from "../journal/log_records.ts";
import type { Manifest } from "./manifest.ts";
import { Memtable } from "./memtable.ts";
import type { AllOptions } from "./options.ts";
import { LevelSizes } from "./levels.ts";
import { Tables } from "./tables.ts";
import type { LsmVersion, VersionChanges } from "./version.ts";
import { type Memtables, View } from "./view.ts";
import { backlogOf } from "./write_control.ts";

export function walDirectory(directory: string): string {
  return `${directory}/wal`;
}

export class LsmTree {
  readonly tables: Tables;
  view!: View;
  sizes!: LevelSizes;
  /** How close the backlog of flushes and compactions is to its limit: see `backlogOf`. */
  backlog = 0;
  /** How full the fullest level is: see `LevelSizes`. */
  fullness = 0;
  #refusal: EngineError | null = null;
  /** Versions (sets of SSTables) that are being read, for example for a backup. Their SSTables must not be removed. */
  readonly #held = new Set<{ readonly version: LsmVersion }>();
  /** The numbers of the SSTables that are still on disk, but no longer belong to the store. */
  readonly #obsolete = new Set<number>();
  readonly #removals = new Set<Promise<void>>();

  /** @param memtables the initial memtables, which contain the changes that were replayed from the log */
  constructor(
    readonly options: AllOptions,
    readonly wal: Journal,
    readonly manifest: Manifest,
    memtables: Memtables,
  ) {
    this.tables = new Tables(options);
    this.#show(memtables, manifest.version);
  }

  #show(memtables: Memtables, version: LsmVersion): void {
    this.view = new View(memtables, version, this.tables);
    const waitingBytes = this.waiting.reduce((sum, { writtenBytes }) => sum + writtenBytes, 0);
    this.backlog = backlogOf(waitingBytes, version.levels[0]!.length, this.options);
    this.sizes = new LevelSizes(version, this.options, this.sizes);
    this.fullness = this.sizes.fullness;
  }

  get version(): LsmVersion {
    return this.view.version;
  }

  /** The number of tables in level 0, counting each frozen memtable as one more table. */
  get level0Tables(): number {
    return this.version.levels[0]!.length + this.view.memtables.length - 1;
  }

  /** Frozen memtables that wait to be flushed, the youngest first. */
  get waiting(): readonly Memtable[] {
    return this.view.memtables.slice(1);
  }

  /** The error after which the store refuses all writes until the process restarts. Null if there is no such error. */
  get refusal(): EngineError | null {
    // If the manifest takes no edits, memtables can never be flushed. So the store must not take writes either.
    return poisoned(this.wal) ?? poisoned(this.manifest.journal) ?? this.#refusal;
  }

  /** Freeze the current memtable. Does nothing if it is empty, or if the log refuses writes. */
  freeze(): void {
    const { memtables } = this.view;
    if (memtables[0].isEmpty) return;
    try {
      this.wal.seal();
      this.wal.append(CHANGES_RECORD, []); // a record without changes, which begins the new segment
    } catch (error) {
      if (error instanceof EngineError) return; // the next write tries again
      throw error;
    }
    const next = new Memtable(memtables[0].sequence + 1, this.wal.segment);
    this.#show([next, ...memtables], this.version);
  }

  /** See `Memtable.drop`. Throws and rejects like `Journal.append`. */
  drop(partition: number): Promise<void> {
    if (this.refusal !== null) throw this.refusal;
    const durable = this.wal.append(DROP_RECORD, [encodeDrop(partition)]);
    this.view.memtables[0].drop(partition);
    return durable;
  }

  /** See `LocalRecordKeeping.dropLocal`. */
  dropLocal(partition: number): void {
    void this.drop(localPartition(partition, LOCAL.leaves));
  }

  /** Write changes to the manifest. `flushed` has the memtables whose entries are now in tables. */
  async commit(changes: VersionChanges, flushed: readonly Memtable[] = []): Promise<void> {
    const added = new Set(changes.added?.map(({ table }) => table.number));
    await this.manifest.commit(changes, () => {
      const [active, ...waiting] = this.view.memtables;
      const memtables = [active, ...waiting.filter((memtable) => !flushed.includes(memtable))] as const;
      this.#show(memtables, this.manifest.version);
    });
    await this.discard((changes.removed ?? []).filter((number) => !added.has(number)));
  }

  /** Call `task` with the current version (set of SSTables). None of these SSTables is removed until the task ends. */
  async hold<T>(task: (version: LsmVersion) => Promise<T>): Promise<T> {
    const held = { version: this.version };
    this.#held.add(held);
    try {
      return await task(held.version);
    } finally {
      if (this.#held.delete(held)) await this.discard([]);
    }
  }

  /**
   * Remove SSTables that no longer belong to the store, as soon as nobody reads them. Resolves when the tables that
   * have no readers are deleted, because the next compaction may need their space.
   */
  async discard(numbers: readonly number[]): Promise<void> {
    for (const number of numbers) this.#obsolete.add(number);
    const isHeld = (number: number) => [...this.#held].some(({ version }) => version.has(number));
    const unused = [...this.#obsolete].filter((number) => !isHeld(number));
    for (const number of unused) this.#obsolete.delete(number);
    const removal = this.#removeTables(unused);
    this.#removals.add(removal);
    await removal;
    this.#removals.delete(removal);
  }

  /** Removes one table at a time, to leave the I/O threads free for syncs and prefetches. */
  async #removeTables(numbers: readonly number[]): Promise<void> {
    for (const number of numbers) {
      try {
        this.manifest.journal.checkAttached();
        await this.tables.remove(number);
      } catch (error) {
        const { log, directory } = this.options;
        log.warn("an old table could not be removed", { directory, number, reason: String(error) });
      }
    }
  }

  /** Close all tables, even if they are still being read, and wait for all removals. */
  async close(): Promise<void> {
    this.#held.clear();
    this.tables.files.close();
    await this.discard([]);
    await Promise.all(this.#removals);
  }

  /** Refuse all writes from now on, because of this error. */
  poison(error: EngineError): void {
    if (this.#refusal) return;
    const { log, directory } = this.options;
    const detail = error.message;
    log.error("the store refuses all writes until the process restarts", { directory, detail });
    this.#refusal = error;
  }
}

/** Returns the error after which a journal refuses all records until the process restarts, or null. */
function poisoned({ refusal }: Journal): EngineError | null {
  return refusal !== null && refusal.code === "poisoned" ? refusal : null;
}
