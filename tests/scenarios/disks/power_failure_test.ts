/**
 * All nodes lose power at once, and some stay down. The nodes that return must serve requests without losing an
 * acknowledged write, although their logs end in a partly written record, called a torn tail (see
 * `actors/dynamo/recovery/incomplete.ts`). `POWER_CUTS=100` tries more seeds.
 */

import * as incompleteModule from "../../../actors/dynamo/recovery/incomplete.ts";
import { Partitions } from "../../../actors/replica_store/partitions.ts";
import type { Client } from "../../../net/client/client.ts";
import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { concatBytes } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { answerOf, nodeName, onStage, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";
import { listMarked } from "../helpers/lost_copies.ts";
import { isAtRest } from "../helpers/membership_under_load.ts";

const POWER_CUTS = Number(Deno.env.get("POWER_CUTS") ?? 3);
const ENGINES = ["lsm", "bitcask", "memory"] as const;
const SERVES_MS = 10_000;
const KEYS = Array.from({ length: 24 }, (_, n) => `k${n}`);
/** A record of several sectors is often torn. */
const valueOf = (key: string) => key.padEnd(1_500, ".");

/** Changes the log of a node that is down. */
function changeLog({ simulation }: Cluster, index: number, change: (bytes: Uint8Array) => Uint8Array): void {
  const disk = simulation!.disk(nodeName(index));
  const files = new Map(disk.snapshot());
  const path = [...files.keys()].filter((file) => /^data\/lsm\/wal\/.*\.seg$/.test(file)).sort().at(-1)!;
  const file = simulation!.environment(nodeName(index)).disk.open(path, { write: true });
  const bytes = change(files.get(path)!);
  file.truncate(0);
  file.write(bytes, 0);
  simulation!.killNode(nodeName(index));
}

/** Cuts the power of these nodes, each in the middle of a record's header. */
function tear(cluster: Cluster, indexes: readonly number[]): void {
  for (const index of indexes) {
    cluster.kill(index, { power: true });
    // The power cut itself may have torn a header. Without the padding, these bytes could complete it.
    changeLog(
      cluster,
      index,
      (bytes) =>
        concatBytes(bytes, new Uint8Array(-bytes.length & 7), Uint8Array.of(1, 2, 3, 4), new Uint8Array(60)),
    );
  }
}

/** Starts nodes. Each of them must read all keys in time. Returns a client of the first one. */
async function startAndRead(
  { cluster, world, sleep }: Stage,
  up: readonly number[],
  keys: readonly string[],
): Promise<Client> {
  const deadline = world.now() + SERVES_MS;
  await Promise.all(up.map((index) => cluster.start(index)));
  const clients = await Promise.all(up.map((index) => cluster.connect({ to: [index] })));
  for (const client of clients) {
    for (const key of keys) {
      const read = () => client.get(key, { timeoutMs: 500, sloppy: false }).catch(() => sleep(250));
      let found = await read();
      while (!found && world.now() < deadline) found = await read();
      assert(found && world.now() < deadline, `${key} is not served in time`);
      assertEquals(found.texts(), [valueOf(key)]);
    }
  }
  return clients[0]!;
}

async function fill({ cluster }: Pick<Stage, "cluster">, w = 3): Promise<void> {
  await using client = await cluster.connect({ to: [0] });
  await client.setMany(KEYS.map((key) => [key, valueOf(key)]), { w });
}

async function untilComplete(stage: Stage, indexes: readonly number[]): Promise<void> {
  for (const index of indexes) {
    await stage.until(async () => (await statusOf(stage, index)).state === "serving");
  }
}

/** Returns whether a node that came back had a torn tail. */
async function cutAmidWrites(seed: number): Promise<boolean> {
  let isTorn = false;
  await onStage({ seed, nodes: 3, node: { storage: { engine: ENGINES[seed % 3]! } } }, async (stage) => {
    const { cluster, world } = stage;
    // Slow syncs let the cut meet records that are not durable yet.
    for (const index of others(3)) {
      Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: 2, syncMaxMs: 10 });
    }
    const writer = await cluster.connect();
    const acknowledged: string[] = [];
    let count = await writer.increment("count");
    let isCut = false;
    const enough = Promise.withResolvers<void>();
    const repeat = async (call: (n: number) => Promise<unknown>) => {
      for (let n = 0; !isCut; n++) await call(n);
    };
    const set = async (key: string) => {
      await writer.set(key, valueOf(key));
      if (acknowledged.push(key) === 30 + seed % 20) enough.resolve();
    };
    const calls = Promise.allSettled([
      ...KEYS.slice(0, 12).map((key) => repeat((n) => set(`${key}/${n}`))),
      repeat(async () => count = await writer.increment("count")),
    ]);
    await enough.promise;
    isCut = true;
    for (const index of others(3)) cluster.kill(index, { power: true });
    await calls;
    await writer.close();
    const down = Math.floor(seed / 3) % 3, up = others(3, down);
    // A dead machine may refuse connections, or say nothing at all.
    if (seed % 2 === 0) world.network.partition([nodeName(down)], up.map(nodeName));
    const startedAt = world.now();
    const client = await startAndRead(stage, up, acknowledged);
    await client.set("after", "v");
    const next = await client.increment("count");
    assert(next === count + 1 || next === count + 2, `${next} follows ${count}`);
    assert(world.now() - startedAt < SERVES_MS, "writes are not served in time");
    for (const index of up) isTorn ||= (await statusOf(stage, index)).store.incomplete > 0;
    world.heal();
    await (await startAndRead(stage, [down], acknowledged)).close();
    await untilComplete(stage, others(3));
    assertEquals(await client.increment("count"), next + 1);
    assertEquals(listMarked(stage, 3), [], "a loss is reported");
  });
  return isTorn;
}

Deno.test("after a power cut amid writes, two nodes of three serve within 10 s, and nothing is lost or reported as lost", async () => {
  let torn = 0;
  // Further seeds follow if a change of timing has left the few default ones without a torn tail.
  for (let seed = 1; seed <= POWER_CUTS || torn === 0 && seed <= 20; seed++) {
    torn += Number(await cutAmidWrites(seed));
  }
  assert(torn > 0, "no power cut has torn a record");
  // deno-lint-ignore no-console
  if (Deno.env.has("POWER_CUTS")) console.log(`${torn} power cuts have left a survivor with a torn tail`);
});

Deno.test("torn owners serve each other after each of several power cuts, and collect tombstones only when all are back", () =>
  onStage({ nodes: 3, internals: { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } } }, async (stage) => {
    const { cluster, sleep, until } = stage;
    await fill(stage);
    tear(cluster, [2]);
    const kept = KEYS.slice(1);
    for (const count of [1, 2, 3]) {
      tear(cluster, [0, 1]);
      await using client = await startAndRead(stage, [0, 1], kept);
      assertEquals(await client.increment("count"), count);
      await client.delete("k0");
    }
    await sleep(10_000);
    const client = await cluster.connect({ to: [0] });
    assertEquals((await Array.fromAsync(client.keys())).sort(), ["count", ...kept].sort());
    const { store, health } = await statusOf(stage, 0);
    assertEquals([store.incomplete, store.tombstones.collected, health.severity], [16, 0, "degraded"]);
    await cluster.start(2);
    await until(async () => (await statusOf(stage, 0)).store.tombstones.collected > 0);
    assertEquals((await client.get("k0", { r: 3 })).texts(), []);
  }));

Deno.test("three torn nodes of five serve each key of which they are two owners, and keep their hints", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const { cluster, until } = stage;
    const up = [0, 1, 2], served: string[] = [];
    const before = await cluster.connect({ to: [0] });
    for (const key of KEYS) {
      if ((await replicasOf(before, key)).filter((at) => at < 3).length > 1) served.push(key);
    }
    assert(served.length > 0 && served.length < KEYS.length);
    tear(cluster, [3, 4]);
    await fill(stage, 2);
    tear(cluster, up);
    const client = await startAndRead(stage, up, served);
    const countHints = async () =>
      (await Promise.all(up.map((index) => statusOf(stage, index)))).reduce(
        (sum, { hints }) => sum + hints.count,
        0,
      );
    assert(await countHints() > 0);
    await cluster.heal();
    await until(async () => await countHints() === 0);
    for (const key of KEYS) assertEquals((await client.get(key, { r: 3 })).texts(), [valueOf(key)]);
  }));

Deno.test("after a power cut during a join, torn nodes serve, and the join ends without the dead member", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, until, sleep } = stage;
    await fill(stage);
    await cluster.start(3);
    const joiner = await cluster.connect({ to: [3] });
    await joiner.admin("background", { set: { maxBytesPerS: 8_000, isPaused: false } });
    assert((await joiner.admin("join", { known: cluster.node(0).address }, { timeoutMs: 40_000 })).ok);
    await sleep(1_500);
    assert((await statusOf(stage, 0)).moves!.copying > 0);
    const { id } = cluster.node(2);
    tear(cluster, others(4));
    const client = await startAndRead(stage, [0, 1, 3], KEYS);
    assert((await statusOf(stage, 3)).store.awaited > 0, "a new owner still needs every old one");
    await until(async () => (await client.admin("forceRemove", { ids: [id], confirmed: true })).ok);
    await until(async () =>
      await isAtRest(client, 3) || !await client.admin("forceRemove", { ids: [id], confirmed: true })
    );
    await untilComplete(stage, [0, 1, 3]);
    for (const key of KEYS) assertEquals((await client.get(key, { r: 3 })).texts(), [valueOf(key)]);
  }));

/** Nodes 0 and 1 acknowledge a term and a change. All nodes stop, and node 0 loses both as if its tail were torn. */
function withDamagedTail(play: (stage: Stage) => Promise<void>): Promise<void> {
  stopAntiEntropy();
  return onStage({ nodes: 3, node: { partitions: 1 } }, async (stage) => {
    const { cluster, world } = stage;
    await fill(stage);
    cluster.kill(2);
    const logs = [...world.disk(nodeName(0)).snapshot()].filter(([path]) =>
      /^data\/lsm\/wal\/.*\.seg$/.test(path)
    );
    await (await cluster.connect({ to: [1] })).increment("count");
    for (const index of [0, 1]) cluster.kill(index);
    changeLog(cluster, 0, (bytes) => bytes.slice(0, logs.at(-1)![1]!.length + 4));
    await play(stage);
  });
}

async function mergesBeforeItCounts(stage: Stage): Promise<void> {
  const { cluster, sleep } = stage;
  await cluster.start(0);
  await sleep(8_000);
  await startAndRead(stage, [1], KEYS);
  cluster.kill(1);
  const client = await startAndRead(stage, [2], KEYS);
  assertEquals(await client.increment("count"), 2, "the counter goes back");
}

testWithSubstitutes(
  "a copy whose damage looks like a torn tail gets its last change back before it counts",
  () => withDamagedTail(mergesBeforeItCounts),
);

testWithSubstitutes("planted bug: a torn copy counts before it has merged with anybody", async () => {
  substitute(incompleteModule, () => ({ mayCountTorn: () => true }));
  await assertRejects(() => withDamagedTail(mergesBeforeItCounts), Error, "the counter goes back");
});

async function comparesLater(stage: Stage): Promise<void> {
  const { cluster } = stage;
  const before = await startAndRead(stage, [0, 2], KEYS);
  assertEquals((await before.get("count")).texts(), []); // the list of limits names this price
  await cluster.stop(0);
  const client = await startAndRead(stage, [0], KEYS);
  await cluster.start(1);
  await untilComplete(stage, [0]);
  assertEquals(await answerOf(stage, client, 0, "count"), "found", "the write stays lost");
}

testWithSubstitutes(
  "a torn copy that serves is still compared with the last owner, also after a restart",
  () => withDamagedTail(comparesLater),
);

testWithSubstitutes("planted bug: a torn copy is complete when it has merged with a majority", async () => {
  substituteMethod(Partitions.prototype, "onMergedWithMajority", () => Partitions.prototype.onBackfilled);
  await assertRejects(() => withDamagedTail(comparesLater), Error, "the write stays lost");
});

for (const isCorrupt of [false, true]) {
  const copy = isCorrupt ? "a corrupt copy waits for the third" : "a torn copy is compared";
  Deno.test(`both nodes are not ready while ${copy}, and no key can be read`, () =>
    simulatedHttp(
      { seed: 1, node: { partitions: 4 } },
      async (send, cluster) => {
        await fill({ cluster });
        tear(cluster, [0, 2]);
        if (isCorrupt) changeLog(cluster, 0, (bytes) => bytes.with(2_000, bytes[2_000]! ^ 1));
        await cluster.start(0);
        // Node 0 now runs in the fourth process.
        const ask = (path: string) =>
          Promise.all([3, 1].map(async (at) => (await send(at, "GET", path)).status));
        await cluster.sleep(300);
        assertEquals(await ask("/readyz"), [503, 503]);
        await cluster.sleep(isCorrupt ? 20_000 : 8_000);
        for (const path of ["/readyz", "/v1/keys/k0"]) {
          assertEquals(await ask(path), isCorrupt ? [503, 503] : [200, 200]);
        }
        await cluster.heal();
        await cluster.sleep(500);
        assertEquals(await ask("/readyz"), [200, 200]);
      },
    ));
}
