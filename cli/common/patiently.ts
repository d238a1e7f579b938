/** The requests of `denamo export` and `import`, which outlast a short failure of the cluster. */

import type { Clock } from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { isRequestFailure } from "./node_client.ts";

/** The time limit of one request. A key with large siblings needs more than the default. */
export const REQUEST = { timeoutMs: 30_000 };
/** A request that fails with a temporary error is repeated for this long. */
export const TIMEOUT_MS = 60_000;
const PAUSE_MS = 500;
/** The codes of permanent errors. The same request would fail again, so it is not repeated. */
const FINAL = new Set(["bad-request", "too-large", "forbidden", "bad-context", "too-many-siblings"]);

/** Repeat a request while it fails with a temporary error. */
export async function patiently<T>(clock: Clock, request: () => Promise<T>): Promise<T> {
  for (const until = clock.now() + TIMEOUT_MS;;) {
    try {
      return await request();
    } catch (error) {
      if (!isRequestFailure(error) || FINAL.has(error.code) || clock.now() >= until) throw error;
      await sleep(clock, PAUSE_MS);
    }
  }
}
