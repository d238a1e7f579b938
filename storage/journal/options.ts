/**
 * The options for opening a journal, and the records that its owner gets back.
 *
 * @module
 */

import type { Environment } from "../env/environment.ts";
import type { SyncPolicy } from "../engine/engine.ts";

export interface JournalOptions extends Pick<Environment, "disk" | "clock" | "random" | "log"> {
  readonly directory: string;
  readonly sync: SyncPolicy;
  /** A record that would make its segment larger than this begins a new segment. Default `LIMITS.segmentBytes`. */
  readonly segmentBytes?: number;
  /** A later format version, which this journal may have besides `FORMAT_VERSION`; see `Writer.raiseFormat`. */
  readonly laterFormat?: number;
  /** Whether to record which segments exist, so that a missing oldest or newest one is noticed (`segment_range.ts`). */
  readonly recordsRange?: boolean;
  /**
   * For journals without a range. Returns whether the segment with the records `newer` has the owner's whole state, and
   * continues the segment with the records `older`. If so, all segments before it are stale (`current_segments.ts`).
   */
  readonly supersedes?: (newer: Iterable<JournalRecord>, older: Iterable<JournalRecord>) => boolean;
  /** The first segment that the owner needs. If no range is recorded, the segments before it are stale. */
  readonly neededFrom?: number;
  /** Called when the journal has been closed and all its records are durable. */
  readonly onClosed?: (end: LogEnd) => void;
  /** What `onClosed` has reported earlier. If the journal now ends before this position, it has lost data. */
  readonly closedAt?: LogEnd;
  /** Called after all records were replayed, before any segment is changed. If it throws, the journal is not opened. */
  readonly onReplayed?: () => void;
  /**
   * The suffix of companion files, such as `.hint`. The owner of the journal may write one such file for each segment,
   * and must be able to write it again if it is missing. The journal removes and copies each companion file together
   * with its segment.
   */
  readonly companion?: string;
  /**
   * Lets the journal skip segments whose records the caller already knows, for example from bitcask's hint files.
   * Called for each segment. Returns the offset at which the known records end, or null if the segment must be read.
   * `seed` is null if the header is lost. The journal never changes a known segment, and leaves its damage to the
   * caller. But it reads the segment if more records follow at this offset.
   */
  readonly knownEnd?: (number: number, seed: number | null) => number | null;
  /**
   * Called after replay if durable data was lost. The callback returns a record that notes the loss for later startups.
   * The journal writes this record atomically with the repair, and replays it at once. If the callback throws, the
   * journal is not opened, and none of its records are changed.
   */
  readonly lossRecord?: () => LossRecord;
  /**
   * For engines whose records depend on earlier ones, which a crash may have destroyed. `add` receives each replayed
   * record that follows damage in the newest segment. Unless durable data was lost, the journal appends the result of
   * `toRecord`, as it would that of `lossRecord`.
   */
  readonly gapRepair?: { add(record: JournalRecord): void; toRecord(): LossRecord | null };
}

/** Identifies a segment file. Its random checksum `seed` distinguishes it from an earlier file of the same number. */
export interface SegmentIdentity {
  readonly number: number;
  readonly seed: number;
  readonly sizeBytes: number;
}

/** The position at which a closed journal ends. */
export interface LogEnd {
  /** The number of the last segment. */
  readonly last: number;
  /** The seed of the last segment. A later process may rewrite the segment, which changes its seed and its offsets. */
  readonly seed: number;
  /** The offset at which the records of the last segment end, without the `END_RECORD` markers behind them. */
  readonly recordsEnd: number;
}

export interface LossRecord {
  /** The type of the record, from 1 to 255. */
  readonly type: number;
  readonly payload: Uint8Array;
}

export interface JournalRecord extends LossRecord {
  readonly segment: number;
}

/** Called for each record when a journal opens. Returns false if the record is invalid. Copy the payload to keep it. */
export type Replay = (record: JournalRecord) => boolean;
