/**
 * Disk faults hit a node's journal, which holds its id and its ring, or the write-ahead log of its store. The node must
 * keep its identity or refuse to start, and must mark its store as incomplete if acknowledged writes may be missing.
 * These scenarios reproduce bugs that random histories found.
 */

import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { answerOf, nodeName, onStage, type Stage, startAlone, statusOf } from "../helpers/stage.ts";

const STORE = "data/lsm/wal/0000000001.seg";

function bytesOf({ world }: Stage, index: number, path: string): Uint8Array {
  return world.disk(nodeName(index)).snapshot().get(path)!;
}

/** The newest segment of a node's own journal. */
function journalOf({ world }: Stage, index: number): string {
  const paths = [...world.disk(nodeName(index)).snapshot().keys()];
  return paths.filter((path) => path.startsWith("data/node/") && path.endsWith(".seg")).sort().at(-1)!;
}

/** Run `play` with three nodes that all have the keys `k0` to `k4`. The third node was killed. */
function thirdDown(play: (stage: Stage) => Promise<void>): Promise<void> {
  return onStage({ nodes: 3 }, async (stage) => {
    await using client = await stage.cluster.connect({ to: [0] });
    for (let n = 0; n < 5; n++) await client.put(`k${n}`, `v${n}`, { w: 3 });
    stage.cluster.kill(2);
    await play(stage);
  });
}

for (const fault of ["misdirectedReadRate", "bitFlipRate"] as const) {
  Deno.test(`a node that reads wrong data from its disk at the start (${fault}) keeps its id and its cluster`, () =>
    thirdDown(async (stage) => {
      const { cluster, world } = stage;
      const before = await statusOf(stage, 1);
      let node = "";
      for (let misread = 1; misread <= 8; misread++) {
        const disk = world.disk(nodeName(2));
        let reads = 0;
        disk.beforeEach = (operation) => {
          if (operation === "read") disk.faults[fault] = ++reads === misread ? 1 : 0;
        };
        await startAlone(stage, 2);
        const { state, members, store, ...status } = await statusOf(stage, 2);
        node ||= status.node;
        assertEquals([state, members, store.damage], ["serving", before.members, 0], `read ${misread}`);
        assertEquals([status.node, store.engine.keys], [node, 5]);
        disk.beforeEach = null;
        world.heal();
        cluster.kill(2);
      }
    }));
}

Deno.test("a node with a damaged journal does not fall back to the one-member ring that it had before it joined", () =>
  thirdDown(async (stage) => {
    const { cluster, world } = stage;
    const disk = world.disk(nodeName(2));
    const whole = disk.snapshot();
    const journal = journalOf(stage, 2);
    for (let at = 64; at < whole.get(journal)!.length - 16; at += 29) {
      disk.restore(whole);
      disk.flipBit(journal, at);
      await startAlone(stage, 2);
      const { members, store } = await statusOf(stage, 2);
      assertEquals(members, 3, `byte ${at}`);
      // After damage any entry in the journal may be outdated, so the store counts as incomplete.
      const isDamaged = disk.snapshot().has(`${journal}.damaged`);
      assertEquals(store.incomplete > 0, isDamaged, `byte ${at}`);
      world.heal();
      cluster.kill(2);
    }
  }));

Deno.test("if damage to the node journal destroys the node's id, the node does not start until the journal is restored from a backup", () =>
  thirdDown(async (stage) => {
    const { cluster, world, until } = stage;
    const disk = world.disk(nodeName(2));
    const backup = disk.snapshot();
    await cluster.start(2);
    const { node } = await statusOf(stage, 2);
    cluster.kill(2);
    const journal = journalOf(stage, 2);
    for (const at of [9, 41]) disk.flipBit(journal, at);
    const before = bytesOf(stage, 2, journal);
    await assertRejects(() => cluster.start(2), Error, "from a backup");
    world.killNode(nodeName(2));
    assertEquals(bytesOf(stage, 2, journal), before);
    disk.restore(new Map([...disk.snapshot(), [journal, backup.get(journal)!]]));
    await cluster.start(2);
    await until(async () => (await statusOf(stage, 2)).state === "serving");
    assertEquals((await statusOf(stage, 2)).node, node);
  }));

Deno.test("damage to the last acknowledged write in a store's log is not taken for an unfinished write", () =>
  thirdDown(async (stage) => {
    const { cluster, world, until } = stage;
    world.disk(nodeName(2)).flipBit(STORE, bytesOf(stage, 2, STORE).length - 30);
    await startAlone(stage, 2);
    assertEquals((await statusOf(stage, 2)).state, "incomplete");
    world.heal();
    await until(async () => (await statusOf(stage, 2)).state === "serving");
    await using client = await cluster.connect({ to: [0] });
    for (let n = 0; n < 5; n++) assertEquals(await answerOf(stage, client, 2, `k${n}`), "found");
  }));

Deno.test("a store whose log was truncated is marked as possibly missing acknowledged writes (seed 471612020)", () =>
  thirdDown(async (stage) => {
    const { cluster, world, until } = stage;
    const file = world.environment(nodeName(2)).disk.open(STORE, { write: true });
    file.truncate(file.size() - 30); // as if the disk had written the last record to another place
    await file.sync();
    world.killNode(nodeName(2));
    await startAlone(stage, 2);
    assertEquals((await statusOf(stage, 2)).state, "incomplete");
    world.heal();
    await until(async () => (await statusOf(stage, 2)).state === "serving");
    await using client = await cluster.connect({ to: [0] });
    for (let n = 0; n < 5; n++) assertEquals(await answerOf(stage, client, 2, `k${n}`), "found");
  }));

Deno.test("a damaged store stays marked as possibly missing writes, even after a crash at any step of its repair", () =>
  thirdDown(async (stage) => {
    const { cluster, world, sleep } = stage;
    const disk = world.disk(nodeName(2));
    disk.flipBit(STORE, 150);
    const damaged = disk.snapshot();
    for (let crashAt = 1;; crashAt++) {
      disk.restore(damaged);
      let changes = 0;
      disk.beforeEach = (operation) => {
        if (["read", "list", "exists", "open"].includes(operation)) return;
        if (++changes === crashAt) world.crashNode(nodeName(2));
      };
      world.network.partition([nodeName(2)], [nodeName(0), nodeName(1)]);
      const started = cluster.start(2).then(() => true, () => false);
      const isUp = await Promise.race([started, sleep(500)]); // a start that was interrupted never resolves
      disk.beforeEach = null;
      if (isUp) return assert(crashAt > 20);
      await cluster.start(2);
      assert((await statusOf(stage, 2)).store.incomplete > 0, `crash at ${crashAt}`);
      world.heal();
      cluster.kill(2);
    }
  }));

Deno.test("a node that cannot write its journal reports this, and `cluster.heal()` restarts the node (seed 47)", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, world } = stage;
    const disk = world.disk(nodeName(2));
    // Node 2 has to write to its journal when another member restarts.
    disk.beforeEach = (operation, path) => {
      disk.faults.writeErrorRate = operation === "write" && path.startsWith("data/node/") ? 1 : 0;
    };
    cluster.kill(1);
    await cluster.start(1);
    await stage.until(async () => (await statusOf(stage, 2)).state.startsWith("poisoned: "));
    disk.beforeEach = null;
    disk.faults.writeErrorRate = 0;
    await cluster.heal();
    assertEquals((await statusOf(stage, 2)).state, "serving");
  }));

Deno.test("`cluster.heal()` restarts a node whose disk failed to sync, and restores the node's journal if damaged (seed 930215)", () =>
  onStage({ nodes: 3, faults: [] }, async (stage) => {
    const { cluster, world, until, sleep } = stage;
    const client = await cluster.connect({ to: [0] });
    for (let n = 0; n < 5; n++) await client.put(`k${n}`, `v${n}`, { w: 3 });
    await sleep(100);
    const disk = world.disk(nodeName(2));
    disk.faults.syncErrorRate = 1;
    await until(async () => {
      await client.put("k0", "again", await client.get("k0"));
      return (await statusOf(stage, 2)).state.startsWith("poisoned");
    });
    disk.faults.syncErrorRate = 0;
    // A running node does not notice this damage to its journal.
    for (const [path, bytes] of disk.snapshot()) {
      if (!path.startsWith("data/node/") || bytes === null) continue;
      for (let at = 0; at < bytes.length; at += 16) disk.flipBit(path, at, 3);
    }
    await cluster.heal();
    assert(cluster.faultLog.some(({ what }) => what.includes("journal is brought back")));
    assertEquals((await statusOf(stage, 2)).state, "serving");
  }));
