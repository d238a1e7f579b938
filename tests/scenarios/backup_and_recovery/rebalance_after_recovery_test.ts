/**
 * After most machines of a cluster are lost, `denamo recover` makes a smaller cluster of the survivors. That cluster
 * must keep serving with fewer replicas until new machines have joined and `rebalance` has restored full replication.
 * One test covers the initial setup of a cluster, which can also require a `rebalance`.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { onStage, statusOf } from "../helpers/stage.ts";
import { BACKUP, backUp, lose } from "../helpers/backups.ts";
import { Machines } from "../helpers/multi_node_machines.ts";
import { recoverAll, type } from "../helpers/operator.ts";
import { fill, findKeys, KEYS, kill, recoverWithout } from "../helpers/disaster_recovery.ts";

const FAST_COLLECTION = { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } };
const withCollection: typeof onStage = (options, play) =>
  onStage({ ...options, internals: FAST_COLLECTION }, play);

async function recoverOn(machines: Machines, names: string): Promise<void> {
  const survivors = machines.on(names).filter((index) => machines.running.includes(index));
  const lost = machines.idsOf(machines.running.filter((index) => !survivors.includes(index)));
  kill(machines.stage, ...machines.running);
  await recoverAll(machines.stage, survivors, `denamo recover data --lost ${lost}`);
  await machines.stage.sleep(10_000);
}

/** The sets of machines that hold a partition, such as `abc`. */
async function placesOf({ stage }: Machines): Promise<string[]> {
  await using client = await stage.cluster.connect({ to: [0] });
  const { members, owners } = await client.admin("ring", {});
  return [...new Set(owners.map((list) => list.map((owner) => members[owner]!.zone).sort().join("")))];
}

async function assertAdvisesRebalance({ stage }: Machines, code: string): Promise<void> {
  const problem = (await statusOf(stage, 0)).health.problems.find((problem) => problem.code === code);
  assertMatch(problem?.help.at(-1)?.command ?? "no advice", /^denamo rebalance/);
}

async function rebalance(machines: Machines): Promise<void> {
  await machines.succeed("rebalance", {});
  await machines.untilAtRest(machines.running.length);
  await machines.stage.until(async () => (await statusOf(machines.stage, 0)).health.problems.length === 0);
}

Deno.test("the last machine keeps one copy and takes writes, from recover until the rebalance has ended", () =>
  Machines.play({ layout: "aaabbbcccddee", founders: 9 }, async (stage, machines) => {
    const { random } = stage.world.environment("harness");
    {
      await using client = await stage.cluster.connect();
      for (const key of KEYS) await client.set(`large ${key}`, random.bytes(50_000), { w: 3 });
    }
    const disk = machines.disk("a");
    disk.sizeBytes = 2.5 * disk.usedBytes;
    await recoverOn(machines, "a");
    await fill(stage);
    assertEquals(await placesOf(machines), ["a"]);
    await assertAdvisesRebalance(machines, "under-replicated");
    for (const index of machines.on("de")) await machines.start(index);
    await machines.untilAtRest(7);
    assertEquals(await placesOf(machines), ["a"]);
    await assertAdvisesRebalance(machines, "under-replicated");
    await rebalance(machines);
    assertEquals(await placesOf(machines), ["ade"]);
    assertEquals(await findKeys(stage), KEYS);
  }));

Deno.test("after recover to a single node, nodes join as staged until a rebalance has restored all copies", () =>
  Machines.play({ layout: "abcaddef", founders: 3 }, async (stage, machines) => {
    await fill(stage);
    await recoverOn(machines, "a");
    await machines.succeed("rebalance", {}); // it has nothing to move yet
    for (const index of [3, 4, 5]) await machines.start(index);
    await machines.untilAtRest(4);
    assertEquals(await placesOf(machines), ["a"]);
    const { health: { problems } } = await statusOf(stage, 0);
    assertMatch(problems[0]!.help[0]!.purpose, /add a node on a new machine/);
    await machines.start(6);
    await machines.untilAtRest(5);
    await rebalance(machines);
    assertEquals(await placesOf(machines), ["ade"]);
    await machines.start(7);
    await machines.untilAtRest(6);
    assertMatch((await placesOf(machines)).join(), /f/);
    assertEquals(await findKeys(stage), KEYS);
  }));

Deno.test("after recover, rebalance asks before it puts all copies on the last machine", () =>
  Machines.play({ layout: "aaabc" }, async (stage, machines) => {
    await fill(stage);
    await recoverOn(machines, "a");
    assertMatch(await machines.ask("rebalance", {}), /^unconfirmed.*copies on one machine/);
    assertEquals(await placesOf(machines), ["a"]);
  }));

Deno.test("after recover, replace refuses a sole owner that is down, and takes over its keys when it is back", () =>
  Machines.play({ layout: "aaabca", founders: 5 }, async (stage, machines) => {
    await fill(stage);
    await recoverOn(machines, "a");
    const request = { known: stage.cluster.node(0).address, old: stage.cluster.node(2).id };
    await stage.cluster.start(5);
    kill(stage, 2);
    await stage.until(async () => (await statusOf(stage, 0)).alive === 2);
    assertMatch(await machines.ask("replace", request, 5), /last copy.*denamo force-remove/);
    await stage.cluster.start(2);
    await stage.until(async () => (await statusOf(stage, 0)).alive === 3);
    await machines.replace(request.old, 5);
    await machines.untilAtRest(3);
    assertEquals(await findKeys(stage), KEYS);
  }));

Deno.test("if one of two new machines is lost in the rebalance after recover, status advises only its replacement", () =>
  Machines.play({ layout: "aabcded", founders: 4 }, async (stage, machines) => {
    await fill(stage);
    await recoverOn(machines, "a");
    await machines.addStaged(4, 5, 6);
    await machines.setBudget({ isPaused: true, maxBytesPerS: null }, 5);
    await machines.succeed("rebalance", {});
    const [lost] = await machines.lose(5);
    const advice = JSON.stringify((await statusOf(stage, 0)).health.problems);
    assertEquals(advice.match(/denamo (replace|force-remove)/g), ["denamo replace"]);
    await machines.start(5);
    await machines.replace(lost!, 5);
    await machines.untilAtRest(5);
    await rebalance(machines);
    assertEquals(await placesOf(machines), ["ade"]);
    assertEquals(await findKeys(stage), KEYS);
  }));

for (const [layout, names] of [["aaabbcc", "a"], ["abcdef", "abc"]] as const) {
  Deno.test(`after recover on ${names} of ${layout}, counters, hints, collection and leave work with few owners`, () =>
    Machines.play({ layout, onStage: withCollection }, async (stage, machines) => {
      const { cluster, sleep, until } = stage;
      await recoverOn(machines, names);
      await assertAdvisesRebalance(machines, "under-replicated");
      await using client = await cluster.connect({ to: [0] });
      for (const key of KEYS) assertEquals(await client.increment(`count ${key}`), 1);
      kill(stage, 2);
      await sleep(15_000);
      for (const key of KEYS) await client.set(key, key);
      await cluster.start(2);
      await sleep(15_000);
      assertEquals(await findKeys(stage), KEYS);

      const countTombstones = async () => {
        const all = await Promise.all(machines.running.map((index) => statusOf(stage, index)));
        return all.reduce((sum, { store }) => sum + store.tombstones.known, 0);
      };
      for (const key of KEYS) await client.delete(key);
      assert(await countTombstones() > 0);
      await until(async () => await countTombstones() === 0);

      await machines.succeed("leave", { confirmed: true }, 2);
      await machines.untilAtRest(2);
      assertEquals(await findKeys(stage), []);
      for (const key of KEYS) assertEquals(await client.increment(`count ${key}`), 2);
    }));
}

Deno.test("status advises a rebalance if an early write has left all machines but the first staged", () =>
  Machines.play({ layout: "aaabbcc", founders: 3 }, async (stage, machines) => {
    await fill(stage, ["early"]);
    await machines.addStaged(...machines.on("bc"));
    await assertAdvisesRebalance(machines, "crowded-machine");
    await rebalance(machines);
    assertEquals(await placesOf(machines), ["abc"]);
  }));

Deno.test("restore of one member warns that deleted keys can return, and names recover, which revives none", () =>
  withCollection({ nodes: 3 }, async (stage) => {
    await fill(stage);
    await backUp(stage, 1);
    {
      await using client = await stage.cluster.connect();
      for (const key of KEYS.slice(1)) await client.delete(key);
    }
    await stage.sleep(15_000);
    for (const index of [1, 2]) lose(stage, index);
    const { out } = await type(stage, 1, `denamo restore ${BACKUP} data`);
    assertMatch(out, /keys deleted since this backup can return.*denamo recover/);
    kill(stage, 0);
    await recoverAll(stage, [0], recoverWithout(1, 2));
    assertEquals(await findKeys(stage), KEYS.slice(0, 1));
  }));
