/**
 * Copies the records of one segment, or a whole journal that is in use.
 *
 * During a copy, the live records of the oldest segment may be moved to a new segment, and the oldest one removed. If
 * the files were listed and then copied one by one, the copy could lack both segments, and so lose these records. So
 * all complete segments get a second name (a hard link) within one turn of the event loop. The newest segment is still
 * being written. So the records that it has at that moment are copied.
 *
 * An unfinished copy would look like a shorter journal. So a file marks the directory until the copy is complete.
 *
 * @module
 */

import { type Disk, DiskError, type DiskFile } from "../env/environment.ts";
import { sleep } from "../env/sleep.ts";
import { EngineError } from "../engine/engine.ts";
import { makeDurableDirectory, writeAll, writeMarker } from "../engine/files.ts";
import { BY_REFERENCE_BYTES, RecordBuffer } from "./batch.ts";
import { END_RECORD, newSegment, SEGMENT_HEADER_BYTES } from "./format.ts";
import type { JournalOptions, LossRecord, SegmentIdentity } from "./options.ts";
import { writeRange } from "./segment_range.ts";
import {
  addToDigest,
  createSegment,
  type InBackground,
  readHeader,
  type Scan,
  scanSegment,
  segmentPath,
} from "./segments.ts";

const MARK = "unfinished";
/** Copied records are gathered in memory up to this size. */
const FLUSH_BYTES = 192 * 1024;

/** Call `fill` to copy files into the new `directory`, and make their names durable. A failed copy is removed. */
export async function makeCopy(disk: Disk, directory: string, fill: () => Promise<void>): Promise<void> {
  if (disk.exists(directory)) {
    throw new DiskError("exists", directory, "already exists; a copy needs a new directory");
  }
  const mark = `${directory}/${MARK}`;
  try {
    await makeDurableDirectory(disk, directory);
    writeMarker(disk, mark, "This copy is not finished.");
    await disk.syncDirectory(directory);
    await fill();
    await disk.syncDirectory(directory);
    disk.remove(mark);
    await disk.syncDirectory(directory);
  } catch (error) {
    try {
      for (const name of disk.list(directory)) {
        if (name !== MARK) await removeAll(disk, `${directory}/${name}`);
      }
      disk.remove(mark);
      disk.remove(directory);
    } catch { /* the directory is still marked as an unfinished copy, so nobody can open it */ }
    throw error;
  }
}

/** Refuse to open an unfinished copy. @throws {EngineError} `corrupt` if `directory` has an unfinished copy */
export function refuseUnfinished(disk: Disk, directory: string): void {
  if (!disk.exists(`${directory}/${MARK}`)) return;
  throw new EngineError("corrupt", `${directory} is a copy that was never finished; make another one`);
}

async function removeAll(disk: Disk, path: string): Promise<void> {
  try {
    await disk.removeInBackground(path);
  } catch {
    for (const name of disk.list(path)) await removeAll(disk, `${path}/${name}`);
    disk.remove(path);
  }
}

/** Link the complete segments before this call returns, and copy the newest one up to its given size. */
export async function copySegments(
  options: JournalOptions,
  directory: string,
  complete: readonly number[],
  newest: SegmentIdentity,
  onProgress: (fraction: number) => void,
): Promise<void> {
  const { disk, companion, clock, random } = options;
  using file = disk.open(segmentPath(options.directory, newest.number));
  for (const number of complete) {
    disk.link(segmentPath(options.directory, number), segmentPath(directory, number));
    const beside = companion && segmentPath(options.directory, number, companion);
    if (beside && disk.exists(beside)) disk.link(beside, segmentPath(directory, number, companion));
  }
  const header = readHeader(file);
  const segment = newSegment(newest.number, random.bytes(8), header?.previousBytes ?? null, header?.version);
  const fill = async (to: DiskFile) => {
    let done = 0; // must not decrease when the copy is verified, although the offsets begin at 0 again
    const onSlice = (offset: number) => {
      done = Math.max(done, Math.min(1, offset / newest.sizeBytes));
      onProgress(done);
      return sleep(clock, 0);
    };
    const { scan } = await copyRecords({ ...newest, file }, { ...segment, file: to }, null, {
      disk,
      onSlice,
    });
    const [damage] = scan.damage;
    if (!damage) return;
    throw new EngineError("corrupt", `${file.path} is damaged at ${damage.offset}: ${damage.detail}`);
  };
  (await createSegment(disk, directory, segment, fill)).close();
  if (options.recordsRange) writeRange(disk, directory, complete[0] ?? newest.number, newest.number);
}

interface OpenSegment {
  readonly file: DiskFile;
  readonly seed: number;
}

/**
 * Copy the intact records of segment `from` to the new segment `to`. Append the record `last` (if not null) and an
 * `END_RECORD`. Then read the copy back and verify its checksum. The expected checksum is `from.digest` if that is
 * given; otherwise it is computed while copying.
 *
 * @throws {DiskError} `io` if the records in the copy differ from those in `from`
 */
export async function copyRecords(
  from: OpenSegment & { readonly sizeBytes: number; readonly digest?: number },
  to: OpenSegment,
  last: LossRecord | null,
  background?: InBackground,
): Promise<{ readonly scan: Scan; readonly recordsEnd: number; readonly sizeBytes: number }> {
  let buffer = new RecordBuffer(to.seed, SEGMENT_HEADER_BYTES);
  const flush = () => {
    const end = writeAll(to.file, buffer.chunks(), buffer.start);
    buffer = new RecordBuffer(to.seed, end, buffer.release());
  };
  const append = (type: number, payload: Uint8Array) => {
    buffer.append(type, [payload], SEGMENT_HEADER_BYTES);
    // The buffer does not copy a large payload, and the caller may reuse the payload's memory. So flush at once.
    if (payload.length >= BY_REFERENCE_BYTES || buffer.end - buffer.start >= FLUSH_BYTES) flush();
  };
  const scan = await scanSegment(from.file, from.seed, from.sizeBytes, append, background);
  if (last !== null) append(last.type, last.payload);
  const endedAt = buffer.end;
  buffer.append(END_RECORD, [], endedAt);
  flush();
  const known = from.digest ?? scan.digest;
  const digest = last === null ? known : addToDigest(known, last.type, last.payload);
  const copy = await scanSegment(to.file, to.seed, to.file.size(), () => {}, background);
  if (copy.digest !== digest || copy.endedAt !== endedAt || copy.damage.length > 0) {
    throw new DiskError("io", to.file.path, "the copy differs from the original: the disk is not reliable");
  }
  return { scan, recordsEnd: endedAt, sizeBytes: buffer.end };
}
