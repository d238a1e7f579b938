/**
 * Decides whether a file is read synchronously ("in place"), or prefetched on another thread. The real and the
 * simulated disk share this.
 *
 * The problem: a read from the page cache takes 3 us, and a prefetch costs 50 us of CPU time. But a read that reaches
 * the device stops the event loop for 100 to 10,000 us. The operating system does not say in advance which of the two a
 * read will be.
 *
 * The naive attempt: time the prefetches, and read in place when they are quick. But on a busy machine they never are,
 * because their threads and their callbacks wait for a processor. One slow read proves nothing either, because the
 * system may have descheduled the process during the read.
 *
 * The idea: keep a time balance. Each synchronous read adds an allowance to it, and subtracts the time that the
 * read took. While the balance is negative, the disk counts as slow. So the mean time decides, whatever the mixture of
 * hits and misses is. Each prefetch repays a little of the debt, so eventually a synchronous read probes the disk
 * again: one read in 100 if it takes 0.5 ms, and one in 1,000 if it takes 5 ms.
 */

import type { Disk, DiskFile } from "./environment.ts";

/**
 * If synchronous reads take longer than this on average, the disk counts as slow. The allowance is half the cost of a
 * prefetch, plus the time to copy the bytes.
 */
const ALLOWED_MS = 0.025;
const ALLOWED_MS_PER_BYTE = 0.5e-6;
/**
 * While the disk counts as slow, each prefetch adds this fraction of a read's time allowance to the balance, so that a
 * synchronous read is eventually tried again.
 */
const REPAID_SHARE = 1 / 5;
/**
 * The maximum positive balance. It absorbs a pause by the OS scheduler, and bounds how long reads block the event loop
 * before the disk counts as slow.
 */
const MAX_CREDIT_MS = 8;
/** The maximum negative balance, so that one long pause of the process cannot make the disk count as slow for long. */
const MAX_DEBT_MS = 25;

/**
 * The maximum number of concurrent prefetches. Deno has 32 threads for all blocking calls, and a quarter of them stay
 * free so that syncs never wait for a thread.
 */
export const PREFETCH_THREADS = 24;

/**
 * Jobs that read whole files prefetch reads above this size even on a fast disk: the overhead is small compared with
 * processing the bytes, and a page cache miss would block for long.
 */
const LONG_READ_BYTES = 64 * 1024;

/** Whether a job that reads whole files should prefetch its next chunk instead of reading it synchronously. */
export function isWorthPrefetching(disk: Disk, sizeBytes: number): boolean {
  return sizeBytes > LONG_READ_BYTES || disk.isSlow();
}

/**
 * Like `DiskFile.read`, for copying a file. Even a short range is read on another thread, because it may lie
 * in a bad sector, where a read can take seconds to fail. If that read fails, it is retried synchronously.
 * The file must not be renamed meanwhile.
 */
export function readPiece(disk: Disk, file: DiskFile, into: Uint8Array, position: number): Promise<number> {
  return disk.prefetch(file.path, into, position).catch(() => file.read(into, position));
}

/** Tracks how long the synchronous reads of one disk block the event loop, to decide whether the disk is slow. */
export class ReadAccount {
  #balanceMs = MAX_CREDIT_MS;

  /** See `Disk.isSlow`. */
  get isSlow(): boolean {
    return this.#balanceMs < 0;
  }

  onSynchronousRead(sizeBytes: number, tookMs: number): void {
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

/**
 * Limits the number of concurrent prefetches, and thus the threads and descriptors that they use. Further prefetches
 * wait in FIFO order.
 */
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
