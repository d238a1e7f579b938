/**
 * Counts the hints and their bytes for each target node, because the space for hints is limited. It also assigns each
 * target a slot: the partition of the hint store's engine that holds the target's hints.
 */

import type { NodeId } from "../dynamo/object/ids.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { HintTarget } from "../messages/handoff_protocol.ts";

/** The space that hints use now, and the bytes that storing a hint would add (negative if it shrinks). */
export interface Room {
  readonly targetBytes: number;
  readonly totalBytes: number;
  readonly addedBytes: number;
}

/** Whether a new hint fits within the size limits. Stored hints are never deleted to make room. */
export function hasRoom(
  { targetBytes, totalBytes, addedBytes }: Room,
  limitBytes: number = LIMITS.hintBytes,
): boolean {
  return addedBytes <= 0 ||
    (targetBytes + addedBytes <= LIMITS.hintTargetBytes && totalBytes + addedBytes <= limitBytes);
}

interface TargetUsage {
  readonly target: NodeId;
  readonly slot: number;
  count: number;
  bytes: number;
}

export class HintUsage {
  bytes = 0;
  count = 0;
  /** The count and size of the hints for each target node. Disk damage can leave several entries for one node. */
  readonly #entries: TargetUsage[] = [];

  slotOf(target: NodeId): number | undefined {
    return this.#entries.find((entry) => entry.target === target)?.slot;
  }

  /** Returns the storage partition (slot) for the hints of `target`: the one it already has, or the first free one. */
  claim(target: NodeId): number {
    const own = this.slotOf(target);
    if (own !== undefined) return own;
    const taken = new Set(this.#entries.map(({ slot }) => slot));
    let slot = 0;
    while (taken.has(slot)) slot++;
    return slot;
  }

  /** Adds to the number and bytes of the hints for a target. `count` and `bytes` are negative if hints were removed. */
  add(target: NodeId, slot: number, count: number, bytes: number): void {
    let entry = this.#entries.find((entry) => entry.target === target && entry.slot === slot);
    if (entry === undefined) {
      entry = { target, slot, count: 0, bytes: 0 };
      this.#entries.push(entry);
    }
    entry.count += count;
    entry.bytes += bytes;
    this.count += count;
    this.bytes += bytes;
    if (entry.count <= 0) this.#entries.splice(this.#entries.indexOf(entry), 1);
  }

  slots(): { readonly target: NodeId; readonly slot: number }[] {
    return this.#entries.map(({ target, slot }) => ({ target, slot }));
  }

  bytesOf(target: NodeId): number {
    return this.#entries.reduce((sum, entry) => entry.target === target ? sum + entry.bytes : sum, 0);
  }

  targets(): HintTarget[] {
    return [...Map.groupBy(this.#entries, ({ target }) => target)].map(([node, entries]) => ({
      node,
      count: entries.reduce((sum, { count }) => sum + count, 0),
      bytes: this.bytesOf(node),
    }));
  }
}
