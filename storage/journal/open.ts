/**
 * Opens a journal: replays its records, and repairs the damage that a crash or the disk has done.
 *
 * The newest segment may have data that is only in the page cache. If a sync of this data failed in the last process,
 * the kernel may have marked the pages as clean, and a later sync would succeed without writing them. So the newest
 * segment is copied to a new file, which is read back and synced. The copy is skipped if the segment ends with a marker
 * (an end record) that proves that all its data is durable. Older segments need no copy, because each was synced before
 * the next one was created. A damaged segment is copied in the same way, and the original is kept under another name.
 *
 * A repaired segment no longer shows that data is missing, and a crash may stop the process before it has reported the
 * loss. So a record of the loss is written to the newest segment before any older segment is repaired.
 *
 * All segments are read before any is changed. So if the caller refuses the journal, the files stay as they were.
 *
 * @module
 */

import type { DiskFile } from "../env/environment.ts";
import { type Damage, EngineError, isDamage } from "../engine/engine.ts";
import { checkFormat, keepDamaged, tryRemove, wasDamaged } from "../engine/files.ts";
import { copyRecords } from "./copy.ts";
import { requireSegments } from "./current_segments.ts";
import { FORMAT_VERSION, newSegment, SEGMENT_HEADER_BYTES, type SegmentHeader } from "./format.ts";
import type { JournalOptions, LossRecord, Replay, SegmentIdentity } from "./options.ts";
import { createSegment, endsAt, readHeader, scanSegment, segmentPath } from "./segments.ts";
import type { Continuation } from "./writer.ts";

export interface Recovered {
  readonly complete: readonly SegmentIdentity[];
  readonly unread: ReadonlySet<number>;
  readonly damage: readonly Damage[];
  readonly continuation: Continuation;
  /** The highest format version among the segments. New segments get it too. */
  readonly format: number;
}

export async function recover(options: JournalOptions, replay: Replay): Promise<Recovered> {
  const { disk, directory } = options;
  const { numbers, stale, obsoleteFiles } = requireSegments(options);
  const files = checkFiles(options, numbers);
  const format = files.reduce(
    (highest, { header }) => Math.max(highest, header?.version ?? 0),
    FORMAT_VERSION,
  );
  let records = 0;
  const counted: Replay = (record) => replay(record) && ++records > 0;
  const segments: Inspected[] = [];
  for (const file of files) segments.push(await inspect(options, file, file === files.at(-1), counted));
  const unread = new Set(segments.filter(({ isUnread }) => isUnread).map(({ file }) => file.number));
  // A journal with a segment number above 1 once had durable records. If it has no records now, they were lost.
  const isEmptied = records === 0 && unread.size === 0 && (numbers.at(-1) ?? 1) > 1;
  const damage = segments.flatMap((segment) => segment.damage)
    .map((damage): Damage => isEmptied ? { ...damage, kind: "corrupt" } : damage);
  damage.push(...findLostSegments(options, numbers));
  const loss = askOwner(options, damage.find(isCorrupt));
  for (const path of obsoleteFiles) disk.remove(path);
  for (const { number } of files) {
    // Recovery may modify a segment that it has read. Delete the segment's companion file (such as a hint file), which
    // could otherwise be mistaken for valid later.
    const beside = options.companion && segmentPath(directory, number, options.companion);
    if (beside && !unread.has(number) && disk.exists(beside)) disk.remove(beside);
  }
  const newest = segments.at(-1);
  const continuation = newest === undefined || newest.isUnread
    ? await beginAfter(options, newest?.file, loss, format)
    : await continueWith(options, segments.pop()!, loss, format);
  try {
    if (loss !== null) replay({ ...loss, segment: continuation.segment.number });
    const complete: SegmentIdentity[] = [];
    for (const old of segments) {
      const { number, header, sizeBytes } = old.file;
      if (!old.mustSalvage) complete.push({ number, seed: header?.seed ?? 0, sizeBytes });
      else {
        const { file, segment } = await salvage(options, old, null, format);
        file.close();
        complete.push(segment);
      }
    }
    // The previous process may have created or removed files without syncing the directory.
    await disk.syncDirectory(directory);
    for (const number of stale) await removeStale(options, number);
    return { complete, unread, damage, continuation, format };
  } catch (error) {
    continuation.file.close();
    throw error;
  }
}

/** Reports the segments that the log had when it was closed, if an older copy of the log has taken its place. */
function findLostSegments({ directory, closedAt }: JournalOptions, numbers: readonly number[]): Damage[] {
  if (closedAt === undefined || (numbers.at(-1) ?? 0) >= closedAt.last) return [];
  const detail = "the log ends before this segment, which it had at the last clean stop";
  return [{ kind: "corrupt", path: segmentPath(directory, closedAt.last), offset: 0, detail }];
}

/** Removes a stale segment, unless it was once damaged: an operator may have put back the only intact copy. */
async function removeStale(
  { disk, directory, companion, log }: JournalOptions,
  number: number,
): Promise<void> {
  const path = segmentPath(directory, number);
  if (wasDamaged(disk, path)) {
    log.warn("this segment is older than the log, so it is kept but not read", { path });
    return;
  }
  await tryRemove(disk, path);
  if (companion) await tryRemove(disk, segmentPath(directory, number, companion));
}

/**
 * Asks the engine that owns the journal for a record to append after recovery. If the engine rejects the journal as
 * damaged, the location of the damage is added to its error.
 */
function askOwner(options: JournalOptions, corrupt: Damage | undefined): LossRecord | null {
  try {
    options.onReplayed?.();
    return (corrupt ? options.lossRecord?.() : options.gapRepair?.toRecord()) ?? null;
  } catch (error) {
    if (!corrupt || !isDamage(error)) throw error;
    throw new EngineError(
      "corrupt",
      `${error.message} (the damage is in ${corrupt.path} at offset ${corrupt.offset})`,
    );
  }
}

function isCorrupt({ kind }: Damage): boolean {
  return kind === "corrupt";
}

/** The file of a segment before anything is repaired. */
interface SegmentFile {
  readonly number: number;
  readonly path: string;
  readonly sizeBytes: number;
  /** The segment's header. Null if it is damaged or belongs to another segment; the file's records are then ignored. */
  readonly header: SegmentHeader | null;
  readonly problem: string;
  /** The size that this file should have, according to the header of the next segment. Null if it is unknown. */
  expectedBytes: number | null;
}

/** Checks the headers of all segments. @throws {EngineError} if one has a format that this release cannot read */
function checkFiles(
  { disk, directory, laterFormat = FORMAT_VERSION }: JournalOptions,
  numbers: readonly number[],
): SegmentFile[] {
  const files: SegmentFile[] = [];
  for (const number of numbers) {
    const path = segmentPath(directory, number);
    using file = disk.open(path);
    const found = readHeader(file);
    if (found && found.version !== FORMAT_VERSION) checkFormat(path, found.version, laterFormat);
    const header = found?.number === number ? found : null;
    const problem = found ? `the file contains segment ${found.number}` : "the header is damaged";
    const previous = files.at(-1);
    // The header stores the previous segment's size. Ignore that size if a repair has rewritten the previous segment.
    if (header && previous && !wasDamaged(disk, previous.path)) previous.expectedBytes = header.previousBytes;
    files.push({ number, path, sizeBytes: file.size(), header, problem, expectedBytes: null });
  }
  return files;
}

interface Inspected {
  readonly file: SegmentFile;
  /** The offset at which the segment's trailing `END_RECORD` markers begin. Null if it does not end with a marker. */
  readonly endedAt: number | null;
  readonly digest: number;
  /** Whether the segment was not read, because the caller already knows its records, for example from a hint file. */
  readonly isUnread: boolean;
  readonly damage: readonly Damage[];
  /** Whether the segment must be replaced by a copy without the damage. */
  readonly mustSalvage: boolean;
}

/** Read a segment and replay its records. This changes no file. */
async function inspect(
  { disk, knownEnd, gapRepair, closedAt }: JournalOptions,
  segment: SegmentFile,
  isNewest: boolean,
  replay: Replay,
): Promise<Inspected> {
  const { number, path, sizeBytes, header, problem, expectedBytes } = segment;
  const damage: Damage[] = [];
  const report = (kind: Damage["kind"], offset: number, detail: string) =>
    damage.push({ kind, path, offset, detail });
  using file = disk.open(path);
  const known = knownEnd?.(number, header?.seed ?? null) ?? null;
  if (known !== null && endsAt(file, header?.seed ?? 0, known)) {
    return { file: segment, endedAt: known, digest: 0, isUnread: true, damage, mustSalvage: false };
  }
  if (header === null) {
    report("corrupt", 0, problem);
    return { file: segment, endedAt: null, digest: 0, isUnread: false, damage, mustSalvage: true };
  }
  const { seed } = header;
  const hasItsSize = expectedBytes === null || expectedBytes === sizeBytes;
  const undecodable: Damage[] = [];
  const onRecord = (type: number, payload: Uint8Array, offset: number, isBehindGap: boolean) => {
    if (isNewest && isBehindGap) gapRepair?.add({ type, payload, segment: number });
    if (replay({ type, payload, segment: number })) return;
    undecodable.push({ kind: "corrupt", path, offset, detail: "the record cannot be decoded" });
  };
  const { damage: found, endedAt, recordsEnd, digest } = await scanSegment(file, seed, sizeBytes, onRecord);
  // No crash can have torn the records that the segment had when the journal was closed.
  const closedEnd = closedAt?.last === number && closedAt.seed === seed ? closedAt.recordsEnd : 0;
  // No data is lost, but report the damaged header copy now: recovery may rewrite the file and so hide the damage.
  if (isNewest && !header.isIntact) report("rebuilt", 0, "one of two copies of the header is damaged");
  for (const { offset, detail, isTorn } of found) {
    report(isNewest && isTorn && offset >= closedEnd ? "torn-tail" : "corrupt", offset, detail);
  }
  if (recordsEnd < closedEnd && !damage.some(isCorrupt)) {
    report("corrupt", recordsEnd, `its records ended at offset ${closedEnd} at the last clean stop`);
  }
  if (!hasItsSize && damage.length === 0) {
    report("corrupt", sizeBytes, `it had ${expectedBytes} bytes when the next segment was created`);
  }
  const mustSalvage = damage.length > 0;
  return {
    file: segment,
    endedAt,
    digest,
    isUnread: false,
    damage: [...damage, ...undecodable],
    mustSalvage,
  };
}

/**
 * Create the segment after `previous`, or the first segment if there is none. If `loss` is given, it becomes the
 * segment's first record.
 */
async function beginAfter(
  { disk, directory, random }: JournalOptions,
  previous: SegmentFile | undefined,
  loss: LossRecord | null,
  format: number,
): Promise<Continuation> {
  const segment = newSegment(
    (previous?.number ?? 0) + 1,
    random.bytes(8),
    previous?.sizeBytes ?? null,
    format,
  );
  let copied = { recordsEnd: SEGMENT_HEADER_BYTES, sizeBytes: SEGMENT_HEADER_BYTES };
  const file = await createSegment(disk, directory, segment, async (file) => {
    const empty = { ...segment, file, sizeBytes: 0 };
    if (loss !== null) copied = await copyRecords(empty, empty, loss);
  });
  return { file, segment: { ...segment, sizeBytes: copied.sizeBytes }, recordsEnd: copied.recordsEnd };
}

/**
 * Open the newest segment for writing. It is first replaced by a repaired copy, unless it is intact, ends
 * with an end record, and there is no `loss` record to append.
 */
async function continueWith(
  options: JournalOptions,
  newest: Inspected,
  loss: LossRecord | null,
  format: number,
): Promise<Continuation> {
  const { file: { number, path, header }, endedAt, mustSalvage } = newest;
  if (header === null || endedAt === null || mustSalvage || loss !== null) {
    return await salvage(options, newest, loss, format);
  }
  // Cut off the trailing `END_RECORD` markers. The previous process may have failed to sync them, and after a power cut
  // they would then be a gap before the new records.
  const file = options.disk.open(path, { write: true });
  try {
    file.truncate(endedAt);
    await file.sync();
  } catch (error) {
    file.close();
    throw error;
  }
  return { file, segment: { number, seed: header.seed, sizeBytes: endedAt }, recordsEnd: endedAt };
}

/** Replace a segment by a copy of its intact records. Also append `loss`, a record that notes lost data, if given. */
async function salvage(
  { disk, directory, random }: JournalOptions,
  { file: { number, path, sizeBytes, header }, digest, damage }: Inspected,
  loss: LossRecord | null,
  format: number,
): Promise<Continuation> {
  if (damage.some(isCorrupt)) keepDamaged(disk, path);
  const segment = newSegment(number, random.bytes(8), header?.previousBytes ?? null, format);
  let copied = { recordsEnd: 0, sizeBytes: 0 };
  const fill = async (copy: DiskFile) => {
    using old = disk.open(path); // Windows may refuse to replace a file that is still open
    const from = { file: old, digest, seed: header?.seed ?? 0, sizeBytes: header ? sizeBytes : 0 };
    copied = await copyRecords(from, { ...segment, file: copy }, loss);
  };
  const file = await createSegment(disk, directory, segment, fill);
  return { file, segment: { ...segment, sizeBytes: copied.sizeBytes }, recordsEnd: copied.recordsEnd };
}
