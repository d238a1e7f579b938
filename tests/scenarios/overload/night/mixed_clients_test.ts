/**
 * Many workers overload a cluster that serves only about 200 sets per second, with a mix of calls on the native, HTTP
 * and Redis ports. The cluster must keep serving, fewer than 1% as many calls may end with an unknown outcome as
 * succeed, and an idle client must keep its lock.
 */

import type { Client } from "../../../../net/client/client.ts";
import { simulatedHttp } from "../../../../net/http/testing/simulated.ts";
import { RedisClient } from "../../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../../net/redis/testing/simulated.ts";
import type { Cluster } from "../../../../net/test_cluster/cluster.ts";
import { sleep } from "../../../../storage/env/sleep.ts";
import { assert } from "../../../../storage/util/testing/assert.ts";
import { removeSubstitutes } from "../../../../storage/util/testing/substitute.ts";
import { onStage } from "../../helpers/stage.ts";
import { endOf, letMessagesTakeTime, type PeakCall, times } from "../../helpers/traffic_peak.ts";

Deno.test.afterEach(removeSubstitutes);

type NativeCall = (client: Client, key: string) => Promise<unknown>;

const WRITES: NativeCall[] = [
  (client, key) => client.set(key, "v"),
  (client, key) => client.increment(key),
  (client, key) => client.update<number>(key, () => 1, { merge: () => 1 }),
];

/** Returns 25 workers for each client. */
async function nativeWorkers(cluster: Cluster, clients: number, calls: NativeCall[]): Promise<PeakCall[]> {
  const connected = await times(clients, () => cluster.connect());
  return await times(
    25 * clients,
    (at): PeakCall => (number) =>
      endOf(calls[number % calls.length]!(connected[at % clients]!, `k${number}`)),
  );
}

interface Tally {
  readonly served: number;
  readonly inDoubt: number;
}

/** For 15 s, each worker makes one call after the other, and pauses for 200 ms after a failure. */
async function runCrowd(cluster: Cluster, workers: PeakCall[]): Promise<Tally> {
  const world = cluster.simulation!;
  const lock = await (await cluster.connect()).lock("idle");
  await letMessagesTakeTime(world, 1.2);
  const until = world.now() + 15_000;
  let [calls, served, inDoubt] = [0, 0, 0];
  await Promise.all(workers.map(async (call) => {
    while (world.now() < until) {
      const end = await call(calls++);
      if (end === "in doubt") inDoubt++;
      if (end === "ok") served++;
      else await sleep(world.environment("harness").clock, 200);
    }
  }));
  removeSubstitutes();
  assert(!lock.signal.aborted, "the idle holder has lost its lock");
  return { served, inDoubt };
}

/** Asserts that the runs served more than `minServed` calls on average, and that under 1% as many ended in doubt. */
function assertBearsCrowd(tallies: readonly Tally[], minServed: number): void {
  const served = tallies.reduce((sum, { served }) => sum + served, 0);
  const inDoubt = tallies.reduce((sum, { inDoubt }) => sum + inDoubt, 0);
  assert(served > minServed * tallies.length && inDoubt < served / 100, JSON.stringify(tallies));
}

// Calls end in doubt only in the first burst, and their number depends heavily on the seed.
Deno.test("1,500 workers mix set, increment and update: few calls end in doubt, and an idle holder keeps its lock", async () => {
  const tallies: Tally[] = [];
  for (let seed = 1; seed <= 5; seed++) {
    await onStage({ seed }, async ({ cluster }) => {
      tallies.push(await runCrowd(cluster, await nativeWorkers(cluster, 60, WRITES)));
    });
  }
  assertBearsCrowd(tallies, 1_440);
});

Deno.test("workers mix reads, listings and writes at all three ports: few calls end in doubt, and a lock is kept", () =>
  simulatedHttp({ seed: 1, node: { partitions: 16, resp: { port: PORT } } }, async (send, cluster) => {
    const native = await nativeWorkers(cluster, 30, [
      ...WRITES,
      (client, key) => client.get(key),
      (client, key) => client.delete(key),
      (client, key) => client.updateAtomically<number>(key, () => 1),
      (client, key) => Array.fromAsync(client.list({ prefix: `{${key}}` })),
    ]);
    const http = await times(450, (at): PeakCall => async (number) => {
      const headers = number % 2 === 0 ? {} : { "if-none-match": "*" };
      const { status, text } = await send(at % 3, "PUT", `/v1/keys/k${number}`, { body: "v", headers });
      return status < 300 ? "ok" : JSON.parse(text).error.definite ? "refused" : "in doubt";
    });
    const { network } = cluster.simulation!.environment("redis");
    const redis = await times(90, async (at): Promise<PeakCall> => {
      const client = await RedisClient.connect(network, {
        host: cluster.addresses[at % 3]!.split(":")[0]!,
        port: PORT,
      });
      return async (number) => await client.ask(`INCR k${number}`) === 1 ? "ok" : "in doubt";
    });
    assertBearsCrowd([await runCrowd(cluster, [...native, ...http, ...redis])], 1_200);
  }));
