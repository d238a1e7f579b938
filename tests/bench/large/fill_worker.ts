/**
 * The process that writes tables for `fill.ts`, in an empty working directory. Its arguments are the URL of a checkout
 * and a {@link FillJob}. It reports its progress on standard error, as numbers of keys.
 */

import { randomBytes } from "node:crypto";
import process from "node:process";
import { deserialize, serialize } from "node:v8";
import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import type { Cursor, MergingCursor } from "../../../storage/lsm/cursor.ts";
import type { LsmTree } from "../../../storage/lsm/lsm_tree.ts";
import type { LsmSettings } from "../../../storage/lsm/options.ts";
import { tablePath } from "../../../storage/lsm/table.ts";
import { TABLE_KEY_BYTES, writeTableKey } from "../../../storage/lsm/table_key.ts";
import { type Edit, LEVELS } from "../../../storage/lsm/version.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { scramble } from "../dataset.ts";
import { type DataPlan, jsonText, KEY_BYTES, putKey, VALUE_BYTES } from "./documents.ts";
import type { TableShape } from "./level_plan.ts";
import { type FillRecord, RecordMaker, savedLeaves, type TreeLeaves } from "./records.ts";

/** Write one worker's share of the partitions to all `stores`, and a {@link TableList} to the file `list`. */
interface WriteJob extends TableShape {
  readonly kind: "write";
  readonly stores: readonly string[];
  readonly data: DataPlan;
  /** The number of keys in each level, from level 1 on. */
  readonly levels: readonly number[];
  readonly partitions: number;
  readonly worker: number;
  readonly workers: number;
  readonly list: string;
}

/** What one worker has written. It is valid for any store, because it does not depend on a store's id. */
interface TableList {
  readonly added: Edit["added"];
  /** The hash tree of each partition. The trees of other workers' partitions are empty. */
  readonly trees: readonly TreeLeaves[];
}

export type FillJob =
  | WriteJob
  | { readonly kind: "commit"; readonly stores: readonly string[]; readonly lists: readonly string[] }
  | { readonly kind: "compress"; readonly keys: number };

/** One line of the output of the job `compress`. */
export interface CompressionResult {
  readonly values: string;
  readonly plainBytes: number;
  readonly storedBytes: number;
  readonly cpuS: number;
}

/** No table of a new store has a number as high as this. */
const FIRST_TABLE = 1_000;

const load = (path: string) => import(new URL(path, Deno.args[0]).href);
const { openTree }: typeof import("../../../storage/lsm/open.ts") = await load("storage/lsm/open.ts");
const { writeTables }: typeof import("../../../storage/lsm/compaction.ts") = await load(
  "storage/lsm/compaction.ts",
);
const { realEnvironment }: typeof import("../../../net/sockets/real_environment.ts") = await load(
  "net/sockets/real_environment.ts",
);

async function open(directory: string, more: Partial<LsmSettings> = {}): Promise<LsmTree> {
  const options = { ...realEnvironment({ node: "fill" }), directory, sliceBytes: Infinity };
  return (await openTree({ ...options, ...more, sync: "always" })).tree;
}

async function close(tree: LsmTree): Promise<void> {
  tree.close();
  await tree.wal.close();
  await tree.manifest.journal.close();
}

/** Writes sorted records to tables of one level. */
function writeLevel(
  tree: LsmTree,
  level: number,
  records: Iterator<FillRecord, void>,
  shrink = 1,
): Promise<Edit["added"]> {
  const key = new Uint8Array(TABLE_KEY_BYTES);
  const merge = {
    current: null as Partial<Cursor> | null,
    refill: () => null,
    next() {
      const { value } = records.next();
      if (!value) return void (this.current = null);
      const keyBytes = writeTableKey(key, value.partition, value.key);
      this.current = { key, keyBytes, bytes: value.record, recordAt: 0, recordBytes: value.record.length };
    },
  };
  merge.next();
  const tableBytes = tree.options.tableBytes / shrink;
  const run = {
    merge: merge as unknown as MergingCursor,
    keeps: () => true,
    sequence: 0,
    level,
    tableBytes,
  };
  return writeTables(tree, run, () => Promise.resolve());
}

/**
 * Returns the sorted ids of a worker's keys, by level and by partition.
 *
 * Compaction sweeps through the keys of a level, so in the steady state the level is twice as dense as its average
 * where the sweep goes next. After a start that is the first partition. An even spread would double the cost of merging
 * into the deepest level.
 */
function chooseIds({ data, levels, partitions, worker, workers }: WriteJob): Uint32Array[][] {
  const key = new Uint8Array(KEY_BYTES);
  const ids = levels.map(() => Array.from({ length: partitions }, (): number[] => []));
  const deepest = levels.length - 1;
  // This slope doubles the ratio of the upper levels to the deepest one in the first partition.
  const slope = levels[deepest]! / (2 * data.keys - levels[deepest]!);
  for (let number = 0; number < data.keys; number++) {
    const id = scramble(number);
    putKey(key, 0, id);
    const partition = partitionOf(key, partitions);
    if (Math.floor(partition * workers / partitions) !== worker) continue;
    const density = 1 + slope * (1 - (2 * partition + 1) / partitions);
    let [level, rank] = [0, number / density];
    while (level < deepest && rank >= levels[level]!) rank -= levels[level++]!;
    ids[level]![partition]!.push(id);
  }
  return ids.map((level) => level.map((some) => new Uint32Array(some).sort()));
}

async function write(job: WriteJob): Promise<void> {
  const tree = await open(`${Deno.cwd()}/store`, job.isCompressed ? {} : { compressFrom: LEVELS });
  let number = FIRST_TABLE + job.worker;
  const distribute = () => {
    const path = tablePath(tree.options.directory, number);
    if (!tree.options.disk.exists(path)) return;
    for (const store of job.stores.slice(1)) Deno.copyFileSync(path, tablePath(store, number));
    Deno.renameSync(path, tablePath(job.stores[0]!, number));
  };
  // A table is complete when the next one begins. It is copied at once, while the page cache has it.
  tree.manifest.nextFile = () => {
    distribute();
    return number += job.workers;
  };
  const maker = new RecordMaker(job.data, encodeUtf8(jsonText()));
  function* objects(partitions: readonly Uint32Array[]) {
    for (const [partition, ids] of partitions.entries()) {
      for (const id of ids) yield maker.make(partition, id);
      Deno.stderr.writeSync(encodeUtf8(`${ids.length}\n`));
    }
  }
  const levels = chooseIds(job);
  const added = [];
  for (const [i, ids] of levels.entries()) {
    added.push(...await writeLevel(tree, i + 1, objects(ids), job.shrink));
  }
  const partitions = levels[0]!.map((_, at) => joinSorted(levels.map((ids) => ids[at]!)));
  const expiryItems = partitions.values().flatMap((ids, at) => maker.expiryItems(at, ids));
  added.push(...await writeLevel(tree, levels.length, expiryItems, job.shrink));
  distribute();
  const trees = partitions.map((ids, at) => maker.buildTree(ids, at / job.partitions));
  Deno.writeFileSync(job.list, serialize({ added, trees } satisfies TableList));
}

function joinSorted(parts: readonly Uint32Array[]): Uint32Array {
  const ids = new Uint32Array(parts.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const part of parts) {
    ids.set(part, at);
    at += part.length;
  }
  return ids.sort();
}

/** Enters the tables of all workers into the manifest of a store, and saves the hash trees under the store's id. */
async function commit(store: string, lists: readonly TableList[]): Promise<void> {
  const added = lists.flatMap(({ added }) => added);
  // Opening a store removes the tables that its manifest does not name.
  const paths = added.map(({ table }) => tablePath(store, table.number));
  for (const path of paths) Deno.renameSync(path, `${path}.new`);
  const tree = await open(store);
  for (const path of paths) Deno.renameSync(`${path}.new`, path);
  const last = Math.max(...added.map(({ table }) => table.number));
  while (tree.manifest.nextFile() < last);
  const storeId = tree.version.edit.storeId.bytes.toHex();
  const leaves = lists.values().flatMap(({ trees }) =>
    trees.flatMap((saved, at) => savedLeaves(at, saved, storeId))
  );
  const deepest = Math.max(...added.map(({ level }) => level));
  added.push(...await writeLevel(tree, deepest, leaves));
  await tree.commit({ added });
  await close(tree);
}

async function compress(keys: number): Promise<void> {
  const tree = await open(`${Deno.cwd()}/store`);
  const json = encodeUtf8(jsonText());
  const ids = Uint32Array.from({ length: keys }, (_, number) => scramble(number)).sort();
  for (
    const [values, text] of Object.entries({ JSON: json, random: new Uint8Array(randomBytes(json.length)) })
  ) {
    const maker = new RecordMaker({ keys, expiringShare: 0, firstExpiryMs: Date.now() }, text);
    const before = process.cpuUsage();
    const added = await writeLevel(
      tree,
      tree.options.compressFrom,
      ids.values().map((id) => maker.make(0, id)),
    );
    const { user, system } = process.cpuUsage(before);
    const result: CompressionResult = {
      values,
      plainBytes: keys * (KEY_BYTES + VALUE_BYTES),
      storedBytes: added.reduce((sum, { table }) => sum + table.sizeBytes, 0),
      cpuS: (user + system) / 1e6,
    };
    Deno.stdout.writeSync(encodeUtf8(`${JSON.stringify(result)}\n`));
  }
}

const job: FillJob = JSON.parse(Deno.args[1]!);
if (job.kind === "write") await write(job);
else if (job.kind === "compress") await compress(job.keys);
else {
  const lists = job.lists.map((list): TableList => deserialize(Deno.readFileSync(list)));
  for (const store of job.stores) await commit(store, lists);
}
Deno.exit();
