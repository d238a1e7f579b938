/**
 * The open tables of a store. Only a limited number of them is open at the same time.
 *
 * @module
 */

import { OpenFiles } from "../engine/open_files.ts";
import { BlockCache } from "./block_cache.ts";
import { FRAME_HEADER_BYTES } from "./format.ts";
import type { AllOptions } from "./options.ts";
import { Table, tablePath } from "./table.ts";
import type { TableMeta } from "./version.ts";

type TablesOptions = Pick<AllOptions, "disk" | "directory" | "openTables" | "cacheBytes" | "blockBytes">;

/** Opens SSTables, and keeps the recently used ones open, with their indexes and Bloom filters. */
export class Tables {
  onDamage: (table: TableMeta, offset: number, detail: string) => void = () => {};
  readonly cache: BlockCache;
  readonly files: OpenFiles;
  readonly #options: TablesOptions;
  /** The open tables by number. `wanted` is the "recently used" bit for eviction by the clock algorithm. */
  readonly #open = new Map<number, { readonly table: Table; wanted: boolean }>();

  constructor(options: TablesOptions) {
    this.#options = options;
    this.files = new OpenFiles(options.disk, (number) => this.path(number), options.openTables);
    this.cache = new BlockCache(options.cacheBytes, options.blockBytes + FRAME_HEADER_BYTES);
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
    if (this.#open.size >= this.#options.openTables) this.#forgetOne();
    const table = new Table(this, meta);
    this.#open.set(meta.number, { table, wanted: true });
    return table;
  }

  /** Close a table, and remove its file. @throws {DiskError} */
  remove(number: number): void {
    this.#open.delete(number);
    this.cache.forgetTable(number);
    this.files.closeWhere((open) => open === number);
    const { disk } = this.#options;
    const path = this.path(number);
    if (disk.exists(path)) disk.remove(path);
  }

  /** Forget a table that was not used lately. The clock algorithm chooses the table, as in `block_cache.ts`. */
  #forgetOne(): void {
    for (const [number, one] of this.#open) {
      this.#open.delete(number);
      if (!one.wanted) return;
      one.wanted = false;
      this.#open.set(number, one);
    }
  }
}
