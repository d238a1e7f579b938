/**
 * The tables of a store that are being read. Their indexes and filters stay in memory up to `indexBytes`. The number of
 * open files has a limit of its own, because opening a file again costs far less than reading its index again.
 *
 * @module
 */

import type { Disk } from "../env/environment.ts";
import { withPrefetch } from "../engine/prefetch.ts";
import { OpenFiles } from "../engine/open_files.ts";
import { BlockCache } from "./block_cache.ts";
import { type AllOptions, COMPRESSED_BLOCK_TIMES } from "./options.ts";
import { Table, tablePath } from "./table.ts";
import type { TableMeta } from "./version.ts";

type TablesOptions = Pick<
  AllOptions,
  "disk" | "directory" | "openTables" | "indexBytes" | "cacheBytes" | "blockBytes" | "onIndexLoaded"
>;

/** Opens SSTables, and keeps the indexes and Bloom filters of the recently used ones. */
export class Tables {
  onDamage: (table: TableMeta, offset: number, detail: string) => void = () => {};
  readonly cache: BlockCache;
  readonly files: OpenFiles;
  readonly #options: TablesOptions;
  /** The open tables by number. `wanted` is the "recently used" bit for eviction by the clock algorithm. */
  readonly #open = new Map<number, { readonly table: Table; wanted: boolean; sizeBytes: number }>();
  #keptBytes = 0;
  /** The peak memory use of each table's index and filter, by table number. Kept even after the table is evicted. */
  readonly #needs = new Map<number, number>();
  /** The memory that it would take to cache every index and filter that reads have needed so far. */
  neededBytes = 0;
  /** Sums over the tables whose indexes have been loaded, from which `estimateBytes` extrapolates. */
  readonly #sample = { memoryBytes: 0, fileBytes: 0 };

  constructor(options: TablesOptions) {
    this.#options = options;
    this.files = new OpenFiles(options.disk, (number) => this.path(number), options.openTables);
    this.cache = new BlockCache(options.cacheBytes, COMPRESSED_BLOCK_TIMES * options.blockBytes);
  }

  get disk(): Disk {
    return this.#options.disk;
  }

  path(number: number): string {
    return tablePath(this.#options.directory, number);
  }

  /** Returns a table, and keeps it for later reads. To read a table only once, create a {@link Table} instead. */
  get(meta: TableMeta): Table {
    const found = this.#open.get(meta.number);
    if (found) {
      found.wanted = true;
      return found.table;
    }
    const table = new Table(this, meta);
    this.#open.set(meta.number, { table, wanted: true, sizeBytes: 0 });
    return table;
  }

  /**
   * Calls `read`, which reads tables. On a slow disk, `read` is retried until all the data that it needs has been
   * prefetched.
   */
  lookUp<T>(read: () => T): T | Promise<T> {
    return this.disk.isSlow()
      ? withPrefetch((prefetch) => this.files.withoutWaiting(prefetch, read))
      : read();
  }

  /**
   * A table calls this when it has loaded its index or its filter. Evicts other tables if the memory limit is exceeded.
   */
  onLoaded(table: Table): void {
    const { meta: { number }, memoryBytes, fullMemoryBytes } = table;
    const kept = this.#open.get(number);
    if (kept?.table !== table) return;
    this.#keptBytes += memoryBytes - kept.sizeBytes;
    kept.sizeBytes = memoryBytes;
    const beforeBytes = this.#needs.get(number) ?? 0;
    if (memoryBytes > beforeBytes) {
      this.#needs.set(number, memoryBytes);
      this.neededBytes += memoryBytes - beforeBytes;
    }
    while (this.#keptBytes > Math.max(memoryBytes, this.#options.indexBytes)) this.#forgetOne(table);
    if (fullMemoryBytes !== null) {
      this.#sample.memoryBytes += fullMemoryBytes;
      this.#sample.fileBytes += table.meta.sizeBytes;
    }
    this.#options.onIndexLoaded?.(this.neededBytes);
  }

  /** Estimates the memory for the indexes and filters of all tables, whose files take `fileBytes` together. */
  estimateBytes(fileBytes: number): number {
    const ratio = this.#sample.memoryBytes / Math.max(1, this.#sample.fileBytes);
    return Math.max(this.neededBytes, Math.round(ratio * fileBytes));
  }

  /** Close a table, and remove its file. @throws {DiskError} */
  async remove(number: number): Promise<void> {
    const { disk } = this.#options;
    const path = this.path(number);
    this.#close(number);
    try {
      if (disk.exists(path)) await disk.removeInBackground(path);
    } finally {
      this.#close(number); // a scrub may have reopened the file, which would keep its space in use
    }
  }

  #close(number: number): void {
    this.#keptBytes -= this.#open.get(number)?.sizeBytes ?? 0;
    this.#open.delete(number);
    this.neededBytes -= this.#needs.get(number) ?? 0;
    this.#needs.delete(number);
    this.cache.forgetTable(number);
    this.files.closeWhere((open) => open === number);
  }

  /** Forget a table that was not used lately. The clock algorithm chooses the table, as in `block_cache.ts`. */
  #forgetOne(spared: Table): void {
    for (const [number, entry] of this.#open) {
      this.#open.delete(number);
      if (!entry.wanted && entry.table !== spared) {
        this.#keptBytes -= entry.sizeBytes;
        return;
      }
      entry.wanted = false;
      this.#open.set(number, entry);
    }
  }
}
