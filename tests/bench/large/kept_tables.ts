/**
 * Generated tables and hash trees that outlive a run. Each node gets hard links to the tables, so a cluster needs the
 * space of only one copy, and is filled in seconds. A node never changes a table, so the kept files stay as they are.
 */

import { existsSync, readdirSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { tablePath } from "../../../storage/lsm/table.ts";
import type { DataPlan } from "./documents.ts";
import { commitTables, generateTables } from "./fill.ts";
import type { TableShape } from "./level_plan.ts";

/** The contents of the file that is written last, and so marks the tables as complete. */
interface Contents {
  readonly data: DataPlan;
  readonly shape: TableShape;
  /** The names of the files that list the tables. */
  readonly lists: readonly string[];
}

export class KeptTables {
  readonly directory: string;
  readonly #contentsPath: string;

  /** Creates the directory if it is missing. */
  constructor(directory: string) {
    this.directory = resolve(directory);
    this.#contentsPath = `${this.directory}/contents.json`;
    Deno.mkdirSync(this.directory, { recursive: true });
  }

  /** What an earlier run has generated; null if there are no complete tables yet. */
  get contents(): Contents | null {
    return existsSync(this.#contentsPath) ? JSON.parse(Deno.readTextFileSync(this.#contentsPath)) : null;
  }

  /** Gives the tables to these empty stores. Generates the tables first, unless an earlier run has done so. */
  async fill(root: URL, stores: string[], data: DataPlan, shape: TableShape): Promise<void> {
    const { lists } = this.contents ?? await this.#generate(root, data, shape);
    const tables = tableDirectory(this.directory);
    for (const name of readdirSync(tables).filter((name) => name.endsWith(".sst"))) {
      for (const store of stores) Deno.linkSync(`${tables}/${name}`, `${tableDirectory(store)}/${name}`);
    }
    await commitTables(root, stores, lists.map((name) => `${this.directory}/${name}`));
  }

  async #generate(root: URL, data: DataPlan, shape: TableShape): Promise<Contents> {
    Deno.mkdirSync(tableDirectory(this.directory), { recursive: true });
    const paths = await generateTables(root, [this.directory], this.directory, data, shape);
    const contents = { data, shape, lists: paths.map((path) => basename(path)) };
    Deno.writeTextFileSync(this.#contentsPath, JSON.stringify(contents));
    return contents;
  }
}

function tableDirectory(store: string): string {
  return dirname(tablePath(store, 0));
}
