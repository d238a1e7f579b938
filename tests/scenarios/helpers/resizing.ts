/**
 * Resizes a cluster of at most three members, some of them slow, while clients make every kind of request. Reports the
 * requests that failed or read a wrong value.
 */

import type { Client } from "../../../net/client/client.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { hostOf } from "../../../storage/env/simulated/network.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, others, type Stage } from "./stage.ts";
import { isAtRest } from "./membership_under_load.ts";

const MAX_MEMBERS = 3;
const MAX_RESIZE_MS = 180_000;

/** Each function makes one resource of a running node slow. */
export const SLOWDOWNS = {
  cpu({ world }: Stage, index: number, delayMs: number) {
    world.slowNode(nodeName(index), delayMs);
  },
  disk({ world }: Stage, index: number, delayMs: number) {
    Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: delayMs / 2, syncMaxMs: delayMs });
  },
  links({ world }: Stage, index: number, delayMs: number, nodes = MAX_MEMBERS) {
    const delays = { delayMinMs: delayMs / 2, delayMaxMs: delayMs };
    for (const other of others(nodes, index)) {
      Object.assign(world.network.link(nodeName(index), nodeName(other)), delays);
      Object.assign(world.network.link(nodeName(other), nodeName(index)), delays);
    }
  },
};

export interface Resize {
  readonly seed: number;
  /** The number of members before and after the change. Node 0 always stays. */
  readonly from: number;
  readonly to: number;
  readonly resource: keyof typeof SLOWDOWNS;
  readonly delayMs: number;
  readonly slowNodes: readonly number[];
  /** Whether the requests begin only when the second member is admitted. An empty cluster grows without a move. */
  readonly isEmpty?: boolean;
}

type Request = (key: string, n: number, client: Client, redis: RedisClient) => Promise<unknown>;

/** Each request writes the number `n` to a key that holds `n - 1`, and returns the number that it then reads. */
const REQUESTS: Record<string, Request> = {
  async set(key, n, client) {
    await client.set(key, `${n}`);
    return (await client.get(key)).text();
  },
  async put(key, n, client) {
    const { context } = await client.get(key);
    await client.put(key, `${n}`, { context });
    return (await client.get(key)).text(([winner]) => winner);
  },
  async delete(key, n, client) {
    await client.set(key, "to be deleted");
    await client.delete(key);
    return (await client.get(key)).text() ?? n;
  },
  async update(key, n, client) {
    await client.update<number>(key, () => n, { merge: (numbers) => Math.max(...numbers) });
    return (await client.get(key)).text(([winner]) => winner);
  },
  async list(key, n, client) {
    await client.set(`{${key}}`, `${n}`);
    const entries = await Array.fromAsync(client.list({ prefix: `{${key}}` }));
    return entries.map((entry) => entry.text()).join();
  },
  async increment(key, _, client) {
    await client.increment(key);
    return (await client.get(key, { linearizable: true })).text();
  },
  INCR: (key, _, __, redis) => redis.ask(`INCR ${key}`),
  async SET(key, n, _, redis) {
    assertEquals(await redis.ask(`SET ${key} ${n}`), "OK");
    return await redis.ask(`GET ${key}`);
  },
};

/** Runs a resize, and returns the requests that failed or read a wrong value. */
export async function findFailures(resize: Resize): Promise<string[]> {
  const { seed, from, to } = resize;
  const failures: string[] = [];
  const options = { seed, nodes: from, machines: MAX_MEMBERS, node: { resp: { port: PORT } } };
  await onStage(options, async (stage) => {
    const { cluster, world, sleep } = stage;
    const admin = await cluster.connect({ to: [0] });
    let isOver = false;
    const workers: Promise<void>[] = Object.entries(REQUESTS).map(async ([name, request], index) => {
      const client = await cluster.connect({ to: [index % from], discover: true });
      const endpoint = { host: hostOf(nodeName(0)), port: PORT };
      const redis = await RedisClient.connect(world.environment("redis").network, endpoint);
      if (resize.isEmpty) await stage.until(async () => (await admin.admin("status", {})).members > 1);
      for (let n = 1; !isOver; n++) {
        const found = await request(name, n, client, redis).catch((error) => `${error.code}: ${error}`);
        if (`${found}` !== `${n}`) return void failures.push(`${name} ${n} at ${world.now()} ms: ${found}`);
        await sleep(world.random.between(0, 100));
      }
    });
    if (to < from) workers.push(writeAtLeaver(stage, from - 1, () => isOver, failures));
    await sleep(300);
    await (to > from ? grow(stage, resize) : shrink(stage, resize, admin));
    const deadline = world.now() + MAX_RESIZE_MS;
    while (!await isAtRest(admin, to)) {
      assert(world.now() < deadline, "the resize does not finish");
      await sleep(500);
    }
    await sleep(1_000);
    isOver = true;
    await Promise.all(workers);
  });
  return failures;
}

/**
 * Keeps writing at a leaving member, which has to forward the writes once it owns nothing. Other clients would turn to
 * the owners. The member exits in the end, so only `bad-request` counts as a failure here.
 */
async function writeAtLeaver(stage: Stage, index: number, isOver: () => boolean, failures: string[]) {
  const client = await stage.cluster.connect({ to: [index], discover: false });
  const writes = [
    (key: string) => client.set(key, "v"),
    (key: string) => client.put(key, "v"),
    (key: string) => client.delete(key),
    (key: string) => client.update<number>(key, () => 1, { merge: () => 1 }),
  ];
  const calls: Promise<unknown>[] = [];
  for (let n = 0; !isOver(); n++) {
    const call = writes[n % writes.length]!(`forwarded ${n}`).catch((error) => {
      if (error.code === "bad-request") failures.push(`write ${n} at the leaving member: ${error}`);
    });
    calls.push(call);
    await stage.sleep(50);
  }
  await Promise.all(calls);
}

async function grow(stage: Stage, { from, to, resource, delayMs, slowNodes }: Resize): Promise<void> {
  const seeds = stage.cluster.addresses;
  await Promise.all(
    others(to).map(async (index) => {
      if (index >= from) await stage.cluster.start(index, { seeds });
      if (slowNodes.includes(index)) SLOWDOWNS[resource](stage, index, delayMs);
    }),
  );
}

async function shrink(stage: Stage, resize: Resize, admin: Client): Promise<void> {
  const { from, to, resource, delayMs, slowNodes } = resize;
  const ids = others(from).slice(to).map((index) => stage.cluster.node(index).id);
  for (const index of slowNodes) SLOWDOWNS[resource](stage, index, delayMs);
  const outcome = await admin.admin("leave", { ids, confirmed: true }, { timeoutMs: 40_000 });
  assert(outcome.ok, JSON.stringify(outcome));
}

/**
 * Overwrites and deletes keys through one member of a five-node cluster that does not change, and returns the writes
 * that failed. All links between members have a one-way delay of up to `delayMs`. The member owns only some of the
 * keys, and forwards the other writes.
 */
export async function findForwardingFailures(seed: number, delayMs: number): Promise<string[]> {
  const nodes = 5;
  const failures: string[] = [];
  await onStage({ seed, nodes }, async (stage) => {
    for (const index of others(nodes)) SLOWDOWNS.links(stage, index, delayMs, nodes);
    await stage.sleep(10_000);
    for (let n = 0; n < 20; n++) {
      // A new client starts with its shortest lease.
      const client = await stage.cluster.connect({ to: [0], discover: false });
      const write = n % 2 === 0 ? client.set(`key ${n}`, "v") : client.delete(`key ${n}`);
      await write.catch((error) => failures.push(`write ${n}: ${error}`));
      await client.close();
    }
  });
  return failures;
}
