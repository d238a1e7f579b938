/**
 * Writes and reads data in bulk with common clients and tools, on clusters of various sizes and memory limits. A client
 * that waits for its replies must get no error from a healthy cluster.
 */

import { Client } from "../../../../mod.ts";
import { RedisClient } from "../../../../net/redis/testing/redis_client.ts";
import { RealNetwork } from "../../../../net/sockets/network.ts";
import { LIMITS } from "../../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { freePorts, outputOf, Scratch, sleep } from "../../helpers/harness.ts";
import { lockCpu } from "../../helpers/locks.ts";
import {
  batch,
  BENCHMARK,
  type BulkLoad,
  type Driver,
  EXPORT,
  FOUR_PIPES,
  GET_MANY,
  HTTP_PUT,
  httpBatch,
  IMPORT,
  redisPy,
  setMany,
} from "../../helpers/redis_clients/bulk_drivers.ts";

const SMALLEST_MIB = LIMITS.minMemoryBytes / 2 ** 20;
/** So many values of 20 kB exceed the smallest memory. */
const BEYOND_MEMORY = Math.ceil(LIMITS.minMemoryBytes / 20_000);
/** So many exceed its buffer for pipelines. Python would need minutes to send fifty longer pipelines. */
const BEYOND_READ_AHEAD = 2_500;
/** What "Hardware and sizing" asks for on top of `memory`. */
const HEADROOM_MIB = 112;
/** A driver that takes this long hangs. */
const HANG_MS = 600_000;
/** The pause between the small calls beside a load. */
const PROBE_MS = 50;
/** How many lines of each node's log a failure shows. */
const LOG_LINES = 10;

type Row = readonly [
  nodes: number,
  memoryMib: number | "default",
  engine: "lsm" | "bitcask",
  count: number,
  sizeBytes: number,
  drivers: readonly Driver[],
  security?: "secured",
];

const TABLE: readonly Row[] = [
  [1, "default", "lsm", 1000, 20_000, [redisPy("set+get"), ranOnce()]],
  [1, "default", "bitcask", 20_000, 2000, [redisPy("set"), redisPy("get")]],
  [3, SMALLEST_MIB, "lsm", 1000, 20_000, [redisPy("set+get"), ranOnce()], "secured"],
  [1, "default", "lsm", 30_000, 100, [redisPy("hset")]],
  [3, "default", "lsm", 3000, 1000, [redisPy("transaction", { length: 100 }), GET_MANY]],
  [1, SMALLEST_MIB, "lsm", BEYOND_MEMORY, 20_000, [redisPy("set"), GET_MANY]],
  [1, SMALLEST_MIB, "lsm", BEYOND_MEMORY, 20_000, [refusedPipeline(), ranOnce()]],
  [1, SMALLEST_MIB, "lsm", BEYOND_READ_AHEAD, 20_000, [fiftyRefusedPipelines()]],
  [1, "default", "lsm", 4800, 50_000, [FOUR_PIPES, GET_MANY]],
  [1, 400, "lsm", 4800, 50_000, [FOUR_PIPES, GET_MANY]],
  [3, 400, "lsm", 6000, 50_000, [FOUR_PIPES, GET_MANY]],
  [1, SMALLEST_MIB, "lsm", 240, 1_000_000, [FOUR_PIPES, redisPy("get")]],
  [3, 400, "lsm", 12_000, 20_000, [BENCHMARK]],
  [3, 400, "lsm", 6000, 50_000, [setMany(), GET_MANY]],
  [1, "default", "lsm", 100_000, 100, [setMany(), GET_MANY]],
  [3, SMALLEST_MIB, "lsm", 160, 1_000_000, [setMany(), GET_MANY]],
  [1, SMALLEST_MIB, "bitcask", 2000, 50_000, [setMany(5), GET_MANY]],
  [1, SMALLEST_MIB, "lsm", 240, 1_000_000, [HTTP_PUT, GET_MANY]],
  [1, SMALLEST_MIB, "lsm", 4000, 50_000, [httpBatch(10), GET_MANY]],
  [3, "default", "bitcask", 10_000, 100, [httpBatch(1000), EXPORT]],
  [1, SMALLEST_MIB, "lsm", 4000, 50_000, [IMPORT, EXPORT]],
  [3, SMALLEST_MIB, "bitcask", 100, 1_000_000, [IMPORT, EXPORT]],
  [3, "default", "lsm", 1000, 10, [batch("set")]],
  [3, "default", "lsm", 3000, 10, [batch("hset+index")]],
  [3, "default", "lsm", 30_000, 10, [batch("incr")]],
  [3, "default", "lsm", 3000, 10, [batch("set+del")]],
  [3, "default", "lsm", 3000, 10, [batch("django-redis")]],
];

function ranOnce(): Driver {
  return {
    name: "INCR counted once",
    run: async ({ client }) => assertEquals((await client.get("runs:0")).text(), "1"),
  };
}

/** Removes the errors of this kind from the load, and returns whether there were any. */
function takeErrors({ errors }: BulkLoad, pattern: RegExp): boolean {
  const kinds = [...errors.keys()].filter((kind) => pattern.test(kind));
  for (const kind of kinds) errors.delete(kind);
  return kinds.length > 0;
}

function refusedPipeline(): Driver {
  const python = redisPy("set+get");
  return {
    ...python,
    name: `${python.name} is refused`,
    async run(load) {
      await python.run(load);
      if (!takeErrors(load, /split the pipeline/)) load.errors.set("no command was refused", 1);
    },
  };
}

function fiftyRefusedPipelines(): Driver {
  const python = redisPy("set+get", { clients: 50 });
  return {
    name: `fifty ${python.name} leave the node within its memory and serving`,
    isMissing: python.isMissing || Deno.build.os !== "linux",
    async run(load) {
      await serveBeside(load, python.run(load));
      // The node may disconnect these clients, and they then send their pipelines again.
      takeErrors(load, /split the pipeline|^ConnectionError|^TimeoutError|^sent again/);
      const line = await outputOf(load.directory, "grep", "VmHWM", `/proc/${load.fleet.pids[0]}/status`);
      const peakMib = Number(/\d+/.exec(line)![0]) / 1024;
      assert(peakMib <= SMALLEST_MIB + HEADROOM_MIB, `the peak RSS was ${peakMib} MiB`);
    },
  };
}

/** Makes small calls with a native and a Redis client until `work` ends. */
async function serveBeside({ fleet, client }: BulkLoad, work: Promise<void>): Promise<void> {
  const address = { host: "127.0.0.1", port: fleet.redisPorts[0]! };
  using stack = new DisposableStack();
  const redis = new RedisClient(await new RealNetwork().connect(address, HANG_MS));
  stack.defer(() => redis.close());
  let hasEnded = false;
  const probe = async () => {
    for (let round = 0; !hasEnded; round++) {
      assertEquals(await redis.ask(`SET other ${round}`), "OK");
      assertEquals((await client.get("other")).text(), `${round}`);
      await sleep(PROBE_MS);
    }
  };
  await Promise.all([work.finally(() => hasEnded = true), probe()]);
}

async function runUnlessHanging(driver: Driver, load: BulkLoad): Promise<void> {
  const hang = Promise.withResolvers<never>();
  const timer = setTimeout(() => hang.reject(new Error(`${driver.name} hangs`)), HANG_MS);
  await Promise.race([driver.run(load), hang.promise]).finally(() => clearTimeout(timer));
}

/** Whether each node still runs, and the end of its log. */
function describeNodes({ servers }: Fleet): string {
  return servers.flatMap(({ alive, err }, place) => [
    `Node ${place + 1} ${alive ? "is running" : "has exited"}. Its log ends with:`,
    ...err.slice(-LOG_LINES),
  ]).join("\n");
}

for (const [index, [nodes, memory, engine, count, sizeBytes, drivers, security]] of TABLE.entries()) {
  const isSecured = security === "secured";
  const cluster = `${nodes} × ${engine}, memory ${memory}${isSecured ? ", secured" : ""}`;
  const work = drivers.map(({ name }) => name).join(", then ");
  Deno.test({
    name: `row ${index + 1}: ${work}; ${count} values of ${sizeBytes} bytes; ${cluster}`,
    ignore: drivers.some(({ isMissing }) => isMissing),
    async fn() {
      using _lock = await lockCpu();
      using scratch = new Scratch();
      const httpPorts = freePorts(nodes);
      const memoryFlags = memory === "default" ? [] : ["--memory", `${memory}`];
      const flags = [
        "--storage-engine",
        engine,
        ...memoryFlags,
        ...drivers.flatMap(({ flags = [] }) => flags),
      ];
      await using fleet = await Fleet.start({
        nodes,
        isSecured,
        hasRedis: true,
        flags: (place) => ["--http-port", `${httpPorts[place]}`, ...flags],
      });
      await fleet.whole(({ moves }) => moves === null);
      await using client = await Client.connect(fleet.addresses(), isSecured ? fleet.security.login : {});
      const errors = new Map<string, number>();
      const load = { fleet, client, httpPorts, isSecured, directory: scratch.path, count, sizeBytes, errors };
      for (const driver of drivers) {
        await runUnlessHanging(driver, load).catch((cause) => {
          throw new Error(`${driver.name} failed.\n${describeNodes(fleet)}`, { cause });
        });
        const kinds = [...errors].map(([kind, times]) => `${times} × ${kind}`);
        assert(errors.size === 0, [`${driver.name}:`, ...kinds, describeNodes(fleet)].join("\n"));
      }
    },
  });
}
