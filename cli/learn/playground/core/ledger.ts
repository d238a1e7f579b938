/**
 * Follows every acknowledged write, to tell whether a read is stale and whether a write is lost.
 *
 * Comparing values would not work. A value that has left all disks is no loss if a later write has replaced it, but it
 * is a loss if the later write was merely concurrent. So the ledger compares versions: a copy of a key keeps a write if
 * its version vector covers the write, or a later write whose shopper had seen it.
 */

import { type CausalContext, decodeSeen } from "../../../../actors/dynamo/object/context.ts";
import { hasSeen, type Sibling, type StoredObject } from "../../../../actors/dynamo/object/object.ts";
import { decodeUtf8, encodeUtf8 } from "../../../../storage/util/bytes.ts";
import { versionIdOf } from "./snapshot.ts";
import type { AcknowledgedWrite } from "./views.ts";
import { partitionOfKey, type PlaygroundWorld } from "./world.ts";

interface LedgerEntry {
  readonly write: AcknowledgedWrite;
  /** The versions that the write created, and those of the acknowledged writes that have replaced it. */
  readonly versions: Sibling[];
}

function isSeenIn(context: CausalContext, { versions }: LedgerEntry): boolean {
  return versions.some((version) => hasSeen(context, version));
}

function isKeptIn(object: StoredObject | null, entry: LedgerEntry): boolean {
  if (object === null) return false;
  // Each attempt of a resent write has its own dot, but all attempts share the request id.
  const isAttempt = ({ requestId }: Sibling) =>
    entry.versions.some((version) => version.requestId === requestId);
  return isSeenIn(object, entry) || object.siblings.some(isAttempt);
}

function hasValue(object: StoredObject | null, { write }: LedgerEntry): boolean {
  return object?.siblings.some(({ tombstone, value }) => !tombstone && decodeUtf8(value) === write.value) ??
    false;
}

export class WriteLedger {
  readonly #entries = new Set<LedgerEntry>();

  constructor(readonly world: PlaygroundWorld) {}

  /**
   * Records a write that was just acknowledged. Returns null if it created no version.
   *
   * @param before the copies of the key before the write
   * @param context the context that the write passed
   */
  add(
    key: string,
    value: string | null,
    before: readonly StoredObject[],
    context: Uint8Array | null,
  ): AcknowledgedWrite | null {
    const versions = this.world.objectsOf(key).flatMap(({ siblings }) => siblings)
      .filter((version) => !before.some((object) => hasSeen(object, version)));
    if (versions.length === 0) return null;
    const seen = this.#decode(key, context);
    for (const entry of this.#entries) {
      if (entry.write.key === key && isSeenIn(seen, entry)) entry.versions.push(...versions);
    }
    const write: AcknowledgedWrite = {
      key,
      value,
      versionIds: versions.map(versionIdOf),
      fate: "kept",
      hasReachedAllOwners: false,
    };
    this.#entries.add({ write, versions });
    return write;
  }

  /** Whether a read that returned this context has missed a write. */
  isStale(key: string, context: Uint8Array | null): boolean {
    const seen = this.#decode(key, context);
    return [...this.#entries].some((entry) =>
      entry.write.key === key && entry.write.fate === "kept" && !isSeenIn(seen, entry)
    );
  }

  /** Compares all writes with the disks. Returns the writes whose fate has changed. */
  review(): AcknowledgedWrite[] {
    const changed: AcknowledgedWrite[] = [];
    for (const [key, entries] of Map.groupBy(this.#entries, ({ write }) => write.key)) {
      const objects = this.world.objectsOf(key);
      const owners = this.#copiesOnOwners(key);
      for (const entry of entries) {
        const { write } = entry;
        const fate = this.#fateOf(entry, objects);
        if (fate !== write.fate) changed.push(write);
        write.fate = fate;
        const isOnAllOwners = owners.every((object) => isKeptIn(object, entry));
        write.hasReachedAllOwners ||= isOnAllOwners;
        // Stop following a write that all owners have replaced, because garbage collection may remove its last trace.
        const isReplaced = isOnAllOwners && !owners.some((object) => hasValue(object, entry));
        if (isReplaced || fate === "lost") this.#entries.delete(entry);
      }
    }
    return changed;
  }

  #fateOf(entry: LedgerEntry, objects: readonly StoredObject[]): AcknowledgedWrite["fate"] {
    if (objects.some((object) => isKeptIn(object, entry))) return "kept";
    // The kernel of a paused node still accepts messages, and the node handles them when it resumes.
    return this.world.paused.size > 0 ? "missing" : "lost";
  }

  #copiesOnOwners(key: string): (StoredObject | null)[] {
    const { world } = this;
    return world.ownersOf(partitionOfKey(key)).map((name) => world.observer(name).object(key));
  }

  #decode(key: string, context: Uint8Array | null): CausalContext {
    return decodeSeen(context ?? new Uint8Array(0), encodeUtf8(key), this.world.ring.clusterId)!;
  }
}
