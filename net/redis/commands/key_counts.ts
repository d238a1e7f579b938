/**
 * Counts keys for DBSIZE and INFO. The owners of the keys keep these counts (`actors/key_lister/key_counter.ts`), and
 * a listing stands in where their counts are of no use. That is always the case for a user who is restricted to
 * prefixes, because the counts include keys that this user may not read.
 */

import type { DatabaseEstimate } from "../../../actors/messages/listing_protocol.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { CommandClient } from "../client/command_client.ts";
import type { ControlClient } from "../client/control_client.ts";
import type { Share } from "../discovery/slot_map.ts";
import { unwrap } from "../keys/store.ts";
import { listPage, listPages, type PageOptions } from "./listing.ts";

/** An estimate by listing stops at this many keys of a database, and extrapolates to the remaining partitions. */
const SAMPLE_KEYS = 1_000;

/** Returns the number of keys in the client's database, as a listing would find them. @throws {RequestFailed} */
export async function countKeys(client: CommandClient, share: Share | undefined): Promise<number> {
  if (isRestricted(client)) return await countListed(client, { share });
  const { server: { kv, slots }, user, database } = client;
  const disputed = new Set<number>();
  let pending = share;
  let count = 0;
  do {
    client.watchForHangUp(); // otherwise a hang-up goes unnoticed while another command is queued
    client.refuseIfStale();
    const request = { kind: "count", database, share: pending, timeoutMs: LIMITS.defaultDeadlineMs } as const;
    const counted = unwrap(await kv.ask(user, request, undefined, client));
    if (share) slots!.checkListing(share);
    count += counted.count;
    for (const partition of counted.disputed) disputed.add(partition);
    pending = new Set(counted.unfinished);
  } while (pending.size > 0);
  return disputed.size === 0 ? count : count + await countListed(client, { share, partitions: disputed });
}

async function countListed(client: CommandClient, options: PageOptions): Promise<number> {
  let count = 0;
  for await (const keys of listPages(client, options)) count += keys.length;
  return count;
}

/** Returns the databases that have keys, with the owners' estimates; null if these are not available in time. */
export async function askForEstimates(
  client: ControlClient,
  timeoutMs: number,
): Promise<readonly DatabaseEstimate[] | null> {
  const { options, slots } = client.server;
  return isRestricted(client) ? null : await options.estimateKeys(slots?.share, timeoutMs);
}

/** Returns the databases that have keys, with estimates from the beginning of a listing. @throws {RequestFailed} */
export async function estimateByListing(client: CommandClient): Promise<DatabaseEstimate[]> {
  const estimates: DatabaseEstimate[] = [];
  for (let database = 0; database < LIMITS.databases; database++) {
    const estimate = await sampleDatabase(client, database);
    if (estimate.keys > 0) estimates.push(estimate);
  }
  return estimates;
}

async function sampleDatabase(client: CommandClient, database: number): Promise<DatabaseEstimate> {
  const { options, slots } = client.server;
  let place: PageOptions["place"] = null;
  let keys = 0;
  let expiring = 0;
  do {
    const page = await listPage(client, { database, place, partitions: slots?.share });
    keys += page.keys.length;
    expiring += page.keys.filter(({ expiresMs }) => expiresMs !== undefined).length;
    place = page.next;
  } while (place !== null && keys < SAMPLE_KEYS);
  const factor = place === null ? 1 : options.ring().partitions / (place.partition + 1);
  return { database, keys: Math.round(factor * keys), expiring: Math.round(factor * expiring) };
}

function isRestricted({ user }: CommandClient): boolean {
  return user !== null && user.prefixes.length > 0;
}
