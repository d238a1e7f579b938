/**
 * Measures how long the node's disk syncs take, and decides whether the disk is slow.
 *
 * Only the syncs of the stores' journals count, because writes wait for them. A compaction syncs a large file at once,
 * which may take seconds on a good disk. A sync that hangs never reports its duration, so the meter also looks at
 * the age of the oldest sync in flight.
 *
 * An idle node makes no syncs, and neither does a node with `storage.sync: never`. So the meter also syncs an empty
 * file as a probe. The probe writes nothing, because a write to a disk that hangs could block the whole process.
 * Another probe follows a slow sync at once, so that an idle node detects a slow disk as quickly as a busy node would.
 *
 * A node whose prefetches (asynchronous disk reads) hang still answers its peers' probes, so they cannot detect the
 * problem. The meter therefore watches prefetches too, and a node with a slow disk hands the leadership of its
 * partitions to other owners.
 */

import { type Clock, type Disk, DiskError, type Environment } from "../../storage/env/environment.ts";
import { diskWith, fileWith } from "../../storage/env/wrapped_disk.ts";
import { isSegment } from "../../storage/journal/segments.ts";
import { STALL_MS } from "../dynamo/atomic/reading.ts";
import { Histogram } from "../kv/request_metrics.ts";
import { BaseDelay } from "../calls/latency.ts";
import type { NodeStatus } from "../messages/operator_protocol.ts";
import { DISK_PROBE_MS, SLOW_SYNC_MS } from "../calls/timeouts.ts";
import type { PeriodicTask } from "./housekeeper.ts";

/** The disk counts as slow after this many consecutive slow syncs. Even a healthy disk has an occasional slow one. */
const SLOW_SYNCS = 5;
/**
 * The disk counts as slow after this many slow prefetches without a fast one or a long gap. Prefetches that overlap
 * count once, because one pause of the process delays them all.
 */
const SLOW_READS = 3;
/** A prefetch that starts behind this many others may be slow only because of the queue, so it begins no series. */
const UNQUEUED_READS = 4;

export class SyncMeter implements PeriodicTask {
  /** A wrapper around the node's disk that times journal syncs and prefetches. */
  readonly disk: Disk;
  /**
   * The baseline duration of a sync, without queueing. A short measuring window is enough, because a journal has only
   * one sync in flight, so syncs do not queue behind each other.
   */
  readonly base: BaseDelay = new BaseDelay(SLOW_SYNC_MS);
  readonly #durations = new Histogram();
  #slowInARow = 0;
  #timers: Pick<Clock, "after"> | null = null;
  /** The syncs in flight, oldest first. */
  readonly #inFlight = new Set<{ readonly begunAt: number }>();
  #prefetches = 0;
  /**
   * When prefetching last made progress: a prefetch completed, or one started while none was in flight. Measuring
   * progress instead of latency keeps a long queue from being mistaken for a slow disk.
   */
  #prefetchedAt = 0;
  /** The slow prefetches since the last fast one, and when the last of them ended. */
  #slowReads = { count: 0, endedAt: -Infinity };

  /** @param probePath names an empty file on the disk */
  constructor(readonly environment: Pick<Environment, "clock" | "disk">, readonly probePath: string) {
    this.disk = diskWith(environment.disk, {
      prefetch: (path, into, position) => {
        const begunAt = environment.clock.now();
        const isQueued = this.#prefetches >= UNQUEUED_READS;
        if (this.#prefetches++ === 0) this.#prefetchedAt = begunAt;
        const prefetched = environment.disk.prefetch(path, into, position);
        const onEnd = () => this.#onPrefetched(begunAt, isQueued);
        prefetched.then(onEnd, onEnd);
        return prefetched;
      },
      open: (path, options) => {
        const file = environment.disk.open(path, options);
        const isMeasured = options?.write && isSegment(path);
        return isMeasured ? fileWith(file, { sync: () => this.#measure(file.sync()) }) : file;
      },
    });
  }

  #onPrefetched(begunAt: number, isQueued: boolean): void {
    this.#prefetches--;
    this.#prefetchedAt = this.environment.clock.now();
    if (begunAt > this.#slowReads.endedAt + DISK_PROBE_MS) this.#slowReads.count = 0;
    const { count, endedAt } = this.#slowReads;
    const mayCount = count === 0 ? !isQueued : begunAt >= endedAt;
    if (this.#prefetchedAt - begunAt < SLOW_SYNC_MS) this.#slowReads.count = 0;
    else if (mayCount) this.#slowReads = { count: count + 1, endedAt: this.#prefetchedAt };
  }

  /**
   * Whether the disk is slow: a sync has been in flight for `STALL_MS`, no pending prefetch has completed for that
   * long, or the latest syncs or prefetches were all slow. `STALL_MS` is how long a leader waits for its own disk.
   */
  isSlow(): boolean {
    const sincePrefetchMs = this.environment.clock.now() - this.#prefetchedAt;
    if (sincePrefetchMs >= STALL_MS && this.#prefetches > 0) return true;
    if (sincePrefetchMs < STALL_MS && this.#slowReads.count >= SLOW_READS) return true;
    return this.#oldestMs() >= STALL_MS || this.#slowInARow >= SLOW_SYNCS;
  }

  status(): NodeStatus["syncs"] {
    const { counts, sumS } = this.#durations;
    return { durations: { counts: [...counts], sumS }, oldestMs: Math.round(this.#oldestMs()) };
  }

  keep(timers: Pick<Clock, "after">): void {
    this.#timers = timers;
    timers.after(DISK_PROBE_MS, () => {
      this.keep(timers);
      this.#probe();
    });
  }

  stop(): void {
    this.#timers = null;
  }

  /** Times a sync of the empty probe file. Disk errors are ignored here, because the journals report them. */
  #probe(isFollowUp = false): void {
    if (this.#inFlight.size > 0) return;
    try {
      const file = this.environment.disk.open(this.probePath, { write: true });
      this.#measure(file.sync(), isFollowUp).finally(() => file.close()).catch(() => {});
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
    }
  }

  #measure(synced: Promise<void>, isFollowUp = false): Promise<void> {
    const { clock } = this.environment;
    const sync = { begunAt: clock.now() };
    const onEnd = () => {
      this.#inFlight.delete(sync);
      const tookMs = clock.now() - sync.begunAt;
      this.#durations.observe(tookMs);
      if (!isFollowUp) this.base.add(tookMs, clock.now());
      if (tookMs < SLOW_SYNC_MS) {
        // A fast follow-up probe does not reset the count. Some file systems sync an empty file without touching the
        // device, so these probes would hide every slow sync.
        if (!isFollowUp) this.#slowInARow = 0;
      } else if (++this.#slowInARow < SLOW_SYNCS) this.#timers?.after(0, () => this.#probe(true));
    };
    this.#inFlight.add(sync);
    synced.then(onEnd, onEnd);
    return synced;
  }

  #oldestMs(): number {
    const [oldest] = this.#inFlight;
    return oldest === undefined ? 0 : this.environment.clock.now() - oldest.begunAt;
  }
}
