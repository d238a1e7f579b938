/**
 * Lists the keys that Redis clients see. A listing is consistent with GET: the key lister's result is used for each key
 * on which a majority of the owners agree, and every other key is checked with a linearizable read.
 *
 * A stale session, whose client may have given up, gets no further page. Otherwise a client that times out and retries
 * would add a whole scan each time.
 */

import type { SiblingValue } from "../../../actors/dynamo/object/object.ts";
import { winningValue } from "../../../actors/dynamo/object/conflicts.ts";
import { storedKeyOf } from "../../../actors/dynamo/object/stored_key.ts";
import { matches, maxWorkOf, prefixOf } from "../datatypes/glob.ts";
import { type KeysPosition, type ListedKey, MAX_LISTED } from "../../../actors/messages/listing_protocol.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { gather } from "../client/gather.ts";
import type { CommandClient } from "../client/command_client.ts";
import type { Share } from "../discovery/slot_map.ts";
import { readUnsealed, unwrap } from "../keys/store.ts";

export interface ExistingKey extends Pick<SiblingValue, "contentType" | "expiresMs"> {
  readonly key: Uint8Array;
  readonly database: number;
}

export interface PageOptions {
  /** The database to list, or `OTHER_DATABASES`. Default: the connection's database. */
  readonly database?: number;
  /** Only keys that match this glob pattern are returned. Default: all keys. */
  readonly pattern?: Uint8Array | undefined;
  /** The position at which the listing resumes. Default: the beginning. */
  readonly place?: KeysPosition | null;
  /** How many keys to look at, at most. Default {@link MAX_LISTED}. */
  readonly limit?: number;
  /** Lists only these partitions, and fails if the Cluster slot map has changed. Default: all partitions. */
  readonly share?: Share | undefined;
  /** Lists only these partitions, like `share`, but does not fail if the slot map changes. */
  readonly partitions?: ReadonlySet<number> | undefined;
  /** Whether the page must show each transaction wholly or not at all. */
  readonly isProved?: boolean;
}

const NO_PREFIX = new Uint8Array(0);

/** Returns one page of keys, and the position at which the next page begins. @throws {RequestFailed} */
export async function listPage(
  client: CommandClient,
  {
    pattern,
    place = null,
    limit = MAX_LISTED,
    share,
    partitions = share,
    database = client.database,
    isProved,
  }: PageOptions,
): Promise<{ readonly keys: readonly ExistingKey[]; readonly next: KeysPosition | null }> {
  client.watchForHangUp(); // otherwise a hang-up goes unnoticed while another command is queued
  client.refuseIfStale();
  const { server: { kv, slices, slots }, user } = client;
  const prefix = pattern === undefined ? NO_PREFIX : prefixOf(pattern);
  const timeoutMs = LIMITS.defaultDeadlineMs;
  const listed = unwrap(
    await kv.ask(
      user,
      {
        kind: "keys",
        consistency: "majority",
        place,
        prefix,
        database,
        limit,
        timeoutMs,
        share: partitions,
        isUnproved: !isProved,
      },
      undefined,
      client,
    ),
  );
  const wanted: ListedKey[] = pattern === undefined ? [...listed.keys] : [];
  if (pattern !== undefined) {
    await slices.each(listed.keys, (entry) => {
      if (matches(pattern, entry.key)) wanted.push(entry);
      return maxWorkOf(pattern, entry.key);
    });
  }
  const keys: ExistingKey[] = wanted.flatMap(({ key, database = 0, agreed }) =>
    agreed ? [{ key, database, ...agreed }] : []
  );
  await gather(wanted.filter(({ agreed }) => !agreed), async ({ key, database = 0 }) => {
    const found = winningValue(await readUnsealed(kv, user, storedKeyOf(key, database), client));
    if (found === null) return;
    const { contentType, expiresMs } = found; // the value is not kept, because it may be large
    keys.push({
      key,
      database,
      ...contentType && { contentType },
      ...expiresMs !== undefined && { expiresMs },
    });
  });
  if (share) slots!.checkListing(share);
  return { keys, next: listed.next };
}

/** Returns the keys up to the end of the listing, a page at a time. No key comes twice. @throws {RequestFailed} */
export async function* listPages(
  client: CommandClient,
  { place = null, ...options }: PageOptions = {},
): AsyncGenerator<readonly ExistingKey[], void> {
  do {
    const page: Awaited<ReturnType<typeof listPage>> = await listPage(client, { ...options, place });
    yield page.keys;
    place = page.next;
  } while (place !== null);
}
