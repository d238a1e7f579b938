/**
 * A hint file lists the keys of one log segment. With these files, a store opens without reading all its records.
 *
 * When a segment is complete and durable, the engine reads it again, and writes its hint file in the background. So the
 * file describes what is really on the disk. The hint file of the newest segment is written when the store is closed.
 *
 * @module
 */

import { equalBytes } from "../util/bytes.ts";
import { DiskError, type DiskFile } from "../env/environment.ts";
import { sleep } from "../env/sleep.ts";
import { type Damage, EngineError } from "../engine/engine.ts";
import { asEngineError, tryRemove, writeAll } from "../engine/files.ts";
import type { Journal } from "../journal/journal.ts";
import type { JournalOptions, SegmentIdentity } from "../journal/options.ts";
import { READ_TRIES } from "../journal/reader.ts";
import { segmentPath } from "../journal/segments.ts";
import type { StoreId } from "../journal/log_records.ts";
import { decodeRecord } from "./change_codec.ts";
import {
  decodeHint,
  HINT_HEADER_BYTES,
  HINT_SUFFIX,
  HintEncoder,
  hintEntries,
  type HintFile,
} from "./hint.ts";
import { Keydir } from "./keydir.ts";

/** To write a hint file, the segment is read in slices of this size. Other work can run between two slices. */
const SLICE_BYTES = 256 * 1024;

export class Hints {
  readonly damageAtOpen: Damage[] = [];
  readonly #options: JournalOptions;
  #journal: Journal | null = null;
  /** Maps the number of a segment to the size of its hint file. */
  readonly #sizes = new Map<number, number>();
  /** Damaged segments. They get no hint file, so that the next startup reads them in full and finds the damage. */
  readonly #damaged = new Set<number>();
  /** Segments that had no valid hint file when the journal was opened. */
  #missing: number[] = [];
  /** Segments that wait for their hint file to be written. They take priority over the segments in `#missing`. */
  readonly #waiting: number[] = [];
  #running: Promise<void> | null = null;

  constructor(options: JournalOptions) {
    this.#options = options;
  }

  /** Returns the offset up to which a segment's hint file lists its records; null if there is no valid hint file. */
  readonly knownEnd = ({ number, seed }: SegmentIdentity): number | null => {
    const found = this.#read(number);
    if (found === "damaged") {
      const detail = "the hint file is damaged";
      this.damageAtOpen.push({ kind: "rebuilt", path: this.#path(number), offset: 0, detail });
    }
    if (typeof found === "string" || found.number !== number || found.seed !== seed) return null;
    return found.end;
  };

  /** Build the keydir from the valid hint files, and from the records of all other segments. */
  load(journal: Journal): { readonly keydir: Keydir; readonly id: StoreId | null } {
    const keydir = new Keydir();
    let id: StoreId | null = null;
    for (const { number: segment } of journal.segments()) {
      const hint = journal.unread.has(segment) ? this.#read(segment) : "absent";
      if (typeof hint !== "string") {
        this.#sizes.set(segment, hint.bytes.length);
        for (const placed of hintEntries(hint)) keydir.apply(placed, segment);
        if (hint.storeId !== null) id = { bytes: hint.storeId.slice(), segment };
        continue;
      }
      if (journal.isComplete(segment)) this.#missing.push(segment);
      for (const found of journal.read(segment)) {
        if (found.kind === "damage") {
          throw new EngineError(
            "io",
            `reads of ${journal.pathOf(segment)} return different bytes each time: the disk is faulty`,
          );
        }
        // Skip records that cannot be decoded. They were reported when the journal was opened.
        const { storeId = null, changes = [] } = decodeRecord(found) ?? {};
        for (const change of changes) keydir.apply(change, segment);
        if (storeId !== null) id = { bytes: storeId, segment };
      }
    }
    return { keydir, id };
  }

  /** Write the missing hint files. From now on, also write the hint file of each segment that becomes complete. */
  start(journal: Journal): void {
    this.#journal = journal;
    journal.onComplete = (segment) => this.#renew(segment);
    this.#run();
  }

  /** Remove the hint file of a damaged segment, so that the next startup reads the whole segment and repairs it. */
  distrust(segment: number): void {
    if (this.#damaged.has(segment)) return;
    this.#damaged.add(segment);
    this.#sizes.delete(segment);
    tryRemove(this.#options.disk, this.#path(segment));
  }

  /** Finish the queued hint files (`#waiting`), then write the hint file of the segment `newest`. Never rejects. */
  async close(newest: number | null): Promise<void> {
    this.#missing = [];
    await this.#running;
    if (newest !== null && this.#journal) await this.#write(this.#journal, newest);
  }

  /** See `Engine.verify`. Also replaces wrong hint files, and removes the hint files of damaged segments. */
  async verify(journal: Journal, onProgress: (fraction: number) => void): Promise<Damage[]> {
    const damage: Damage[] = [];
    /** Computes what the hint file of the current segment should contain. Null if this segment is damaged. */
    let encoder: HintEncoder | null = new HintEncoder(() => {});
    await journal.inspect(onProgress, ({ number }, found) => {
      const content = found.kind === "record" ? decodeRecord(found) : null;
      if (content !== null) return encoder?.add(content, found.end);
      encoder = null;
      this.distrust(number);
      const detail = found.kind === "record" ? "the record cannot be decoded" : found.detail;
      damage.push({ kind: "corrupt", path: journal.pathOf(number), offset: found.offset, detail });
    }, (segment) => {
      const wrongHint = encoder && journal.isComplete(segment.number) && this.#check(segment, encoder);
      if (wrongHint) damage.push(wrongHint);
      encoder = new HintEncoder(() => {});
    });
    return damage;
  }

  /**
   * Compare a segment's hint file with the expected one from `encoder`, and rewrite the file if they differ. Returns a
   * damage report if the file was corrupt or wrong. Returns null if it was correct, missing or merely out of date.
   */
  #check({ number, seed }: SegmentIdentity, encoder: HintEncoder): Damage | null {
    const hint = this.#read(number);
    if (hint === "absent") return null;
    const isRead = typeof hint !== "string";
    const expected = encoder.finish({ number, seed });
    if (isRead && equalBytes(expected, hint.bytes.subarray(0, HINT_HEADER_BYTES))) return null;
    this.#renew(number);
    if (isRead && (hint.seed !== seed || hint.end !== encoder.end)) return null;
    const detail = "the hint file does not match its segment";
    return { kind: "rebuilt", path: this.#path(number), offset: 0, detail };
  }

  totals(): { readonly files: number; readonly sizeBytes: number } {
    let sizeBytes = 0;
    for (const size of this.#sizes.values()) sizeBytes += size;
    return { files: this.#sizes.size, sizeBytes };
  }

  forgetBefore(segment: number): void {
    for (const number of [...this.#sizes.keys()]) if (number < segment) this.#sizes.delete(number);
  }

  #path(segment: number): string {
    return segmentPath(this.#options.directory, segment, HINT_SUFFIX);
  }

  /** Read a hint file. Returns `damaged` if its checksum fails repeatedly, and `unreadable` after a disk error. */
  #read(segment: number): HintFile | "absent" | "damaged" | "unreadable" {
    const path = this.#path(segment);
    try {
      using file = this.#options.disk.open(path);
      const bytes = new Uint8Array(file.size());
      for (let tries = 0; tries < READ_TRIES; tries++) {
        const hint = decodeHint(bytes.subarray(0, file.read(bytes, 0)), path);
        if (hint !== null) return hint;
      }
      return "damaged";
    } catch (error) {
      const code = error instanceof DiskError ? error.code : null;
      if (code === "not-found") return "absent";
      if (code === "io") return "unreadable";
      throw asEngineError(error);
    }
  }

  #renew(segment: number): void {
    this.#waiting.push(segment);
    this.#run();
  }

  #run(): void {
    if (this.#running || !this.#journal) return;
    this.#running = this.#writeWaiting(this.#journal).finally(() => this.#running = null);
  }

  async #writeWaiting(journal: Journal): Promise<void> {
    for (;;) {
      const segment = this.#waiting.shift() ?? this.#missing.shift();
      if (segment === undefined) return;
      await this.#write(journal, segment);
    }
  }

  /** Write the hint file of a segment. If this fails, the next startup reads the whole segment instead. */
  async #write(journal: Journal, segment: number): Promise<void> {
    const { disk, log } = this.#options;
    const temporary = `${this.#path(segment)}.tmp`;
    try {
      using file = disk.open(temporary, { write: true, create: true });
      file.truncate(0);
      const isDone = await this.#fill(journal, segment, file);
      if (isDone) await file.sync();
      if (isDone && journal.find(segment) && !this.#damaged.has(segment)) {
        disk.rename(temporary, this.#path(segment));
        this.#sizes.set(segment, file.size());
      } else disk.remove(temporary);
    } catch (error) {
      log.warn("a hint file could not be written", { path: this.#path(segment), reason: String(error) });
      tryRemove(disk, temporary);
    }
  }

  /** Write the content of a hint file. Returns false when the segment is damaged or has been removed. */
  async #fill(journal: Journal, segment: number, file: DiskFile): Promise<boolean> {
    const identity = journal.find(segment);
    if (identity === undefined) return false;
    let writtenTo = HINT_HEADER_BYTES;
    const encoder = new HintEncoder((bytes) => writtenTo = writeAll(file, [bytes], writtenTo));
    let pauseAt = SLICE_BYTES;
    for (const found of journal.read(segment)) {
      const content = found.kind === "record" ? decodeRecord(found) : null;
      if (content === null) {
        const fields = { path: journal.pathOf(segment), offset: found.offset };
        this.#options.log.error("a segment is damaged", fields);
        this.distrust(segment);
        return false;
      }
      encoder.add(content, found.end);
      if (found.prefetchNext) await found.prefetchNext();
      if (found.end < pauseAt) continue;
      pauseAt = found.end + SLICE_BYTES;
      await sleep(this.#options.clock, 0);
      if (!journal.find(segment)) return false;
    }
    writeAll(file, [encoder.finish(identity)], 0);
    return true;
  }
}
