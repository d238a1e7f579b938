/**
 * Writes and reads the local records of a replica store: index data that is derived from its objects, and never
 * replicated (`storage/engine/local.ts`).
 *
 * Only the `lsm` engine keeps them on disk. The other engines load all their keys at startup anyway. For them, this
 * class keeps the records in memory, and the hash tree rebuild recreates them after each start.
 */

import {
  type Change,
  type Engine,
  EngineError,
  type ScanOptions,
  type ScanPage,
} from "../../storage/engine/engine.ts";
import { localPartitions } from "../../storage/engine/local.ts";
import { CHANGE_HEADER_BYTES } from "../../storage/journal/log_records.ts";
import { KeyIndex } from "../../storage/keys/key_index.ts";
import type { Space } from "./commit_groups.ts";
import type { Records } from "./records.ts";

export class LocalRecords {
  readonly engine: Engine;
  /** Whether the records survive a restart. */
  readonly isDurable: boolean;
  readonly #memory = new KeyIndex();

  constructor(readonly records: Records, readonly space?: Space) {
    this.engine = records.engine;
    this.isDurable = this.engine.localRecords !== undefined;
  }

  /** Atomically applies changes to objects and to local records. Throws and rejects like {@link Engine.write}. */
  write(changes: readonly Change[], local: readonly Change[]): Promise<void> {
    if (this.isDurable) return this.engine.write([...changes, ...local]);
    const durable = this.engine.write(changes);
    for (const change of local) this.#memory.apply(change, 0);
    return durable;
  }

  /** Writes only local records, for background work. Returns false if the disk currently refuses the write. */
  save(local: readonly Change[]): boolean {
    if (!this.isDurable || local.length === 0) {
      for (const change of local) this.#memory.apply(change, 0);
      return true;
    }
    let sizeBytes = 0;
    for (const { key, record } of local) {
      sizeBytes += CHANGE_HEADER_BYTES + key.length + (record?.length ?? 0);
    }
    if (this.space?.admit(sizeBytes, () => "rewrite") === false) return false;
    const release = () => this.space?.release(sizeBytes);
    try {
      this.engine.write(local).then(release, release);
      return true;
    } catch (error) {
      release();
      if (error instanceof EngineError) return false;
      throw error;
    }
  }

  /** Like {@link Records.scan}, for a local partition. */
  scan(options: ScanOptions): ScanPage {
    return (this.isDurable ? this.records : this.#memory).scan(options);
  }

  /** Whether a partition of local records may be non-empty. Does not read the disk. */
  mayHold(local: number): boolean {
    return (this.isDurable ? this.engine : this.#memory).count(local) > 0;
  }

  /** Removes all local records of a partition. @throws {EngineError} if the engine refuses writes */
  drop(partition: number): void {
    const held = localPartitions(partition).filter((local) => this.mayHold(local));
    if (held.length > 0) this.engine.localRecords?.dropLocal(partition);
    for (const local of held) this.#memory.drop(local);
  }
}
