/** Whatever one port stores survives an export and an import, and the native client can store it again. */

import * as fc from "fast-check";
import type { Client } from "../../net/client/client.ts";
import { type SendToNode, simulatedHttp } from "../../net/http/testing/simulated.ts";
import { type Answer, RedisClient } from "../../net/redis/testing/redis_client.ts";
import { PORT } from "../../net/redis/testing/simulated.ts";
import type { Cluster } from "../../net/test_cluster/cluster.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { run } from "../run.ts";
import { CliWorld, type WorldOptions } from "../testing/world.ts";

/** The last time that denamo can store. */
const LATEST_MS = 2n ** 53n - 2n;
/** Every value of the test outlives the test. */
const EARLIEST_MS = BigInt(Date.UTC(2040, 0));

interface Entry {
  readonly port: "native" | "redis" | "http";
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** A port that cannot express this time stores the latest time that it can. */
  readonly expiresMs: bigint | null;
}

interface Ports {
  readonly cluster: Cluster;
  readonly client: Client;
  readonly redis: RedisClient;
  readonly send: SendToNode;
}

function anyBytes(minLength: number): fc.Arbitrary<Uint8Array> {
  const text = fc.string({ unit: "binary", minLength });
  const awkward = fc.string({ unit: fc.constantFrom(...'\0\r\n "\\%/{}\x9b\u2028\u202e\ufeff'), minLength });
  return fc.oneof(fc.uint8Array({ minLength }), text.map(encodeUtf8), awkward.map(encodeUtf8));
}

const anyExpiry = fc.oneof(
  fc.constant(null),
  fc.bigInt(EARLIEST_MS, BigInt(Date.UTC(9999, 11, 31))),
  fc.bigInt(EARLIEST_MS, LATEST_MS),
  fc.bigInt(1_500n * 10n ** 12n, 2_000n * 10n ** 12n), // as after EXPIREAT with Date.now()
  fc.constantFrom(LATEST_MS, LATEST_MS + 1n, 2n ** 63n - 1n),
);

const anyEntries: fc.Arbitrary<Entry[]> = fc.uniqueArray(
  fc.record({
    port: fc.constantFrom("native", "redis", "http"),
    key: anyBytes(1),
    value: anyBytes(0),
    expiresMs: anyExpiry,
  }),
  { minLength: 30, maxLength: 40, selector: ({ key }) => key.toHex() },
);

function withCluster<T>(task: (ports: Ports) => Promise<T>): Promise<T> {
  const options = { seed: 1, nodes: 1, node: { partitions: 4, resp: { port: PORT } } };
  return simulatedHttp(options, async (send, cluster) => {
    const { network } = cluster.simulation!.environment("redis");
    const redis = await RedisClient.connect(network, { host: cluster.node(0).endpoint.host, port: PORT });
    return await task({ cluster, client: await cluster.connect(), redis, send });
  });
}

/** Runs a command that must succeed, and returns its output. */
async function denamo({ cluster }: Ports, words: string[], options: WorldOptions = {}): Promise<string> {
  const world = new CliWorld({ ...options, environment: cluster.simulation!.environment("cli") });
  world.connect = () => cluster.connect();
  assertEquals([await run(words, world), world.stderr], [0, ""]);
  return world.stdout;
}

function storable(expiresMs: bigint): number {
  return Number(expiresMs < LATEST_MS ? expiresMs : LATEST_MS);
}

async function store({ cluster, client, redis, send }: Ports, entry: Entry): Promise<void> {
  const { port, key, value, expiresMs } = entry;
  if (port === "native") {
    await client.set(key, value, expiresMs === null ? {} : { expiresAtMs: storable(expiresMs) });
  } else if (port === "redis") {
    const expiry = expiresMs === null ? [] : ["PXAT", `${expiresMs}`];
    assertEquals(await redis.pipeline([["SET", key, value, ...expiry]]), ["OK"]);
  } else {
    const ttlMs = expiresMs === null ? null : Math.min(storable(expiresMs) - cluster.now(), LIMITS.ttlMs);
    const query = ttlMs === null ? "" : `?ttl=${Math.floor(ttlMs / 1_000)}`;
    const path = key.toHex().replace(/../g, "%$&");
    const { status, text } = await send(0, "PUT", `/v1/keys/${path}${query}`, { body: value });
    assert(status < 300, text);
  }
}

/** Returns what the native port and the Redis port show of a key. */
async function read({ client, redis }: Ports, key: Uint8Array) {
  const { values, expiresMs, contentTypes } = await client.get(key);
  const inRedis: Answer[] = await redis.pipeline([["STRLEN", key], ["PEXPIRETIME", key]]);
  return { values: values.map((value) => value.toHex()), expiresMs, contentTypes, inRedis };
}

Deno.test("keys, values and expiry times from every port are equal after an export and an import", async () => {
  const property = fc.asyncProperty(anyEntries, async (entries) => {
    const readAll = (ports: Ports) => Array.fromAsync(entries, ({ key }) => read(ports, key));
    const [before, file] = await withCluster(async (ports) => {
      for (const entry of entries) await store(ports, entry);
      return [await readAll(ports), await denamo(ports, ["export"])] as const;
    });
    for (const [at, { port, value, expiresMs }] of entries.entries()) {
      const found = before[at]!;
      assertEquals(
        [found.values, found.inRedis],
        [[value.toHex()], [value.length, found.expiresMs[0] ?? -1]],
      );
      if (expiresMs === null) assertEquals(found.expiresMs, [null]);
      else if (port === "http") assert(found.expiresMs[0] !== null);
      else assertEquals(found.expiresMs, [storable(expiresMs)]);
    }
    await withCluster(async (ports) => {
      await denamo(ports, ["import", "file"], { files: { file } });
      assertEquals(await readAll(ports), before);
    });
  });
  await fc.assert(property, { numRuns: 10, endOnFailure: true });
});

Deno.test("after EXPIREAT with milliseconds, every call of the native client can write the key and keep its time", () =>
  withCluster(async (ports) => {
    const { cluster, client, redis } = ports;
    const seconds = Math.floor(cluster.now());
    const expiresAtMs = seconds * 1_000;
    assertEquals(await redis.pipeline(["SET k 1", `EXPIREAT k ${seconds}`]), ["OK", 1]);
    await denamo(ports, ["import", "file"], { files: { file: await denamo(ports, ["export"]) } });
    await client.updateAtomically<number>("k", (count) => count! + 1);
    await client.update<number>("k", (count) => count! + 1, { merge: ([winner]) => winner! });
    await client.compareAndSet("other", 1, { expiresAtMs });
    for (const key of ["k", "other"]) assertEquals((await client.get(key)).expiresMs, [expiresAtMs]);
  }));
