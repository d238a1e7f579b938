/**
 * Brings the bytes that a message needs into memory, before the message is handled.
 *
 * The problem: a `get` that waits for the disk stops the whole node. But a `get` that returns a promise lets writes run
 * meanwhile, and its caller then decides with an old record.
 *
 * The idea: prefetch first, then decide, as TigerBeetle does. The engine tries the lookup with a {@link Prefetch}.
 * Where it would have to wait, it notes the piece of the file, and gives up. The pieces are read on other threads, and
 * the lookup is tried again, until it lacks nothing. Then the ordinary `get` finds them in memory (`open_files.ts`).
 *
 * A prefetch keeps only bytes of files, which never change, and no record. So it cannot make an answer wrong. After a
 * write or a compaction, the lookup only needs other pieces. If a piece cannot be prefetched, or fails its checksum, it
 * is read in place, and only that read reports errors and damage.
 *
 * @module
 */

import type { Engine } from "./engine.ts";

/** Thrown by a lookup that must be repeated after {@link Prefetch.load}. All share it, because a new error is slow. */
export const NOT_PREFETCHED: Error = new Error("the data must be prefetched first");

/** One message reads this many pieces at once. The other threads remain for other messages. */
const PIECES_AT_ONCE = 8;
/** A message reads in place once it holds this much, or has waited this often. So writes cannot starve it. */
const MAX_BYTES = 32 * 1024 * 1024;
const MAX_LOADS = 64;
/** A list of keys is prefetched in steps of about this size, because its records may turn out to be enough. */
const STEP_BYTES = 1024 * 1024;

/** A range of a file. It stays in memory while a {@link Prefetch} holds it. */
export interface FilePiece {
  readonly sizeBytes: number;
  readonly phase: "wanted" | "read" | "failed";
  holders: number;
  /** Reads the piece once, however often this is called. A failure of the disk only sets the phase. */
  load(): Promise<void>;
  forget(): void;
}

/** The pieces that one message needs. The owner must call {@link Prefetch.release}. */
export class Prefetch {
  /** The size of the pieces that the next {@link Prefetch.load} reads. */
  wantedBytes = 0;
  /** Continues a scan behind the entries that it has found, so that it need not begin again for each piece. */
  continueScan: (() => unknown) | null = null;
  readonly #held = new Set<FilePiece>();
  #wanted: FilePiece[] = [];
  #heldBytes = 0;
  #loads = 0;

  constructor(readonly memory?: PrefetchMemory) {}

  /** Whether the message has waited, or has to. It then reads nothing in place, because it would do so repeatedly. */
  get hasBegun(): boolean {
    return this.#loads > 0 || this.wantedBytes > 0;
  }

  /** Whether further pieces must be read in place. */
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

  /** Returns whether `prefetch` may hold `sizeBytes` in all. */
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
   * Resolves when the exempt prefetch ends, or half of the memory becomes free. So waiting prefetches are seldom woken.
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
 * Returns if `get` finds these keys in memory, or the first ones whose records add up to `limitBytes`.
 *
 * @throws {@link NOT_PREFETCHED} otherwise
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
