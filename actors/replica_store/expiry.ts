/**
 * Finds the keys whose values have all expired. `actors/repair/expirer.ts` deletes them.
 *
 * A replica does not remove an expired value on its own, because repair would bring it back from a replica whose clock
 * is behind. Instead the value is deleted by a write that replaces exactly the expired versions.
 *
 * The store remembers for each partition when its first key expires. At that time, it reads the whole partition, one
 * page at a time. The second owner of a partition deletes an expired key only if the first owner has not done so in
 * time. So usually only one owner creates a tombstone.
 */

import type { StoredObject } from "../dynamo/object/object.ts";
import { expiresAt } from "../dynamo/object/conflicts.ts";
import type { Records } from "./records.ts";
import type { ExpiredKey, ExpiryStep } from "../messages/store_protocol.ts";

/** Each owner of a partition waits this much longer than the previous owner before it deletes an expired key. */
const TURN_MS = 15_000;
/** If an expired key still exists after this time, its delete may have failed, and is repeated. */
const DELETE_RETRY_MS = 30_000;
const PAGE = { limit: 256, limitBytes: 512 * 1024 };

export class ExpiryIndex {
  /** Maps each partition to the earliest time at which a key in it may expire. */
  readonly #soonest = new Map<number, number>();
  /** The scan in progress: its partition, the last key read, and the earliest time to scan the partition again. */
  #current: { readonly partition: number; after: Uint8Array | null; soonest: number } | null = null;

  constructor(readonly records: Records) {}

  /** Remembers when an object expires. Called for each object that is written, or read to build a hash tree. */
  note(partition: number, object: StoredObject): void {
    const at = expiresAt(object);
    if (at < this.#soonestOf(partition)) this.#soonest.set(partition, at);
    const current = this.#current;
    if (current?.partition === partition) current.soonest = Math.min(current.soonest, at);
  }

  /**
   * Reads one page of a partition and returns the expired keys in that page. Returns null if no key is due yet.
   * `turnOf` returns the position of this node among the owners of a partition; -1 if this node is not an owner.
   *
   * @throws {EngineError} `io`
   */
  async step(
    partitions: number,
    nowMs: number,
    turnOf: (partition: number) => number,
  ): Promise<ExpiryStep | null> {
    if (this.#current !== null && turnOf(this.#current.partition) < 0) this.#current = null;
    const current = this.#current ??= this.#begin(partitions, nowMs, turnOf);
    if (current === null) return null;
    const { partition, after } = current;
    const options = { partition, ...PAGE, ...(after && { after }), onDamaged: () => {} };
    const { entries, done } = await this.records.engine.scan(options);
    const due: ExpiredKey[] = [];
    let readBytes = 0;
    // The second and later owners wait longer, so that usually only the first owner deletes an expired key.
    const patientMs = nowMs - TURN_MS * Math.max(0, turnOf(partition));
    for (const { key, record } of entries) {
      readBytes += key.length + record.length;
      const object = this.records.decode(record);
      if (object === null) continue;
      const at = expiresAt(object);
      const isDue = at <= patientMs;
      if (isDue) due.push({ key, vector: object.vector });
      const again = isDue ? nowMs + DELETE_RETRY_MS : at <= nowMs ? nowMs + TURN_MS : at;
      current.soonest = Math.min(current.soonest, again);
    }
    current.after = done ? null : entries.at(-1)?.key ?? null;
    if (current.after === null) {
      this.#soonest.set(partition, current.soonest);
      this.#current = null;
    }
    return { due, readBytes };
  }

  #soonestOf(partition: number): number {
    return this.#soonest.get(partition) ?? Infinity;
  }

  #begin(partitions: number, nowMs: number, turnOf: (partition: number) => number) {
    for (let partition = 0; partition < partitions; partition++) {
      if (this.#soonestOf(partition) > nowMs - TURN_MS * Math.max(0, turnOf(partition))) continue;
      if (turnOf(partition) >= 0) return { partition, after: null, soonest: Infinity };
    }
    return null;
  }
}
