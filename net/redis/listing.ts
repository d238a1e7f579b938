/**
 * Lists the keys that Redis clients see. A listing agrees with GET: the key lister decides about each key on which a
 * majority of its owners agree, and a linearizable read decides about the others.
 *
 * A stale session gets no further page. Otherwise a client that times out and retries would add a whole scan each time.
 */

import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import { winningValue } from "../../actors/dynamo/object/conflicts.ts";
import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { matches, maxWorkOf, prefixOf } from "./datatypes/glob.ts";
import { type KeysPosition, type ListedKey, MAX_LISTED } from "../../actors/messages/listing_protocol.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { gather } from "./gather.ts";
import type { CommandClient } from "./command_client.ts";
import type { Share } from "./slot_map.ts";
import { readUnsealed, unwrap } from "./store.ts";

export interface ExistingKey extends Pick<SiblingValue, "contentType"> {
  readonly key: Uint8Array;
  readonly database: number;
}

export interface PageOptions {
  /** It may also be `OTHER_DATABASES`. Default: the database of the connection. */
  readonly database?: number;
  /** Only keys that match this glob pattern are returned. Default: all keys. */
  readonly pattern?: Uint8Array | undefined;
  /** Default: the beginning. */
  readonly place?: KeysPosition | null;
  /** How many keys to look at, at most. Default {@link MAX_LISTED}. */
  readonly limit?: number;
  /** Only these partitions are listed, and the page fails if the map of the slots has changed. Default: all. */
  readonly share?: Share | undefined;
  /** Like `share`, but the map may change. */
  readonly partitions?: ReadonlySet<number> | undefined;
}

const NO_PREFIX = new Uint8Array(0);

/** Returns some keys, and the place where the next page begins. @throws {RequestFailed} */
export async function listPage(
  client: CommandClient,
  { pattern, place = null, limit = MAX_LISTED, share, partitions = share, database = client.database }:
    PageOptions,
): Promise<{ readonly keys: readonly ExistingKey[]; readonly next: KeysPosition | null }> {
  client.watchForHangUp(); // the session does not read its socket while a further command waits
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
    const { contentType } = found; // the value is not kept, because it may be large
    keys.push({ key, database, ...contentType && { contentType } });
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
