/** The state that WATCH keeps for the next EXEC. */

import type { WatchedVersion } from "../../../actors/dynamo/atomic/change_layout.ts";
import { type MemoryAccount, MemoryReservation } from "../../../actors/runtime/memory_budget.ts";

export interface WatchedKey {
  readonly key: Uint8Array;
  readonly database: number;
  /**
   * The version that WATCH read, and when that read began, on the monotonic clock. Null until the read has succeeded.
   */
  seen: { readonly version: WatchedVersion; readonly atMs: number } | null;
}

/** The keys that a connection watches. */
export class WatchedKeys {
  /** The keys by their names and databases. */
  readonly keys = new Map<string, WatchedKey>();
  readonly hold: MemoryReservation;
  /**
   * Whether a WATCH has failed, so that the next EXEC must abort. A library may swallow the error from WATCH, and the
   * transaction would otherwise run unprotected.
   */
  hasFailed = false;

  constructor(account: MemoryAccount) {
    this.hold = new MemoryReservation(account);
  }
}

export function endWatch(client: { watched: WatchedKeys | null }): void {
  client.watched?.hold.resize(0);
  client.watched = null;
}
