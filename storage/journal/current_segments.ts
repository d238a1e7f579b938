/**
 * Decides which of the segments in a directory make up its journal.
 *
 * A directory can hold segments that the journal has already given up. A crash leaves one, and a copy over an older
 * copy (two passes of `rsync` without `--delete`) leaves many, the last of them unfinished. Such stale segments must
 * never be replayed: without the records that came after them, they could bring deleted keys back. But a journal that
 * has lost a file looks much the same, so a segment counts as stale only if there is evidence:
 *
 * - The log of a store records its range (`segment_range.ts`). Both ends of the range only grow, so the highest range
 *   is the current one, and everything before it is stale. A restore breaks that order, which the file `range` reveals.
 *   If a copy has dropped the empty file with the range, `range` takes its place, or the manifest of an LSM store.
 * - The other journals replace all their segments at once, by one that has their whole state. Their owner recognizes
 *   such a segment ({@link JournalOptions.supersedes}). Here too a restore breaks the order, which the file `newest`
 *   reveals.
 *
 * If there is no evidence, or it is contradictory, the journal is refused, and the error names the files in question.
 *
 * @module
 */

import { EngineError } from "../engine/engine.ts";
import { missingFile, wasDamaged } from "../engine/files.ts";
import type { Disk } from "../env/environment.ts";
import { sizeOf } from "../env/tree_disk.ts";
import type { JournalOptions, JournalRecord } from "./options.ts";
import { rangePath, readRangeNote, readRanges, type SegmentRange } from "./segment_range.ts";
import { listSegments, readHeader, readWritten, segmentPath } from "./segments.ts";

type Place = Pick<
  JournalOptions,
  "disk" | "directory" | "companion" | "recordsRange" | "supersedes" | "neededFrom"
>;

export interface CurrentSegments {
  /** The numbers of the journal's segments, in ascending order and without gaps. */
  readonly numbers: number[];
  /** The numbers of the segments that the journal has given up. */
  readonly stale: number[];
  readonly obsoleteFiles: string[];
}

const COPY_AGAIN = "copy the directory again into an empty one, or with rsync --delete";

/**
 * Lists the segments of a journal, and changes nothing.
 *
 * @throws {EngineError} `corrupt` if a segment is missing, or if it is unknown which segments are stale
 */
export function requireSegments(place: Place): CurrentSegments {
  const { disk, directory, companion } = place;
  const { numbers, taken, obsoleteFiles } = listSegments(disk, directory, companion);
  const found = [...numbers, ...taken];
  if (place.supersedes) refuseSegmentsAfterNewest(place, numbers);
  const range = findRange(place, found);
  const first = range?.first ?? findBase(place, numbers) ?? Math.min(...found);
  const last = Math.max(...found, range?.last ?? 0);
  const current = numbers.filter((number) => number >= first);
  const present = new Set(current);
  for (let number = first; number <= last; number++) {
    if (present.has(number)) continue;
    const missing = missingFile(segmentPath(directory, number));
    const beforeLastGap = current.slice(0, current.findLastIndex((other) => !present.has(other - 1)));
    const mayBeStale = range === null && beforeLastGap.length > 0;
    throw mayBeStale ? withSuspects(place, missing.message, beforeLastGap) : missing;
  }
  if (range === null && place.recordsRange) refuseUnfinishedSegment(place, current);
  return { numbers: current, stale: numbers.filter((number) => number < first), obsoleteFiles };
}

/** Returns the current range; null if none is recorded. `found` has the numbers of the directory's segments. */
function findRange({ disk, directory }: Place, found: readonly number[]): SegmentRange | null {
  const ranges = readRanges(disk, directory);
  if (ranges.length === 1) return ranges[0]!;
  const note = readRangeNote(disk, directory);
  const newest = ranges.at(-1) ?? note;
  if (newest === null) return null;
  // If the node was restored or emptied between two copies, the higher ranges and segments are the stale ones.
  const { first, last } = note ?? newest;
  const higherRanges = ranges.filter((range) => range.first > first || range.last > last);
  const higherSegments = found.filter((number) => number > last);
  if (higherRanges.length === 0 && (ranges.length > 0 || higherSegments.length === 0)) return newest;
  const paths = [
    ...ranges.map((range) => rangePath(directory, range)),
    ...higherSegments.map((number) => segmentPath(directory, number)),
  ];
  throw severalCopies(directory, paths);
}

/**
 * Throws if there are segments after the one that the file `newest` names, as a copy from before a restore leaves them.
 * That file may be outdated after a crash or a rollback. Its segment is then gone, or the next one continues it.
 */
function refuseSegmentsAfterNewest({ disk, directory }: Place, numbers: readonly number[]): void {
  if (numbers.length < 2) return;
  const newest = readRangeNote(disk, directory, "newest")?.last;
  if (newest === undefined || !numbers.includes(newest)) return;
  const higher = numbers.filter((number) => number > newest).map((number) => segmentPath(directory, number));
  if (higher.length === 0) return;
  if (numbers.includes(newest + 1) && !isUnfinished(disk, directory, newest)) return;
  throw severalCopies(directory, higher);
}

function severalCopies(directory: string, suspects: readonly string[]): EngineError {
  return new EngineError(
    "corrupt",
    `${directory} has the segments of several copies, and it is unknown which are stale: ${
      suspects.join(", ")
    }; ` +
      `nothing was changed. To get rid of the stale files, ${COPY_AGAIN}`,
  );
}

/** Whether a segment does not have the size that the header of the next segment, which must exist, gives for it. */
function isUnfinished(disk: Disk, directory: string, number: number): boolean {
  const path = segmentPath(directory, number);
  using next = disk.open(segmentPath(directory, number + 1));
  const expectedBytes = readHeader(next)?.previousBytes ?? null;
  return expectedBytes !== null && expectedBytes !== sizeOf(disk, path) && !wasDamaged(disk, path);
}

/** Returns the newest segment that makes all segments before it stale; null if there is none. */
function findBase(place: Place, numbers: readonly number[]): number | null {
  const { supersedes, neededFrom } = place;
  if (neededFrom !== undefined) return numbers.includes(neededFrom) ? neededFrom : null;
  if (supersedes === undefined) return null;
  for (let index = numbers.length - 1; index > 0; index--) {
    const older = recordsOf(place, numbers[index - 1]!);
    if (supersedes(recordsOf(place, numbers[index]!), older)) return numbers[index]!;
  }
  return null;
}

/** Yields the records of a segment up to its first damage. */
function* recordsOf(place: Place, segment: number): Generator<JournalRecord, void, void> {
  const sizeBytes = sizeOf(place.disk, segmentPath(place.directory, segment));
  for (const found of readWritten(place, segment, sizeBytes)) {
    if (found.kind === "damage") return;
    yield { type: found.type, payload: found.payload, segment };
  }
}

/** Throws if an older segment lacks its end. Without a range, it may as well be a stale copy as a damaged segment. */
function refuseUnfinishedSegment(place: Place, numbers: readonly number[]): void {
  const { disk, directory } = place;
  const unfinished = numbers.slice(0, -1).findLast((number) => isUnfinished(disk, directory, number));
  if (unfinished === undefined) return;
  const range = rangePath(directory, { first: numbers[0]!, last: numbers.at(-1)! });
  const problem = `${segmentPath(directory, unfinished)} is incomplete; nothing was changed. ` +
    `To start without the rest of its data, create the empty file ${range}`;
  throw withSuspects(place, problem, numbers.filter((number) => number <= unfinished));
}

function withSuspects({ directory }: Place, problem: string, suspects: readonly number[]): EngineError {
  const paths = suspects.map((number) => segmentPath(directory, number)).join(", ");
  return new EngineError(
    "corrupt",
    `${problem}. But if this directory was copied over an older copy, these files may be stale, and could bring ` +
      `deleted keys back: ${paths}. In that case, ${COPY_AGAIN}`,
  );
}
