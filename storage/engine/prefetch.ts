/**
 * Brings the bytes that a message needs into memory, before the message is handled.
 *
 * The problem: a `get` that waits for the disk stops the whole node. But a `get` that returns a promise lets writes run
 * meanwhile, and its caller then acts on a stale record.
 *
 * The idea: prefetch first, then decide, as TigerBeetle does. The engine tries the lookup with a {@link Prefetch}.
 * Wherever the lookup would block on the disk, it records the file range (a "piece") that it needs, and aborts. The
 * pieces are read on other threads, and the lookup is retried until no piece is missing. Then the ordinary `get` finds
 * them in memory (`open_files.ts`).
 *
 * A prefetch caches only parts of files, which never change, and never a record, so it cannot cause a wrong answer. A
 * concurrent write or compaction merely makes the lookup need different pieces. If a piece cannot be prefetched, or
 * fails its checksum, it is read synchronously ("in place"), and only that read reports errors and damage.
 *
 * @module
 */

import type { Engine } from "./engine.ts";

/**
 * Thrown by a lookup that must be retried after {@link Prefetch.load}. All lookups share this instance, because
 * creating an error is slow.
 */
export const NOT_PREFETCHED: Error = new Error("the data must be prefetched first");

/** The maximum number of concurrent reads for one message, so that I/O threads remain available for other messages. */
const PIECES_AT_ONCE = 8;
/**
 * Once a message has prefetched this many bytes, or has waited for `MAX_LOADS` rounds of prefetching, it falls back to
 * synchronous reads. Otherwise concurrent writes could keep changing what it needs, and starve it.
 */
const MAX_BYTES = 32 * 1024 * 1024;
const MAX_LOADS = 64;
/**
 * A list of keys is prefetched in steps of about this many bytes, because the first records may already reach the
 * caller's size limit.
 */
const STEP_BYTES = 1024 * 1024;

/** A range of a file. It stays in memory while a {@link Prefetch} holds it. */
export interface FilePiece {
  readonly sizeBytes: number;
  readonly phase: "wanted" | "read" | "failed";
  holders: number;
  /**
   * Reads the piece from disk; repeated calls share one read. A disk error sets `phase` to "failed" instead of
   * rejecting.
   */
  load(): Promise<void>;
  forget(): void;
}

/**
 * The file ranges (pieces) that must be in memory to handle one message. Whoever creates a prefetch must call
 * {@link Prefetch.release}.
 */
export class Prefetch {
  /** The size of the pieces that the next {@link Prefetch.load} reads. */
  wantedBytes = 0;
  /**
   * Resumes an interrupted scan after the last entry that it found, so that the scan need not restart for each missing
   * piece.
   */
  continueScan: (() => unknown) | null = null;
  readonly #held = new Set<FilePiece>();
  #wanted: FilePiece[] = [];
  #heldBytes = 0;
  #loads = 0;

  constructor(readonly memory?: PrefetchMemory) {}

  /**
   * Whether this prefetch has loaded or requested any piece. From then on the lookup avoids synchronous reads, because
   * each retry would repeat them.
   */
  get hasBegun(): boolean {
    return this.#loads > 0 || this.wantedBytes > 0;
  }

  /**
   * Whether this prefetch has reached its limit of bytes or rounds, so that further pieces must be read synchronously.
   */
  get isSpent(): boolean {
    return this.#heldBytes >= MAX_BYTES || this.#loads >= MAX_LOADS;
  }

  hold(piece: FilePiece): void {
    if (this.#held.has(piece)) return;
    this.#held.add(piece);
    piece.holders++;
    this.#heldBytes += piece.sizeBytes;
    if (piece.phase !== "wanted") return;
    this.#wanted.push(piece);
    this.wantedBytes += piece.sizeBytes;
  }

  /** Reads the wanted pieces. Rejects only because of a bug. */
  async load(): Promise<void> {
    this.#loads++;
    while (this.#wanted.length > 0) {
      while (this.memory?.tryTake(this, this.#heldBytes) === false) await this.memory.released();
      const wanted = this.#wanted;
      await (wanted.length === 1 ? wanted[0]!.load() : loadAll(wanted));
      const { continueScan } = this;
      this.#wanted = [];
      this.wantedBytes = 0;
      this.continueScan = null;
      try {
        continueScan?.();
      } catch { /* the scan wants more pieces, or the repeated lookup will meet the same error */ }
    }
  }

  release(): void {
    for (const piece of this.#held) if (--piece.holders === 0) piece.forget();
    this.#held.clear();
    this.memory?.release(this);
  }
}

function loadAll(pieces: readonly FilePiece[]): Promise<unknown> {
  const left = pieces.values();
  return Promise.all(Array.from({ length: PIECES_AT_ONCE }, async () => {
    for (const piece of left) await piece.load();
  }));
}

/**
 * Limits the bytes that the prefetches of a store hold. One prefetch at a time is exempt. Otherwise a large record
 * would never fit, and prefetches that each hold a part of their pieces could wait for each other.
 */
export class PrefetchMemory {
  readonly #taken = new Map<Prefetch, number>();
  #takenBytes = 0;
  #exempt: Prefetch | null = null;
  #released: PromiseWithResolvers<void> | null = null;

  constructor(readonly maxBytes: number) {}

  /** Tries to raise the memory reservation of `prefetch` to a total of `sizeBytes`. Returns whether it may proceed. */
  tryTake(prefetch: Prefetch, sizeBytes: number): boolean {
    const takenBytes = this.#takenBytes - (this.#taken.get(prefetch) ?? 0) + sizeBytes;
    if (takenBytes > this.maxBytes) {
      this.#exempt ??= prefetch;
      return this.#exempt === prefetch;
    }
    this.#takenBytes = takenBytes;
    this.#taken.set(prefetch, sizeBytes);
    return true;
  }

  /**
   * Resolves when the prefetch that is exempt from the limit finishes, or when usage drops to half of the limit. The
   * threshold avoids waking the waiting prefetches on every release.
   */
  released(): Promise<void> {
    this.#released ??= Promise.withResolvers();
    return this.#released.promise;
  }

  release(prefetch: Prefetch): void {
    const wasScarce = this.#takenBytes > this.maxBytes / 2;
    this.#takenBytes -= this.#taken.get(prefetch) ?? 0;
    this.#taken.delete(prefetch);
    if (this.#exempt === prefetch) this.#exempt = null;
    else if (!wasScarce || this.#takenBytes > this.maxBytes / 2) return;
    this.#released?.resolve();
    this.#released = null;
  }
}

/**
 * Checks that `get` can serve these keys from memory. Stops checking once the records found add up to `limitBytes`.
 *
 * @throws {@link NOT_PREFETCHED} if some data must be prefetched first
 */
export function requireKeys(
  engine: Engine,
  prefetch: Prefetch,
  partition: number,
  keys: Iterable<Uint8Array>,
  limitBytes = Infinity,
): void {
  let foundBytes = 0;
  for (const key of keys) {
    if (foundBytes >= limitBytes || prefetch.wantedBytes >= STEP_BYTES || prefetch.isSpent) break;
    foundBytes += engine.prefetching?.prefetchKey(prefetch, partition, key) ?? 0;
  }
  if (prefetch.wantedBytes > 0) throw NOT_PREFETCHED;
}

/** Calls `read` until it no longer throws {@link NOT_PREFETCHED}, and prefetches in between. Returns its result. */
export async function withPrefetch<T>(read: (prefetch: Prefetch) => T | Promise<T>): Promise<T> {
  const prefetch = new Prefetch();
  try {
    for (;; await prefetch.load()) {
      try {
        return await read(prefetch);
      } catch (error) {
        if (error !== NOT_PREFETCHED) throw error;
      }
    }
  } finally {
    prefetch.release();
  }
}
