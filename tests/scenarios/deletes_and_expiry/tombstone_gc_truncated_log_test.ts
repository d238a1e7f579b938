/**
 * Tests tombstone collection on a node whose log later loses its end. The node cannot tell this damage from an ordinary
 * crash, so the truncation must not expose an old value whose tombstone the other members have already collected.
 */

import type { Client } from "../../../net/client/client.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { DiskError } from "../../../storage/env/environment.ts";
import { LsmEngine } from "../../../storage/lsm/engine.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, type Stage, statusOf } from "../helpers/stage.ts";

const OPTIONS = {
  nodes: 3,
  node: { storage: { engine: "lsm", reserveBytes: 64 * 1024 } },
  internals: { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } },
} as const;
const VICTIM = 1;
const KEY = "deleted";

/** Each damage leaves the first `keptBytes` of a segment. */
const DAMAGES = {
  truncated: (bytes: Uint8Array, keptBytes: number) => bytes.slice(0, keptBytes),
  zeroed: (bytes: Uint8Array, keptBytes: number) => bytes.slice().fill(0, keptBytes),
};
type LogDamage = keyof typeof DAMAGES;

const diskOf = ({ world }: Stage) => world.disk(nodeName(VICTIM));
const pathsOf = (stage: Stage, pattern: RegExp) =>
  [...diskOf(stage).snapshot().keys()].filter((path) => pattern.test(path)).sort();
const tablesOf = (stage: Stage) => pathsOf(stage, /^data\/lsm\/.*\.sst$/);

async function countCollected(stage: Stage): Promise<number> {
  const statuses = await Promise.all([0, 1, 2].map((index) => statusOf(stage, index)));
  return statuses.reduce((sum, { store }) => sum + store.tombstones.collected, 0);
}

async function writeKey({ cluster }: Stage): Promise<Client> {
  const client = await cluster.connect({ to: [0] });
  await client.set(KEY, "old", { w: 3 });
  await client.set("kept", "the damage begins here", { w: 3 });
  return client;
}

async function deleteAndCollect(stage: Stage, client: Client): Promise<void> {
  await client.delete(KEY, { w: 3 });
  await stage.until(async () => await countCollected(stage) === 3);
}

async function startVictim(stage: Stage): Promise<void> {
  await stage.cluster.start(VICTIM);
  await stage.sleep(20_000);
  assertEquals((await statusOf(stage, VICTIM)).store.incomplete, 0);
}

/** Destroys all that the victim's newest segment has behind the old value, or else behind its header. */
async function damageLog(stage: Stage, damage: LogDamage): Promise<void> {
  stage.cluster.kill(VICTIM);
  const files = new Map(diskOf(stage).snapshot());
  const path = pathsOf(stage, /^data\/lsm\/wal\/.*\.seg$/).at(-1)!;
  const bytes = files.get(path)!;
  const keptBytes = Math.max(64, new TextDecoder("latin1").decode(bytes).indexOf("the damage begins here"));
  diskOf(stage).restore(files.set(path, DAMAGES[damage](bytes, keptBytes)));
  await startVictim(stage);
}

async function readAfterDamage(stage: Stage, damage: LogDamage): Promise<string[]> {
  await using client = await writeKey(stage);
  await deleteAndCollect(stage, client);
  await damageLog(stage, damage);
  return (await client.get(KEY, { r: 3 })).texts();
}

for (const damage of ["truncated", "zeroed"] as const) {
  Deno.test(`a log whose end is ${damage} brings back no value whose tombstone was collected`, () =>
    onStage(OPTIONS, async (stage) => assertEquals(await readAfterDamage(stage, damage), [])));
}

Deno.test("planted bug: an engine confirms a flush that it has not made, and a deleted value returns", async () => {
  using _ = replacementScope();
  replaceMethod(LsmEngine.prototype, "flushThrough", () => () => Promise.resolve());
  await onStage(OPTIONS, async (stage) => assertEquals(await readAfterDamage(stage, "truncated"), ["old"]));
});

Deno.test("a truncated log does not bring back an outdated copy that was dropped and fetched again", () =>
  onStage(OPTIONS, async (stage) => {
    await using client = await writeKey(stage);
    const old = diskOf(stage).snapshot();
    await deleteAndCollect(stage, client);
    stage.cluster.kill(VICTIM);
    diskOf(stage).restore(old);
    await startVictim(stage);
    assertEquals((await client.get(KEY, { r: 3 })).texts(), [], "before the damage");
    await damageLog(stage, "truncated");
    assertEquals((await client.get(KEY, { r: 3 })).texts(), []);
  }));

function refuseTables(stage: Stage, code: DiskError["code"]): void {
  diskOf(stage).beforeEach = (operation, path) => {
    if (operation === "open" && path.endsWith(".sst")) throw new DiskError(code, path, operation);
  };
}

Deno.test("no member removes a tombstone while one member cannot flush it", () =>
  onStage(OPTIONS, async (stage) => {
    await using client = await writeKey(stage);
    refuseTables(stage, "exhausted");
    await client.delete(KEY, { w: 3 });
    await stage.sleep(20_000);
    assertEquals(await countCollected(stage), 0);
    diskOf(stage).beforeEach = null;
    await stage.until(async () => await countCollected(stage) === 3);
  }));

Deno.test("tombstones are collected although a flush finds no space", () =>
  onStage({ ...OPTIONS, node: { storage: { engine: "lsm", reserveBytes: 0 } } }, async (stage) => {
    await using client = await writeKey(stage);
    refuseTables(stage, "no-space");
    await deleteAndCollect(stage, client);
    assertEquals(tablesOf(stage), []);
  }));

Deno.test("a full disk collects tombstones, and does not spend its reserve on flushing them", async () => {
  using _ = replacementScope();
  replaceMethod(LsmEngine.prototype, "reclaim", () => () => Promise.resolve()); // it flushes if that frees space
  await onStage(OPTIONS, async (stage) => {
    await stage.sleep(500); // until the space is reserved
    await using client = await writeKey(stage);
    diskOf(stage).faults.capacityBytes = diskOf(stage).usedBytes;
    await deleteAndCollect(stage, client);
    assertEquals(tablesOf(stage), []);
  });
});

Deno.test("a round flushes nothing if an ordinary flush has covered its tombstones", async () => {
  using _ = replacementScope();
  const engines = new Set<LsmEngine>();
  replaceMethod(LsmEngine.prototype, "write", (original) =>
    function (this: LsmEngine, changes) {
      engines.add(this);
      return original.call(this, changes);
    });
  await onStage(
    { ...OPTIONS, internals: { tuning: { gcEveryMs: 500, gcWaitMs: 20_000 } } },
    async (stage) => {
      await using client = await writeKey(stage);
      await client.delete(KEY, { w: 3 });
      await stage.sleep(3_000); // the key is listed, and the round is not announced yet
      for (const engine of engines) await engine.compact();
      await client.set("later", "stays in the log", { w: 3 });
      const tables = tablesOf(stage);
      assert(tables.length > 0);
      await stage.until(async () => await countCollected(stage) === 3);
      assertEquals(tablesOf(stage), tables);
    },
  );
});
