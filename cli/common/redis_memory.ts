/**
 * Keeps `denamo import --from` within the free memory of its source.
 *
 * The problem: Redis counts the replies that it has not yet sent against `maxmemory`, and checks that limit before each
 * command. If reads are pipelined, the replies to the first ones make a nearly full Redis evict keys before the next
 * one, or reject the application's writes. An evicted key is then missing from both stores.
 *
 * Sending one request at a time avoids that, because each reply has left before the next command arrives. But it costs
 * several round trips per key, even if the source has plenty of memory.
 *
 * So each request declares how large its reply can be, and waits until that fits into the free memory beside the other
 * requests in flight. A request that does not fit at all runs alone. `INFO` is polled to follow the free memory, and
 * to count the keys that the source evicts nevertheless, for example because an application is writing to it.
 */

/** `INFO` is polled at this interval while there are requests. */
const POLL_MS = 100;
/** If the latest reply to `INFO` is older than this, requests run one at a time until a new reply arrives. */
const STALE_MS = 1_000;
/** The memory that a request takes in addition to its reply: Redis allocates its buffers in blocks of 16 KiB. */
const REQUEST_BYTES = 20 * 1024;
/** This much free memory is left unused, because Redis allocates a latency histogram at the first use of a command. */
const RESERVED_BYTES = 512 * 1024;
/** The replies in flight may take this share of the free memory. The rest is for the allocator and other clients. */
const USED_SHARE = 0.5;
/** A source that has evicted keys before counts as still evicting if it uses this share of `maxmemory`. */
const FULL_SHARE = 0.9;

/** The keys that a source has evicted during an import. */
export interface Evictions {
  readonly keys: number;
  /** Whether the source was already evicting when the import began, as a full cache does all the time. */
  readonly wasEvicting: boolean;
}

interface MemorySample {
  readonly usedBytes: number;
  /** `maxmemory`; infinite if the source has no limit. */
  readonly limitBytes: number;
  readonly evictedKeys: number;
}

interface WaitingRequest {
  readonly sizeBytes: number;
  readonly start: () => void;
}

export class SourceMemory {
  readonly #wasEvicting: boolean;
  readonly #waiting: WaitingRequest[] = [];
  #sample: MemorySample;
  #sampledAt: number;
  /** When the next poll is due; infinite while a poll is running. */
  #pollAt: number;
  #evictedKeys = 0;
  #requestsInFlight = 0;
  #bytesInFlight = 0;

  /**
   * @param info the source's reply to `INFO` at the beginning of the import
   * @param readInfo sends `INFO` immediately
   * @param now returns a monotonic time in milliseconds
   */
  constructor(info: string, readonly readInfo: () => Promise<string>, readonly now: () => number) {
    this.#sample = parseSample(info);
    this.#sampledAt = now();
    this.#pollAt = now() + POLL_MS;
    const { usedBytes, limitBytes, evictedKeys } = this.#sample;
    this.#wasEvicting = evictedKeys > 0 && usedBytes >= FULL_SHARE * limitBytes;
  }

  /** The evictions up to the latest poll. */
  get evictions(): Evictions {
    return { keys: this.#evictedKeys, wasEvicting: this.#wasEvicting };
  }

  /** The size of all data in the source, which is the only bound on a reply that cannot be measured beforehand. */
  get usedBytes(): number {
    return this.#sample.usedBytes;
  }

  /** How much of the source's memory the requests in flight may take together. */
  get budgetBytes(): number {
    if (this.now() - this.#sampledAt > STALE_MS) return 0;
    const { usedBytes, limitBytes } = this.#sample;
    return USED_SHARE * Math.max(0, limitBytes - usedBytes - RESERVED_BYTES);
  }

  /**
   * Calls `send` as soon as the source has room for a reply of `replyBytes`. Requests start in the order of the calls.
   * If `send` pipelines several commands, only the last one may have a large reply.
   */
  async fit<T>(replyBytes: number, send: () => Promise<T>): Promise<T> {
    // If this poll fails, the sample becomes stale, which is safe. The other requests report a lost connection.
    if (this.now() >= this.#pollAt) this.poll().catch(() => {});
    const sizeBytes = REQUEST_BYTES + replyBytes;
    await new Promise<void>((start) => {
      this.#waiting.push({ sizeBytes, start });
      this.#startWaiting();
    });
    try {
      return await send();
    } finally {
      this.#requestsInFlight--;
      this.#bytesInFlight -= sizeBytes;
      this.#startWaiting();
    }
  }

  /** Reads the source's free memory and evictions again. */
  async poll(): Promise<void> {
    this.#pollAt = Infinity;
    try {
      await this.fit(0, async () => {
        const sample = parseSample(await this.readInfo());
        // CONFIG RESETSTAT sets the counter back.
        this.#evictedKeys += Math.max(0, sample.evictedKeys - this.#sample.evictedKeys);
        this.#sample = sample;
        this.#sampledAt = this.now();
      });
    } finally {
      this.#pollAt = this.now() + POLL_MS;
    }
  }

  #startWaiting(): void {
    while (this.#waiting.length > 0) {
      const { sizeBytes, start } = this.#waiting[0]!;
      const isAlone = this.#requestsInFlight === 0;
      if (!isAlone && this.#bytesInFlight + sizeBytes > this.budgetBytes) return;
      this.#waiting.shift();
      this.#requestsInFlight++;
      this.#bytesInFlight += sizeBytes;
      start();
    }
  }
}

/** Reads a reply to `INFO`. A server that does not report its memory is treated as full. */
function parseSample(info: string): MemorySample {
  const field = (name: string) => Number(new RegExp(`^${name}:(\\d+)`, "m").exec(info)?.[1]);
  const usedBytes = field("used_memory");
  const maxmemory = field("maxmemory");
  const evictedKeys = field("evicted_keys") || 0;
  if (Number.isNaN(usedBytes + maxmemory)) return { usedBytes: 0, limitBytes: 0, evictedKeys };
  return { usedBytes, limitBytes: maxmemory === 0 ? Infinity : maxmemory, evictedKeys };
}
