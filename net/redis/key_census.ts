/**
 * Counts the keys of all databases for INFO.
 *
 * No node knows these numbers: it holds only some partitions, and its copies may be stale. So a count lists the keys of
 * the whole cluster. But clients send INFO whenever they connect, and monitors send it every few seconds. So INFO shows
 * the latest count. It begins a new one only after a pause that grows with the work, and never waits long for it.
 */

import { ALL_DATABASES, OTHER_DATABASES } from "../../actors/messages/listing_protocol.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { type KeyReader, listPages } from "./listing.ts";
import { RequestFailed } from "./store.ts";

/** The pause after a count is this many times as long as the count. */
const PAUSE_FACTOR = 20;
/** How long after the beginning of a count INFO still waits for it. */
const WAIT_MS = 250;
/** The same for a client that asks for the section `keyspace` by name. */
const URGENT_WAIT_MS = 1_000;
/** A count is no longer shown when its pause has been over for this long. */
const OVERDUE_MS = 300_000;

export interface DatabaseCount {
  keys: number;
  /** How many of the keys have a time to live. */
  expires: number;
  /** The sum of these times to live. */
  ttlSumMs: number;
}

export interface KeyCount {
  /** One entry for each database. */
  readonly databases: readonly DatabaseCount[];
  /** When the count began, on the monotonic clock. */
  readonly begunAt: number;
}

/** Counts the keys that a user may read. Returns null if the cluster cannot list them now. */
export async function countKeys(
  { server, user }: Omit<KeyReader, "database">,
): Promise<DatabaseCount[] | null> {
  const counts = Array.from({ length: LIMITS.databases }, () => ({ keys: 0, expires: 0, ttlSumMs: 0 }));
  try {
    for (const databases of ALL_DATABASES) {
      // Each prefix takes a search in each of the fifteen databases, but one search finds that nobody uses them.
      const isCostly = databases === OTHER_DATABASES && user !== null && user.prefixes.length > 0;
      if (isCostly && !await hasKeys({ server, user: null, database: databases })) continue;
      for await (const keys of listPages({ server, user, database: databases })) {
        for (const { database, expiresMs } of keys) {
          const count = counts[database]!;
          count.keys++;
          if (expiresMs === undefined) continue;
          count.expires++;
          count.ttlSumMs += Math.max(0, expiresMs - server.wallMs());
        }
      }
    }
  } catch (error) {
    if (!(error instanceof RequestFailed)) {
      server.log.error("a count of keys failed because of a bug", { error });
    }
    return null;
  }
  return counts;
}

async function hasKeys(reader: KeyReader): Promise<boolean> {
  for await (const keys of listPages(reader)) if (keys.length > 0) return true;
  return false;
}

/** Decides when to count, and keeps the latest count. */
export class KeyCensus {
  #latest: KeyCount & { readonly tookMs: number } | null = null;
  #running: { readonly begunAt: number; readonly done: Promise<void> } | null = null;
  /** When the pause after the last count ends. A count that has failed has a pause, too. */
  #dueAt = -Infinity;

  constructor(readonly clock: Pick<Clock, "now" | "after">) {}

  /**
   * Returns the latest count; null if there is no recent one. Never rejects.
   *
   * @param count counts the keys, if that is due; it must not reject
   * @param isUrgent whether to skip the pause, if a count is so quick that the caller can wait for it
   */
  async latest(count: () => Promise<DatabaseCount[] | null>, isUrgent: boolean): Promise<KeyCount | null> {
    const { clock } = this;
    const waitMs = isUrgent ? URGENT_WAIT_MS : WAIT_MS;
    const isQuick = (this.#latest?.tookMs ?? 0) < waitMs;
    if (clock.now() >= this.#dueAt || isUrgent && isQuick && this.#latest !== null) {
      this.#running ??= this.#begin(count);
    }
    const running = this.#running;
    const leftMs = running === null || !isQuick ? 0 : running.begunAt + waitMs - clock.now();
    if (leftMs > 0) {
      const late = Promise.withResolvers<void>();
      const timer = clock.after(leftMs, late.resolve);
      await Promise.race([running!.done, late.promise]);
      timer.cancel();
    }
    const latest = this.#latest;
    const isRecent = latest && clock.now() < latest.begunAt + (1 + PAUSE_FACTOR) * latest.tookMs + OVERDUE_MS;
    return isRecent ? latest : null;
  }

  #begin(count: () => Promise<DatabaseCount[] | null>) {
    const begunAt = this.clock.now();
    const done = count().then((databases) => {
      const tookMs = this.clock.now() - begunAt;
      if (databases !== null) this.#latest = { databases, begunAt, tookMs };
      this.#dueAt = begunAt + (1 + PAUSE_FACTOR) * tookMs;
      this.#running = null;
    });
    return { begunAt, done };
  }
}
