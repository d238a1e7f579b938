/**
 * Tests atomic changes in clusters of various shapes, and while members join, leave, are replaced or are restored from
 * backups. Of several racing clients exactly one must win, and no two increments may return the same number.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { restore } from "../../../actors/node/offline/restore.ts";
import type { Client } from "../../../net/client/client.ts";
import type { NodeOptions } from "../../../net/server/node.ts";
import { failureOf, nodeName, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";
import { Counting, hasFailed, keysOf, maxTerms, onAtomicStage, redisAt } from "../helpers/counter_clients.ts";
import { down, isAtRest } from "../helpers/membership_under_load.ts";

const KEYS = keysOf(24);
const SLOW = { timeoutMs: 40_000 };

/** Asserts that of several clients that create the same key at the same time, exactly one wins. */
async function assertOneWinner(clients: readonly Client[], key: string): Promise<void> {
  const results = await Promise.all(
    clients.map((client, index) => client.compareAndSet(key, `${index}`, {})),
  );
  const winners = results.flatMap(({ isWritten }, index) => isWritten ? [`${index}`] : []);
  assertEquals(winners.length, 1);
  for (const client of clients) {
    assertEquals((await client.get(key, { linearizable: true })).texts(), winners);
  }
}

const SHAPES: readonly (readonly [name: string, nodes: number, NodeOptions, survives: number])[] = [
  ["N = 1", 3, { quorum: { n: 1, r: 1, w: 1 } }, 0],
  ["N = 2", 3, { quorum: { n: 2, r: 1, w: 1 } }, 0],
  ["N = 5", 5, { quorum: { n: 5, r: 2, w: 2 } }, 2],
  ["R = W = 1", 3, { quorum: { n: 3, r: 1, w: 1 } }, 1],
  ["R = W = N", 3, { quorum: { n: 3, r: 3, w: 3 } }, 1],
];

for (const [name, nodes, node, survives] of SHAPES) {
  Deno.test(`with ${name}, changes have one winner, and survive the loss of ${survives} owners, but no more`, () =>
    onAtomicStage({ nodes, node }, async (stage) => {
      const { cluster, sleep } = stage;
      const clients = await Promise.all(others(nodes).map((index) => cluster.connect({ to: [index] })));
      await assertOneWinner(clients, "name");
      const owners = await replicasOf(clients[0]!, KEYS[0]!);
      const left = others(nodes, ...owners.slice(0, survives + 1));
      const counting = new Counting(stage, KEYS, 100);
      await counting.startAt(left);
      await counting.assertSucceeds(1_000);
      for (const index of owners.slice(0, survives)) cluster.kill(index, { power: true });
      await sleep(2_000);
      await counting.assertSucceeds(1_000);
      await counting.stop();
      cluster.kill(owners[survives]!, { power: true });
      await sleep(100);
      const client = clients[left[0]!]!;
      assert((await failureOf(client.increment(KEYS[0]!))).definite);
      await failureOf(client.get(KEYS[0]!, { linearizable: true }));
      await cluster.heal();
      await counting.assertCounted(client);
    }));
}

async function join({ cluster }: Stage, index: number): Promise<void> {
  await cluster.start(index);
  await using joiner = await cluster.connect({ to: [index] });
  const outcome = await joiner.admin("join", { known: cluster.node(0).address }, SLOW);
  assert(outcome.ok, JSON.stringify(outcome));
}

/** Increments keys at the nodes `at` while `change` runs. Afterwards the cluster has `members` members. */
async function countThrough(
  stage: Stage,
  counting: Counting,
  at: readonly number[],
  members: number,
  change: (client: Client) => Promise<unknown>,
): Promise<number> {
  const client = await stage.cluster.connect({ to: [0] });
  await counting.startAt(at);
  await counting.assertSucceeds(1_000);
  const fromMs = stage.world.now();
  await change(client);
  await stage.until(() => isAtRest(client, members));
  await stage.sleep(1_000);
  await counting.assertSucceeds(1_000, `with ${members} members`);
  await counting.stop();
  return counting.since(fromMs).filter(hasFailed).length;
}

Deno.test("numbers stay unique while a cluster grows from one node to five, and shrinks again", () =>
  onAtomicStage({ nodes: 1, machines: 5 }, async (stage) => {
    const counting = new Counting(stage, KEYS, 80);
    let failures = 0;
    for (const index of [1, 2, 3, 4]) {
      failures += await countThrough(
        stage,
        counting,
        others(index).slice(-2),
        index + 1,
        () => join(stage, index),
      );
    }
    for (const index of [4, 3]) {
      failures += await countThrough(stage, counting, [0, 1], index, async () => {
        assert((await (await stage.cluster.connect({ to: [index] })).admin("leave", {}, SLOW)).ok);
      });
    }
    assert(failures <= 6, `${failures} calls have failed`);
    await counting.assertCounted(await stage.cluster.connect({ to: [0] }));
  }));

for (const how of ["removed by force", "replaced by a new node"] as const) {
  Deno.test(`numbers stay unique while a lost leader is ${how}`, () =>
    onAtomicStage({ nodes: 4, machines: 5 }, async (stage) => {
      const { cluster } = stage;
      const counting = new Counting(stage, KEYS, 250);
      const { id } = cluster.node(3);
      await countThrough(stage, counting, [0, 2], how === "removed by force" ? 3 : 4, async (client) => {
        assert(stage.terms.some(({ node }) => node === id));
        cluster.kill(3);
        if (how === "removed by force") {
          return assert((await client.admin("forceRemove", { ids: [id], alive: true }, SLOW)).ok);
        }
        await stage.until(async () => await down(client) === 1);
        await cluster.start(4);
        const heir = await cluster.connect({ to: [4] });
        assert((await heir.admin("replace", { known: cluster.node(0).address, old: id }, SLOW)).ok);
      });
      await counting.assertCounted(await cluster.connect({ to: [0] }));
    }));
}

async function backUp({ cluster, until }: Stage, index: number): Promise<void> {
  await using client = await cluster.connect({ to: [index] });
  const begun = await client.admin("backup", { directory: "/backup", alone: true });
  assert(begun.ok);
  await until(async () => {
    const progress = await client.admin("backupProgress", { number: begun.number });
    return progress.ok && progress.outcome?.ok === true;
  });
}

/** Kills a node, and replaces its data by its backup. */
async function putBack({ cluster, world }: Stage, index: number, wholeCluster: boolean): Promise<void> {
  cluster.kill(index);
  const disk = world.disk(nodeName(index));
  disk.restore(new Map([...disk.snapshot()].filter(([path]) => !`${path}/`.startsWith("data/"))));
  await restore(
    world.environment(nodeName(index)),
    { backup: "/backup", path: "data", wholeCluster },
    () => {},
  );
}

Deno.test("numbers stay unique while a leader is restored from an old backup", () =>
  onAtomicStage({ nodes: 3 }, async (stage) => {
    const { cluster, sleep, terms } = stage;
    const counting = new Counting(stage, KEYS, 100);
    await countThrough(stage, counting, [0, 1], 3, async () => {
      await backUp(stage, 2);
      await sleep(1_000);
      await putBack(stage, 2, false);
      const before = terms.length;
      const { id } = await cluster.start(2);
      await stage.until(() => terms.slice(before).some(({ node }) => node === id));
      await sleep(3_000);
    });
    await counting.assertCounted(await cluster.connect());
  }));

Deno.test("changes work again after all members are restored from backups that hold different terms", () =>
  onAtomicStage({ nodes: 3 }, async (stage) => {
    const { cluster, until, terms } = stage;
    const before = await cluster.connect();
    for (const index of [0, 1, 2]) {
      for (const key of KEYS) await before.increment(key);
      await backUp(stage, index);
      await cluster.stop(index);
      for (const key of KEYS) await before.increment(key);
      await cluster.heal();
    }
    for (const index of [0, 1, 2]) await putBack(stage, index, true);
    await Promise.all([0, 1, 2].map((index) => cluster.start(index)));
    for (const index of [0, 1, 2]) {
      await until(async () => (await statusOf(stage, index)).state === "serving");
    }
    const [client, termsBefore] = [await cluster.connect(), terms.length];
    for (const key of KEYS) {
      // The backups hold 1, 3 and 5. Every majority includes one of the two later ones.
      const sum = await client.increment(key);
      assert(sum === 4 || sum === 6, `${key} is ${sum}`);
      await stage.sleep(500);
      assertEquals(
        [await client.increment(key), (await client.get(key, { r: 3 })).texts()],
        [sum + 1, [
          `${sum + 1}`,
        ]],
      );
    }
    assert(maxTerms(terms.slice(termsBefore)) <= 2);
  }));

for (const later of ["INCRBY k 100", "DEL k", "SET k 5"]) {
  Deno.test(`a leader returns with a change that reached nobody else; it does not undo a later ${later}`, () =>
    onAtomicStage({ nodes: 3 }, async (stage) => {
      const { cluster, world, sleep } = stage;
      const [leader, second] = await replicasOf(await cluster.connect(), "k") as [number, number];
      const [early, redis] = [await cluster.connect({ to: [leader] }), await redisAt(stage, second)];
      assertEquals(await early.increment("k"), 1);
      await sleep(100);
      // The links are so slow that the leader has synced its version long before the version arrives anywhere.
      for (const to of others(3, leader)) {
        Object.assign(world.network.link(nodeName(leader), nodeName(to)), {
          delayMinMs: 100,
          delayMaxMs: 100,
        });
      }
      const lost = failureOf(early.increment("k", 7));
      await sleep(50);
      for (const to of others(3, leader)) world.network.link(nodeName(leader), nodeName(to)).lossRate = 1;
      await sleep(150);
      assertEquals((await early.get("k", { r: 1 })).texts(), ["8"]);
      cluster.kill(leader);
      assertEquals((await lost).definite, false);
      world.network.heal();
      await sleep(100);
      assertEquals(await redis.ask(later), { "INCRBY k 100": 101, "DEL k": 1, "SET k 5": "OK" }[later]);
      const expected = await redis.ask("GET k");
      await cluster.heal();
      const client = await cluster.connect({ to: [leader] });
      for (const waitMs of [0, 30_000]) {
        await sleep(waitMs);
        assertEquals(await (await redisAt(stage, leader)).ask("GET k"), expected);
        assertEquals((await client.get("k", { r: 3 })).texts(), expected === null ? [] : [expected]);
      }
      assertEquals(await client.increment("k"), Number(expected) + 1);
    }));
}
