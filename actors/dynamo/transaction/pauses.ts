/**
 * Pauses: how a reader of many keys gets a quiet moment in which to catch up (`notes.ts`).
 *
 * The reader asks every coordinator to delay new transactions that write in its range, and to answer when the running
 * ones have ended. A transaction waits before it stores its first intent. Delaying intents at the owners would
 * deadlock, because the reader waits for a transaction whose other intent it delays.
 *
 * A transaction waits only for the pauses that it finds when it arrives, and a pause only for the transactions that are
 * running. So nobody waits in a circle, and readers that take turns cannot starve a writer. A writer that an earlier
 * pause releases may disturb a later one, whose reader then needs another pass.
 *
 * Like a hold, a pause lives only in memory, helps progress, and proves nothing.
 */

import { isInScope, type NoteScope } from "./notes.ts";

/** A pause ends after this time unless its reader renews it, so that a reader that dies stops nobody for long. */
export const PAUSE_LEASE_MS = 500;

/** A running transaction, with the stored keys that it writes. */
export interface PausableWriter {
  readonly keys: readonly Uint8Array[];
  readonly begunAt: number;
}

/** The pauses and the running writers of one coordinator. All times are on the monotonic clock. */
export class Pauses {
  readonly #pauses = new Map<number, { readonly scope: NoteScope; readonly endsAt: number }>();
  readonly writers: Set<PausableWriter> = new Set();

  constructor(readonly now: () => number) {}

  get isEmpty(): boolean {
    return this.#pauses.size === 0;
  }

  /** Begins or renews a pause. */
  set(id: number, scope: NoteScope): void {
    this.#dropLapsed();
    this.#pauses.set(id, { scope, endsAt: this.now() + PAUSE_LEASE_MS });
  }

  end(id: number): void {
    this.#pauses.delete(id);
  }

  /** Returns a function that says whether the present pauses of these keys have all ended. */
  watchPauses(keys: readonly Uint8Array[]): () => boolean {
    const found = [...this.#pauses].filter(([, { scope }]) => keys.some((key) => isInScope(scope, key)));
    return () => {
      this.#dropLapsed();
      return found.every(([id]) => !this.#pauses.has(id));
    };
  }

  /**
   * Returns a function that says whether the present writers in a scope have all ended. It ignores those that have run
   * for longer than a lease: they are stuck, and waiting for them would only delay the others.
   */
  watchWriters(scope: NoteScope): () => boolean {
    const oldestAt = this.now() - PAUSE_LEASE_MS;
    const found = [...this.writers].filter(({ keys, begunAt }) =>
      begunAt > oldestAt && keys.some((key) => isInScope(scope, key))
    );
    return () => found.every((writer) => !this.writers.has(writer));
  }

  #dropLapsed(): void {
    for (const [id, { endsAt }] of this.#pauses) if (endsAt <= this.now()) this.#pauses.delete(id);
  }
}
