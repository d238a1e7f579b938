/**
 * A node starts on an older copy of its disk, such as a restored snapshot (item 50 of `tests/FAULTS.md`). The node must
 * cause no stale read, must not vote on ring changes, and must fetch the data that it lacks. Several of these scenarios
 * reproduce bugs that random histories found.
 */

import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import type { DiskSnapshot } from "../../../storage/env/simulated/disk.ts";
import { answerOf, nodeName, type Stage, startAlone, startOutsider, statusOf } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import * as paxos from "../../../actors/dynamo/ring/paxos.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

/** Copy the disk of node 2, and start the node again. So the copy is older than the disk. */
async function withBackup({ cluster, world }: Stage): Promise<DiskSnapshot> {
  const client = await cluster.connect({ to: [0] });
  await client.put("k", "old", { w: 3 });
  await client.close();
  cluster.kill(2);
  const backup = world.disk(nodeName(2)).snapshot();
  await cluster.start(2);
  return backup;
}

/** Write a new value that nodes 0 and 2 acknowledge, while node 1 is cut off. */
async function writeNew({ cluster, world, until }: Stage): Promise<void> {
  const client = await cluster.connect({ to: [0] });
  await until(() => client.get("k", { r: 3 }).then(() => true, () => false));
  world.network.partition([nodeName(1)], [nodeName(0), nodeName(2)]);
  await client.put("k", "new", { context: (await client.get("k")).context });
  await client.close();
}

/** The event before the node with the older copy reaches another member. */
const MEETINGS = {
  "no other member has restarted": () => Promise.resolve(),
  "another member has lost power": async ({ cluster }: Stage) => {
    cluster.kill(1, { power: true });
    await cluster.start(1);
  },
  "the node has started three times alone": async (stage: Stage) => {
    for (let run = 0; run < 3; run++) {
      await startAlone(stage, 2);
      stage.cluster.kill(2);
    }
  },
};

for (const [name, before] of Object.entries(MEETINGS)) {
  Deno.test(`FAULTS 50: a node with an older copy of its disk causes no stale read (${name})`, () =>
    onStageWithPast({ nodes: 3 }, async (stage) => {
      const { cluster, world, sleep, until } = stage;
      const backup = await withBackup(stage);
      await writeNew(stage);
      cluster.kill(2);
      world.disk(nodeName(2)).restore(backup);
      await before(stage);
      // Node 2 has the older copy, and reaches only node 1, which has the old value, too.
      world.heal();
      world.network.partition([nodeName(0)], [nodeName(1), nodeName(2)]);
      await cluster.start(2);
      const through = await Promise.all([1, 2].map((index) => cluster.connect({ to: [index] })));
      for (let read = 0; read < 30; read++) {
        for (const client of through) {
          const answer = await client.get("k", { timeoutMs: 300 }).then((got) => got.texts(), () => null);
          if (answer !== null) assertEquals(answer, ["new"]);
        }
        await sleep(20);
      }
      assertEquals(await answerOf(stage, through[0]!, 2, "k"), "incomplete");
      world.heal();
      // If node 1 has lost power, it also fetches data from the others.
      for (const index of [1, 2]) {
        await until(async () => (await statusOf(stage, index)).state === "serving");
      }
      assertEquals(await answerOf(stage, through[0]!, 2, "k"), "found");
      await until(() => through[1]!.get("k", { r: 3 }).then(() => true, () => false)); // until all replicas answer
      assertEquals((await through[1]!.get("k", { r: 3 })).texts(), ["new"]);
    }));
}

Deno.test("FAULTS 50: an isolated node with an older copy of its disk answers no reads, even with R = 1", () =>
  onStageWithPast({ nodes: 3, node: { quorum: { n: 3, r: 1, w: 3 } } }, async (stage) => {
    const { cluster, world, until } = stage;
    const backup = await withBackup(stage);
    const client = await cluster.connect({ to: [0] });
    await until(() => client.put("k", "new", { timeoutMs: 500 }).then(() => true, () => false));
    cluster.kill(2);
    world.disk(nodeName(2)).restore(backup);
    await startAlone(stage, 2);
    const alone = await cluster.connect({ to: [2] });
    for (let read = 0; read < 5; read++) await assertRejects(() => alone.get("k", { timeoutMs: 300 }));
    world.heal();
    await until(() => alone.get("k").then((got) => got.texts().includes("new"), () => false));
  }));

Deno.test("FAULTS 50: after a disk rollback, a node does not count towards R until it has contacted all members (seed 773565690)", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    const first = await cluster.connect({ to: [0] });
    await first.put("k", "old", { w: 3 });
    cluster.kill(2);
    const disk = world.disk(nodeName(2));
    const backup = disk.snapshot();
    world.network.partition([nodeName(1)], [nodeName(0), nodeName(2)]);
    await cluster.start(2);
    await until(() => first.put("k", "new", { timeoutMs: 300 }).then(() => true, () => false));
    cluster.kill(2);
    disk.restore(backup);
    // Node 2 reaches only node 1, which has not heard of the start that the copy lacks.
    world.heal();
    world.network.partition([nodeName(0)], [nodeName(1), nodeName(2)]);
    await cluster.start(2);
    const last = await cluster.connect({ to: [1] });
    for (let read = 0; read < 30; read++) {
      await assertRejects(() => last.get("k", { timeoutMs: 300 }));
      await sleep(20);
    }
    assertMatch((await statusOf(stage, 2)).state, /^moved: /);
    world.heal();
    await until(() => last.get("k").then((got) => got.texts().includes("new"), () => false));
  }));

Deno.test("after its data directory was moved, a node serves as soon as it has reached every member, and copies no data", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const client = await cluster.connect({ to: [0] });
    await client.put("k", "v", { w: 3 });
    cluster.kill(2);
    const disk = world.disk(nodeName(2));
    disk.restore(disk.snapshot());
    world.network.partition([nodeName(0)], [nodeName(1), nodeName(2)]);
    await cluster.start(2);
    await sleep(3_000);
    assertMatch((await statusOf(stage, 2)).state, /^moved: /);
    world.heal();
    await stage.until(async () => (await statusOf(stage, 2)).state === "serving");
    assertEquals((await statusOf(stage, 2)).store.incomplete, 0);
    cluster.kill(2); // the node remembers this after a restart
    await startAlone(stage, 2);
    assertEquals((await statusOf(stage, 2)).state, "serving");
  }));

Deno.test("FAULTS 50: a node with an older copy of its disk is not mistaken for a second node with the same id", () =>
  onStageWithPast({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    const backup = await withBackup(stage);
    for (let run = 0; run < 3; run++) {
      cluster.kill(2);
      await cluster.start(2);
      await sleep(2_000); // until all members have heard of this start
    }
    const { writerId } = (await statusOf(stage, 2)).store;
    for (const power of [false, true]) {
      cluster.kill(2, { power });
      world.disk(nodeName(2)).restore(backup);
      await cluster.start(2);
      await sleep(10_000);
      await until(async () => (await statusOf(stage, 2)).state === "serving");
      assert((await statusOf(stage, 2)).store.writerId !== writerId);
    }
  }));

for (let seed = 1; seed <= 2; seed++) {
  Deno.test(`FAULTS 50: a node whose disk was rolled back can still refute the gossip that it has failed (seed 255713644; run ${seed})`, () =>
    onStageWithPast({ nodes: 3, seed }, async (stage) => {
      const { cluster, world, sleep, until } = stage;
      const startWith = async (met: number, other: number) => {
        world.heal();
        world.network.partition([nodeName(met), nodeName(2)], [nodeName(other)]);
        await cluster.start(2);
        await sleep(3_000);
      };
      cluster.kill(2);
      const backup = world.disk(nodeName(2)).snapshot();
      const putBack = () => {
        cluster.kill(2);
        world.disk(nodeName(2)).restore(backup);
      };
      await startWith(0, 1); // only node 0 hears of this start
      putBack();
      await startWith(1, 0); // the copy starts with the same start number, and only node 1 hears of it
      world.heal();
      world.network.partition([nodeName(0), nodeName(2)], [nodeName(1)]);
      await sleep(3_000); // node 0 knows the other start, so node 2 raises its start number
      putBack();
      await startWith(1, 0); // the copy starts again, and node 1 makes it raise its start number to the same one
      world.heal();
      await sleep(2_000);
      world.network.partition([nodeName(2)], [nodeName(0), nodeName(1)]);
      const client = await cluster.connect({ to: [0] });
      const isAlive = async () => {
        const { members } = await client.admin("clusterState", {});
        return members.every(({ liveness }) => liveness === "alive");
      };
      await until(async () => !await isAlive());
      world.heal();
      await until(isAlive); // because node 2 refutes the suspicion
    }));
}

testWithSubstitutes(
  "FAULTS 50: after a disk rollback, a node does not vote on ring changes: it may have forgotten votes",
  () => {
    const asked: string[] = [];
    substitute(paxos, (original) => ({
      onPrepare: (acceptor, self, ...rest) => {
        asked.push(self);
        return original.onPrepare(acceptor, self, ...rest);
      },
    }));
    return onStageWithPast({ nodes: 3 }, async (stage) => {
      const { cluster, world, sleep } = stage;
      cluster.kill(2);
      const backup = world.disk(nodeName(2)).snapshot();
      await cluster.start(2);
      await sleep(1_000);
      cluster.kill(2);
      world.disk(nodeName(2)).restore(backup);
      await cluster.start(2);
      await sleep(5_000);
      const client = await cluster.connect({ to: [0] });
      const { cluster: name } = await client.admin("clusterState", {});
      const member = await startOutsider(stage);
      asked.length = 0;
      const outcome = await client.admin(
        "admit",
        {
          ...{
            member,
            cluster: name,
            partitions: 16,
            n: 3,
            hash: "crc16-slots",
            holdsData: false,
          },
        },
        { timeoutMs: 8_000 },
      ).catch((error: Error) => error);
      assertMatch(JSON.stringify(outcome), /these members did not vote: node3.invalid:3003/);
      assert(asked.includes(cluster.node(0).id) && !asked.includes(cluster.node(2).id));
      cluster.kill(2, { power: true });
      await cluster.start(2);
      assert(!(await statusOf(stage, 2)).votes, "the journal has saved the doubt");
    });
  },
);

Deno.test("FAULTS 50: a node rolled back to a disk snapshot refetches the partitions it gained after the snapshot (seed 986000427)", () =>
  onStageWithPast({ nodes: 4 }, async (stage) => {
    const { cluster, world, until, sleep } = stage;
    const backup = await withBackup(stage);
    const client = await cluster.connect({ to: [0] });
    const leaver = await cluster.connect({ to: [3] });
    const { terminated } = cluster.node(3);
    await until(async () => (await leaver.admin("leave", { confirmed: true })).ok);
    await terminated;
    const keys = Array.from({ length: 20 }, (_, n) => `k${n}`);
    for (const key of keys) await client.put(key, "v", { w: 3 });
    cluster.kill(2);
    world.disk(nodeName(2)).restore(backup);
    await cluster.start(2);
    const through = await cluster.connect({ to: [2] });
    for (let left = keys; left.length > 0; await sleep(100)) {
      const answers = await Promise.all(left.map((key) => answerOf(stage, client, 2, key)));
      assert(!answers.includes("missing"), "missing before the data was fetched");
      const reads = left.map((key) =>
        through.get(key, { r: 1, timeoutMs: 100 }).then((got) => got.texts(), () => ["v"])
      );
      for (const read of await Promise.all(reads)) assertEquals(read, ["v"]);
      left = left.filter((_, at) => answers[at] !== "found");
    }
  }));
