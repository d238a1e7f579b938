/**
 * Decides whether a file is read in place, or prefetched on another thread. The real and the simulated disk share this.
 *
 * The problem: a read from the page cache takes 3 us, and a prefetch costs 50 us of CPU time. But a read that reaches
 * the device stops the event loop for 100 to 10,000 us. The system does not tell which of the two a read will be.
 *
 * The naive attempt: time the prefetches, and read in place when they are quick. But on a busy machine they never are,
 * because their threads and their callbacks wait for a processor. One slow read proves nothing either, because the
 * system may have paused the process in it.
 *
 * The idea: keep an account. Each read in place earns an allowance, and pays the time that it took. While the account
 * is overdrawn, the disk counts as slow. So the mean time decides, whatever the mixture of hits and misses is. Each
 * prefetch pays a little of the debt, and then one read in place tries the disk again: one in 100 if it takes 0.5 ms,
 * and one in 1,000 if it takes 5 ms.
 */

import type { Disk, DiskFile } from "./environment.ts";

/**
 * A read in place may take this long on average. That is half the cost of a prefetch, and the time to copy its bytes.
 */
const ALLOWED_MS = 0.025;
const ALLOWED_MS_PER_BYTE = 0.5e-6;
/** A prefetch pays this share of its allowance. */
const REPAID_SHARE = 1 / 5;
/** The credit covers a pause by the system's scheduler. It also limits the wait when the data leaves the cache. */
const MAX_CREDIT_MS = 8;
/** A longer pause of the process costs no more prefetches than this one. */
const MAX_DEBT_MS = 25;

/** Deno has 32 threads for all calls that block. Prefetches leave a quarter of them, so that no sync has to wait. */
export const PREFETCH_THREADS = 24;

/** Above this size a prefetch costs little beside the work on its bytes, and a miss would take long. */
const LONG_READ_BYTES = 64 * 1024;

/** Whether work that reads whole files should prefetch its next piece, instead of reading it in place. */
export function isWorthPrefetching(disk: Disk, sizeBytes: number): boolean {
  return sizeBytes > LONG_READ_BYTES || disk.isSlow();
}

/**
 * Like `DiskFile.read`, for copying a file. Even a short piece is prefetched, because it may lie in a bad sector. A
 * failed prefetch is repeated in place. The file must keep its name meanwhile.
 */
export function readPiece(disk: Disk, file: DiskFile, into: Uint8Array, position: number): Promise<number> {
  return disk.prefetch(file.path, into, position).catch(() => file.read(into, position));
}

/** The account of the time that the reads of one disk take from the event loop. */
export class ReadAccount {
  #balanceMs = MAX_CREDIT_MS;

  /** See `Disk.isSlow`. */
  get isSlow(): boolean {
    return this.#balanceMs < 0;
  }

  onReadInPlace(sizeBytes: number, tookMs: number): void {
    const balanceMs = this.#balanceMs + allowedMs(sizeBytes) - tookMs;
    this.#balanceMs = Math.max(-MAX_DEBT_MS, Math.min(MAX_CREDIT_MS, balanceMs));
  }

  onPrefetch(sizeBytes: number): void {
    if (this.isSlow) this.#balanceMs += REPAID_SHARE * allowedMs(sizeBytes);
  }
}

function allowedMs(sizeBytes: number): number {
  return ALLOWED_MS + sizeBytes * ALLOWED_MS_PER_BYTE;
}

/** Limits the prefetches that run at the same time, and so their threads and descriptors. The others wait in order. */
export class PrefetchThreads {
  #free: number;
  readonly #waiting: (() => void)[] = [];

  constructor(threads: number = PREFETCH_THREADS) {
    this.#free = threads;
  }

  async run(read: () => Promise<number>): Promise<number> {
    if (this.#free > 0) this.#free--;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await read();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#free++;
      else next();
    }
  }
}
