/**
 * Imports a lock of the native client (`net/client/lock.ts`) from an export file.
 *
 * Overwriting a lock like any other key would free it while a client holds it, and would hand out old fencing tokens
 * again. So an import only ever raises a token, with a compare-and-set.
 *
 * It cannot do that while a client holds the lock, because the holder's next renewal would write its own token back.
 * Nor can it tell from its own clock whether a lease has ended. So if a lock names a holder, the import first acquires
 * it like any other client.
 */

import { LOCKS_DATABASE } from "../../actors/dynamo/object/stored_key.ts";
import type { HeldLock } from "../../net/client/lock.ts";
import { decodeLock, encodeLock, type LockValue } from "../../net/client/lock_value.ts";
import type { ExportedKey } from "./exported.ts";
import { isRequestFailure, type NodeClient } from "./node_client.ts";
import { REQUEST } from "./with_retries.ts";

/** How long the import waits for a holder to release its lock. After that, the lock is reported as not copied. */
const WAIT_MS = 5_000;

export type LockOutcome = "written" | "skipped" | { readonly reason: string };

/** Raises the token of a lock to the one in `line`, or with `ifAbsent` only creates the lock. Safe to repeat. */
export async function importLock(
  client: NodeClient,
  line: ExportedKey,
  ifAbsent: boolean,
): Promise<LockOutcome> {
  const { key } = line;
  const imported = latestLockOf(line);
  if (imported === null) return { reason: `database ${LOCKS_DATABASE} is for locks, but this is not a lock` };
  const options = { ...REQUEST, database: LOCKS_DATABASE };
  let own: HeldLock | null = null;
  try {
    for (;;) {
      const { values, context } = await client.get(key, { ...options, linearizable: true });
      if (ifAbsent && values.length > 0) return "skipped";
      const current = decodeLock(values);
      if (current === null) return { reason: "in the cluster, this key holds a value that is not a lock" };
      const isOwn = current.token === own?.token;
      const lastUsedToken = isOwn ? current.token - 1 : current.token; // nobody uses the import's own token
      if (lastUsedToken >= imported.token) return "skipped";
      if (current.holder !== null && !isOwn) {
        await own?.release();
        own = await client.lock(key, { timeoutMs: WAIT_MS });
        continue;
      }
      const terms = { ...options, context, contentType: null };
      const { isWritten } = await client.compareAndSet(key, encodeLock(imported), terms);
      if (isWritten) return "written";
    }
  } catch (error) {
    if (!isRequestFailure(error) || error.code !== "lock-held") throw error;
    return { reason: "a client holds this lock with a lower token; import the line again after its release" };
  } finally {
    await own?.release(); // changes nothing once the imported value has replaced the import's own
  }
}

/**
 * Returns the value with the highest token, or null if one of the values is not a lock. Expiry times and deletes are
 * ignored, because a lock that disappeared would start again with token 1.
 */
function latestLockOf({ values }: ExportedKey): LockValue | null {
  let latest = decodeLock([])!;
  for (const { value } of values) {
    if (value === null) continue;
    const lock = decodeLock([value]);
    if (lock === null) return null;
    if (lock.token >= latest.token) latest = lock;
  }
  return latest;
}
