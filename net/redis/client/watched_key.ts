/** The state that WATCH keeps for the next EXEC. */

/** The version of a key that a read has seen. A later write can be made conditional on the key still having it. */
export interface WatchedVersion {
  readonly context: Uint8Array;
  readonly exists: boolean;
}

/** The key that a connection watches. */
export interface WatchedKey {
  readonly key: Uint8Array;
  readonly database: number;
  /**
   * The version that WATCH read, and when that read began, on the monotonic clock. Null until the read has succeeded.
   */
  seen: { readonly version: WatchedVersion; readonly atMs: number } | null;
  /**
   * If WATCH failed, the reason with which the next EXEC must abort. A library may swallow the error from WATCH, and
   * the transaction would otherwise run unprotected.
   */
  refusal: string | null;
}
