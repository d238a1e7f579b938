/** Serves the request `renew`, with which a client checks many idle watches at once (`net/client/watch.ts`). */

import type { GetOutcome } from "../../actors/messages/coordinator_protocol.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { identifyState } from "../client/watch.ts";
import type { IdleWatch } from "../wire/messages/key_messages.ts";

/** A renewal has this many reads in flight. It leaves permits to other calls, so an idle node never seems saturated. */
const MAX_READS = LIMITS.spareCalls / 2;
/** A renewal starts no read after this time, because the watches' leases are about to end. The client then reads. */
const START_WITHIN_MS = LIMITS.watchLeaseMs - LIMITS.watchReadMs;

/**
 * Reads the key of each watch, and returns for each whether the key is known to be in the state that the client has.
 *
 * @param read makes a linearizable read that also requests a notice of the key's next change
 */
export async function renewWatches(
  watches: readonly IdleWatch[],
  clock: Pick<Clock, "now">,
  read: (key: Uint8Array) => Promise<GetOutcome>,
): Promise<boolean[]> {
  const isUnchanged = watches.map(() => false);
  const lastStartAt = clock.now() + START_WITHIN_MS;
  const unread = watches.entries();
  const readInTurn = async (): Promise<void> => {
    for (const [at, { key, state }] of unread) {
      if (clock.now() >= lastStartAt) return;
      const outcome = await read(key);
      isUnchanged[at] = outcome.ok && identifyState(outcome) === state;
    }
  };
  await Promise.all(Array.from({ length: MAX_READS }, readInTurn));
  return isUnchanged;
}
