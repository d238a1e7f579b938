/**
 * Tests that the table in `cli/docs/concepts/failure-modes.md` is true, by simulating the failure and the calls of each
 * cell. With `UPDATE_MANUAL=1`, the test rewrites the table from the results.
 */

import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import type { Client } from "../../../net/client/client.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import type { ClusterOptions } from "../../../net/test_cluster/cluster.ts";
import { hostOf } from "../../../storage/env/simulated/network.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, fail } from "../../../storage/util/testing/assert.ts";
import { REDIS_PORT, RedisStrings } from "../../sim/redis_strings.ts";
import { failureOf, nodeName, onStage, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";

const PAGE = new URL("../../../cli/docs/concepts/failure-modes.md", import.meta.url);
const TABLE = /^\| call .*\n(?:\|.*\n)*/m;
const PARTITIONS = 16;
/** The calls begin this long after the failure. */
const SETTLE_MS = 10_000;
/** One tag for each partition. */
const TAGS = [
  ...new Map(others(200).map((n) => [partitionOf(encodeUtf8(`{${n}}`), PARTITIONS), `{${n}}`])).values(),
];

async function read(call: Promise<{ texts(): string[] }>): Promise<object> {
  const found = await call;
  assertEquals(found.texts(), ["1"]);
  return found;
}

/** The rows. Each key holds the value 1 before the failure. A result with `sloppy` may be stale. */
const CALLS: Record<string, (key: string, client: Client, redis: RedisStrings) => Promise<unknown>> = {
  "`get`": (key, client) => read(client.get(key)),
  "`get` with `r: 1`": (key, client) => read(client.get(key, { r: 1 })).then(() => ({ sloppy: true })),
  "`set`": (key, client) => client.set(key, "2"),
  "`put`": (key, client) => client.put(key, "2"),
  "`update`": (key, client) => client.update<number>(key, () => 2, { merge: (all) => Math.max(...all) }),
  "`delete`": (key, client) => client.delete(key),
  "`set` with `sloppy: false`": (key, client) => client.set(key, "2", { sloppy: false }),
  "linearizable `get`": (key, client) => read(client.get(key, { linearizable: true })),
  "atomic write": async (key, client) => assertEquals(await client.increment(key), 2),
  "`keys`": async (key, client) => assertEquals(await Array.fromAsync(client.keys({ prefix: key })), [key]),
  "`list`": async (key, client) =>
    assertEquals(await Array.fromAsync(client.list({ prefix: key, limit: 1 }), (entry) => entry.key), [key]),
  "Redis read": (key, _, redis) => read(redis.get(key)),
  "Redis write": (key, _, redis) => redis.set(key, "2"),
  "Redis `DEL`": (key, _, redis) => redis.delete(key),
};
const ROWS = Object.keys(CALLS);

function keysOf(row: string): string[] {
  // A listing asks all partitions.
  return row === "`keys`" ? ["listed"] : TAGS.map((tag) => `${tag}${ROWS.indexOf(row)}`);
}

/** A column. The application is near the first node, which is up after the failure. */
interface FailureMode {
  readonly layout: ClusterOptions;
  strike(stage: Stage, client: Client): void | Promise<void>;
}

function down(count: number, nodes: number): FailureMode {
  return {
    layout: { nodes },
    strike: ({ cluster }) => others(nodes).slice(-count).forEach((index) => cluster.kill(index)),
  };
}

function cutOff(zone: string): FailureMode {
  return { layout: { nodes: 6, zones: ["a", "b", "c"] }, strike: ({ cluster }) => void cluster.cutOff(zone) };
}

async function cutPower(stage: Stage, client: Client): Promise<void> {
  const { cluster, world, sleep } = stage;
  const disks = others(3).map((index) => world.disk(nodeName(index)));
  for (const { faults } of disks) Object.assign(faults, { syncMinMs: 20, syncMaxMs: 20 });
  // A cut tears a record only by chance, and a torn record is the harder case.
  for (let cuts = 0; cuts < 20; cuts++) {
    const writes = Promise.allSettled(
      TAGS.map((tag) => client.put(`${tag}cut${cuts}`, new Uint8Array(5_000))),
    );
    await sleep(10);
    for (const index of others(3)) cluster.kill(index, { power: true });
    await writes;
    for (const index of [0, 1]) await cluster.start(index);
    for (const index of [0, 1]) if ((await statusOf(stage, index)).store.damage > 0) return;
    await cluster.start(2);
    await sleep(SETTLE_MS);
  }
  fail("no power cut has torn a record");
}

function fillDisks({ world }: Stage): void {
  for (const disk of others(3).map((index) => world.disk(nodeName(index)))) {
    // The limit is below the usage, so that the little space that a compaction frees does not end the failure.
    disk.faults.capacityBytes = disk.usedBytes - 65_536;
  }
}

const MODES: Record<string, FailureMode> = {
  "1 of 3 down": down(1, 3),
  "2 of 3 down": down(2, 3),
  "2 of 5 down": down(2, 5),
  "3 of 5 down": down(3, 5),
  "other zone isolated": cutOff("c"),
  "own zone isolated": cutOff("a"),
  "power failure": { layout: { nodes: 3 }, strike: cutPower },
  "full disks": { layout: { nodes: 3 }, strike: fillDisks },
};

function describeCell(results: readonly PromiseSettledResult<unknown>[]): string {
  const codes = results.flatMap((result) => {
    if (result.status === "fulfilled") return [];
    if (!(result.reason instanceof DenamoError)) throw result.reason;
    const { code, message } = result.reason;
    // Missing nodes cause either code, depending on the moment. The page says so below the table.
    if (code === "unavailable" && !message.includes("full")) return "`quorum-unmet`";
    return `\`${/-([A-Z]+) /.exec(message)?.[1] ?? code}\``;
  });
  const errors = [...new Set(codes)].sort().join(" or ");
  if (codes.length === results.length) return `❌ fails: ${errors}`;
  if (codes.length > 0) return `🔶 some keys fail: ${errors}`;
  const isSloppy = results.some((result) => result.status === "fulfilled" && Object(result.value).sloppy);
  return isSloppy ? "☑️ works, may be stale" : "✅ works";
}

async function playColumn({ layout, strike }: FailureMode, seed: number): Promise<string[]> {
  const cells: string[] = [];
  const node = { partitions: PARTITIONS, resp: { port: REDIS_PORT }, storage: { reserveBytes: 1 << 20 } };
  await onStage({ ...layout, seed, node }, async (stage) => {
    const { cluster, world, sleep } = stage;
    await using client = await cluster.connect(layout.zones ? { zone: "a" } : {});
    if (layout.zones) world.network.place("application", "a");
    await Promise.all(ROWS.flatMap(keysOf).map((key) => client.put(key, "1", { w: 3 })));
    await sleep(1_000);
    await strike(stage, client);
    await sleep(SETTLE_MS);
    for (const row of ROWS) {
      const calls = keysOf(row).map((key) => {
        const redis = new RedisStrings(world.environment("application"), () => [hostOf(nodeName(0))], 0);
        return CALLS[row]!(key, client, redis).finally(() => redis.close());
      });
      cells.push(describeCell(await Promise.allSettled(calls)));
    }
  });
  return cells;
}

Deno.test("the table of failure modes shows what the simulator finds; UPDATE_MANUAL=1 and deno fmt rewrite it", async () => {
  assertEquals(TAGS.length, PARTITIONS);
  const columns: string[][] = [];
  const seed = Number(Deno.env.get("SEED") ?? 1);
  for (const mode of Object.values(MODES)) columns.push(await playColumn(mode, seed));
  const head = ["call", ...Object.keys(MODES)];
  const rows = ROWS.map((row, at) => [row, ...columns.map((cells) => cells[at])]);
  const table = [head, head.map(() => "-"), ...rows].map((cells) => `| ${cells.join(" | ")} |\n`).join("");
  if (Deno.env.get("UPDATE_MANUAL") === "1") {
    Deno.writeTextFileSync(PAGE, Deno.readTextFileSync(PAGE).replace(TABLE, () => table));
  }
  assertEquals(TABLE.exec(Deno.readTextFileSync(PAGE))?.[0].replaceAll(/([ -])\1+/g, "$1"), table);
});

Deno.test("the example of the failure modes holds: a cart is updated while two of its owners are down", () =>
  onStage({ nodes: 5 }, async ({ cluster, sleep }) => {
    await using client = await cluster.connect();
    await client.put("cart:7", "1", { w: 3 });
    const away = (await replicasOf(client, "cart:7")).slice(0, 2);
    for (const index of away) cluster.kill(index);
    await sleep(SETTLE_MS);
    assertEquals((await failureOf(client.get("cart:7"))).code, "quorum-unmet");
    await read(client.get("cart:7", { r: 1 }));
    assert((await client.update<number>("cart:7", () => 2, { merge: (all) => Math.max(...all) })).sloppy);
    assert((await client.get("cart:7")).sloppy);
    await cluster.heal();
    assertEquals((await client.get("cart:7", { r: 3 })).texts(), ["2"]);
  }));

for (const nodes of [2, 3]) {
  Deno.test(`the last of ${nodes} nodes serves calls with a quorum of 1, however long the others stay down`, () =>
    onStage({ nodes }, async ({ cluster, sleep }) => {
      await using client = await cluster.connect();
      await client.put("key", "1", { w: nodes });
      for (const index of others(nodes).slice(1)) cluster.kill(index);
      for (const waitMs of [SETTLE_MS, 30_000, 120_000]) {
        await sleep(waitMs);
        await using newClient = await cluster.connect();
        for (const caller of [client, newClient]) {
          // This many reads exceed the client's limit for one node, so some of them wait in its queue.
          await Promise.all(others(2_000).map(() => read(caller.get("key", { r: 1 }))));
          await caller.put("put", "1", { w: 1 });
          await caller.set("set", "1", { w: 1 });
          await caller.update<number>("update", () => 1, { r: 1, w: 1, merge: (all) => Math.max(...all) });
          assertMatch((await failureOf(caller.get("key"))).code, /^(quorum-unmet|unavailable)$/);
        }
      }
    }));
}
