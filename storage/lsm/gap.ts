/**
 * Keeps the saved Merkle tree leaves (`storage/engine/local.ts`) consistent with the data if a power cut leaves a gap
 * in the log.
 *
 * A disk may write the unsynced end of the log in any order. So a power cut can destroy one write and keep later ones,
 * and recovery keeps every intact write. A leaf after the gap may then include a write that is lost. And a leaf before
 * the gap may cover a key that was written after it, if the removal of that leaf was lost in the gap.
 *
 * So recovery removes each leaf that was written after the gap. It also writes a dirty mark for each key that
 * was written after the gap together with a leaf or another local record. These repairs form one log record,
 * which the journal appends in the same step in which it closes the gap.
 *
 * @module
 */

import type { Change } from "../engine/engine.ts";
import { dataPartition, DIRTY_MARK, isLocal, LOCAL, localPartition } from "../engine/local.ts";
import {
  CHANGE_HEADER_BYTES,
  CHANGES_RECORD,
  putChangeHeader,
  replayRecord,
} from "../journal/log_records.ts";
import type { JournalRecord, LossRecord } from "../journal/options.ts";
import { concatBytes } from "../util/bytes.ts";
import { LIMITS } from "../util/limits.ts";

const NOTHING = new Uint8Array(0);

export class GapRepair {
  readonly #removals: Change[] = [];
  readonly #dirtyMarks: Change[] = [];

  /** Processes a log record that follows the gap, and collects the repairs that it needs. */
  add(record: JournalRecord): void {
    const changes: Change[] = [];
    replayRecord(record, { apply: (change) => void changes.push(change), drop: () => {} });
    if (!changes.some(({ partition }) => isLocal(partition))) return;
    for (const { partition, key } of changes) {
      const leaves = localPartition(dataPartition(partition), LOCAL.leaves);
      if (partition === leaves) this.#removals.push({ partition, key: key.slice(), record: null });
      if (isLocal(partition)) continue;
      const mark = concatBytes(Uint8Array.of(DIRTY_MARK), key).subarray(0, LIMITS.storedKeyBytes);
      this.#dirtyMarks.push({ partition: leaves, key: mark, record: NOTHING });
    }
  }

  /** Returns the record to append to the log; null if none is needed. */
  toRecord(): LossRecord | null {
    const changes = [...this.#removals, ...this.#dirtyMarks];
    if (changes.length === 0) return null;
    const payload = new Uint8Array(
      changes.reduce((sum, { key }) => sum + CHANGE_HEADER_BYTES + key.length, 0),
    );
    let at = 0;
    for (const change of changes) {
      putChangeHeader(payload, at, change);
      payload.set(change.key, at + CHANGE_HEADER_BYTES);
      at += CHANGE_HEADER_BYTES + change.key.length;
    }
    return { type: CHANGES_RECORD, payload };
  }
}
