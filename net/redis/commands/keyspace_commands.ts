/**
 * Commands that look at all keys of a database, in the whole cluster. In Cluster mode, a listing covers only this
 * node's share of the partitions. A flush still covers all keys, because its client may not know all masters.
 */

import {
  ALL_DATABASES,
  type KeysPosition,
  MAX_LISTED,
  SLICE_KEYS,
} from "../../../actors/messages/listing_protocol.ts";
import { readStoredKey } from "../../../actors/dynamo/object/stored_key.ts";
import {
  type Arguments,
  parseCursor,
  parsePattern,
  parseScanOptions,
  SYNTAX_ERROR,
  word,
} from "../datatypes/arguments.ts";
import type { Commands, RedisCommand } from "../client/resp_command.ts";
import { gather } from "../client/gather.ts";
import { countKeys } from "./key_counts.ts";
import { listAllKeys } from "./keys_command.ts";
import { listPage, listPages } from "./listing.ts";
import { bulk, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import type { CommandClient } from "../client/command_client.ts";
import { requireAdmin, runAudited } from "./audit.ts";
import { COLLECTION_CONTENT_TYPES, redisTypeOf } from "../../../storage/collections/key_value.ts";
import type { Share } from "../discovery/slot_map.ts";
import { inSteps, remove } from "../keys/store.ts";

/** The types that SCAN's TYPE option accepts. Streams are not supported, but `stream` is a valid type in Redis. */
const TYPES = ["string", ...Object.keys(COLLECTION_CONTENT_TYPES), "stream"];
/** How many keys RANDOMKEY and the first page of SCAN look at. It is the default COUNT of Redis. */
const FEW_KEYS = 10;
const ABANDONED =
  "ERR the flush stopped before deleting all keys; keep the connection open until the reply arrives";
const STALE_CURSOR =
  "ERR invalid cursor: slots may have moved to other masters; restart the scan on all masters";

/** Returns the partitions that a new listing covers in Cluster mode; otherwise undefined, which stands for all. */
async function beginListing(client: CommandClient): Promise<Share | undefined> {
  const { slots } = client.server;
  if (!slots) return undefined;
  const share = await slots.beginListing();
  await client.requireKnownMasters();
  return share;
}

async function keys(client: CommandClient, [pattern]: Arguments): Promise<RedisReply> {
  const share = await beginListing(client);
  return await listAllKeys(client, parsePattern(pattern!), share);
}

async function size(client: CommandClient): Promise<RedisReply> {
  return await countKeys(client, await beginListing(client));
}

async function flush(
  client: CommandClient,
  options: Arguments,
  databases: readonly number[],
): Promise<RedisReply> {
  if (options.length > 1 || options.some((option) => !["sync", "async"].includes(word(option)))) {
    throw new ReplyError(SYNTAX_ERROR);
  }
  const command = databases.length > 1 ? "FLUSHALL" : "FLUSHDB";
  requireAdmin(client, command, "delete all keys; that requires the admin role");
  return await runAudited(client, command, () => removeAll(client, databases));
}

async function removeAll(client: CommandClient, databases: readonly number[]): Promise<void> {
  const { server } = client;
  // In Cluster mode, stop if the client hangs up. It will repeat the flush at another node and then write new keys,
  // which this flush must not delete.
  const hasHungUp = server.slots && client.watchForHangUp();
  // Each master flushes its own share of the partitions first, so that concurrent flushes on all masters split the
  // work.
  for (const partitions of server.slots?.share.size ? [server.slots.share, undefined] : [undefined]) {
    for (const listed of databases) {
      for await (const keys of listPages(client, { database: listed, partitions })) {
        await server.flushes.run(() =>
          gather(keys, ({ key, database }) => {
            if (hasHungUp?.()) throw new ReplyError(ABANDONED);
            return remove(client, key, database);
          })
        );
      }
    }
  }
}

/** Restarts a position at the beginning of its partition if it belongs to a different database. */
function inDatabase(place: KeysPosition | null, database: number): KeysPosition | null {
  if (!place?.after || (readStoredKey(place.after)?.database ?? 0) === database) return place;
  return { partition: place.partition, after: null };
}

async function scan(client: CommandClient, parameters: Arguments): Promise<RedisReply> {
  const cursor = parseCursor(parameters[0]!);
  const { pattern, count, type } = parseScanOptions(parameters.slice(1), ["match", "count", "type"]);
  if (type !== undefined && !TYPES.includes(type)) throw new ReplyError(`ERR unknown type name '${type}'`);
  const { cursors, slots } = client.server;
  const share = cursor === 0 ? await beginListing(client) : slots?.share;
  if (cursor !== 0 && cursors.shareOf(cursor) !== share) throw new ReplyError(STALE_CURSOR);
  const user = client.user?.name ?? null;
  const place = inDatabase(await cursors.placeOf(cursor, user), client.database);
  // Without COUNT, the page size doubles with each call, so a quick look is cheap and a full scan needs few calls.
  const limit = count || (place === null ? FEW_KEYS : cursors.countOf(cursor) ?? SLICE_KEYS);
  const { keys, next } = await listPage(client, { pattern, place, limit, share, isProved: true });
  const following = next === null ? 0 : cursors.cursorOf(next, user, Math.min(2 * limit, MAX_LISTED), share);
  const wanted = keys.filter((found) => type === undefined || redisTypeOf(found) === type);
  return [bulk(String(following)), wanted.map(({ key }) => key)];
}

/** Implements RANDOMKEY: lists a few keys, starting at a random partition, and picks one of them at random. */
async function randomKey(client: CommandClient): Promise<RedisReply> {
  const { environment: { random }, options, slots } = client.server;
  const page = { limit: FEW_KEYS, share: slots?.share };
  for (const partition of [random.integer(options.ring().partitions), 0]) {
    for await (const keys of listPages(client, { place: { partition, after: null }, ...page })) {
      if (keys.length > 0) return keys[random.integer(keys.length)]!.key;
    }
  }
  return null;
}

function alone(arity: number, summary: string, run: RedisCommand["run"]): RedisCommand {
  return { arity, runsAlone: true, usesAllKeys: true, summary, run };
}

function flushing(summary: string, databasesOf: (client: CommandClient) => readonly number[]): RedisCommand {
  const run = inSteps((client, options) => flush(client, options, databasesOf(client)));
  return { ...alone(-1, summary, run), isWrite: true };
}

export const KEYSPACE: Commands = {
  scan: alone(
    -2,
    "Returns some keys of the database, and a cursor for the next call. Options: MATCH, COUNT, TYPE.",
    scan,
  ),
  keys: alone(2, "Returns all keys that match a pattern.", keys),
  dbsize: alone(1, "Counts the keys of the database.", size),
  randomkey: alone(1, "Returns a random key.", randomKey),
  flushdb: flushing("Deletes the keys of the database, one by one.", ({ database }) => [database]),
  flushall: flushing("Deletes the keys of all databases, one by one.", () => ALL_DATABASES),
};
