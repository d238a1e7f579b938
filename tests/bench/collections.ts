/** `deno task bench leaderboard`: how often one client can change a score, by the size of the sorted set. */

import type { Client } from "../../net/client/client.ts";
import type { RedisClient } from "../../net/redis/testing/redis_client.ts";
import { RedisSortedSet } from "../../storage/collections/collections.ts";
import { Entries } from "../../storage/collections/entries.ts";
import { COLLECTION_CONTENT_TYPES } from "../../storage/collections/key_value.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { BenchCluster, printTable, rounded, sum } from "./bench_cluster.ts";

const NODES = 3;
const SIZES = [1_000, 10_000, 100_000];
const DURATION_MS = 2_000;
/** This many connections first change small sets, so that V8 compiles the code. */
const WARM_UP = { connections: 24, size: 100, durationMs: 8_000 };

/** A member of 16 bytes. */
const member = (n: number) => `m${String(n).padStart(15, "0")}`;

/** @throws {Error} if a command fails */
export async function leaderboardRates(): Promise<void> {
  await using cluster = await BenchCluster.start(NODES);
  const clients = await Array.fromAsync({ length: WARM_UP.connections }, (_, n) => cluster.connectRedis(n));
  await Promise.all(
    clients.map((client, n) => changeScores([client], `warm:${n}`, WARM_UP.size, WARM_UP.durationMs)),
  );
  const writtenBytes = async () => sum(await cluster.usage(), "writtenBytes");
  const rows = [];
  for (const size of SIZES) {
    const key = `scores:${size}`;
    await fill(await cluster.connect(0), key, size);
    const beforeBytes = await writtenBytes();
    const { calls, perSecond } = await changeScores(clients.slice(0, NODES), key, size, DURATION_MS);
    const megabytes = rounded((await writtenBytes() - beforeBytes) / calls / 1e6, 1);
    rows.push({ members: size, "ZINCRBY per second": perSecond, "MB written for each": megabytes });
  }
  printTable(rows);
}

/** Writes a whole sorted set to all nodes at once, so that the fill leaves no compaction to do. */
async function fill(client: Client, key: string, size: number): Promise<void> {
  const set = new RedisSortedSet(Entries.empty());
  for (let score = 0; score < size; score++) set.insert({ member: encodeUtf8(member(score)), score });
  const options = { contentType: COLLECTION_CONTENT_TYPES.zset, w: NODES, timeoutMs: 30_000 };
  await client.set(key, set.entries.encode(), options);
}

/** Sends one `ZINCRBY` at a time, through each client in turn. */
async function changeScores(clients: readonly RedisClient[], key: string, size: number, durationMs: number) {
  const startedAt = performance.now();
  let calls = 0;
  for (; performance.now() - startedAt < durationMs; calls++) {
    await send(clients[calls % clients.length]!, `ZINCRBY ${key} 1 ${member(calls * 7_919 % size)}`);
  }
  return { calls, perSecond: Math.round(1000 * calls / (performance.now() - startedAt)) };
}

async function send(client: RedisClient, command: string): Promise<void> {
  const answer = `${await client.ask(command)}`;
  if (answer.startsWith("-")) throw new Error(`${command} answered ${answer}`);
}
