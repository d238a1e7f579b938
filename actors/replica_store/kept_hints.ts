/** Reads, counts and deletes the hints in the hint store's storage engine, and removes damaged hints. */

import {
  type Change,
  type Engine,
  type EngineError,
  type Entry,
  isDamage,
} from "../../storage/engine/engine.ts";
import { type Prefetch, requireKeys, withPrefetch } from "../../storage/engine/prefetch.ts";
import type { Log } from "../../storage/env/environment.ts";
import { equalBytes } from "../../storage/util/bytes.ts";
import type { EncodedObject, NodeId } from "../dynamo/object/ids.ts";
import { decodeHint, type HintRecord } from "./hint_record.ts";
import { HintUsage } from "./hint_usage.ts";
import type { Hint, HintPage } from "../messages/handoff_protocol.ts";
import { throwIfBug } from "../../storage/util/expected.ts";

/** The maximum number of hints, and their maximum total size, in one batch that is read for delivery. */
const PAGE = { limit: 64, limitBytes: 512 * 1024 };
const COUNT_PAGE = { limit: 1_000, limitBytes: 1024 * 1024 };

export const UNREADABLE = "unreadable";

export class KeptHints {
  /** The number and size of the hints for each target node. Null if counting failed: then no new hints are accepted. */
  usage: HintUsage | null = null;
  damaged = 0;
  #isDamaged = false;
  /** Whether the hint counts in `usage` still include deleted hints, because their deletion is not durable yet. */
  #isBehind = false;

  constructor(readonly engine: Engine, readonly log: Log, readonly onDamaged: () => void) {}

  /** Counts the hints. The caller makes sure that no hint is stored or deleted meanwhile. */
  async count(): Promise<void> {
    const usage = new HintUsage();
    try {
      for await (const { slot, entries } of this.#pages()) {
        for (const { key, record } of entries) {
          const hint = decodeHint(record);
          if (hint !== null) usage.add(hint.target, slot, 1, key.length + record.length);
        }
      }
      this.usage = usage;
    } catch (error) {
      throwIfBug(error);
      this.usage = null;
      this.log.warn("the stored hints cannot be counted, so new hints are rejected for now", {
        error: String(error),
      });
    }
  }

  /** Makes earlier deletions durable, and counts the hints again. Also repeats a count that has failed. */
  async catchUp(): Promise<void> {
    if (!this.#isBehind && this.usage !== null) return;
    try {
      await this.engine.sync();
    } catch (error) {
      throwIfBug(error);
      return; // the disk is still full, or the engine needs a restart
    }
    this.#isBehind = false;
    await this.count();
  }

  /** Whether `isOne` is true for any hint. Also returns true if the hints were not counted, or cannot be read. */
  async hasAny(isOne: (hint: HintRecord) => boolean): Promise<boolean> {
    if (this.usage === null) return true;
    try {
      await this.engine.sync(); // makes deletions durable, so that a crash cannot undo them
      if (this.usage?.count === 0) return false; // avoids a scan over the deletion markers of all delivered hints
      for await (const { entries } of this.#pages()) {
        for (const { record } of entries) {
          const hint = decodeHint(record);
          if (hint !== null && isOne(hint)) return true;
        }
      }
      return false;
    } catch (error) {
      throwIfBug(error);
      return true;
    }
  }

  async *#pages(): AsyncGenerator<{ readonly slot: number; readonly entries: readonly Entry[] }> {
    for (const slot of this.engine.partitions()) {
      let after: Uint8Array | undefined;
      for (let done = false; !done;) {
        const page = await this.#scan(slot, after, COUNT_PAGE);
        yield { slot, entries: page.entries };
        after = page.entries.at(-1)?.key;
        done = page.done || after === undefined;
      }
    }
  }

  #scan(slot: number, after: Uint8Array | undefined, limits: typeof COUNT_PAGE) {
    const onDamaged = (error: EngineError) => this.#note(error);
    const page = { partition: slot, ...(after && { after }), ...limits, onDamaged };
    return withPrefetch((prefetch) => this.engine.scan({ ...page, prefetch }));
  }

  async read(
    target: NodeId,
    key: Uint8Array,
    slot = this.usage?.slotOf(target),
  ): Promise<HintRecord | null | typeof UNREADABLE> {
    if (slot === undefined) return this.usage === null ? UNREADABLE : null;
    try {
      const record = await this.engine.get(slot, key);
      if (record === null) return null;
      const hint = decodeHint(record);
      if (hint === null) return await this.drop(slot, key, "it is not a hint");
      return hint.target === target ? hint : null; // after damage, the slot may have hints for other targets
    } catch (error) {
      if (isDamage(error)) return await this.drop(slot, key, error);
      this.log.warn("a hint could not be read", { error: String(error) });
      return UNREADABLE;
    }
  }

  /** Removes a damaged hint. Returns null, because the hint no longer exists. */
  async drop(slot: number, key: Uint8Array, why: unknown): Promise<null> {
    this.#note(why);
    try {
      await this.engine.write([{ partition: slot, key, record: null }]);
    } catch (error) {
      throwIfBug(error);
      this.log.warn("a damaged hint could not be removed", { error: String(error) });
    }
    await this.count();
    return null;
  }

  /**
   * Reports file damage that a compaction has found. Reads may never hit this damage, but it blocks further
   * compactions.
   */
  noteDamagedFiles(): void {
    if (this.engine.stats().damagedFiles > 0) this.#note("a file is damaged");
  }

  #note(why: unknown): void {
    this.damaged++;
    const message = "a hint is damaged, and its write is lost at this node";
    if (!this.#isDamaged) this.log.error(message, { why: String(why) });
    this.#isDamaged = true;
    this.onDamaged();
  }

  /**
   * Rewrites damaged files. Deleted or replaced hints may then reappear, so the caller must count the hints again.
   *
   * @throws {EngineError} rejects when the files cannot be rewritten now
   */
  async salvage(): Promise<void> {
    await this.engine.salvaging?.salvage({
      hasOtherCopies: () => false,
      onLoss: () => Promise.resolve(true),
    });
    this.#isDamaged = false;
  }

  async page(target: NodeId, after: Uint8Array | null): Promise<HintPage> {
    const slot = this.usage?.slotOf(target);
    if (slot === undefined) return { hints: [], next: null };
    try {
      const { entries, done } = await this.#scan(slot, after ?? undefined, PAGE);
      const hints = entries.flatMap(({ key, record }): Hint[] => {
        const hint = decodeHint(record);
        if (hint?.target !== target) return [];
        const { partition, object, gcRound } = hint;
        return [{ key, partition, object, gcRound }];
      });
      return { hints, next: done ? null : entries.at(-1)?.key ?? null };
    } catch (error) {
      throwIfBug(error);
      this.log.warn("hints could not be read", { error: String(error) });
      return { hints: [], next: null };
    }
  }

  /** Deletes these hints, except those that were changed after they were read. Returns how many were deleted. */
  discard(target: NodeId, hints: readonly Hint[]): Promise<number> {
    return withPrefetch((prefetch) => this.#discard(target, hints, prefetch));
  }

  async #discard(target: NodeId, hints: readonly Hint[], prefetch: Prefetch): Promise<number> {
    const { usage } = this;
    const slot = usage?.slotOf(target);
    if (usage === null || slot === undefined) return 0;
    requireKeys(this.engine, prefetch, slot, hints.map(({ key }) => key));
    const changes: Change[] = [];
    let bytes = 0;
    for (const { key, object } of hints) {
      const record = await this.#record(slot, key);
      const hint = record && decodeHint(record);
      if (record === null || hint === null || !equalBytes(hint.object, object)) continue;
      changes.push({ partition: slot, key, record: null });
      bytes += key.length + record.length;
    }
    if (changes.length === 0) return 0;
    try {
      const onDurable = () => usage.add(target, slot, -changes.length, -bytes);
      this.engine.write(changes).then(onDurable, (error) => {
        this.#isBehind = true;
        this.log.warn("the removal of delivered hints is not durable yet", { error: String(error) });
      });
      return changes.length;
    } catch (error) {
      throwIfBug(error);
      this.log.warn("delivered hints could not be removed", { error: String(error) });
      return 0;
    }
  }

  async #record(slot: number, key: Uint8Array): Promise<EncodedObject | null> {
    try {
      return await this.engine.get(slot, key);
    } catch (error) {
      throwIfBug(error);
      return null; // the hint stays, and is delivered again later
    }
  }
}
