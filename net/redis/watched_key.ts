/** The state that WATCH keeps for the next EXEC. */

/** What a read has seen of a key. A later step can run on the condition that the key has not changed since. */
export interface WatchedVersion {
  readonly context: Uint8Array;
  readonly exists: boolean;
}

/** The key that a connection watches. */
export interface WatchedKey {
  readonly key: Uint8Array;
  readonly database: number;
  /** What the read of WATCH has found, and when it began, on the monotonic clock. Null until the read has succeeded. */
  seen: { readonly version: WatchedVersion; readonly atMs: number } | null;
  /** Why the next EXEC must fail. A library may hide the error of WATCH, and then nothing would guard its commands. */
  refusal: string | null;
}
