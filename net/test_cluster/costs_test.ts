/**
 * Counts the work that a request causes in a simulated cluster, and compares it with a snapshot. A benchmark does not
 * notice one more lookup or message per request, because its figures vary by more than that. These counts never vary.
 *
 * Background work must not count. It is paused, and gossip is left out by its name. Some timers still run, such as the
 * health check and the journal's last sync. So each request is repeated, and the table shows the median. Work that only
 * a minority of requests causes, such as a compaction, is left to the benchmarks.
 *
 * If you change a cost on purpose, renew the snapshot, and say in the commit message why the cost has changed:
 *
 *     deno test -A --update-snapshots net/test_cluster/costs_test.ts
 */

import { Messenger } from "../../actors/coordinator/common/messenger.ts";
import type { EngineOpener } from "../../actors/node/stores.ts";
import { SimulatedFile } from "../../storage/env/simulated/file.ts";
import type { CapturedPacket } from "../../storage/env/simulated/links.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import { openEngine, type OpenEngineOptions } from "../../storage/open.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../storage/util/testing/substitute.ts";
import { type Spoken, spokenIn } from "./instruments/tap.ts";
import type { Client } from "../client/client.ts";
import { RedisClient } from "../redis/testing/redis_client.ts";
import { PORT } from "../redis/testing/simulated.ts";
import { nodeName } from "./instruments/indexes.ts";
import { Cluster } from "./cluster.ts";

const REDIS_MACHINE = "redis";
const VALUE = "v".repeat(100);
/** Each request is made once for each of these keys. */
const KEYS = Array.from({ length: 9 }, (_, index) => `key ${index}`);
/** The pause after each request. Work that follows the answer, such as the third replica's write, counts, too. */
const PAUSE_MS = 20;

/** The rows of the table, in the order in which they run. Later rows use the keys of earlier ones. */
const REQUESTS: Readonly<
  Record<string, (client: Client, key: string, redis: RedisClient) => Promise<unknown>>
> = {
  "no request": () => Promise.resolve(),
  "put, new key": (client, key) => client.put(`p ${key}`, VALUE),
  "set, new key": (client, key) => client.set(`s ${key}`, VALUE),
  "set, overwrite": (client, key) => client.set(`s ${key}`, VALUE),
  "get": (client, key) => client.get(`s ${key}`),
  "increment, new key": (client, key) => client.increment(`i ${key}`),
  "increment, again": (client, key) => client.increment(`i ${key}`),
  "set, with a tag": (client, key) => client.set(`{t} ${key}`, VALUE),
  "list, 5 entries": (client) => Array.fromAsync(client.list({ prefix: "{t} ", limit: 5 })),
  "SET, new key": (_, key, redis) => redis.pipeline([["SET", `r ${key}`, VALUE]]),
  "SET, overwrite": (_, key, redis) => redis.pipeline([["SET", `r ${key}`, VALUE]]),
  "SET XX": (_, key, redis) => redis.pipeline([["SET", `r ${key}`, VALUE, "XX"]]),
};

const COLUMNS = ["messages", "wire bytes", "disk bytes", "lookups", "syncs"] as const;
type Column = typeof COLUMNS[number];

/** The work of one request on all machines. `kinds` has the name of each message. */
type Cost = Record<Column, number> & { readonly kinds: string[] };

function noCost(): Cost {
  return { "messages": 0, "wire bytes": 0, "disk bytes": 0, "lookups": 0, "syncs": 0, "kinds": [] };
}

/** Whether a node sends this message without any request. All other messages count, whatever their kind. */
function isChatter({ message, text }: Spoken): boolean {
  return message === "ping" || message === "pong" || text.startsWith("gossiper.");
}

function countMessages(cost: Cost, messages: readonly Spoken[]): void {
  for (const { message, text, sizeBytes } of messages.filter((message) => !isChatter(message))) {
    cost.messages++;
    cost["wire bytes"] += sizeBytes;
    cost.kinds.push(message === "control" ? text : message);
  }
}

function medianCost(costs: readonly Cost[]): Cost {
  const middle = (column: Column) => costs.toSorted((a, b) => a[column] - b[column])[costs.length >> 1]!;
  const median = { ...middle("messages") };
  for (const column of COLUMNS) median[column] = middle(column)[column];
  return median;
}

/** Changes an engine before its node gets it. */
type EngineBug = (engine: Engine, options: OpenEngineOptions) => void;

/** Returns the cost of each request. Removes all substitutes when it ends. */
async function measure(seed: number, requests = REQUESTS, bug?: EngineBug): Promise<Map<string, Cost>> {
  let cost = noCost();
  substituteMethod(
    SimulatedFile.prototype,
    "write",
    (original) =>
      function (this: SimulatedFile, position, bytes) {
        cost["disk bytes"] += bytes.length;
        original.call(this, position, bytes);
      },
  );
  const openCounted: EngineOpener = async (name, options) => {
    const engine = await openEngine(name, options);
    const get = engine.get.bind(engine);
    engine.get = (partition: number, key: Uint8Array) => (cost.lookups++, get(partition, key));
    bug?.(engine, options);
    return engine;
  };
  const seen: CapturedPacket[] = [];
  try {
    await using cluster = await Cluster.inProcess({
      seed,
      node: { partitions: 1, resp: { port: PORT } }, // so all keys have the same leader
      internals: { openEngine: openCounted },
      onMessage: (message) =>
        message.from !== REDIS_MACHINE && message.to !== REDIS_MACHINE && seen.push(message),
    });
    const world = cluster.simulation!;
    // With random delays, the seed would decide which writes share a sync or an acknowledgement.
    Object.assign(world.network.faults, { delayMinMs: 0.1, delayMaxMs: 0.1 });
    for (const machine of ["node1", "node2", "node3"]) {
      const disk = world.disk(machine);
      Object.assign(disk.faults, { syncMinMs: 0.25, syncMaxMs: 0.25 });
      disk.beforeEach = (operation) => void (operation.startsWith("sync") && cost.syncs++);
    }
    return await cluster.run(async () => {
      const leader = await quieten(cluster);
      await using client = await cluster.connect({ to: [leader] });
      const { network } = world.environment(REDIS_MACHINE);
      const redis = await RedisClient.connect(network, { host: nodeName(leader), port: PORT });
      const costs = new Map<string, Cost>();
      for (const [name, request] of Object.entries(requests)) {
        const each: Cost[] = [];
        for (const key of KEYS) {
          const startMs = world.now();
          each.push(cost = noCost());
          await request(client, key, redis);
          await cluster.sleep(PAUSE_MS);
          countMessages(cost, spokenIn(seen).filter(({ sentMs }) => sentMs >= startMs));
        }
        costs.set(name, medianCost(each));
      }
      redis.close();
      return costs;
    });
  } finally {
    removeSubstitutes();
  }
}

/** Pauses the background work. Returns the leader's index. */
async function quieten(cluster: Cluster): Promise<number> {
  for (const index of cluster.nodes.keys()) {
    await using operator = await cluster.connect({ to: [index] });
    await operator.admin("background", { set: { isPaused: true, maxBytesPerS: null } });
  }
  const operator = await cluster.connect();
  const { members, owners } = await operator.admin("ring", {});
  await operator.close();
  return cluster.nodes.findIndex(({ id }) => id === members[owners[0]![0]!]!.id);
}

function showCosts(costs: ReadonlyMap<string, Cost>): string {
  const line = (name: string, cells: readonly string[]) =>
    name.padEnd(18) + cells.map((cell) => cell.padStart(12)).join("");
  const showKinds = ({ kinds }: Cost) =>
    [...Map.groupBy(kinds.toSorted(), (kind) => kind)].map(([kind, all]) => `${all.length} ${kind}`);
  return [
    `Per request, summed over three nodes and the client. N 3, R 2, W 2; values of ${VALUE.length} bytes.`,
    "The rows of Redis commands count only the messages between nodes.",
    "",
    line("request", COLUMNS),
    ...[...costs].map(([name, cost]) => line(name, COLUMNS.map((column) => String(cost[column])))),
    "",
    ...[...costs].map(([name, cost]) => `${name.padEnd(22)}${showKinds(cost).join(", ") || "no message"}`),
    "",
  ].join("\n");
}

let measured: Promise<Map<string, Cost>> | undefined;
const originalCosts = () => measured ??= measure(1);

Deno.test("costs: requests need the messages, bytes, lookups and syncs that the snapshot shows", async (test) => {
  const costs = await originalCosts();
  assertEquals(costs.get("no request"), noCost(), "background work is counted: pause it, or see isChatter");
  await test.assertSnapshot(showCosts(costs));
});

Deno.test("costs: another seed gives the same counts, so a change of other random choices does not matter", async () => {
  assertEquals(showCosts(await measure(2)), showCosts(await originalCosts()));
});

Deno.test("costs: five entries need the same work if their tag has twenty times as many keys", async () => {
  const row = "list, 5 entries";
  const fill = (client: Client, key: string) =>
    client.setMany(Array.from({ length: 20 }, (_, n) => [`{t} ${key} ${n}`, VALUE] as const));
  const few = (await originalCosts()).get(row)!;
  const many = (await measure(1, { fill, [row]: REQUESTS[row]! })).get(row)!;
  assertEquals([many.messages, many.lookups], [few.messages, few.lookups]);
  assert(many["wire bytes"] < 1.1 * few["wire bytes"]);
});

/** Asserts that a planted bug raises a column in the row of the put. */
async function assertCaught(column: Column, plant: () => EngineBug | void): Promise<void> {
  const row = "put, new key";
  const original = (await originalCosts()).get(row)![column];
  const planted = (await measure(1, { [row]: REQUESTS[row]! }, plant() ?? undefined)).get(row)![column];
  assert(planted > original, `${column}: ${planted} with the bug, and ${original} without it`);
}

Deno.test("planted bug is caught: a replica looks a key up again after it has written it", () =>
  assertCaught("lookups", () => (engine) => {
    const write = engine.write.bind(engine);
    engine.write = (changes) => {
      const written = write(changes);
      for (const { partition, key } of changes) engine.get(partition, key);
      return written;
    };
  }));

Deno.test("planted bug is caught: a coordinator probes each replica to which it sends a write", () =>
  assertCaught(
    "messages",
    () =>
      substituteMethod(Messenger.prototype, "write", (original) =>
        function (this: Messenger, node, write) {
          this.probe(node);
          return original.call(this, node, write);
        }),
  ));

Deno.test("planted bug is caught: a replica syncs its directory after each write", () =>
  assertCaught("syncs", () => (engine, { disk, directory }) => {
    const write = engine.write.bind(engine);
    engine.write = (changes) => write(changes).then(() => disk.syncDirectory(directory));
  }));
