/**
 * Tests that no client can observe the commands of another client's pipeline out of order
 * (`net/redis/ordering/sequence.ts`). One node's links have jitter, so that the leaders of different keys answer in any
 * order.
 */

import { Leader } from "../../../actors/coordinator/atomic/leader.ts";
import { Kv } from "../../../actors/kv/kv.ts";
import type { KvOutcome, KvRequest, Requester } from "../../../actors/kv/kv_request.ts";
import * as bulkModule from "../../../net/redis/keys/bulk_load.ts";
import * as readsModule from "../../../net/redis/ordering/overlapped_reads.ts";
import { Sequence } from "../../../net/redis/ordering/sequence.ts";
import * as storeModule from "../../../net/redis/keys/store.ts";
import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import {
  removeSubstitutes,
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import type { NodeOptions, RespOptions } from "../../../actors/node/options.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, type Stage } from "../helpers/stage.ts";

const RACES = 300;
/** The number of races in the tests that need fewer. */
const SHORT_RACES = 60;
const JITTER = { delayMinMs: 0, delayMaxMs: 5 };

interface Scene extends Stage {
  /** Opens a connection to a node. Successive numbers choose the nodes in turn. */
  connect(number: number): Promise<RedisClient>;
}

function times<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

async function play<T>(
  race: (scene: Scene) => Promise<T>,
  nodes: number = 3,
  resp: Partial<RespOptions> = {},
  node: NodeOptions = {},
): Promise<T> {
  using _ = { [Symbol.dispose]: removeSubstitutes };
  let result!: T;
  await onStage({ nodes, node: { ...node, resp: { ...resp, port: PORT } } }, async (stage) => {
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

/** A producer writes each job's record and then queues the job. Returns how many records the consumer did not find. */
async function consumeJobs({ connect }: Scene, jobs: number = RACES): Promise<number> {
  const producer = await connect(0);
  const consumer = await connect(1);
  let missing = 0;
  for (let job = 0; job < jobs; job++) {
    const queue = `jobs:${job % 10}`;
    const produced = producer.pipeline([`HSET job:${job} to ann`, `LPUSH ${queue} ${job}`]);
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
  assert(await play((scene) => consumeJobs(scene, SHORT_RACES), 3, { ordered: false }) > 0);
});

// --- which steps overlap --------------------------------------------------------------------------------------

/** Sends a pipeline. Returns the key of each step, and how many other steps were running when it began. */
async function traceSteps({ connect }: Scene, commands: readonly string[]): Promise<[string, number][]> {
  const steps: [string, number][] = [];
  let running = 0;
  substituteMethod(
    Kv.prototype,
    "submit",
    (submit) =>
      function (this: Kv, user, request: KvRequest, reply: Requester<KvOutcome>) {
        if (request.kind !== "change") return submit.call(this, user, request, reply);
        steps.push([decodeUtf8(request.key), running++]);
        const answer = (outcome: KvOutcome): void => {
          running--;
          reply.answer(outcome);
        };
        submit.call(this, user, request, { ...reply, answer });
      },
  );
  const replies = await (await connect(0)).pipeline(commands);
  assertEquals(replies.filter((reply) => String(reply).startsWith("-")), []);
  return steps;
}

async function overlapsOf(commands: readonly string[], resp?: Partial<RespOptions>): Promise<number[]> {
  const steps = await play((scene) => traceSteps(scene, commands), 3, resp);
  return steps.map(([, running]) => running);
}

const sets = (count: number, prefix: string = "k"): string[] => times(count, (n) => `SET ${prefix}${n} 1`);

Deno.test("a bulk load overlaps, but its last 32 commands and the next one each wait for all earlier ones", async () => {
  const overlaps = await overlapsOf([...sets(200), "DEL lock"]);
  assertEquals(overlaps.slice(-33), times(33, () => 0));
  assertEquals(Math.max(...overlaps.slice(0, 64)), 31);
});

Deno.test("a bulk load whose writes are quick widens to 256 keys at a time, and keeps its end in order", async () => {
  const overlaps = await overlapsOf([...sets(2_000), "DEL lock"]);
  assertEquals(overlaps.slice(-33), times(33, () => 0));
  const widest = Math.max(...overlaps);
  assert(widest > 64 && widest < 256, `${widest} other steps were running`);
});

Deno.test("a run of 34 commands is the shortest in which two overlap", async () => {
  assertEquals(await overlapsOf(["DEL lock", ...sets(33)]), times(34, () => 0));
  assertEquals(await overlapsOf(["DEL lock", ...sets(34)]), times(35, (n) => Number(n === 2)));
});

Deno.test("a bulk load waits for the commands before it, also for one that shares its first key", async () => {
  const overlaps = await overlapsOf(["INCR n", "DEL k0", ...sets(100)]);
  assertEquals(overlaps.slice(0, 4), [0, 0, 0, 1]);
});

Deno.test("a bulk load of commands with several keys runs at most 32 keys at a time", async () => {
  const overlaps = await overlapsOf(times(100, (n) => `MSET a${n} 1 b${n} 1 c${n} 1 d${n} 1`));
  assertEquals(Math.max(...overlaps), 31);
});

Deno.test("transactions wait for earlier commands, and later commands wait for them", async () => {
  const commands = times(10, (n) => [`SET a${n} 1`, "MULTI", `INCR b${n}`, "EXEC"]).flat();
  assertEquals(await overlapsOf(commands), times(20, () => 0));
});

Deno.test("with resp.ordered: true, not even a bulk load overlaps", async () => {
  assertEquals(await overlapsOf(sets(100), { ordered: true }), times(100, () => 0));
});

Deno.test("with resp.ordered: false, and by default in Cluster mode, a short pipeline overlaps", async () => {
  const overlapsIn = async (resp: Partial<RespOptions>): Promise<number[]> => {
    const steps = await play((scene) => traceSteps(scene, sets(3)), 1, resp);
    return steps.map(([, running]) => running);
  };
  assertEquals(await overlapsIn({ ordered: false }), [0, 1, 2]);
  assertEquals(await overlapsIn({ cluster: true }), [0, 1, 2]);
  assertEquals(await overlapsIn({ cluster: true, ordered: true }), [0, 0, 0]);
});

Deno.test("consecutive commands on one key share a step, but not across a command on another key", async () => {
  const commands = ["DEL lock", "GET a", "EXPIRE a 9", "HSET b f 1", "HSET b g 1", "INCR a"];
  const steps = await play((scene) => traceSteps(scene, commands));
  assertEquals(steps, [["lock", 0], ["a", 0], ["b", 0], ["a", 0]]);
});

Deno.test("a bulk load that alternates between two collections shares steps", async () => {
  const overlaps = await overlapsOf(times(2_000, (n) => `SADD set${n % 2} ${n}`));
  assert(overlaps.length < 100, `${overlaps.length} steps`);
});

testWithSubstitutes("planted bug: the last commands of a run overlap, too", async () => {
  substitute(bulkModule, () => ({ isBulk: () => true }));
  assert((await overlapsOf(sets(200))).at(-1)! > 0);
});

// --- shared steps ---------------------------------------------------------------------------------------------

/** Pipelines raise two counters in turn. Returns how often another client saw one counter two steps ahead. */
async function watchCounters({ connect }: Scene): Promise<number> {
  const writer = await connect(0);
  const reader = await connect(1);
  let isWriting = true;
  const commands = times(SHORT_RACES, () => ["INCR first", "EXPIRE first 99", "INCRBY second 1"]).flat();
  const written = writer.pipeline(commands).then(() => isWriting = false);
  let wrong = 0;
  while (isWriting) {
    const first = Number(await reader.ask("GET first"));
    const second = Number(await reader.ask("GET second"));
    if (first > second + 1) wrong++;
    if (second > Number(await reader.ask("GET first"))) wrong++;
  }
  await written;
  return wrong;
}

Deno.test("a shared step never overtakes a command on another key", async () => {
  assertEquals(await play(watchCounters), 0);
});

Deno.test("planted bug: a command joins any step that waits for its key", async () => {
  substituteMethod(Sequence.prototype, "add", (add) =>
    function (this: Sequence, call, ...rest) {
      const isFirst = decodeUtf8(call.keys[0]!) === "first";
      return isFirst ? Promise.resolve(this.starter.start(call)) : add.call(this, call, ...rest);
    });
  assert(await play(watchCounters) > 0);
});

// --- overlapped reads -----------------------------------------------------------------------------------------

/**
 * A writer sets `data` and then `ready`, and pipelines read them in the opposite order. Each read starts after a random
 * delay. Returns how often the data was older than the flag.
 */
async function readFlagAndData({ connect, sleep, world }: Scene): Promise<number> {
  const { random } = world.environment("test");
  substituteMethod(
    Kv.prototype,
    "submit",
    (submit) =>
      function (this: Kv, user, request: KvRequest, reply: Requester<KvOutcome>) {
        const delayMs = request.kind === "change" ? 0 : 20 * random.next();
        void sleep(delayMs).then(() => submit.call(this, user, request, reply));
      },
  );
  const writer = await connect(0);
  const reader = await connect(1);
  let wrong = 0;
  for (let round = 1; round <= RACES; round++) {
    const written = sleep(50 * random.next()).then(() =>
      writer.pipeline([`SET data ${round}`, `SET ready ${round}`])
    );
    // Every other pipeline reads the data twice.
    const before = round % 2 === 0 ? "GET data" : "EXISTS other";
    const [, , ready, data] = await reader.pipeline(["TTL other", before, "GET ready", "GET data"]);
    if (Number(data) < Number(ready)) wrong++;
    await written;
  }
  return wrong;
}

Deno.test("a read in a pipeline never sees an earlier moment than the read before it", async () => {
  assertEquals(await play(readFlagAndData), 0);
});

testWithSubstitutes("planted bug: overlapped reads are not checked for changes", async () => {
  substitute(readsModule, () => ({ isUnchanged: () => true }));
  assert(await play(readFlagAndData) > 0);
});

Deno.test("thirty reads of unchanged keys take three round trips", async () => {
  await play(async ({ connect, world }) => {
    const delayMs = 20;
    for (const [from, to] of [[0, 1], [1, 0], [0, 2], [2, 0]] as const) {
      Object.assign(world.network.link(nodeName(from), nodeName(to)), {
        delayMinMs: delayMs,
        delayMaxMs: delayMs,
      });
    }
    const client = await connect(0);
    await client.pipeline(times(20, (n) => `SET k${n} ${n}`));
    const reads = times(30, (n) => n % 2 === 0 ? `GET k${n}` : `STRLEN k${n}`);
    const alone = await Array.fromAsync(reads, (read) => client.ask(read));
    const startedAt = world.now();
    assertEquals(await client.pipeline(reads), alone);
    assertEquals(Math.round((world.now() - startedAt) / (2 * delayMs)), 3);
  });
});

// --- a cluster of one node ------------------------------------------------------------------------------------

const SLOW_SYNC = { syncMinMs: 10, syncMaxMs: 10 };

/** Writes that alternate between two names, so that they are no bulk load. */
const mixedWrites = (count: number, prefix: string): string[] =>
  times(count, (n) => n % 2 === 0 ? `SET ${prefix}${n} 1` : `INCR ${prefix}${n}`);

Deno.test("in a cluster of one node, the writes of a pipeline share syncs", async () => {
  await play(async ({ connect, world }) => {
    const client = await connect(0);
    // A read waits for the pending sync of its partition, so these are blind writes, after a first read of each.
    const commands = times(60, (n) => n % 2 === 0 ? `SET k${n} 1` : `SETEX k${n} 99 1`);
    await client.pipeline(commands);
    Object.assign(world.disk(nodeName(0)).faults, SLOW_SYNC);
    const startedAt = world.now();
    await client.pipeline(commands);
    const syncs = (world.now() - startedAt) / SLOW_SYNC.syncMaxMs;
    assert(syncs < commands.length / 3, `${syncs} syncs`);
  }, 1);
});

/**
 * Cuts the power of the first node during pipelines, while its disk is slow. Returns how many writes of each pipeline
 * have survived, or NaN if one is missing although a later one has survived.
 */
async function cutPower({ connect, cluster, world, sleep, until }: Scene): Promise<number[]> {
  const lengths: number[] = [];
  for (let round = 0; round < 20; round++) {
    Object.assign(world.disk(nodeName(0)).faults, SLOW_SYNC);
    const written = (await connect(0)).pipeline(mixedWrites(100, `${round}:`)).catch(() => {});
    await sleep(20 + 7 * round);
    await cluster.kill(0, { power: true });
    await cluster.start(0);
    await written;
    const reader = await connect(0);
    await until(async () => typeof await reader.ask("DBSIZE") === "number");
    const found = await reader.pipeline(times(100, (n) => `EXISTS ${round}:${n}`));
    assertEquals(found.filter((reply) => typeof reply !== "number"), []);
    const length = found.lastIndexOf(1) + 1;
    lengths.push(found.slice(0, length).includes(0) ? NaN : length);
  }
  return lengths;
}

const ONE_REPLICA = { quorum: { n: 1, r: 1, w: 1 } };

for (const nodes of [1, 2]) {
  Deno.test(`in a cluster of ${nodes} with one replica, a power failure leaves the beginning of a pipeline`, async () => {
    const lengths = await play(cutPower, nodes, {}, ONE_REPLICA);
    assert(
      !lengths.includes(NaN) && new Set(lengths).size > 5,
      `the pipelines ended after ${lengths} writes`,
    );
  });
}

Deno.test("planted bug: a write's turn ends before its sync, although the cluster has another node", async () => {
  substituteMethod(Leader.prototype, "isOnlyNode", () => () => true);
  assert((await play(cutPower, 2, {}, ONE_REPLICA)).includes(NaN));
});

const LONG_SCRIPT = "EVAL for\ti=1,2e6\tdo\tend\treturn(redis.call('incr',KEYS[1])) 1 count";

/** Each long script ends its shared step early. Returns the count that another client sees once `done` is set. */
async function countWhenDone({ connect, world }: Scene): Promise<number> {
  Object.assign(world.disk(nodeName(0)).faults, SLOW_SYNC);
  const reader = await connect(0);
  const written = (await connect(0)).pipeline(["SET done 0", ...times(6, () => LONG_SCRIPT), "SET done 1"]);
  while (await reader.ask("GET done") !== "1");
  const count = Number(await reader.ask("GET count"));
  await written;
  return count;
}

Deno.test("in a cluster of one node, a command waits for all steps of the commands before it", async () => {
  assertEquals(await play(countWhenDone, 1), 6);
});

testWithSubstitutes("planted bug: a step that ends early counts as all of its commands", async () => {
  substitute(storeModule, ({ change }) => ({
    change: (client, key, calls, options) =>
      change(client, key, calls, { ...options, onApplied: () => options?.onApplied?.(calls.length) }),
  }));
  assert(await play(countWhenDone, 1) < 6);
});
