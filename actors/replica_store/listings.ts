/**
 * Lists the keys of a range for the key lister (`actors/key_lister/key_lister.ts`).
 *
 * A listing reads only the heads of records, unless it returns their values. It usually leaves out deleted keys, and
 * remembers long runs of them. So a later listing jumps over these tombstones.
 */

import { DeadRanges, LONG_RUN } from "../../storage/keys/dead_ranges.ts";
import { filledUp } from "../../storage/keys/neighbours.ts";
import type { Cut } from "../dynamo/merkle/digest.ts";
import { encodeHash, objectHash } from "../dynamo/object/hash.ts";
import { isDeleted } from "../dynamo/object/pruning.ts";
import { isLoneTombstone } from "../dynamo/object/outline.ts";
import { SLICE_KEYS } from "../messages/listing_protocol.ts";
import { NO_LISTING, type StoreListing, type StoreListRequest } from "../messages/tree_protocol.ts";
import { needsWhole, readHead, readWhole, scanHeads } from "./heads.ts";
import type { Records } from "./records.ts";
import type { Trees } from "./trees.ts";

/** An answer ends when it has read this many bytes of live keys, or passed this many tombstones. */
const PAGE_BYTES = 512 * 1024;
const PAGE_TOMBSTONES = 1_024;
const FIRST_KEY = Uint8Array.of(0);

export class Listings {
  /** Ranges that have only deleted keys. Every write of another object must revive its key. */
  readonly deleted = new DeadRanges();

  constructor(readonly records: Records, readonly trees: Pick<Trees, "root" | "markDirty">) {}

  /** Answers the message `listKeys`. Refuses it if a record of the range is damaged or cannot be read. */
  list(request: StoreListRequest): StoreListing {
    const { records } = this;
    if (records.isClosed) return NO_LISTING;
    try {
      return this.#list(request);
    } catch (error) {
      if (!records.isClosed) records.unreadable("keys cannot be listed now", error);
      return NO_LISTING;
    }
  }

  #list(
    {
      partition,
      after,
      upTo,
      fillsAfter,
      fillsUpTo,
      reverse = false,
      limit,
      shows,
      withDeleted,
      maxBytes = Infinity,
    }: StoreListRequest,
  ): StoreListing {
    const { records, deleted } = this;
    if (fillsAfter) after &&= filledUp(after);
    if (fillsUpTo) upTo &&= filledUp(upTo);
    const keys: StoreListing["keys"][number][] = [];
    const headsOnly = shows !== "objects";
    let [readBytes, skipped] = [0, 0];
    /** The first key of the present run of tombstones, and how many of them this listing has passed or jumped. */
    let run: { readonly first: Uint8Array; length: number } | null = null;
    // The previous answer may have ended within a run. Then this one makes the same range longer.
    if (after !== null && !withDeleted && deleted.findEnd(partition, after)) {
      run = { first: after, length: Infinity };
    }
    const answer = (next: Cut): StoreListing => {
      const root = skipped > 0 ? this.trees.root(partition) : null;
      return { ok: true, keys, next, hasSkipped: skipped > 0, root };
    };
    /** The next key does not fit. A low limit ends no page, because short pages would cost the client round trips. */
    const answerBefore = (sizeBytes: number): StoreListing =>
      keys.length > 0 && maxBytes >= PAGE_BYTES
        ? answer(after)
        : { ...NO_LISTING, neededBytes: Math.max(PAGE_BYTES, keys.length > 0 ? 0 : sizeBytes) };
    const onDamaged = (error: Error) => {
      this.trees.markDirty(partition, after ?? FIRST_KEY);
      throw error;
    };
    // The first page is short, because it may only show that a known run of tombstones begins.
    for (let longest = LONG_RUN;; longest = Math.min(4 * longest, SLICE_KEYS)) {
      const scanLimit = Math.min(longest, limit - keys.length + skipped);
      const { entries, done, unreadBytes } = scanHeads(records, partition, after, upTo, {
        reverse,
        headsOnly,
        limit: scanLimit,
        limitBytes: Math.min(PAGE_BYTES, maxBytes),
        maxFirstBytes: maxBytes,
        onDamaged,
      });
      if (unreadBytes !== undefined) return answerBefore(unreadBytes);
      if (headsOnly && records.prefetch?.hasBegun) {
        records.require(partition, entries.filter(needsWhole).map(({ key }) => key), PAGE_BYTES - readBytes);
      }
      for (const entry of entries) {
        if (keys.length === limit || readBytes >= PAGE_BYTES) return answer(after);
        const { key, record } = entry;
        const found = !withDeleted && isLoneTombstone(record)
          ? "deleted"
          : headsOnly
          ? readHead(records, partition, entry)
          : readWhole(records, record);
        if (found === null) return this.trees.markDirty(partition, key), NO_LISTING;
        if (found === "deleted" || !withDeleted && isDeleted(found.object)) {
          skipped++;
          (run ??= { first: key, length: 0 }).length++;
        } else {
          if (run !== null && run.length >= LONG_RUN) deleted.add(partition, run.first, after!);
          run = null;
          const sizeBytes = key.length + found.read.length;
          if ((readBytes += sizeBytes) > maxBytes) return answerBefore(sizeBytes);
          const hash = encodeHash(objectHash(key, found.read));
          keys.push({ key, hash, ...shows !== "hashes" && { object: found.encoded } });
        }
        after = key;
      }
      if (run !== null && run.length >= LONG_RUN) deleted.add(partition, run.first, after!);
      if (done) return answer(null);
      // If the engine has cut a whole page short, the records are large enough for an answer.
      const isFull = keys.length === limit || readBytes >= PAGE_BYTES ||
        keys.length > 0 && entries.length < scanLimit && maxBytes >= PAGE_BYTES;
      if (isFull || skipped >= PAGE_TOMBSTONES) return answer(after);
      const end: Cut = run && deleted.findEnd(partition, after!, reverse);
      if (end) [after, run!.length] = [end, Infinity];
    }
  }
}
