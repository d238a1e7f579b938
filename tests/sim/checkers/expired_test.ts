/** Tests `untilExpired`, which waits until the replicas have deleted the expired values of a history. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import { untilExpired } from "./expired.ts";
import type { History } from "./history.ts";
import { planOf } from "../plans/plan.ts";

Deno.test("the simulator's final check of expired keys repeats failed reads until they succeed (seed 1801610072)", async () => {
  let reads = 0;
  let nowMs = 0;
  const client = {
    get: () =>
      ++reads <= 20 ? Promise.reject(new Error("2 of 3 replicas answered")) : Promise.resolve({ values: [] }),
    admin: () => Promise.resolve({ replicas: [] }),
  } as unknown as Client;
  const sleep = (ms: number) => Promise.resolve(void (nowMs += ms));
  const cluster = { sleep, simulation: { now: () => nowMs } } as unknown as Cluster;
  const history = { operations: [{ ttlMs: 100, startMs: 0, endMs: 10 }] } as unknown as History;
  await untilExpired({ ...planOf(1), keys: 10 }, cluster, history, client);
  assertEquals(reads, 30, "ten keys, read until none fails");
});
