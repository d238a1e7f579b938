/**
 * A hint file lists the keys of one log segment. With these files, a store opens without reading all its records.
 *
 * A hint file also limits damage. It lists every put and delete in its segment, so an unreadable record loses only its
 * own key, and no older value of that key reappears. Without the file, nobody knows what the damaged bytes were, so no
 * key in the store can be trusted. So the entries are collected in memory while the segment is written, rather than by
 * reading the segment back. They are saved when the segment is complete and durable, or when the store is closed. A
 * segment with a hint file never changes again.
 *
 * @module
 */

import { equalBytes } from "../util/bytes.ts";
import { DiskError } from "../env/environment.ts";
import { sleep } from "../env/sleep.ts";
import { type Damage, EngineError } from "../engine/engine.ts";
import { asEngineError, tryRemove, writeAll } from "../engine/files.ts";
import type { Journal } from "../journal/journal.ts";
import type { JournalOptions, SegmentIdentity } from "../journal/options.ts";
import { READ_TRIES } from "../journal/reader.ts";
import { segmentPath } from "../journal/segments.ts";
import type { StoreId } from "../journal/log_records.ts";
import { changeBytes, decodeRecord } from "./change_codec.ts";
import {
  decodeHint,
  HINT_HEADER_BYTES,
  HINT_SUFFIX,
  type HintedRecord,
  HintEncoder,
  hintEntries,
  type HintFile,
} from "./hint.ts";
import { Keydir } from "./keydir.ts";

export class Hints {
  readonly damageAtOpen: Damage[] = [];
  readonly #options: JournalOptions;
  /** Maps the number of a segment to the size of its hint file. */
  readonly #sizes = new Map<number, number>();
  /** The contents of the hint files that are not written yet, by the number of the segment. */
  readonly #unsaved = new Map<number, HintEncoder>();
  #saving = Promise.resolve();

  constructor(options: JournalOptions) {
    this.#options = options;
  }

  /** Returns the offset up to which a segment's hint file lists its records; null if there is no valid hint file. */
  readonly knownEnd = (number: number, seed: number | null): number | null => {
    const found = this.#read(number);
    if (found === "damaged") {
      const detail = "the hint file is damaged";
      this.damageAtOpen.push({ kind: "rebuilt", path: this.#path(number), offset: 0, detail });
    }
    if (typeof found === "string" || found.number !== number) return null;
    return seed === null || seed === found.seed ? found.end : null;
  };

  /** Build the keydir from the valid hint files, and from the records of all other segments. */
  async load(journal: Journal): Promise<{ readonly keydir: Keydir; readonly id: StoreId | null }> {
    const keydir = new Keydir();
    let id: StoreId | null = null;
    for (const { number: segment, sizeBytes } of journal.segments()) {
      if (journal.unread.has(segment)) {
        const hint = this.#read(segment);
        if (typeof hint === "string") throw unreliable(this.#path(segment));
        this.#sizes.set(segment, hint.bytes.length);
        for (const placed of hintEntries(hint)) {
          keydir.apply(placed, segment);
          const { partition, key, offset, recordBytes } = placed;
          const isCutOff = offset + changeBytes(key.length, recordBytes) > sizeBytes;
          const entry = isCutOff ? keydir.find(partition, key) : -1;
          if (entry >= 0) keydir.unreadable.add(entry);
        }
        if (hint.storeId !== null) id = { bytes: hint.storeId.slice(), segment };
        continue;
      }
      const encoder = this.#encoderOf(segment);
      for (const found of journal.read(segment)) {
        if (found.kind === "damage") throw unreliable(journal.pathOf(segment));
        // Skip records that cannot be decoded. They were reported when the journal was opened.
        const { storeId = null, changes = [] } = decodeRecord(found) ?? {};
        for (const change of changes) keydir.apply(change, segment);
        if (storeId !== null) id = { bytes: storeId, segment };
        encoder.add({ storeId, changes }, found.end);
      }
      await this.save(journal);
    }
    return { keydir, id };
  }

  /** Adds the record that was just appended to the journal to the pending hint file of its segment. */
  add(journal: Journal, record: HintedRecord): void {
    this.#encoderOf(journal.segment).add(record, journal.end);
  }

  #encoderOf(segment: number): HintEncoder {
    if (!this.#unsaved.has(segment)) this.#unsaved.set(segment, new HintEncoder());
    return this.#unsaved.get(segment)!;
  }

  isSaved(segment: number): boolean {
    return !this.#unsaved.has(segment);
  }

  /**
   * Writes the missing hint files of all complete segments, and of the active segment too if `isClosed` is set. After a
   * disk error, the next call retries.
   */
  save(journal: Journal, { isClosed = false } = {}): Promise<void> {
    this.#saving = this.#saving.then(async () => {
      for (const [number, encoder] of this.#unsaved) {
        const segment = (isClosed || journal.isComplete(number)) && journal.find(number);
        if (segment) await this.#write(journal, segment, encoder);
      }
    });
    return this.#saving;
  }

  /** See `Engine.verify`. The next {@link Hints.save} replaces wrong hint files. */
  async verify(journal: Journal, onProgress: (fraction: number) => void): Promise<Damage[]> {
    const damage: Damage[] = [];
    /** Computes what the hint file of the current segment should contain. Null if this segment is damaged. */
    let encoder: HintEncoder | null = new HintEncoder();
    await journal.inspect(onProgress, ({ number }, found) => {
      const content = found.kind === "record" ? decodeRecord(found) : null;
      if (content !== null) return encoder?.add(content, found.end);
      encoder = null;
      const detail = found.kind === "record" ? "the record cannot be decoded" : found.detail;
      damage.push({ kind: "corrupt", path: journal.pathOf(number), offset: found.offset, detail });
    }, (segment) => {
      const wrongHint = encoder && journal.isComplete(segment.number) && this.#check(segment, encoder);
      if (wrongHint) damage.push(wrongHint);
      encoder = new HintEncoder();
    });
    return damage;
  }

  /**
   * Compare a segment's hint file with the expected one from `encoder`, and queue the expected one for saving if they
   * differ. Returns a damage report if the file was corrupt or wrong. Returns null if it was correct, missing or merely
   * out of date. If the hint file shows that the segment was truncated, keeps it and reports the segment.
   */
  #check({ number, seed }: SegmentIdentity, encoder: HintEncoder): Damage | null {
    const hint = this.#read(number);
    if (hint === "absent") return null;
    const isRead = typeof hint !== "string";
    if (isRead && hint.seed === seed && hint.end > encoder.end) {
      const path = segmentPath(this.#options.directory, number);
      return { kind: "corrupt", path, offset: encoder.end, detail: "the end of the file is missing" };
    }
    const expected = encoder.finish({ number, seed });
    if (isRead && equalBytes(expected, hint.bytes.subarray(0, HINT_HEADER_BYTES))) return null;
    this.#unsaved.set(number, encoder);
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
    for (const map of [this.#sizes, this.#unsaved]) {
      for (const number of map.keys()) if (number < segment) map.delete(number);
    }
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

  async #write(journal: Journal, segment: SegmentIdentity, encoder: HintEncoder): Promise<void> {
    const { disk, directory, clock, log } = this.#options;
    const path = this.#path(segment.number), temporary = `${path}.tmp`;
    try {
      using file = disk.open(temporary, { write: true, create: true });
      file.truncate(0);
      let sizeBytes = writeAll(file, [encoder.finish(segment)], 0);
      for (const [index, chunk] of encoder.chunks.entries()) {
        if (index > 0) await sleep(clock, 0);
        sizeBytes = writeAll(file, [chunk], sizeBytes);
      }
      await file.sync();
      file.close();
      if (journal.find(segment.number)) {
        journal.checkAttached();
        disk.rename(temporary, path);
        this.#sizes.set(segment.number, sizeBytes);
        await disk.syncDirectory(directory);
      } else await disk.removeInBackground(temporary);
      this.#unsaved.delete(segment.number);
    } catch (error) {
      log.warn("a hint file could not be written", { path, reason: String(error) });
      await tryRemove(disk, temporary);
    }
  }
}

function unreliable(path: string): EngineError {
  return new EngineError("io", `reads of ${path} return different bytes each time: the disk is faulty`);
}
