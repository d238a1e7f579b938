/**
 * Tests that no client can observe the commands of another client's pipeline out of order (`net/redis/sequence.ts`).
 * One node's links have jitter, so that the leaders of different keys answer in any order.
 */

import type { RespOptions } from "../../../actors/node/options.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, type Stage } from "../helpers/stage.ts";

const RACES = 300;
const JITTER = { delayMinMs: 0, delayMaxMs: 5 };

interface Scene extends Stage {
  /** Opens a connection to a node. Successive numbers choose the nodes in turn. */
  connect(number: number): Promise<RedisClient>;
}

/** Plays a race, and returns how often it went wrong. */
type Race = (scene: Scene) => Promise<number>;

function times<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

async function play(race: Race, nodes: number = 3, resp: Partial<RespOptions> = {}): Promise<number> {
  let result = NaN;
  await onStage({ nodes, node: { resp: { ...resp, port: PORT } } }, async (stage) => {
    const { world } = stage;
    for (let other = 0; other < nodes - 1; other++) {
      Object.assign(world.network.link(nodeName(other), nodeName(nodes - 1)), JITTER);
      Object.assign(world.network.link(nodeName(nodes - 1), nodeName(other)), JITTER);
    }
    const { network } = world.environment("redis");
    const connect = (number: number): Promise<RedisClient> =>
      RedisClient.connect(network, { host: `${nodeName(number % nodes)}.invalid`, port: PORT });
    result = await race({ ...stage, connect });
  });
  return result;
}

/** Three workers add to a balance under a lock. Returns the number of lost updates. */
async function updateUnderLock({ connect }: Scene): Promise<number> {
  const accounts = 10;
  const workers = await Promise.all(times(3, connect));
  let sum = 0;
  for (let account = 0; account < accounts; account++) {
    const balance = `balance:${account}`;
    const lock = `lock:${account}`;
    await Promise.all(workers.map(async (worker) => {
      for (let left = RACES / accounts / workers.length; left > 0;) {
        if (await worker.ask(`SET ${lock} held NX`) !== "OK") continue;
        const next = Number(await worker.ask(`GET ${balance}`)) + 1;
        assertEquals(await worker.pipeline([`SET ${balance} ${next}`, `DEL ${lock}`]), ["OK", 1]);
        left--;
      }
    }));
    sum += Number(await workers[0]!.ask(`GET ${balance}`));
  }
  return RACES - sum;
}

/**
 * A producer writes each job's record and then queues the job, after the commands of `preface`. Returns the number of
 * jobs whose record the consumer did not find.
 */
async function consumeJobs(
  { connect }: Scene,
  preface: (job: number) => string[] = () => [],
  jobs: number = RACES,
): Promise<number> {
  const producer = await connect(0);
  const consumer = await connect(1);
  let missing = 0;
  for (let job = 0; job < jobs; job++) {
    const queue = `jobs:${job % 10}`;
    const produced = producer.pipeline([...preface(job), `HSET job:${job} to ann`, `LPUSH ${queue} ${job}`]);
    while (await consumer.ask(`LLEN ${queue}`) === 0);
    if (await consumer.ask(`HGET job:${job} to`) === null) missing++;
    await produced;
    assertEquals(await consumer.ask(`RPOP ${queue}`), String(job));
  }
  return missing;
}

for (const nodes of [1, 3, 5]) {
  Deno.test(`in a cluster of ${nodes}, a pipeline that releases a lock loses no update`, async () => {
    assertEquals(await play(updateUnderLock, nodes), 0);
  });

  Deno.test(`in a cluster of ${nodes}, a consumer finds the record of each job that a pipeline queues`, async () => {
    assertEquals(await play(consumeJobs, nodes), 0);
  });
}

Deno.test("with resp.ordered: false, a job can be queued before its record is written", async () => {
  assert(await play((scene) => consumeJobs(scene, undefined, 60), 3, { ordered: false }) > 0);
});
