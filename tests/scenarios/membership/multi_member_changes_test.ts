/**
 * Membership changes in which several members join, leave or are replaced at once must complete without losing data,
 * even if nodes are lost midway. The tests also cover staged members, which have joined but get no data until the next
 * `rebalance`, and which must not count towards a majority.
 */

import { Partitions } from "../../../actors/replica_store/partitions.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, statusOf } from "../helpers/stage.ts";
import { backUp, lose, putBack } from "../helpers/backups.ts";
import { Machines } from "../helpers/multi_node_machines.ts";
import { recoverAll } from "../helpers/operator.ts";
import { fill, findKeys, KEYS, kill } from "../helpers/disaster_recovery.ts";
import { underLoad } from "../helpers/membership_under_load.ts";

/** Holds every change: only the partitions below `limit` are reported as copied. */
interface Brake {
  limit: number;
  /** If set, no partition that has switched comes to rest. */
  isSettling?: boolean;
}

const HALF = 8, ALL = 16;

function withBrake(
  layout: string,
  founders: number,
  play: (machines: Machines, brake: Brake) => Promise<void>,
) {
  return Machines.play({ layout, founders }, async (_, machines) => {
    using _scope = replacementScope();
    const brake: Brake = { limit: ALL };
    replaceMethod(Partitions.prototype, "progress", (original) =>
      function (this: Partitions, isBrief) {
        const progress = original.call(this, isBrief);
        if (brake.isSettling) Object.assign(progress, { incomplete: [...Array(ALL).keys()] });
        return { ...progress, ready: progress.ready.filter((partition) => partition < brake.limit) };
      });
    await play(machines, brake);
  });
}

/** Plays a scenario while a client writes. `play` returns the number of members with which the cluster must end. */
function scenario(
  layout: string,
  founders: number,
  play: (machines: Machines, brake: Brake) => Promise<number>,
) {
  return withBrake(layout, founders, async (machines, brake) => {
    const { lost } = await underLoad(machines.stage, async (client) => {
      const members = await play(machines, brake);
      brake.limit = ALL;
      await machines.untilAtRest(members);
      return client;
    });
    assertEquals(lost, []);
  });
}

async function stateOf({ stage }: Machines) {
  await using client = await stage.cluster.connect({ to: [0] });
  return await client.admin("clusterState", {});
}

/** Returns how many partitions each staged member owns. */
async function stagedShares(machines: Machines): Promise<number[]> {
  return (await stateOf(machines)).members.filter(({ isStaged }) => isStaged).map(({ owns }) => owns);
}

/** Waits until one of these members owns a partition. */
function untilSwitched(machines: Machines, indexes: number[]): Promise<void> {
  const ids = machines.idsOf(indexes);
  return machines.stage.until(async () =>
    (await stateOf(machines)).members.some(({ id, owns }) => ids.includes(id) && owns > 0)
  );
}

async function movesOf({ stage }: Machines) {
  return (await statusOf(stage, 0)).moves!;
}

for (const [moment, limit] of [["before", 0], ["after", HALF]] as const) {
  for (const [place, index] of [["the old", 2], ["a new", 3]] as const) {
    for (const command of ["replace", "force-remove", "cancel"] as const) {
      Deno.test(`three nodes lose a replacement at ${place} address ${moment} the first partition has switched: ${command}`, () =>
        scenario("abcc", 3, async (machines, brake) => {
          const replace = async (old: string) => {
            await machines.start(index, { seeds: [] });
            await machines.replace(old, index);
          };
          brake.limit = limit;
          const [first] = await machines.lose(2);
          await replace(first!);
          if (limit > 0) await untilSwitched(machines, [index]);
          const [second] = await machines.lose(index);
          const { problems } = (await statusOf(machines.stage, 0)).health;
          assertEquals(JSON.stringify(problems).match(/no-majority|denamo recover/), null);
          brake.limit = ALL;
          if (command === "force-remove") {
            await machines.succeed("forceRemove", { ids: [second!], confirmed: true });
            await machines.succeed("forceRemove", { ids: [first!] });
            return 2;
          }
          if (command === "cancel") {
            assertMatch(
              await machines.ask("cancel", {}),
              limit === 0 ? /^ok$/ : /denamo replace or denamo force-remove/,
            );
          }
          await replace(command === "cancel" && limit === 0 ? first! : second!);
          return 3;
        }));
    }
  }
}

for (const [place, indexes] of [["the old", [6, 7, 8]], ["new", [9, 10, 11]]] as const) {
  Deno.test(`the nodes of a lost machine are replaced at ${place} addresses in one change, and \`staged\` is ignored`, () =>
    scenario("aaabbbcccccc", 9, async (machines, brake) => {
      const ids = await machines.lose(6, 7, 8);
      for (const index of indexes) await machines.start(index, { seeds: [], staged: true });
      brake.limit = 0;
      await Promise.all(indexes.map((index, at) => machines.replace(ids[at]!, index)));
      const { leaving, copying } = await movesOf(machines);
      assertEquals([leaving.toSorted(), copying, await stagedShares(machines)], [ids.toSorted(), ALL, []]);
      return 9;
    }));
}

Deno.test("a replacement waits for the running one if it has another weight, or if they share a partition", () =>
  scenario("aabbccd", 7, async (machines, brake) => {
    const ids = await machines.lose(4, 5, 6), known = machines.stage.cluster.node(0).address;
    for (const index of [4, 5, 6]) await machines.start(index, { weight: index === 5 ? 2 : 1 });
    brake.limit = 0;
    await machines.replace(ids[0]!, 4);
    for (const at of [1, 2]) {
      assertMatch(
        await machines.ask("replace", { known, old: ids[at]! }, 4 + at),
        /no longer waits for this member/,
      );
    }
    assertEquals((await movesOf(machines)).leaving, ids.slice(0, 1));
    brake.limit = ALL;
    await Promise.all([1, 2].map((at) => machines.replace(ids[at]!, 4 + at)));
    return 7;
  }));

for (const [layout, founders] of [["abcdd", 3], ["abccdd", 2]] as const) {
  const staged = [...[...layout].keys()].slice(founders);
  Deno.test(`staged nodes join ${founders} members without data or a share of the quorums, and one rebalance fills them`, () =>
    scenario(layout, founders, async (machines, brake) => {
      await machines.addStaged(...staged);
      assertEquals(
        [await stagedShares(machines), (await stateOf(machines)).quorum.n],
        [staged.map(() => 0), founders],
      );
      assertMatch(await machines.ask("leave", {}, 1), /run denamo rebalance first/);
      brake.limit = 0;
      for (const _ of ["first", "repeated"]) assertEquals(await machines.ask("rebalance", {}), "ok");
      assertEquals((await movesOf(machines)).joining, machines.idsOf(staged).sort());
      brake.limit = ALL;
      await machines.untilAtRest(layout.length);
      assert((await stateOf(machines)).members.every(({ owns, isStaged }) => owns > 0 && !isStaged));
      return layout.length;
    }));
}

for (const layout of ["abcdddd", "abdddd"]) {
  for (const isCancelled of [true, false]) {
    Deno.test(`machines ${layout}: if all staged members are lost amid the rebalance, they can be removed${isCancelled ? " after a cancel" : ""}`, () =>
      scenario(layout, layout.length - 4, async (machines, brake) => {
        const staged = machines.on("d");
        await machines.addStaged(...staged);
        brake.limit = HALF;
        await machines.succeed("rebalance", {});
        await untilSwitched(machines, staged);
        const ids = await machines.lose(...staged);
        if (isCancelled) await machines.succeed("cancel", {});
        brake.limit = ALL;
        await machines.succeed("forceRemove", { ids, confirmed: true });
        return layout.length - 4;
      }));
  }
}

for (const phase of ["copying", "settling"] as const) {
  for (const command of ["replace", "force-remove"]) {
    Deno.test(`if three staged machines are lost while partitions are ${phase}, ${command} leaves them with their old owners`, () =>
      withBrake("abcddeeff", 3, async (machines, brake) => {
        const staged = machines.on("def");
        await fill(machines.stage);
        await machines.addStaged(...staged);
        Object.assign(brake, phase === "copying" ? { limit: 0 } : { isSettling: true });
        await machines.succeed("rebalance", {});
        await machines.stage.sleep(10_000);
        assertEquals((await movesOf(machines))[phase === "copying" ? "settling" : "copying"], 0);
        const ids = await machines.lose(...staged);
        Object.assign(brake, { limit: ALL, isSettling: false });
        if (command === "replace") {
          for (const index of staged) await machines.start(index);
          await machines.setBudget({ maxBytesPerS: null, isPaused: phase === "copying" }, ...staged);
          await Promise.all(staged.map((index, at) => machines.replace(ids[at]!, index)));
        } else await machines.succeed("forceRemove", { ids, confirmed: true });
        await machines.untilAtRest(machines.running.length);
        assertEquals(await findKeys(machines.stage), KEYS);
      }));
  }
}

Deno.test("a machine cannot leave before the rebalance if its copies would have to share the other zones", () =>
  withBrake("aabbccdd", 6, async (machines) => {
    await fill(machines.stage);
    await machines.addStaged(6, 7);
    assertMatch(await machines.ask("leave", { ids: machines.idsOf([4, 5]) }), /run denamo rebalance first/);
    await machines.succeed("leave", {}, 5);
  }));

Deno.test("a leave does not wait for a second machine for its hints if that machine has been given up", () =>
  withBrake("aaaabcc", 7, async (machines) => {
    const ids = await machines.lose(...machines.on("b"));
    await fill(machines.stage);
    await machines.setBudget({ maxBytesPerS: null, isPaused: true }, ...machines.running);
    await machines.succeed("leave", { ids: machines.idsOf([5, 6]), confirmed: true });
    assertMatch(await machines.ask("forceRemove", { ids, confirmed: true }), /^change-under-way/);
    await machines.setBudget({ maxBytesPerS: null, isPaused: false }, ...machines.running);
    await machines.succeed("forceRemove", { ids, confirmed: true });
    await machines.untilAtRest(4);
    assertEquals(await findKeys(machines.stage), KEYS);
  }));

Deno.test("after a cancel, staged members keep what has switched, also through other changes, and get no hints", () =>
  scenario("abcdde", 3, async (machines, brake) => {
    const { stage } = machines;
    await machines.addStaged(3, 4);
    brake.limit = HALF;
    await machines.succeed("rebalance", {});
    await untilSwitched(machines, [3, 4]);
    await machines.succeed("cancel", {});
    await machines.untilAtRest(5);
    const shares = await stagedShares(machines);
    assert(shares.length === 2 && shares.some((owns) => owns > 0));
    kill(stage, 2);
    await stage.sleep(10_000);
    for (const index of [3, 4]) assertEquals((await statusOf(stage, index)).hints.count, 0);
    brake.limit = ALL;
    for (const index of [2, 5]) await machines.start(index);
    await machines.untilAtRest(6);
    assertEquals(await stagedShares(machines), shares);
    await machines.succeed("rebalance", {});
    return 6;
  }));

Deno.test("a cluster without data ignores the setting `staged`", () =>
  Machines.play({ layout: "abc", founders: 1, onStage }, async (_, machines) => {
    await machines.addStaged(1, 2);
    assertEquals((await stateOf(machines)).members.map(({ owns, isStaged }) => isStaged ?? owns), [
      ALL,
      ALL,
      ALL,
    ]);
  }));

Deno.test("a single node with data grows to three copies by one rebalance", () =>
  withBrake("abcd", 1, async (machines) => {
    await fill(machines.stage);
    await machines.addStaged(1, 2, 3);
    await machines.succeed("rebalance", {});
    await machines.untilAtRest(4);
    await machines.lose(0);
    await using client = await machines.stage.cluster.connect();
    for (const key of KEYS) assertEquals((await client.get(key, { r: 1 })).texts(), [key]);
  }));

Deno.test("staged members do not count for the majority that changes a user", () =>
  withBrake("abcdddd", 3, async (machines) => {
    await fill(machines.stage);
    await machines.addStaged(...machines.on("d"));
    machines.stage.world.network.partition(machines.on("d").map(nodeName), machines.notOn("d").map(nodeName));
    const change = {
      name: "ann",
      rights: { role: "admin", prefixes: [] },
      password: "k3Jq8Zr1vX7mB2nW5tYc9LdF",
    } as const;
    assertMatch(await machines.ask("changeUser", change, 3), /only 0 of 3/);
    await machines.succeed("changeUser", change);
  }));

Deno.test("the nodes of a machine leave together: each partition moves once, and all stay until the last is empty", () =>
  scenario("abcddd", 6, async (machines, brake) => {
    const ids = machines.idsOf(machines.on("d"));
    const owned = (await stateOf(machines)).members.reduce(
      (sum, { id, owns }) => sum + (ids.includes(id) ? owns : 0),
      0,
    );
    brake.limit = 0;
    await machines.succeed("leave", { ids });
    assertEquals((await movesOf(machines)).copying, owned);
    brake.limit = ALL - 1;
    await machines.stage.sleep(10_000);
    assertEquals([(await movesOf(machines)).copying, machines.running.length], [1, 6]);
    return 3;
  }));

Deno.test("a leave is refused if one of its members is down, or if the living voters would be a minority", () =>
  scenario("abcde", 5, async (machines) => {
    const ids = machines.idsOf([1, 2, 3]), lost = await machines.lose(4);
    assertMatch(
      await machines.ask("leave", { ids: [ids[0]!, ...lost] }),
      /are down: e.invalid.*force-remove/,
    );
    assertMatch(
      await machines.ask("leave", { ids, confirmed: true }),
      /too few members could vote.*e.invalid.*force-remove/,
    );
    assertMatch(await machines.ask("forceRemove", { ids: [...lost, ids[0]!] }), /^alive: b.invalid/);
    await machines.succeed("forceRemove", { ids: lost });
    return 4;
  }));

Deno.test("force-remove needs a confirmation to give up two copies, also if one of them is gone already", () =>
  withBrake("abcde", 5, async (machines, brake) => {
    await fill(machines.stage);
    const ids = await machines.lose(3, 4);
    assertMatch(await machines.ask("forceRemove", { ids }), /^unconfirmed.*a transaction partly applied/);
    brake.limit = 0;
    await machines.succeed("forceRemove", { ids: ids.slice(0, 1) });
    assertMatch(await machines.ask("forceRemove", { ids: ids.slice(1) }), /^unconfirmed/);
    brake.limit = ALL;
    await machines.succeed("forceRemove", { ids, confirmed: true });
    await machines.untilAtRest(3);
    assertEquals(await findKeys(machines.stage), KEYS);
  }));

Deno.test("a plan warns if one of several machines would have half of the votes", () =>
  withBrake("abcddd", 3, async (machines) => {
    await fill(machines.stage);
    await using client = await machines.stage.cluster.connect({ to: [0] });
    const warnings = async () => {
      const preview = await client.admin("preview", {
        kind: "rebalance",
        ids: null,
        member: null,
        known: null,
      });
      assert(preview.ok);
      return preview.warnings.join();
    };
    await machines.addStaged(3, 4);
    assertEquals(await warnings(), "");
    await machines.addStaged(5);
    assertMatch(await warnings(), /^d.invalid will have 3 of 6 votes/);
  }));

/** Each begins a change of two members in the cluster `aabbcc`, and returns the number of members after it. */
const CHANGES: Readonly<Record<string, (machines: Machines) => Promise<number>>> = {
  async rebalance(machines) {
    await machines.addStaged(6, 7);
    await machines.succeed("rebalance", {});
    return 8;
  },
  async leave(machines) {
    await machines.succeed("leave", { ids: machines.idsOf([3, 5]) });
    return 4;
  },
  async replacement(machines) {
    for (const [at, id] of (await machines.lose(4, 5)).entries()) {
      await machines.start(4 + at);
      await machines.replace(id, 4 + at);
    }
    return 6;
  },
};

for (const [name, begin] of Object.entries(CHANGES)) {
  const amidChange = (interrupt: (machines: Machines, members: number) => Promise<number>) =>
    withBrake("aabbccdd", 6, async (machines, brake) => {
      const { stage } = machines;
      await fill(stage);
      brake.limit = 0;
      const members = await begin(machines), { copying } = await movesOf(machines);
      brake.limit = HALF;
      await stage.sleep(10_000);
      assert((await movesOf(machines)).copying < copying);
      const left = await interrupt(machines, members);
      brake.limit = ALL;
      await machines.untilAtRest(left);
      assertEquals(await findKeys(stage), KEYS);
    });

  Deno.test(`a cluster that is restored from backups made amid a ${name} of two members completes it`, () =>
    amidChange(async ({ stage, running }, members) => {
      await Promise.all(running.map((index) => backUp(stage, index)));
      for (const index of running) lose(stage, index);
      for (const index of running) await putBack(stage, index, true);
      await Promise.all(running.map((index) => stage.cluster.start(index)));
      return members;
    }));

  Deno.test(`recover amid a ${name} of two members keeps all keys`, () =>
    amidChange(async (machines) => {
      const survivors = machines.on("ad").filter((index) => machines.running.includes(index));
      const lost = (await stateOf(machines)).members.map(({ id }) => id).filter((id) =>
        !machines.idsOf(survivors).includes(id)
      );
      kill(machines.stage, ...machines.running);
      await recoverAll(machines.stage, survivors, `denamo recover data --lost ${lost}`);
      return survivors.length;
    }));
}

Deno.test("a staged survivor without data stays staged after recover", () =>
  withBrake("abcd", 3, async (machines) => {
    await fill(machines.stage);
    await machines.addStaged(3);
    const lost = machines.idsOf([1, 2]);
    kill(machines.stage, ...machines.running);
    await recoverAll(machines.stage, [0, 3], `denamo recover data --lost ${lost}`);
    assertEquals([await findKeys(machines.stage), await stagedShares(machines)], [KEYS, [0]]);
  }));
