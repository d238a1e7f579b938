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

import { FailureStreak } from "../util/failure_streak.ts";
import { LIMITS } from "../util/limits.ts";
import { sleep } from "../env/sleep.ts";
import { type Change, EngineError, type Pace, type ReclaimOptions } from "../engine/engine.ts";
import { WriteThrottle } from "../engine/throttle.ts";
import { Pacer } from "../engine/pacer.ts";
import type { Journal } from "./journal.ts";
import type { JournalOptions } from "./options.ts";
import { isExpected } from "../util/expected.ts";

/** Says when and how fast the space of overwritten and removed records in a journal is freed. */
export interface CleanerOptions extends JournalOptions {
  /** Cleaning starts only when overwritten and removed records take this many bytes. Default `LIMITS.deadBytes`. */
  readonly deadBytes?: number;
  /** Limits how fast the log is cleaned. Default: no limit. */
  readonly pace?: Pace;
  /**
   * The limit on the cleaning backlog, in bytes of the log. Each write adds to the backlog while cleaning is behind,
   * and at the limit writes fail with `overloaded`. Default 256 MiB.
   */
  readonly owedBytes?: number;
  /** Returns how many more bytes fit on the disk. `reclaim` copies no segment that needs more. Default: no limit. */
  readonly spareBytes?: () => number;
}

/** The result of one time slice of copying a segment's live records. */
export interface RewriteSlice {
  readonly copiedBytes: number;
  /** The part of the segment that is done after this slice, from 0 to 1. */
  readonly fraction: number;
  /** Reads the input of the next slice on another thread. Never rejects. */
  readonly prefetchNext?: (() => Promise<void>) | undefined;
}

/** The storage engine whose log is cleaned. It knows which records are live. */
export interface Cleanable {
  /** Bytes of the log that no live key needs. */
  deadBytes(): number;
  /** About how many bytes `rewrite` would append for this segment. May take a scan of all keys. */
  liveBytesIn(segment: number): number;
  /** The newest segment that may contain overwritten or removed records. */
  newestDirty(): number;
  /** Append the live records of a segment again. Yields after about every `sliceBytes`. */
  rewrite(segment: number, sliceBytes: number): Iterable<RewriteSlice>;
  /** Append an empty record to the log. The cleaner calls this to make the log start a new segment file. */
  beginSegment(): void;
  /**
   * Called before a segment is removed, so that the engine can close the segment's file; see `Disk.removeInBackground`.
   */
  closeSegment?(segment: number): void;
  /** Called after all segments with a lower number than `segment` were removed. */
  forgetBefore?(segment: number): void;
}

/** After copying this many bytes, the cleaner waits for the disk and lets other work run. */
const SLICE_BYTES = 256 * 1024;
/** The disk space that the copy of a segment needs for headers, in addition to its live records. */
const HEADERS_BYTES = 4096;
/**
 * The maximum number of log bytes that must be cleaned for each byte written. If half of the log is dead, two bytes are
 * enough to keep up.
 */
const MAX_PER_BYTE = 4;
/** The default of {@link CleanerOptions.owedBytes}. */
const OWED_BYTES = 4 * LIMITS.segmentBytes;

export class Cleaner {
  readonly failures = new FailureStreak("compaction");
  readonly throttle: WriteThrottle;
  readonly #options: CleanerOptions;
  readonly #journal: Journal;
  readonly #owner: Cleanable;
  readonly #pacer: Pacer;
  /** Whether `compact` is running. If so, cleaning ignores the budget for background work. */
  #isCompacting = false;
  #running: Promise<void> | null = null;
  #isStopped = false;
  /** After cleaning has failed, do not try again before this time, because the cause may still exist. */
  #againAt = -Infinity;
  /** The dead bytes that cleaning cannot free, such as the headers of records. 0 while they are unknown. */
  #overheadBytes = 0;
  /**
   * Counts the calls of `poke`, so that `reclaim` can tell whether the engine wrote anything while it ran.
   */
  #pokes = 0;

  constructor(options: CleanerOptions, journal: Journal, owner: Cleanable) {
    this.#options = options;
    this.#journal = journal;
    this.#owner = owner;
    const maxBytes = options.owedBytes ?? OWED_BYTES;
    this.throttle = new WriteThrottle(options.clock, {
      recentBytes: maxBytes / 8,
      pressure: () => Math.max(0, this.#pacer.owedBytes) / maxBytes,
      roomBytes: () => this.#pacer.owedBytes < maxBytes ? Infinity : 0,
    });
    this.#pacer = new Pacer(options, {
      maxPerByte: MAX_PER_BYTE,
      fullness: () => this.#fullness,
      isAwaited: () => this.#isStopped || this.#isCompacting,
    });
  }

  get isWorthwhile(): boolean {
    const deadBytes = this.#owner.deadBytes();
    const floor = this.#options.deadBytes ?? LIMITS.deadBytes;
    return deadBytes > floor && deadBytes * 2 > this.#journal.sizeBytes;
  }

  /** The size of the log divided by twice its live bytes. At 1, half of the log is dead and cleaning is due. */
  get #fullness(): number {
    const { sizeBytes } = this.#journal;
    return sizeBytes / Math.max(1, 2 * (sizeBytes - this.#owner.deadBytes()));
  }

  /** Engines call this before each write. See {@link WriteThrottle.admit}. */
  admit(changes: readonly Change[]): void {
    if (this.#journal.refusal === null) this.throttle.admit(changes);
  }

  /** Engines call this after each write. */
  onWrite(changes: readonly Change[]): void {
    this.poke();
    if (this.#running !== null) this.#pacer.charge(changes);
  }

  /** Start cleaning if enough of the log is overwritten or removed records. */
  poke(): void {
    this.#pokes++;
    if (this.#running || this.#isStopped || this.#journal.refusal !== null || !this.isWorthwhile) return;
    if (this.#options.clock.now() < this.#againAt) return;
    this.#start(this.#cleanWhileWorthwhile());
  }

  /** Clean the log now, to free as much disk space as possible; see `Engine.compact`. */
  compact(onProgress: (fraction: number) => void = () => {}): Promise<void> {
    return this.#runAlone(() => this.#compact(onProgress).finally(() => this.#isCompacting = false));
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

  async #reclaim({ deadShare, deadBytes, toleratedBytes = 0 }: ReclaimOptions): Promise<void> {
    const limitBytes = Math.max(deadBytes, toleratedBytes, deadShare * this.#journal.sizeBytes);
    const freeableBytes = () => this.#owner.deadBytes() - this.#overheadBytes;
    this.#overheadBytes = Math.min(this.#overheadBytes, this.#owner.deadBytes());
    // If the last cleaning failed, clean even with little to free: only another attempt shows whether the cause is
    // gone.
    if (freeableBytes() < limitBytes && this.failures.last === null) return;
    const [pokes, last] = [this.#pokes, this.#journal.segment];
    while (this.#journal.oldest <= last) {
      this.#checkRoom();
      await this.#cleanOldest();
      if (freeableBytes() < limitBytes / 4) return;
    }
    // The whole log was copied. If nothing was written meanwhile, the remaining dead bytes are overhead that another
    // pass could not free.
    this.#overheadBytes = pokes === this.#pokes ? this.#owner.deadBytes() : 0;
  }

  /**
   * Throws unless the live records of the oldest segment fit on the disk. A copy that did not fit would block the log,
   * including the deletes that could make the copy smaller.
   */
  #checkRoom(): void {
    const { oldest } = this.#journal;
    const spareBytes = this.#options.spareBytes?.() ?? Infinity;
    if (2 * this.#journal.find(oldest)!.sizeBytes <= spareBytes) return; // `liveBytesIn` may scan all keys
    if (this.#owner.liveBytesIn(oldest) + HEADERS_BYTES <= spareBytes) return;
    throw new EngineError(
      "full",
      "no disk space to compact the oldest journal segment: delete some keys, or free disk space",
    );
  }

  /** Stop cleaning. Resolves when the running work has ended. Never rejects. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    while (this.#running) await this.#running;
  }

  #start(running: Promise<void>): void {
    this.#running = running.finally(() => {
      this.#running = null;
      this.#pacer.owedBytes = 0; // unthrottle even after a failure: it may take a write to replace a damaged record
    });
  }

  /** Clean the oldest segments while the log has enough garbage. A failure is logged, and cleaning is retried later. */
  async #cleanWhileWorthwhile(): Promise<void> {
    const { log, clock, directory } = this.#options;
    try {
      while (this.isWorthwhile) await this.#cleanOldest();
    } catch (error) {
      if (this.#isStopped) return;
      this.#againAt = clock.now() + LIMITS.cleaningPauseMs;
      // An engine is not an actor, so it cannot crash and be restarted. After a bug it refuses all writes instead, as
      // `lsm` does.
      if (!isExpected(error)) return this.#journal.poison(String(error), error);
      log.warn("cleaning the journal failed; will retry later", { directory, reason: String(error) });
    }
  }

  async #compact(onProgress: (fraction: number) => void): Promise<void> {
    this.#isCompacting = true;
    const first = this.#journal.oldest;
    const last = this.#owner.newestDirty();
    for (let segment = first; segment <= last; segment = this.#journal.oldest) {
      onProgress((segment - first) / (last + 1 - first));
      await this.#cleanOldest();
    }
    onProgress(1);
  }

  async #cleanOldest(): Promise<void> {
    try {
      await this.#rewriteOldest();
      this.failures.clear();
    } catch (error) {
      this.failures.add(error);
      throw error;
    }
  }

  async #rewriteOldest(): Promise<void> {
    const { oldest } = this.#journal;
    if (oldest === this.#journal.segment) {
      this.#journal.seal();
      this.#owner.beginSegment();
    }
    if (!this.#journal.isComplete(oldest)) await this.#journal.sync(); // the owner reads the segment from its file
    const { sizeBytes } = this.#journal.find(oldest)!;
    let done = 0;
    let hasCopied = false;
    const pause = () => {
      const syncs = hasCopied && this.#options.sync === "always";
      hasCopied = false;
      return syncs ? this.#journal.sync() : sleep(this.#options.clock, 0);
    };
    for (const { copiedBytes, fraction, prefetchNext } of this.#owner.rewrite(oldest, SLICE_BYTES)) {
      this.#check();
      hasCopied ||= copiedBytes > 0;
      const prefetching = prefetchNext?.();
      await this.#pacer.endSlice(Math.max(0, fraction - done) * sizeBytes, copiedBytes, pause);
      if (prefetching) await prefetching;
      done = fraction;
    }
    this.#check();
    // Make the copies of the live records durable before the segment is removed.
    await this.#journal.sync();
    this.#owner.closeSegment?.(oldest);
    await this.#journal.removeBefore(oldest + 1);
    this.#owner.forgetBefore?.(oldest + 1);
  }

  #check(): void {
    if (this.#isStopped) throw new EngineError("closed", "the storage engine is closed");
  }
}
