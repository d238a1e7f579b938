/**
 * Opens a store: first the manifest, then the log. Damaged tables are only marked (`salvage.ts`). Everything is checked
 * before anything is changed. So a store that was written by a newer release, or that has missing files, stays as it
 * was. The lock of the manifest keeps other processes out from the beginning.
 *
 * @module
 */

import { concatBytes, putU32, u32At } from "../util/bytes.ts";
import { type Disk, DiskError } from "../env/environment.ts";
import { type Damage, EngineError } from "../engine/engine.ts";
import { adviseRestore, asEngineError, checkFormat, missingFile, wasDamaged } from "../engine/files.ts";
import { refuseUnfinished } from "../journal/copy.ts";
import { FORMAT_VERSION as JOURNAL_VERSION } from "../journal/format.ts";
import { type Journal, openJournal } from "../journal/journal.ts";
import { requireSegments } from "../journal/current_segments.ts";
import type { JournalOptions, JournalRecord } from "../journal/options.ts";
import { readHeader, segmentPath } from "../journal/segments.ts";
import { CHANGES_RECORD, replayRecord, STORE_ID_BYTES, STORE_ID_RECORD } from "../journal/log_records.ts";
import { FORMAT_VERSION } from "./format.ts";
import { GapRepair } from "./gap.ts";
import { manifestDirectory, openManifest } from "./manifest.ts";
import { Memtable } from "./memtable.ts";
import { DEFAULTS, type LsmOptions } from "./options.ts";
import { readFooter, tablePath } from "./table.ts";
import { LsmTree, walDirectory } from "./lsm_tree.ts";
import { firstEdit, type LsmVersion, type ManifestStoreId, type TableMeta } from "./version.ts";

/** Open a store. Returns its state, and the damage that was removed, skipped or repaired. */
export async function openTree(given: LsmOptions): Promise<{ tree: LsmTree; damage: readonly Damage[] }> {
  const options = { ...DEFAULTS, ...given };
  const { disk, directory, random } = options;
  refuseUnfinished(disk, directory);
  const newId = (serial: number) => ({ serial, bytes: random.bytes(STORE_ID_BYTES) });
  // Check this first, because opening the manifest would create its folder.
  if (disk.exists(directory) && !disk.exists(manifestDirectory(directory))) inspect(options, null);
  let damaged = new Map<number, Damage>();
  const manifest = await openManifest(
    options,
    (version) => damaged = inspect(options, version),
    () => firstEdit(newId(1)),
  );
  let wal: Journal | null = null;
  try {
    const { sequence, walFrom, storeId } = manifest.version.edit;
    const memtables: [Memtable, ...Memtable[]] = [new Memtable(sequence, walFrom)];
    /** The last segment that has a record, and the last store id in the log. */
    const last = { segment: 0, storeId: null as ManifestStoreId | null };
    const replay = (record: JournalRecord) => {
      const { type, payload, segment } = record;
      // The log may hold several full memtables. A single table for all of them may not fit on the disk.
      if (segment > last.segment && memtables[0].writtenBytes >= options.flushBytes) {
        memtables.unshift(new Memtable(memtables[0].sequence + 1, segment));
      }
      last.segment = segment;
      if (segment < walFrom) return true; // the tables already have the changes of this record
      if (type === STORE_ID_RECORD && payload.length === 4 + STORE_ID_BYTES) {
        last.storeId = { serial: u32At(payload, 0), bytes: payload.slice(4) };
        return true;
      }
      return replayRecord(record, memtables[0]);
    };
    const lossRecord = () => {
      const { serial, bytes } = newId(storeId.serial + 1);
      const payload = concatBytes(new Uint8Array(4), bytes);
      putU32(payload, 0, serial);
      return { type: STORE_ID_RECORD, payload };
    };
    wal = await openJournal({
      ...walOptions(options, manifest.version),
      lossRecord,
      gapRepair: new GapRepair(),
    }, replay);
    const tree = new LsmTree(options, wal, manifest, memtables);
    // Remove tables that the manifest does not name. They were never finished, or have been replaced. But keep a table
    // that was given up as damaged or missing: somebody has put it back, and it may hold the only copy of its keys.
    const unnamed = listTables(disk, directory).filter((number) => !manifest.version.has(number));
    await tree.discard(unnamed.filter((number) => !wasDamaged(disk, tablePath(directory, number))));
    await reachSegment(wal, last.segment, walFrom);
    await saveFindings(tree, damaged, last.storeId);
    const from = manifest.version.edit.walFrom;
    await reachSegment(wal, Math.max(last.segment, walFrom), from);
    await wal.removeBefore(from);
    // Damage in the manifest loses no data, so report it as `rebuilt`: each edit is stored twice, and opening fails if
    // a needed edit is missing.
    const ofManifest = manifest.journal.damageAtOpen
      .map((damage): Damage => damage.kind === "corrupt" ? { ...damage, kind: "rebuilt" } : damage);
    return { tree, damage: [...ofManifest, ...wal.damageAtOpen] };
  } catch (error) {
    await wal?.close().catch(() => {});
    await manifest.journal.close().catch(() => {});
    throw asEngineError(error);
  }
}

function walOptions(options: LsmOptions, version: LsmVersion | null): JournalOptions {
  const neededFrom = version?.edit.walFrom ?? 0;
  return { ...options, directory: walDirectory(options.directory), recordsRange: true, neededFrom };
}

/** Returns the damage of each table whose file or footer is wrong. Throws if the store must not be opened. */
function inspect(options: LsmOptions, version: LsmVersion | null): Map<number, Damage> {
  const { disk, directory, isOnlyCopy } = options;
  const wal = walDirectory(directory);
  const segments = disk.exists(wal) ? requireSegments(walOptions(options, version)).numbers : [];
  const damaged = new Map<number, Damage>();
  if (version === null) {
    if (segments.length + listTables(disk, directory).length > 0) throw incomplete(options, "its manifest");
    return damaged;
  }
  for (const number of segments) {
    using file = disk.open(segmentPath(wal, number));
    const header = readHeader(file);
    if (header) checkFormat(file.path, header.version, JOURNAL_VERSION);
  }
  const { walFrom, nextFile } = version.edit;
  // Log replay starts at segment `walFrom`. If that segment is missing, the store has lost data.
  const firstSegment = Math.max(1, walFrom); // 0 means that the store had no log yet
  const hasLog = walFrom > 0 || segments.length > 0;
  if (hasLog && (segments[0] ?? Infinity) > firstSegment) {
    throw incomplete(options, `segment ${firstSegment} of its log, or a part of its manifest`);
  }
  for (const table of version.tables()) {
    const path = tablePath(directory, table.number);
    const detail = checkTableFile(disk, path, table);
    if (detail !== null) damaged.set(table.number, { kind: "corrupt", path, offset: 0, detail });
  }
  // Refuse to open if a listed table is missing and a table newer than the manifest exists (`nextFile` or higher).
  // Together, these suggest that the manifest has lost its last edits.
  const missing = [...damaged.values()].find(({ path }) => !disk.exists(path));
  if (missing && listTables(disk, directory).some((number) => number >= nextFile)) {
    throw incomplete(options, `${missing.path}, or a part of its manifest`);
  }
  if (missing && isOnlyCopy) throw missingFile(missing.path);
  return damaged;
}

/** The numbers of all tables in a directory, including tables that the manifest does not name. */
function listTables(disk: Disk, directory: string): number[] {
  return disk.list(directory).filter((name) => /^\d{10}\.sst$/.test(name)).map((name) => parseInt(name));
}

function incomplete(options: LsmOptions, what: string): EngineError {
  const detail = `${options.directory} is incomplete: it lacks ${what}; nothing was changed`;
  return new EngineError("corrupt", `${detail}. ${adviseRestore(options)}`);
}

/** Describes what is wrong with the file or the footer of a table; null if nothing is. The blocks are not checked. */
function checkTableFile(disk: Disk, path: string, { number, seed, sizeBytes }: TableMeta): string | null {
  try {
    using file = disk.open(path);
    const footer = readFooter((into, offset) => file.read(into, offset), file.size(), seed);
    if (footer === null) return "the footer is damaged";
    checkFormat(path, footer.version, FORMAT_VERSION);
    if (footer.seed !== seed || footer.number !== number) {
      return "the file contains a different table than expected";
    }
    return file.size() === sizeBytes ? null : `${file.size()} bytes long, not ${sizeBytes}`;
  } catch (error) {
    if (error instanceof DiskError && error.code === "not-found") return "the file is missing";
    throw error;
  }
}

/**
 * Records the damaged tables in the manifest. Also saves `ofWal`, the last store id found in the log, if it is newer
 * than the manifest's.
 */
async function saveFindings(
  tree: LsmTree,
  found: ReadonlyMap<number, Damage>,
  ofWal: ManifestStoreId | null,
): Promise<void> {
  const { version, options: { disk, log } } = tree;
  const { storeId, walFrom } = version.edit;
  for (const { path, detail } of found.values()) {
    log.error("a table is damaged, and will be rebuilt", { path, detail });
    // Replace a missing file with an empty one. Reads would attribute a missing file to a failing volume, but they
    // report an empty file as damage.
    if (!disk.exists(path)) disk.open(path, { write: true, create: true }).close();
  }
  const damaged = [...found.keys()].filter((number) => !version.damaged.has(number));
  const newest = ofWal !== null && ofWal.serial > storeId.serial ? ofWal : storeId;
  if (damaged.length > 0 || newest !== storeId || walFrom === 0) {
    await tree.commit({ damaged, storeId: newest, walFrom: Math.max(1, walFrom) }); // 0 means no log
  }
}

/**
 * Append empty records until the write-ahead log reaches segment `number`, where replay begins. After a crash, the log
 * may end in an earlier segment, and new writes to that segment would never be replayed.
 */
async function reachSegment(wal: Journal, lastSegment: number, number: number): Promise<void> {
  if (lastSegment >= number) return;
  for (let reached = lastSegment; reached < number; reached = wal.segment) {
    if (wal.segment < number) wal.seal();
    wal.append(CHANGES_RECORD, []);
  }
  await wal.sync();
}
