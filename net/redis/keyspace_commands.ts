/** Commands that look at all keys of the cluster. */

import { type ListPosition, MOST_LISTED } from "../../actors/messages/listing_protocol.ts";
import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { partitionOf } from "../../actors/dynamo/ring/ring.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import {
  type Arguments,
  parseCursor,
  parsePattern,
  parseScanOptions,
  SYNTAX_ERROR,
  word,
} from "../../actors/datatypes/arguments.ts";
import { type Commands, type RedisCommand } from "./resp_command.ts";
import { ARGUMENT_OVERHEAD_BYTES } from "./command_reader.ts";
import { gather } from "./gather.ts";
import { matches, prefixOf } from "../../actors/datatypes/glob.ts";
import { bulk, type RedisReply, ReplyError } from "../../actors/datatypes/reply.ts";
import type { Session } from "./session.ts";
import { redisTypeOf } from "../../actors/datatypes/key_value.ts";
import { inSteps, readAs, remove, unwrap } from "./store.ts";

/** The pattern that matches every key. */
const EVERY_KEY = bulk("*");
/** DBSIZE stops counting after about this many keys, and extrapolates the total. The error is about one percent. */
const ENOUGH = 10_000;

/** Returns a page of the keys that match a pattern, and the place where the next page begins. */
async function page(
  { server, user, database }: Session,
  pattern: Uint8Array,
  place: ListPosition | null,
  most: number,
) {
  const prefix = prefixOf(pattern);
  const timeoutMs = LIMITS.defaultDeadlineMs;
  const { keys, next } = unwrap(await server.kv.list(user, { place, prefix, database, most, timeoutMs }));
  return { keys: keys.filter(({ key, hasValue }) => hasValue && matches(pattern, key)), next };
}

/** The keys that match a pattern, a page at a time. */
async function* pages(
  client: Session,
  pattern: Uint8Array,
  place: ListPosition | null = null,
  most = MOST_LISTED,
) {
  do {
    const found: Awaited<ReturnType<typeof page>> = await page(client, pattern, place, most);
    yield found;
    place = found.next;
  } while (place !== null);
}

async function keys(client: Session, [given]: Arguments): Promise<RedisReply> {
  const found: Uint8Array[] = [];
  let sizeBytes = 0;
  for await (const { keys } of pages(client, parsePattern(given!))) {
    for (const { key } of keys) {
      found.push(key);
      sizeBytes += key.length + ARGUMENT_OVERHEAD_BYTES;
    }
    if (sizeBytes > LIMITS.messageBytes) throw new ReplyError("ERR too many keys match; use SCAN");
  }
  return found;
}

/** Count the keys. If there are many, count only those of the first partitions, and estimate the number of all keys. */
async function size(client: Session): Promise<RedisReply> {
  const { partitions } = client.server.options.ring();
  const counts = new Uint32Array(partitions);
  let [done, count] = [partitions, 0];
  for await (const { keys, next } of pages(client, EVERY_KEY)) {
    for (const { key } of keys) counts[partitionOf(storedKeyOf(key), partitions)]!++;
    done = next?.partition ?? partitions;
    count = counts.subarray(0, done).reduce((sum, one) => sum + one, 0);
    if (count >= ENOUGH) break;
  }
  return Math.round(count * partitions / done);
}

async function removeAll(client: Session, options: Arguments): Promise<RedisReply> {
  if (options.length > 1 || !["", "sync", "async"].includes(word(options[0]))) {
    throw new ReplyError(SYNTAX_ERROR);
  }
  const { user } = client;
  if (user !== null && user.role !== "admin") {
    throw new ReplyError(`NOPERM user ${user.name} may not delete all keys`);
  }
  for await (const { keys } of pages(client, EVERY_KEY)) await gather(keys, ({ key }) => remove(client, key));
  return "OK";
}

async function scan(client: Session, parameters: Arguments): Promise<RedisReply> {
  const cursor = parseCursor(parameters[0]!);
  // The default count of Redis, 10, would take many more messages between nodes.
  const { pattern = EVERY_KEY, count: most = MOST_LISTED, type } = parseScanOptions(parameters.slice(1), [
    "match",
    "count",
    "type",
  ]);
  const { cursors } = client.server;
  const user = client.user?.name ?? null;
  const place = await cursors.placeOf(cursor, user);
  const { keys, next } = await page(client, pattern, place, Math.min(most, MOST_LISTED));
  const following = next === null ? 0 : cursors.cursorOf(next, user);
  const isWanted = (key: Uint8Array) =>
    readAs(client, key, (found) => found !== null && redisTypeOf(found) === type);
  const wanted = type === undefined ? null : await gather(keys, ({ key }) => isWanted(key));
  const typed = keys.filter((_, index) => wanted?.[index] ?? true);
  return [bulk(String(following)), typed.map(({ key }) => key)];
}

/** Returns a random key from the first page of a random partition. Empty partitions are skipped. */
async function randomKey(client: Session): Promise<RedisReply> {
  const { environment: { random }, options } = client.server;
  for (const partition of [random.integer(options.ring().partitions), 0]) {
    for await (const { keys } of pages(client, EVERY_KEY, { partition, after: null }, 100)) {
      if (keys.length > 0) return keys[random.integer(keys.length)]!.key;
    }
  }
  return null;
}

function alone(arity: number, summary: string, run: RedisCommand["run"]): RedisCommand {
  return { arity, runsAlone: true, summary, run };
}

export const KEYSPACE: Commands = {
  scan: alone(
    -2,
    "Returns some keys of the whole cluster, and a cursor for the next call. Options: MATCH, COUNT, TYPE.",
    scan,
  ),
  keys: alone(2, "Returns all keys that match a pattern.", keys),
  dbsize: alone(1, "Returns the number of keys. If there are very many, it is an estimate.", size),
  randomkey: alone(1, "Returns a random key.", randomKey),
  flushdb: { ...alone(-1, "Deletes all keys that it finds.", inSteps(removeAll)), isWrite: true },
  flushall: { ...alone(-1, "The same as FLUSHDB.", inSteps(removeAll)), isWrite: true },
};
