/**
 * Cleans a log: frees the space of records that were overwritten or removed.
 *
 * A snapshot of all live records would be simpler, but writes would have to wait for it. Bitcask merges the files that
 * have mostly dead records. But then it cannot know when to drop the record of a removal: an older file may still have
 * the removed value (bitcask #82 in `tests/FAULTS.md`).
 *
 * This cleaner always takes the oldest segment. It appends the live records of this segment to the log again, and
 * removes the segment when the copies are durable. Overwritten records are never copied, so the last record of a key in
 * the log is always its current one. Removals are not copied either, because no older segment can still have the
 * removed value.
 *
 * The oldest segment is copied even if it has no dead records. But cleaning begins only when more than half of the log
 * is dead, so it frees more bytes than it copies. So on average each byte is written at most twice (Rosenblum and
 * Ousterhout, "The Design and Implementation of a Log-Structured File System", 1992, section 3.4). `reclaim` also
 * cleans a log with fewer dead records; its caller limits how often that happens.
 *
 * @module
 */

import { LIMITS } from "../util/limits.ts";
import { sleep } from "../env/sleep.ts";
import { EngineError, type Pace, type ReclaimOptions } from "../engine/engine.ts";
import type { Journal } from "./journal.ts";
import type { JournalOptions } from "./options.ts";

/** Says when and how fast the space of overwritten and removed records in a journal is freed. */
export interface CleanerOptions extends JournalOptions {
  /** Cleaning starts only when overwritten and removed records take this many bytes. Default `LIMITS.deadBytes`. */
  readonly deadBytes?: number;
  /** Limits how fast the log is cleaned. Default: no limit. */
  readonly pace?: Pace;
}

/** The storage engine whose log is cleaned. It knows which records are live. */
export interface Cleanable {
  /** Bytes of the log that no live key needs. */
  deadBytes(): number;
  /** The newest segment that may contain overwritten or removed records. */
  newestDirty(): number;
  /** Append the live records of a segment again. After about every `sliceBytes`, yields how many bytes were copied. */
  rewrite(segment: number, sliceBytes: number): Iterable<number>;
  /** Append an empty record to the log. The cleaner calls this to make the log start a new segment file. */
  beginSegment(): void;
  /** Called after all segments with a lower number than `segment` were removed. */
  forgetBefore?(segment: number): void;
}

/** After copying this many bytes, the cleaner waits for the disk and lets other work run. */
const SLICE_BYTES = 256 * 1024;
/** When the cleaner has reached its rate limit ({@link Pace}), it waits this long before it checks the limit again. */
const PACE_MS = 10;

export class Cleaner {
  readonly #options: CleanerOptions;
  readonly #journal: Journal;
  readonly #owner: Cleanable;
  #running: Promise<void> | null = null;
  #isStopped = false;
  /** After cleaning has failed, do not try again before this time, because the cause may still exist. */
  #againAt = -Infinity;
  /** The dead bytes that cleaning cannot free, such as the headers of records. 0 while they are unknown. */
  #overheadBytes = 0;
  /** Counts the writes of the owner. */
  #pokes = 0;

  constructor(options: CleanerOptions, journal: Journal, owner: Cleanable) {
    this.#options = options;
    this.#journal = journal;
    this.#owner = owner;
  }

  get isWorthwhile(): boolean {
    const deadBytes = this.#owner.deadBytes();
    const floor = this.#options.deadBytes ?? LIMITS.deadBytes;
    return deadBytes > floor && deadBytes * 2 > this.#journal.sizeBytes;
  }

  /** Start cleaning if enough of the log is overwritten or removed records. Engines call this after each write. */
  poke(): void {
    this.#pokes++;
    if (this.#running || this.#isStopped || this.#journal.refusal !== null || !this.isWorthwhile) return;
    if (this.#options.clock.now() < this.#againAt) return;
    this.#start(this.#cleanWhileWorthwhile());
  }

  /** Clean the log now, to free as much disk space as possible; see `Engine.compact`. */
  compact(onProgress: (fraction: number) => void = () => {}): Promise<void> {
    return this.#runAlone(() => this.#compact(onProgress));
  }

  /** Clean the oldest segments until little of the log is dead; see `Engine.reclaim`. */
  reclaim(options: ReclaimOptions): Promise<void> {
    return this.#runAlone(() => this.#reclaim(options));
  }

  async #runAlone(task: () => Promise<void>): Promise<void> {
    while (this.#running) await this.#running;
    this.#check();
    const running = task();
    this.#start(running.catch(() => {}));
    await running;
  }

  async #reclaim({ deadShare, deadBytes }: ReclaimOptions): Promise<void> {
    const limitBytes = Math.max(deadBytes, deadShare * this.#journal.sizeBytes);
    const freeableBytes = () => this.#owner.deadBytes() - this.#overheadBytes;
    this.#overheadBytes = Math.min(this.#overheadBytes, this.#owner.deadBytes());
    if (freeableBytes() < limitBytes) return;
    const [pokes, last] = [this.#pokes, this.#journal.segment];
    while (this.#journal.oldest <= last) {
      await this.#cleanOldest((copiedBytes) => this.#pause(copiedBytes));
      if (freeableBytes() < limitBytes / 4) return;
    }
    // The whole log was copied. Without writes meanwhile, another pass would free nothing.
    this.#overheadBytes = pokes === this.#pokes ? this.#owner.deadBytes() : 0;
  }

  /** Stop cleaning. Resolves when the running work has ended. Never rejects. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    while (this.#running) await this.#running;
  }

  #start(running: Promise<void>): void {
    this.#running = running.finally(() => this.#running = null);
  }

  /** Clean the oldest segments while the log has enough garbage. A failure is logged, and cleaning is retried later. */
  async #cleanWhileWorthwhile(): Promise<void> {
    const { log, clock, directory } = this.#options;
    try {
      while (this.isWorthwhile) await this.#cleanOldest((copiedBytes) => this.#pause(copiedBytes));
    } catch (error) {
      if (this.#isStopped) return;
      this.#againAt = clock.now() + LIMITS.cleaningPauseMs;
      log.warn("cleaning the journal failed; it is tried again later", { directory, reason: String(error) });
    }
  }

  async #compact(onProgress: (fraction: number) => void): Promise<void> {
    const first = this.#journal.oldest;
    const last = this.#owner.newestDirty();
    for (let segment = first; segment <= last; segment = this.#journal.oldest) {
      onProgress((segment - first) / (last + 1 - first));
      await this.#cleanOldest(() => Promise.resolve());
    }
    onProgress(1);
  }

  /** Wait until the rate limit allows copying `copiedBytes`. Do not wait while over 75% of the log is garbage. */
  async #pause(copiedBytes: number): Promise<void> {
    const { pace, clock } = this.#options;
    const isPressing = () => this.#owner.deadBytes() * 4 > this.#journal.sizeBytes * 3;
    while (pace && !this.#isStopped && !pace.trySpend(copiedBytes) && !isPressing()) {
      await sleep(clock, PACE_MS);
    }
  }

  async #cleanOldest(afterSlice: (copiedBytes: number) => Promise<void>): Promise<void> {
    const { oldest } = this.#journal;
    if (oldest === this.#journal.segment) {
      this.#journal.seal();
      this.#owner.beginSegment();
    }
    if (!this.#journal.isComplete(oldest)) await this.#journal.sync(); // the owner reads the segment from its file
    for (const copiedBytes of this.#owner.rewrite(oldest, SLICE_BYTES)) {
      this.#check();
      if (copiedBytes > 0 && this.#options.sync === "always") await this.#journal.sync();
      else await sleep(this.#options.clock, 0);
      await afterSlice(copiedBytes);
    }
    this.#check();
    // Make the copies of the live records durable before the segment is removed.
    await this.#journal.sync();
    await this.#journal.removeBefore(oldest + 1);
    this.#owner.forgetBefore?.(oldest + 1);
  }

  #check(): void {
    if (this.#isStopped) throw new EngineError("closed", "the storage engine is closed");
  }
}
