/**
 * A node is configured with a different storage engine than the one that wrote its data. It must refuse to start and
 * leave its files unchanged, unless the old store is empty or has been removed.
 */

import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { type EngineName, ENGINES, storeDirectory } from "../../../storage/engine/engines.ts";
import { nodeName, onStage, type Stage } from "../helpers/stage.ts";

/** Every engine, each with a different one. */
const PAIRS = ENGINES.map((engine, n) => [engine, ENGINES[(n + 1) % ENGINES.length]!] as const);

async function statusOf({ cluster }: Stage, index: number) {
  await using client = await cluster.connect({ to: [index] });
  return await client.admin("status", {});
}

/** The paths and the sizes of a store's files. */
function filesOf({ world }: Stage, index: number, engine: EngineName): string[] {
  const directory = storeDirectory("data", engine);
  const files = [...world.disk(nodeName(index)).snapshot()].filter(([path, bytes]) =>
    bytes !== null && path.startsWith(`${directory}/`)
  );
  return files.map(([path, bytes]) => `${path} ${bytes!.length}`);
}

for (const [first, second] of PAIRS) {
  Deno.test(`a node with data in a ${first} store does not start with ${second}, and no file changes`, () => {
    const storage: { engine: EngineName } = { engine: first };
    return onStage({ nodes: 1, node: { storage } }, async (stage) => {
      const { cluster, world } = stage;
      const client = await cluster.connect();
      await client.put("k", "v");
      assertEquals((await statusOf(stage, 0)).store.engine.engine, first);
      cluster.kill(0);
      const before = filesOf(stage, 0, first);
      storage.engine = second;
      const error = await assertRejects(() => cluster.start(0), Error, `storage.engine ${first}`);
      assert(error.message.includes(`data/${first} holds data of the ${first} engine`), error.message);
      assert(error.message.includes(`the configuration says ${second}`), error.message);
      world.killNode(nodeName(0));
      assertEquals(filesOf(stage, 0, first), before);
      assertEquals(filesOf(stage, 0, second), []);
      storage.engine = first;
      await cluster.start(0);
      const again = await cluster.connect();
      assertEquals((await again.get("k")).texts(), ["v"]);
    });
  });

  Deno.test(`a node can change its engine from ${first} to ${second} while empty, but not back after a write`, () => {
    const storage: { engine: EngineName } = { engine: first };
    return onStage({ nodes: 1, node: { storage } }, async (stage) => {
      const { cluster, world } = stage;
      cluster.kill(0);
      storage.engine = second;
      await cluster.start(0);
      const client = await cluster.connect();
      await client.put("k", "v");
      cluster.kill(0);
      storage.engine = first;
      await assertRejects(() => cluster.start(0), Error, `the configuration says ${first}`);
      world.killNode(nodeName(0));
      storage.engine = second;
      await cluster.start(0);
    });
  });

  Deno.test(`a member whose ${first} store was removed fetches all data into a new ${second} store`, () => {
    const storage: { engine: EngineName } = { engine: first };
    return onStage({ nodes: 3, node: { storage } }, async (stage) => {
      const { cluster, world, until } = stage;
      const client = await cluster.connect({ to: [0] });
      for (let n = 0; n < 20; n++) await client.put(`k${n}`, "v");
      cluster.kill(2);
      const disk = world.disk(nodeName(2));
      const away = [...disk.snapshot()].filter(([path]) => !`${path}/`.startsWith(`data/${first}/`));
      disk.restore(new Map(away));
      storage.engine = second;
      await cluster.start(2);
      assert((await statusOf(stage, 2)).store.incomplete > 0);
      await until(async () => (await statusOf(stage, 2)).state === "serving");
      const { engine } = (await statusOf(stage, 2)).store;
      assertEquals([engine.engine, engine.keys], [second, 20]);
    });
  });
}

Deno.test("a node does not start if its directory has a damaged store of another engine, because that store may hold data", () => {
  const storage: { engine: EngineName } = { engine: "memory" };
  return onStage({ nodes: 1, node: { storage } }, async (stage) => {
    const { cluster, world } = stage;
    const client = await cluster.connect();
    await client.put("k", "v");
    cluster.kill(0);
    const disk = world.disk(nodeName(0));
    const log = "data/memory/0000000001.seg";
    disk.flipBit(log, 150);
    storage.engine = PAIRS[0]![1];
    await assertRejects(() => cluster.start(0), Error, "data/memory holds data");
    world.killNode(nodeName(0));
  });
});

Deno.test("only the memory engine can run without files (persist: false)", async () => {
  for (const engine of ENGINES.filter((engine) => engine !== "memory")) {
    const storage = { engine, persist: false };
    await assertRejects(
      () => onStage({ nodes: 1, node: { storage } }, async () => {}),
      RangeError,
      "needs the engine memory",
    );
  }
  await onStage({ nodes: 1, node: { storage: { persist: false } } }, async (stage) => {
    assertEquals((await statusOf(stage, 0)).store.engine.engine, "memory");
  });
});
