/**
 * Measures how a simulated cluster spreads its work. The work of a node is every byte that it sends or receives while
 * the calls run, also for gossip, probes and anti-entropy. The load grows with the cluster: each node adds as many
 * callers.
 */

import { slotOf, SLOTS } from "../../../actors/dynamo/ring/slots.ts";
import type { CapturedPacket } from "../../../storage/env/simulated/links.ts";
import { type Answer, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { nodeName, onStage, type Stage } from "../../scenarios/helpers/stage.ts";
import { forEach } from "../verified_load.ts";
import { balanceOf, meanOf, type RingBalance, ringBalance } from "./balance.ts";

/** The default of real nodes. */
export const PARTITIONS = 256;
const CALLERS_PER_NODE = 4;
/** Each kind of call is made once for each key. With few keys, chance would decide which node is the busiest. */
const KEYS = 5_000;
const VALUE = "v".repeat(100);
/** A new client reads so many keys before the measurement. Meanwhile it learns the ring, and connects to owners. */
const WARM_UP_READS = 200;
const IDLE_S = 4;

/** The work of a cluster for one kind of call. */
export interface CallWork {
  readonly call: string;
  /** The bytes of the busiest node, divided by the calls of the whole cluster. */
  readonly busiestBytes: number;
  readonly balance: number;
}

export interface ClusterWork extends RingBalance {
  readonly nodes: number;
  readonly calls: readonly CallWork[];
  /** The bytes that the mean node sends and receives in a second without calls. */
  readonly idleBytesPerS: number;
}

/** The callers share `clients` native clients, and one Redis client. @throws {Error} if a call fails */
export async function measureWork(
  nodes: number,
  clients: number,
  onProgress = (_: string) => {},
): Promise<ClusterWork> {
  const traffic = new Map<string, number>();
  const onMessage = ({ from, to, bytes }: CapturedPacket) => {
    for (const end of [from, to]) traffic.set(end, (traffic.get(end) ?? 0) + bytes.length);
  };
  const bytesDuring = async (task: () => Promise<void>) => {
    traffic.clear();
    await task();
    return Array.from({ length: nodes }, (_, index) => traffic.get(nodeName(index)) ?? 0);
  };
  let work!: ClusterWork;
  onProgress("they join");
  await onStage(
    {
      nodes,
      onMessage,
      node: { partitions: PARTITIONS, storage: { engine: "memory" }, resp: { port: PORT, cluster: true } },
    },
    async (stage) => {
      onProgress("clients connect");
      const native = await Promise.all(Array.from({ length: clients }, () => connectAndWarmUp(stage)));
      const idleBytesPerS = meanOf(await bytesDuring(() => stage.sleep(1000 * IDLE_S))) / IDLE_S;
      const client = (key: number) => native[key % clients]!;
      const redis = await followSlotMap(stage);
      const kinds: Record<string, (key: number) => Promise<void>> = {
        set: async (key) => void await client(key).set(`native:${key}`, VALUE),
        get: async (key) => assertEquals((await client(key).get(`native:${key}`)).text(), VALUE),
        increment: async (key) => assertEquals(await client(key).increment(`counter:${key}`), 1),
        "Redis SET": async (key) => assertEquals(await redis("SET", `redis:${key}`, VALUE), "OK"),
        "Redis GET": async (key) => assertEquals(await redis("GET", `redis:${key}`), VALUE),
      };
      const calls: CallWork[] = [];
      for (const [call, make] of Object.entries(kinds)) {
        onProgress(call);
        const bytes = await bytesDuring(() => forEach(Array(KEYS).keys(), CALLERS_PER_NODE * nodes, make));
        calls.push({ call, busiestBytes: Math.max(...bytes) / KEYS, balance: balanceOf(bytes) });
      }
      work = { nodes, calls, idleBytesPerS, ...ringBalance(await client(0).admin("ring", {})) };
    },
  );
  return work;
}

async function connectAndWarmUp({ cluster, sleep }: Stage) {
  const client = await cluster.connect();
  const { random } = cluster.simulation!;
  for (let read = 0; read < WARM_UP_READS; read++) {
    await Promise.all([client.get(`${random.next()}`), sleep(20)]);
  }
  return client;
}

/** Returns a function that sends a command to the master of its key, as `CLUSTER SLOTS` names it now. */
async function followSlotMap({ cluster, world }: Stage) {
  const { network } = world.environment("redis");
  const connect = (host: string) => RedisClient.connect(network, { host, port: PORT });
  const seed = await connect(cluster.node(0).address.split(":")[0]!);
  const masters = new Array<string>(SLOTS);
  const idle = new Map<string, RedisClient[]>();
  for (const [first, last, [host]] of await seed.ask("CLUSTER SLOTS") as [number, number, [string]][]) {
    masters.fill(host, first, last + 1);
    idle.set(host, []);
  }
  return async (command: string, key: string, ...more: string[]): Promise<Answer> => {
    const host = masters[slotOf(encodeUtf8(key))]!;
    const connection = idle.get(host)!.pop() ?? await connect(host);
    const [reply] = await connection.pipeline([[command, key, ...more]]);
    idle.get(host)!.push(connection);
    return reply!;
  };
}
