/**
 * The disk of a running node corrupts files or fails reads (items 37 and 40 of `tests/FAULTS.md`). The node must never
 * return a corrupted value or report an unreadable key as missing, and it must repair the damage without a restart.
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { ENGINES, storeDirectory } from "../../../storage/engine/engines.ts";
import { openEngine } from "../../../storage/open.ts";
import { nodeName, type Stage } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";

const VICTIM = 2;

async function statusOf({ cluster }: Stage) {
  await using client = await cluster.connect({ to: [VICTIM] });
  return await client.admin("status", {});
}

async function answerOf({ cluster }: Stage, client: Client, key: string): Promise<string> {
  const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 });
  return replicas.find(({ address }) => address === cluster.node(VICTIM).address)!.answer;
}

/** The files of the victim that contain a value, with its position in each of them. */
function placesOf({ world }: Stage, directory: string, value: string): [path: string, position: number][] {
  const places: [string, number][] = [];
  for (const [path, bytes] of world.disk(nodeName(VICTIM)).snapshot()) {
    if (bytes === null || !path.startsWith(`${directory}/`)) continue;
    const position = new TextDecoder("latin1").decode(bytes).indexOf(value);
    if (position >= 0) places.push([path, position]);
  }
  return places;
}

for (const engine of ENGINES) {
  const directory = storeDirectory("data", engine);

  Deno.test(`FAULTS 40: a running node never returns a value with a flipped bit, and repairs the value (${engine})`, () =>
    onStageWithPast({ nodes: 3, node: { storage: { engine } } }, async (stage) => {
      const { cluster, world, until } = stage;
      const client = await cluster.connect({ to: [0] });
      for (let n = 0; n < 10; n++) await client.put(`k${n}`, `value of ${n}`, { w: 3 });
      const [[path, position]] = placesOf(stage, directory, "value of 3") as [[string, number]];
      world.disk(nodeName(VICTIM)).flipBit(path, position + 2);
      await until(async () => {
        const texts = await client.get("k3", { r: 3, timeoutMs: 500 }).then((got) => got.texts(), () => null);
        if (texts !== null) assertEquals(texts, ["value of 3"]);
        return texts !== null && (await statusOf(stage)).state === "serving";
      });
      assertEquals(await answerOf(stage, client, "k3"), "found");
      for (let n = 0; n < 10; n++) {
        assertEquals((await client.get(`k${n}`, { r: 3 })).texts(), [`value of ${n}`]);
      }
      cluster.kill(VICTIM);
      await cluster.start(VICTIM);
      await until(async () => (await statusOf(stage)).state === "serving");
      // The client's node may learn of the return a moment later.
      await until(() => client.get("k0", { r: 3 }).then(() => true, () => false));
      for (let n = 0; n < 10; n++) {
        assertEquals((await client.get(`k${n}`, { r: 3 })).texts(), [`value of ${n}`]);
      }
    }));

  Deno.test(`FAULTS 37: a disk read that fails with EIO does not make a key seem missing (${engine})`, () =>
    onStageWithPast({ nodes: 3, node: { storage: { engine } } }, async (stage) => {
      const { cluster, world, sleep, until } = stage;
      const client = await cluster.connect({ to: [0] });
      for (let n = 0; n < 10; n++) await client.put(`k${n}`, `v${n}`, { w: 3 });
      await sleep(1_000);
      world.disk(nodeName(VICTIM)).faults.readErrorRate = 1;
      const through = await cluster.connect({ to: [VICTIM] });
      for (let n = 0; n < 10; n++) {
        assertEquals((await through.get(`k${n}`)).texts(), [`v${n}`]);
        const answer = await answerOf(stage, client, `k${n}`);
        assert(["found", "unreadable"].includes(answer), answer);
      }
      world.disk(nodeName(VICTIM)).faults.readErrorRate = 0;
      await until(() => through.get("k0", { r: 3 }).then(() => true, () => false));
      for (let n = 0; n < 10; n++) assertEquals((await through.get(`k${n}`, { r: 3 })).texts(), [`v${n}`]);
      assertEquals((await statusOf(stage)).store.alarms, 0);
    }));
}

/** Writes a new table every few kilobytes, and does not merge tables, so that older tables keep older records. */
const openSmall: typeof openEngine = (engine, options) => {
  const small = {
    memtableBytes: 4_096,
    blockBytes: 512,
    cacheBytes: 0,
    level0Tables: 100,
    level0MaxTables: 1000,
  };
  return openEngine(engine, { ...options, ...small });
};

for (const isDeleted of [false, true]) {
  const what = isDeleted ? ", and deleted keys stay deleted" : "";
  Deno.test(`FAULTS 40: a running node rebuilds damaged tables, and becomes healthy again${what}`, () =>
    onStageWithPast(
      { nodes: 3, node: { storage: { engine: "lsm" } }, internals: opening("data", openSmall) },
      async (stage) => {
        const { cluster, world, sleep, until } = stage;
        const client = await cluster.connect({ to: [0] });
        const value = (n: number) => `value of ${n} ${"x".repeat(100)}`;
        const keys = Array.from({ length: 120 }, (_, n) => n);
        for (const n of keys) await client.put(`k${n}`, value(n), { w: 3 });
        const gone = isDeleted ? keys.filter((n) => n % 3 === 0) : [];
        for (const n of gone) await client.delete(`k${n}`, { w: 3 });
        // A round of collection takes some minutes.
        while (isDeleted && (await statusOf(stage)).store.tombstones.known > 0) await sleep(10_000);
        // More writes, so that the removals move from the log into a table.
        for (const n of keys) await client.put(`later ${n}`, value(n), { w: 3 });
        await until(async () => (await statusOf(stage)).health.severity === "healthy");
        const disk = world.disk(nodeName(VICTIM));
        const tables = [...disk.snapshot()].filter(([path]) => path.endsWith(".sst")).sort();
        assert(tables.length > 1, `${tables.length} tables`);
        // Damage only the newer tables. They record removals of values that the older tables still have.
        for (const [path, bytes] of tables.slice(Math.floor(tables.length / 3))) {
          for (let place = 100; place < bytes!.length * 0.7; place += 500) disk.flipBit(path, place);
        }
        const through = await cluster.connect({ to: [VICTIM] });
        const readAll = async () => {
          for (const n of keys) {
            const { values } = await through.get(`k${n}`, { r: 2 });
            assertEquals(
              values.map((bytes) => new TextDecoder().decode(bytes)),
              gone.includes(n) ? [] : [value(n)],
            );
          }
        };
        await readAll();
        assert((await statusOf(stage)).store.damage > 0);
        await until(async () => {
          const { health, store } = await statusOf(stage);
          return health.severity === "healthy" && store.engine.damagedFiles === 0 && store.outdated === 0;
        });
        await readAll();
        for (const n of keys) await until(() => through.get(`k${n}`, { r: 3 }).then(() => true, () => false));
        await sleep(10_000);
        const { health, store } = await statusOf(stage);
        assertEquals([health.problems, store.trees.wrong], [[], 0]);
        cluster.kill(VICTIM);
        await cluster.start(VICTIM);
        await until(async () => (await statusOf(stage)).health.severity === "healthy");
        assertEquals((await statusOf(stage)).store.damage, 0);
      },
    ));
}

Deno.test("FAULTS 40: damage in the hint store does not stop handoff, and causes only a few log lines (seed 1760008873)", async () => {
  const news: string[] = [];
  const onLog = ({ message }: { readonly message: string }) => void news.push(message);
  const openHints: typeof openEngine = (engine, options) =>
    openEngine(
      engine,
      { ...options, memtableBytes: 4_096, blockBytes: 512 } as typeof options,
    );
  const internals = opening("hints", openHints);
  await onStageWithPast(
    { nodes: 4, node: { storage: { engine: "lsm" }, logLevel: "info" }, internals, onLog },
    async (stage) => {
      const { cluster, world, sleep, until } = stage;
      const client = await cluster.connect({ to: [0, 1] });
      const keys = Array.from({ length: 200 }, (_, n) => `k${n}`);
      cluster.kill(3);
      await sleep(12_000);
      for (const key of keys) await client.put(key, `value of ${key} ${"x".repeat(100)}`);
      const before = await statusOf(stage);
      assert(before.hints.count > 0);
      const disk = world.disk(nodeName(VICTIM));
      const tables = [...disk.snapshot()].filter(([path]) => /hints.*\.sst$/.test(path));
      assert(tables.length > 0);
      for (const [path, bytes] of tables) {
        for (let place = 100; place < bytes!.length; place += 300) disk.flipBit(path, place);
      }
      await cluster.start(3);
      await until(async () => (await statusOf(stage)).hints.count === 0);
      for (const key of keys) assertEquals((await client.get(key)).texts().length, 1);
      const told = news.filter((message) => message.startsWith("a hint is damaged"));
      assert(told.length > 0 && told.length < 5, `${told.length} lines`);
    },
  );
});
