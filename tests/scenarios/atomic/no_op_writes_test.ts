/**
 * Tests atomic writes that change nothing, such as a `DEL` of an absent key (`actors/dynamo/atomic/leader.ts`). Such a
 * write must still prevent earlier failed changes of its key from taking effect later. It must also be cheap, and
 * succeed on a full disk.
 */

import type { Client } from "../../../net/client/client.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { REDIS_PORT } from "../../sim/redis_strings.ts";
import { failureOf, nodeName, onStage, replicasOf, type Stage } from "../helpers/stage.ts";

const NODES = [0, 1, 2];
const OPTIONS = { nodes: 3, node: { resp: { port: REDIS_PORT } } };

function redisAt({ cluster, world }: Stage, node: number): Promise<RedisClient> {
  const host = cluster.addresses[node]!.split(":")[0]!;
  return RedisClient.connect(world.environment("redis").network, { host, port: REDIS_PORT });
}

/** Returns a tag whose keys node 0 leads, and lets that node take its term. */
async function tagOfFirstNode(client: Client): Promise<string> {
  let n = 0;
  while ((await replicasOf(client, `{${n}}`))[0] !== 0) n++;
  await client.increment(`{${n}}`);
  return `{${n}}`;
}

/** Cuts node 0 off after so many reads of the calls that have just begun. Only node 0 then gets their versions. */
async function cutAfterReads({ world, sleep }: Stage, reads: number): Promise<void> {
  const others = [nodeName(1), nodeName(2)];
  for (const other of others) {
    Object.assign(world.network.link(other, nodeName(0)), { delayMinMs: 20, delayMaxMs: 20 });
  }
  await sleep(20 * reads - 8);
  for (const other of others) world.network.cut(nodeName(0), other);
}

Deno.test("every write that finds nothing to do ends a failed change, also after its tombstone is collected", () =>
  onStage({ ...OPTIONS, internals: { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } } }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    await using client = await cluster.connect({ to: [1], discover: false });
    const [redis, tag] = [await redisAt(stage, 1), await tagOfFirstNode(client)];
    type Call = string | ((key: string) => Promise<unknown>);
    const update: Call = (key) => client.updateAtomically(key, () => undefined);
    const onAbsent: Call[] = [
      ...["SREM $ eve", "DEL $", "LSET $ 0 v", "EVAL return(0) 1 $", "SMOVE $ none eve", "MOVE $ 1"],
      ...["RENAME $ none", "RENAME none $", "COPY none $"],
      update,
    ];
    const onPlain: Call[] = [
      ...["SET $ v NX", "MSETNX $ v", "LPOP $", `RENAMENX $ ${tag}`],
      update,
      (key) => client.compareAndSet(key, "new"),
      (key) => failureOf(client.increment(key)),
    ];
    const cases = [
      ...onAbsent.map((call) => ({ call, expected: [] as string[] })),
      ...onPlain.map((call) => ({ call, expected: ["old"] })),
      { call: "GET $", expected: ["failed"] }, // proves that the old leader holds the failed changes
    ].map((testCase, n) => ({ ...testCase, key: `${tag}${n}` }));
    for (const { key, expected } of cases) if (expected[0] === "old") await client.set(key, "old", { w: 3 });
    const doomed = await Promise.all(cases.map(() => redisAt(stage, 0)));
    const failing = Promise.all(cases.map(({ key }, n) => doomed[n]!.ask(`GETSET ${key} failed`)));
    await cutAfterReads(stage, 1);
    for (const reply of await failing) assertMatch(`${reply}`, /^-TIMEOUT/);
    cluster.kill(0);
    await sleep(10_000);
    for (const { key, call } of cases) {
      await (typeof call === "string" ? redis.ask(call.replace("$", key)) : call(key));
    }
    world.network.heal();
    await cluster.start(0);
    const readAll = async () =>
      (await client.getMany(cases.map(({ key }) => key), { r: 3 })).map((found) => found.texts());
    await until(() => readAll().then(() => true, () => false));
    assertEquals(await readAll(), cases.map(({ expected }) => expected));
    for (const key of ["none", ...cases.slice(0, onAbsent.length).map(({ key }) => key)]) {
      await client.get(key, { r: 3 });
      await until(async () => {
        const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 });
        return replicas.every(({ answer }) => answer === "missing");
      });
    }
    assertEquals(await readAll(), cases.map(({ expected }) => expected));
  }));

Deno.test("the lease of a caller that has given up does not return with the old leader", () =>
  onStage(OPTIONS, async (stage) => {
    const { cluster, world, sleep } = stage;
    await using client = await cluster.connect();
    const name = await tagOfFirstNode(client);
    const aborter = new AbortController();
    const failing = failureOf(client.lock(name, { ttlMs: 600_000, signal: aborter.signal }));
    await cutAfterReads(stage, 2);
    await sleep(50);
    cluster.kill(0);
    aborter.abort();
    assert(!(await failing).definite);
    await sleep(10_000);
    world.network.heal();
    await cluster.start(0);
    await sleep(10_000);
    cluster.kill(1); // so that every majority includes the old leader
    await (await client.lock(name, { timeoutMs: 5_000 })).release();
  }));

Deno.test("1,000 writes that find nothing to do cost each owner at most the syncs of one write", () =>
  onStage(OPTIONS, async (stage) => {
    const { cluster, world, sleep } = stage;
    await using client = await cluster.connect();
    const [redis, tag] = [await redisAt(stage, 0), await tagOfFirstNode(client)];
    await client.set(`${tag}plain`, "ann");
    await redis.ask(`SET ${tag}lock ann NX`);
    await sleep(5_000);
    const syncs = [0, 0, 0];
    for (const node of NODES) {
      world.disk(nodeName(node)).beforeEach = (operation, path) =>
        void (operation === "sync" && path.endsWith(".seg") && syncs[node]!++);
    }
    async function countSyncs(line: string, reply: string | number | null, times = 1_000): Promise<number[]> {
      syncs.fill(0);
      for (let n = 0; n < times; n++) assertEquals(await redis.ask(line), reply);
      await sleep(5_000);
      return [...syncs];
    }
    const once = await countSyncs(`SET ${tag}other ann`, "OK", 1);
    assertEquals(once, [2, 2, 2]); // a journal that becomes idle syncs once more
    assertEquals(await countSyncs(`SET ${tag}lock bob NX`, null), [0, 0, 0]);
    assertEquals(await countSyncs(`SREM ${tag}set eve`, 0), once);
    assertEquals(await countSyncs(`SET ${tag}plain bob NX`, null, 20), once);
    assertEquals(await countSyncs(`DEL ${tag}none`, 0, 20), once);
  }));

Deno.test("writes that find nothing to do succeed on full disks, and disturb neither a WATCH nor a watcher", () =>
  onStage(
    { ...OPTIONS, node: { ...OPTIONS.node, storage: { reserveBytes: 65_536 } } },
    async (stage) => {
      const { cluster, world, sleep } = stage;
      await using client = await cluster.connect();
      const [redis, watching] = [await redisAt(stage, 0), await redisAt(stage, 1)];
      await client.set("held", "ann", { w: 3 });
      const states = client.watch("held")[Symbol.asyncIterator]();
      await states.next();
      const next = states.next();
      await watching.ask("WATCH held");
      await sleep(500); // until the space is reserved
      for (const disk of NODES.map((node) => world.disk(nodeName(node)))) {
        disk.faults.capacityBytes = disk.usedBytes;
      }
      assertMatch(`${await redis.ask("SET new value")}`, /full/);
      assertEquals(await redis.pipeline(["SET held bob NX", "SREM set eve", "EXPIRE none 1"]), [null, 0, 0]);
      await sleep(10_000);
      assertEquals((await watching.pipeline(["MULTI", "DEL held", "EXEC"])).at(-1), [1]);
      assertEquals((await next).value?.texts(), []);
      await states.return?.();
    },
  ));

Deno.test("a put that races with a refused compare-and-set wins, although the old value may stay beside it", () =>
  onStage(OPTIONS, async ({ cluster, sleep }) => {
    await using writer = await cluster.connect({ to: [1], discover: false });
    await using rival = await cluster.connect({ to: [0], discover: false });
    const counts = new Set<number>();
    for (let n = 0; n < 60; n++) {
      const key = `{race}${n}`;
      const { context } = await writer.put(key, "old");
      const putting = sleep(n / 4).then(() => writer.put(key, "new", { context }));
      assertEquals((await rival.compareAndSet(key, "mine")).isWritten, false);
      await putting;
      const found = await writer.get(key, { r: 3 });
      assertEquals(found.text(([winner]) => winner), "new");
      counts.add(found.values.length);
    }
    assertEquals(counts, new Set([1, 2]), "some puts have raced with the leader's rewrite");
  }));

for (const full of [NODES, [1, 2]]) {
  Deno.test(`writes that find nothing to do leave room for deletes on ${full.length} full disks`, () =>
    onStage(
      { nodes: 3, node: { ...OPTIONS.node, storage: { reserveBytes: 65_536 } } },
      async (stage) => {
        const { cluster, world, sleep } = stage;
        await using client = await cluster.connect();
        const [redis, tag] = [await redisAt(stage, 0), await tagOfFirstNode(client)];
        const keys = Array.from({ length: 60 }, (_, n) => `${tag}${n}`.padEnd(200, "x"));
        for (const key of keys) await client.set(key, "held", { w: 3 });
        await sleep(500); // until the space is reserved
        for (const disk of full.map((node) => world.disk(nodeName(node)))) {
          disk.faults.capacityBytes = disk.usedBytes;
        }
        for (const key of keys) await redis.ask(`DEL ${key}one ${key}two`); // transactions
        for (const command of ["EXPIRE $none 60", "DEL $gone", "SET $ other NX"]) {
          const replies = await redis.pipeline(keys.map((key) => command.replace("$", key)));
          assertMatch(`${replies.at(-1)}`, /^-CLUSTERDOWN/, command);
        }
        // Each of these calls could make the owners take the term from each other.
        for (const key of keys) await redis.ask(`DELEX ${key} IFEQ other`);
        for (const key of keys) await redis.ask(`GET ${key}`);
        for (const key of keys.slice(0, 5)) assertEquals(await redis.ask(`DEL ${key}`), 1);
      },
    ));
}
