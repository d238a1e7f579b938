/**
 * Retries the requests of `denamo export` and `import`, so that these commands survive a short cluster outage.
 *
 * The client's own retries (`failFast: false`) are not enough for an import. The client does not retry a `set` or a
 * `compareAndSet` that an outage has left in doubt, because the retry could overwrite the writes of other clients. An
 * import, however, is meant to overwrite them.
 * `tests/scenarios/backup_and_recovery/import_export_during_outage_test.ts` shows the difference.
 */

import { isTemporary } from "../../net/client/errors.ts";
import { OUTAGE_BACKOFF } from "../../net/client/retry_loop.ts";
import type { Environment } from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { backoffMs } from "../../storage/util/backoff.ts";
import { isRequestFailure } from "./node_client.ts";

/** The time limit of one request. A key with large siblings needs more than the default. */
export const REQUEST = { timeoutMs: 30_000 };
/** A request that fails with a temporary error is repeated for this long. */
export const TIMEOUT_MS = 60_000;

/**
 * Retries a request while it fails with a temporary error, even if the failed attempt may have taken effect. So
 * `request` must be safe to repeat: it must only read, write only if the key is absent, or overwrite everything that
 * its earlier attempts may have written.
 */
export async function withRetries<T>({ clock, random }: Environment, request: () => Promise<T>): Promise<T> {
  const until = clock.now() + TIMEOUT_MS;
  for (let tries = 0;; tries++) {
    try {
      return await request();
    } catch (error) {
      if (!isRequestFailure(error) || !isTemporary(error.code) || clock.now() >= until) throw error;
      await sleep(clock, backoffMs(OUTAGE_BACKOFF, tries, random.next()));
    }
  }
}

/** Marks the failure of an import as in doubt, unless it is permanent and came before the first key was written. */
export function markPartial(error: unknown, hasWritten: boolean): void {
  // After a temporary error, an earlier attempt or the request for another key may already have written something.
  if (isRequestFailure(error) && (hasWritten || isTemporary(error.code))) {
    Object.assign(error, { definite: false });
  }
}
