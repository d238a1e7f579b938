/**
 * Reads a range of keys in one or more partitions, and merges the answers of their owners (`page_poll.ts`).
 *
 * Values can be large, and deleted keys can be many. So in a first pass the owners omit their deleted keys, and only
 * one owner of each partition sends objects. The others send hashes. For `keys`, the objects have no values. Usually
 * all owners list the same keys with the same hashes, and the read is done. Otherwise a tombstone that one owner has
 * omitted may supersede another owner's value. So a second pass reads the partitions whose owners disagree, and in it
 * all owners send all their objects.
 */

import { sleep } from "../../storage/env/sleep.ts";
import { needsBytes } from "../calls/large_calls.ts";
import { LIST_RETRY_FOR_MS, RETRY_MS } from "../calls/timeouts.ts";
import type { Failure } from "../dynamo/quorum/failure.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import { NO_TIME } from "../messages/coordinator_protocol.ts";
import { SLICE_KEYS } from "../messages/listing_protocol.ts";
import {
  agreeOnSkipped,
  earliest,
  first,
  inKeyOrder,
  interleave,
  type KeyBatch,
  type MergedKey,
  mergePages,
  type PartitionBatches,
} from "./key_pages.ts";
import type { PollTools } from "./owner_poll.ts";
import { pollPages, type ReadTask } from "./page_poll.ts";
import type { PolledPages } from "./partition_quorums.ts";
import { startingAt } from "./range.ts";

export interface RangeReaderOptions {
  readonly ring: () => Ring;
  readonly wallMs: () => number | null;
}

/**
 * For throttling, each pass is charged as at least this many keys, to cover its messages and the tombstones that it may
 * skip.
 */
const MIN_READ_KEYS = 32;
/** For throttling, planning the requests for this many partitions is charged as one key. */
export const PARTITIONS_PER_KEY = 16;

export class RangeReader {
  constructor(readonly options: RangeReaderOptions, readonly tools: PollTools) {}

  /**
   * Reads a range of keys, and filters the merged result with `select`. If either step fails, retries for up to
   * `retryForMs`. `begunMs` is the cluster time at which the read began. Expiry is evaluated at that time, as in a
   * single-key read.
   */
  async read<T extends object>(
    task: ReadTask,
    select: (read: PartitionBatches<MergedKey>, begunMs: number | null) => T | Failure,
  ): Promise<T | Failure> {
    const { clock } = this.tools.context.environment;
    const until = Math.min(task.deadline, clock.now() + (task.retryForMs ?? LIST_RETRY_FOR_MS));
    for (;;) {
      const begunMs = this.options.wallMs();
      const read = await this.#tryToRead(task);
      const selected = "ok" in read ? read : select(read, begunMs);
      if (!("ok" in selected) || clock.now() >= until || needsBytes(selected)) return selected;
      // If the read failed because the cluster time is unknown, wait until it is known before retrying.
      do await sleep(clock, RETRY_MS); while (
        selected === NO_TIME && this.options.wallMs() === null && clock.now() < until
      );
    }
  }

  async #tryToRead(asked: ReadTask): Promise<PartitionBatches<MergedKey> | Failure> {
    const ring = this.options.ring();
    // A node that joins a cluster during a listing may get a ring with fewer partitions.
    const task = {
      ...asked,
      partitions: asked.partitions.filter((partition) => partition < ring.partitions),
    };
    if (task.partitions.length === 0) return { parts: new Map(), next: null, end: Infinity };
    const { range, limit } = task;
    const isStrict = task.consistency === "majority";
    const polled = await this.#poll(ring, task, false);
    if ("ok" in polled) return polled;
    const read = firstKeys(mergeOwners(polled, range.reverse), task);
    // A strict listing also needs the owners to agree that a key is deleted.
    const isAgreed = (partition: number, { keys }: KeyBatch<MergedKey>) =>
      keys.every((key) => key.isAgreed) && (!isStrict || agreeOnSkipped(polled.pages.get(partition)!));
    const disputed = new Map([...read.parts].filter(([partition, part]) => !isAgreed(partition, part)));
    if (disputed.size === 0) return read;
    // Start the second pass at the first listed key: no owner has a value before it, so earlier tombstones do not
    // matter. A strict listing must reread the whole range.
    const start = isStrict
      ? null
      : earliest([...disputed.values()].map(({ keys }) => keys[0]!.key), range.reverse);
    const partitions = [...disputed.keys()];
    const mayHaveSkipped = task.isMerged ||
      partitions.some((partition) => polled.pages.get(partition)!.some(({ hasSkipped }) => hasSkipped));
    const repolled = await this.#poll(ring, {
      ...task,
      partitions,
      range: start === null ? range : startingAt(range, start),
      limit: mayHaveSkipped ? Math.min(4 * limit, SLICE_KEYS) : limit,
    }, true);
    if ("ok" in repolled) return repolled;
    const reread = mergeOwners(repolled, range.reverse);
    return {
      parts: new Map([...[...read.parts].filter(([partition]) => !disputed.has(partition)), ...reread.parts]),
      next: earliest([read.next, reread.next], range.reverse),
      end: Math.min(read.end, reread.end),
    };
  }

  async #poll(ring: Ring, task: ReadTask, withDeleted: boolean): Promise<PolledPages | Failure> {
    await task.reads.take(Math.max(task.limit, MIN_READ_KEYS, task.partitions.length / PARTITIONS_PER_KEY));
    return await pollPages(this.tools, ring, task, withDeleted);
  }
}

function mergeOwners({ pages, next, end }: PolledPages, reverse = false): PartitionBatches<MergedKey> {
  const parts = new Map(
    pages.entries().map(([partition, copies]) => [partition, mergePages(copies, reverse)]),
  );
  return { parts, next, end };
}

/** Drops the keys that cannot be in the page, so that a disagreement about them causes no second pass. */
function firstKeys(
  read: PartitionBatches<MergedKey>,
  { isMerged, limit, range: { reverse } }: ReadTask,
): PartitionBatches<MergedKey> {
  const next = isMerged ? first(inKeyOrder(read, reverse), limit).next : null;
  const shorten = (part: KeyBatch<MergedKey>) =>
    isMerged ? interleave([part, { keys: [], next }], reverse) : first(part, limit);
  const parts = new Map(read.parts.entries().map(([partition, part]) => [partition, shorten(part)]));
  return { parts, next, end: read.end };
}
