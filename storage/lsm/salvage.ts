/**
 * Replaces damaged tables. Everything that can still be read of a damaged table is written to a new one. The damaged
 * file is kept under another name.
 *
 * The unreadable records are lost, and reads may return older records of the same keys. So the code that uses the store
 * (its owner) must be told:
 *
 * - When a store is opened, the tables are replaced, and the store gets a new id in the same step. The owner remembers
 *   the old id, so it notices the loss.
 * - When a store is in use, `Salvaging.salvage` tells the owner which partitions will lose records. The tables are
 *   replaced only after the owner has saved this. Until then, reading a key fails if it may be in the damaged part of a
 *   table.
 *
 * @module
 */

import type { Damage } from "../engine/engine.ts";
import { keepDamaged } from "../engine/files.ts";
import { writeTables, type Yield } from "./compaction.ts";
import { MergingCursor } from "./cursor.ts";
import { tablePath } from "./table.ts";
import { streamTables } from "./table_stream.ts";
import type { LsmTree } from "./lsm_tree.ts";
import type { Edit, LsmVersion, TableMeta } from "./version.ts";

export interface Salvaged extends Pick<Edit, "added" | "removed"> {
  readonly damage: readonly Damage[];
}

/** Copy all readable records of damaged SSTables to new ones. `lost` lists the SSTables that cannot be read at all. */
export async function salvage(
  tree: LsmTree,
  pause: Yield,
  lost: ReadonlyMap<number, Damage> = new Map(),
): Promise<Salvaged> {
  const { version } = tree;
  const damage = [...lost.values()];
  const removed = [...lost.keys()];
  const added: Edit["added"][number][] = [];
  for (const [level, tables] of version.levels.entries()) {
    for (const meta of tables) {
      const { number, sequence } = meta;
      if (!version.damaged.has(number) || lost.has(number)) continue;
      const path = tree.tables.path(number);
      const holes: Damage[] = [];
      const onHole = (offset: number, error: Error) =>
        void holes.push({ kind: "corrupt", path, offset, detail: error.message });
      const rest = await streamTables(tree.tables, [meta], { onHole });
      const run = {
        merge: new MergingCursor([rest]),
        keeps: () => true,
        sequence,
        level,
        tableBytes: Infinity,
        replaced: [meta],
      };
      added.push(...await writeTables(tree, run, pause));
      // This message is reported only if every record of the damaged SSTable could be read.
      const detail = "damage was found in this table earlier; all its records were saved";
      damage.push(...holes.length > 0 ? holes : [{ kind: "rebuilt", path, offset: 0, detail } as const]);
      removed.push(number);
    }
  }
  return { removed, added, damage };
}

/** Returns the partitions that have fewer entries in the rebuilt SSTables than they had in the damaged ones. */
export function lostPartitions(version: LsmVersion, { removed, added }: Salvaged): number[] {
  const entries = new Map<number, number>();
  const count = ({ contents }: TableMeta, sign: number) => {
    for (const one of contents) {
      entries.set(one.partition, (entries.get(one.partition) ?? 0) + sign * one.entries);
    }
  };
  for (const table of version.tables()) if (removed.includes(table.number)) count(table, -1);
  for (const { table } of added) count(table, 1);
  return [...entries].filter(([, balance]) => balance < 0).map(([partition]) => partition);
}

/** Keep the files of damaged tables under another name, so that people can examine them. */
export function quarantine({ options: { disk, directory } }: LsmTree, numbers: readonly number[]): void {
  for (const number of numbers) keepDamaged(disk, tablePath(directory, number));
}
