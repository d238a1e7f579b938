/** Writes one line of an export file to the cluster, for `denamo import`. */

import { LOCKS_DATABASE } from "../../actors/dynamo/object/stored_key.ts";
import type { Environment } from "../../storage/env/environment.ts";
import { shownBytes } from "../../storage/util/shown_bytes.ts";
import type { ExportedKey } from "./exported.ts";
import { idOf, type ImportOptions, type InputLine, unexpired } from "./import_input.ts";
import { importLock } from "./import_lock.ts";
import { isRequestFailure, type NodeClient } from "./node_client.ts";
import { REQUEST, withRetries } from "./with_retries.ts";

export interface LineResult {
  /** The numbers of written and of expired values. */
  readonly values: number;
  readonly expired: number;
  /**
   * Whether the key was left as it is: by `--if-absent` because it has a value, or because it is a lock whose token is
   * high enough. After a retry, that value may be from the first attempt.
   */
  readonly isSkipped?: boolean;
  /** Names the key, and says why it could not be written. */
  readonly notCopied?: object;
}

/**
 * Returns a function that imports one line. Its calls may overlap: a line waits for the previous line with the same
 * key, because their writes would otherwise mix.
 */
export function lineImporter(
  client: NodeClient,
  environment: Environment,
  options: ImportOptions,
): (line: InputLine) => Promise<LineResult> {
  const inFlight = new Map<string, Promise<LineResult>>();
  return async ({ number, content }) => {
    if (content === null) return { values: 0, expired: 0 };
    const id = idOf(content);
    const write = (): Promise<LineResult> => importLine(client, environment, number, content, options);
    const result = inFlight.get(id)?.then(write) ?? write();
    inFlight.set(id, result);
    try {
      return await result;
    } finally {
      if (inFlight.get(id) === result) inFlight.delete(id);
    }
  };
}

async function importLine(
  client: NodeClient,
  environment: Environment,
  number: number,
  line: ExportedKey,
  options: ImportOptions,
): Promise<LineResult> {
  const { key, database } = line;
  const { ifAbsent } = options;
  const notCopied = (reason: string) => ({ line: number, database, ...shownBytes("key", key), reason });
  const retried = <T>(write: () => Promise<T>) =>
    withRetries(environment, write).catch((error) => {
      if (isRequestFailure(error)) error.message += ` (line ${number})`;
      throw error;
    });
  if (database === LOCKS_DATABASE) {
    const outcome = await retried(() => importLock(client, line, ifAbsent));
    if (outcome === "written") return { values: 1, expired: 0 };
    if (outcome === "skipped") return { values: 0, expired: 0, isSkipped: true };
    return { values: 0, expired: 0, notCopied: notCopied(outcome.reason) };
  }
  const live = unexpired(line, options);
  const expired = line.values.length - live.length;
  const values = live.filter(({ value }) => value !== null).length;
  // Skip leading deletes: a delete hides only the values listed before it, so they would have no effect.
  const [first, ...others] = live.slice(live.findIndex(({ value }) => value !== null));
  if (values === 0) return { values, expired };
  const terms = ({ expiresMs, contentType }: typeof live[number]) => ({
    ...REQUEST,
    database,
    ...(expiresMs !== null && { expiresAtMs: expiresMs }),
    contentType,
  });
  const create = async (): Promise<LineResult> => {
    const skipped = { values: 0, expired, isSkipped: true };
    if (others.length === 0) {
      const { isWritten } = await client.compareAndSet(key, first!.value!, terms(first!));
      return isWritten ? { values, expired } : skipped;
    }
    if ((await client.get(key, { ...REQUEST, sloppy: false, database })).values.length > 0) return skipped;
    const reason = "--if-absent cannot import a key with several values; keep one in the file, and retry";
    return { values: 0, expired, notCopied: notCopied(reason) };
  };
  // A retry repeats all writes of this key. That creates no duplicates, because `set` replaces all earlier values.
  const overwrite = async (): Promise<LineResult> => {
    await client.set(key, first!.value!, terms(first!));
    for (const other of others) {
      // An empty context covers no value, so the delete becomes a sibling.
      if (other.value === null) {
        await client.delete(key, { ...REQUEST, database, context: new Uint8Array(0), isImport: true });
      } else await client.put(key, other.value, { ...terms(other), isImport: true });
    }
    return { values, expired };
  };
  return await retried(ifAbsent ? create : overwrite);
}
