/**
 * Records which segments a store's log must have, so that a missing one is noticed.
 *
 * A gap in the numbers reveals a missing segment in the middle. But a log without its oldest segment looks as if it had
 * been cleaned, and a log without its newest segment looks as if it had not grown yet. So an empty file carries the
 * range in its name, such as `segments-7-12`. A name changes atomically, needs no disk space, and cannot be truncated.
 *
 * The range may be narrower than the log, but never wider: a segment enters it after the segment is durable, and leaves
 * it durably before the segment is removed. Without the file, only gaps are noticed until the next start creates it.
 *
 * Copying a directory can drop that empty file, or leave the one of an older copy beside it. So the file `range`
 * repeats the range. Its name never changes, so each copy replaces it. It is not synced, and is read only then.
 *
 * The manifest and the node's journal only have a note like this, in the file `newest`. Release 0.2.0 would enforce a
 * range for them without updating it, so after a rollback it would miss the segments that it had removed itself.
 *
 * @module
 */

import { writeMarker } from "../engine/files.ts";
import type { Disk } from "../env/environment.ts";
import { decodeUtf8 } from "../util/bytes.ts";
import { throwIfBug } from "../util/expected.ts";

const NAME = /(?:^|\/)segments-(\d{1,10})-(\d{1,10})$/;
/** A note has its line twice, so that damage cannot turn it into another range. */
const NOTE = /^(\d{10})-(\d{10})\n\1-\2\n$/;
const NOTE_BYTES = 44;

/** The files that hold a range as text: `range` in a store's log, and `newest` in the other journals. */
export type NoteName = "range" | "newest";

export function isRangeFile(path: string): boolean {
  return NAME.test(path);
}

/** The numbers of the first and the last segment that must exist. */
export interface SegmentRange {
  readonly first: number;
  readonly last: number;
}

export function rangePath(directory: string, { first, last }: SegmentRange): string {
  return `${directory}/segments-${first}-${last}`;
}

/** Returns the recorded ranges, the highest last. There are several if the directory was copied over an older copy. */
export function readRanges(disk: Disk, directory: string): SegmentRange[] {
  return disk.list(directory).flatMap((name) => {
    const match = NAME.exec(name);
    return match === null ? [] : [{ first: Number(match[1]), last: Number(match[2]) }];
  }).sort((a, b) => a.last - b.last || a.first - b.first);
}

/** Records the range. It is durable once the caller has synced the directory. @throws {DiskError} */
export function writeRange(disk: Disk, directory: string, first: number, last: number): void {
  const path = rangePath(directory, { first, last });
  const earlier = disk.list(directory).filter(isRangeFile).map((name) => `${directory}/${name}`);
  if (earlier.length === 0) disk.open(path, { write: true, create: true }).close();
  for (const old of earlier) if (old !== path) disk.rename(old, path);
}

/** Writes the range to a note. Ignores a failure, because a full disk must not stop a segment's removal. */
export function writeRangeNote(
  disk: Disk,
  directory: string,
  { first, last }: SegmentRange,
  name: NoteName = "range",
): void {
  const line = [first, last].map((number) => String(number).padStart(10, "0")).join("-");
  try {
    writeMarker(disk, `${directory}/${name}`, `${line}\n${line}`);
  } catch (error) {
    throwIfBug(error);
  }
}

/** Returns the range in a note; null if that file is missing or damaged. @throws {DiskError} */
export function readRangeNote(disk: Disk, directory: string, name: NoteName = "range"): SegmentRange | null {
  if (!disk.exists(`${directory}/${name}`)) return null;
  using file = disk.open(`${directory}/${name}`);
  const bytes = new Uint8Array(NOTE_BYTES);
  file.read(bytes, 0);
  const match = NOTE.exec(decodeUtf8(bytes));
  return match && { first: Number(match[1]), last: Number(match[2]) };
}
