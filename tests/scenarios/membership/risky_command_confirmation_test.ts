/**
 * A membership command that could fill the disks or reduce redundancy must warn the operator or ask for confirmation
 * first, and must not report success before the change is complete. The tests run the CLI commands as a script would.
 */

import { flagsFor } from "../../../actors/admin/advice.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { nodeName, type Stage, statusOf } from "../helpers/stage.ts";
import { Machines } from "../helpers/multi_node_machines.ts";
import { type } from "../helpers/operator.ts";
import { createPast } from "../../sim/aged_cluster.ts";

const LAPTOP = 19;
const KEYS = Array.from({ length: 128 }, (_, index) => `key ${index}`);
const PAUSED = { isPaused: true, maxBytesPerS: null };
const RESUMED = { ...PAUSED, isPaused: false };
const KNOWN = "--known-cluster-node a.invalid:3001";

function at(stage: Stage, index: number, command: string) {
  return type(stage, LAPTOP, `denamo ${command} ${flagsFor(stage.cluster.node(index).address)}`, "no");
}

async function fill({ cluster, world }: Stage, sizeBytes: number, prefix = ""): Promise<void> {
  await using client = await cluster.connect();
  for (const key of KEYS) {
    await client.set(prefix + key, world.environment("harness").random.bytes(sizeBytes));
  }
}

async function assertReadable({ cluster }: Stage): Promise<void> {
  await using client = await cluster.connect({ to: [0] });
  for (const key of KEYS) assertEquals((await client.get(key)).values.length, 1, key);
}

/** Shrinks all disks until this fraction of each is in use. */
async function shrinkDisks(machines: Machines, usedShare: number): Promise<void> {
  for (const name of machines.layout) {
    machines.disk(name).sizeBytes = machines.disk(name).usedBytes / usedShare;
  }
  await machines.stage.sleep(2_000);
}

/** Asserts that the plan names a risk, and that the command refuses it before any vote. */
async function assertAsks(stage: Stage, command: string, risk: RegExp): Promise<void> {
  const { epoch } = await statusOf(stage, 0);
  const { code, err } = await at(stage, 0, command);
  assertEquals([code, (await statusOf(stage, 0)).epoch], [1, epoch]);
  assertMatch(err, /unconfirmed.*--yes/);
  assertMatch(err, risk);
  assertMatch((await at(stage, 0, `${command} --plan`)).out, risk);
}

for (const command of ["leave", "force-remove"]) {
  Deno.test(`${command} of one of four machines asks first if the disks are 80 % full, but not at 50 %`, () =>
    Machines.play({ layout: "aabbccdd" }, async (stage, machines) => {
      await fill(stage, 16_000);
      await shrinkDisks(machines, 0.8);
      if (command === "force-remove") await machines.lose(6, 7);
      await assertAsks(stage, `${command} --machine d.invalid`, /the disk of [abc].invalid may fill up/);
      await shrinkDisks(machines, 0.5);
      assertMatch((await at(stage, 0, `${command} --machine d.invalid --wait`)).out, /"Ok"/);
      await fill(stage, 10);
    }));
}

Deno.test("a removal counts compressed data at its size on the disk", () =>
  Machines.play({ layout: "abcd" }, async (stage, machines) => {
    await using client = await stage.cluster.connect();
    for (const key of KEYS) await client.set(key, "x".repeat(64_000));
    await createPast(stage.cluster);
    assert(machines.disk("a").usedBytes < 500_000);
    await shrinkDisks(machines, 0.5);
    assertMatch((await at(stage, 3, "leave --plan")).out, /"warnings":\[\]/);
  }));

Deno.test("a removal asks if one partition with large values does not fit", () =>
  Machines.play({ layout: "abcd" }, async (stage, machines) => {
    for (const prefix of "abcdefgh") await fill(stage, 1, prefix);
    await fill(stage, 16_000, "{large}");
    await createPast(stage.cluster);
    const [empty, full] = [..."abcd"].sort((a, b) => machines.disk(a).usedBytes - machines.disk(b).usedBytes);
    machines.disk(empty!).sizeBytes = machines.disk(empty!).usedBytes + 1_700_000;
    await assertAsks(stage, `leave --machine ${full}.invalid`, /may fill up/);
  }));

Deno.test("rebalance asks if a machine has no room to copy its data to its new nodes", () =>
  Machines.play({ layout: "abcaaa", founders: 3 }, async (stage, machines) => {
    await fill(stage, 16_000);
    await machines.addStaged(3, 4, 5);
    await shrinkDisks(machines, 2 / 3);
    await assertAsks(stage, "rebalance", /the disk of a.invalid may fill up/);
  }));

Deno.test("replace warns of a disk that is too small, goes ahead, and does not say Ok before its end", () =>
  Machines.play({ layout: "abcd", founders: 3 }, async (stage, machines) => {
    await fill(stage, 16_000);
    await machines.lose(2);
    machines.disk("d").sizeBytes = 1_000_000;
    await stage.cluster.start(3, { zone: "c" });
    const { out, err } = await at(stage, 3, `replace c.invalid:3003 ${KNOWN}`);
    assertMatch(err, /Warning: the disk of d.invalid may fill up/);
    assertMatch(out, /"In progress/);
    machines.disk("d").sizeBytes = Infinity;
  }));

for (const [fate, heir] of [["is lost", 3], ["hangs", 3], ["has lost its disk", 2]] as const) {
  Deno.test(`replace says to try again while a member that ${fate} still counts as alive`, () =>
    Machines.play({ layout: "abcd", founders: 3 }, async (stage, machines) => {
      const { cluster, world } = stage;
      await fill(stage, 10);
      const request = { known: cluster.node(0).address, old: cluster.node(2).id };
      if (fate === "hangs") world.pauseNode(nodeName(2));
      else cluster.kill(2, { power: true });
      world.disk(nodeName(heir)).wipe();
      await cluster.start(heir);
      assertMatch(await machines.ask("replace", request, heir), /^alive: .*try again/);
      if (fate === "hangs") cluster.kill(2);
      await stage.until(async () => (await statusOf(stage, 0)).alive === 2);
      await machines.replace(request.old, heir);
      await machines.untilAtRest(3);
      await assertReadable(stage);
    }));
}

Deno.test("force-remove of one of three machines asks once, and names every risk", () =>
  Machines.play({ layout: "aabbcc" }, async (stage, machines) => {
    await fill(stage, 16_000);
    await shrinkDisks(machines, 0.8);
    await machines.lose(4, 5);
    await assertAsks(stage, "force-remove --machine c.invalid", /copies on one machine.*may fill up/);
  }));

Deno.test("leave asks before it shrinks three copies to one, and goes ahead with --yes", () =>
  Machines.play({ layout: "abc" }, async (stage) => {
    await fill(stage, 10);
    await assertAsks(stage, "leave b.invalid:3002 c.invalid:3003", /only 1 copy of each key/);
    assertMatch((await at(stage, 0, "leave b.invalid:3002 c.invalid:3003 --yes")).out, /"Ok"/);
    await assertReadable(stage);
  }));

Deno.test("a script may destroy three of six machines as soon as leave has printed Ok", () =>
  Machines.play({ layout: "abcdef" }, async (stage, machines) => {
    await fill(stage, 10);
    assertMatch((await at(stage, 0, "leave d.invalid:3004 e.invalid:3005 f.invalid:3006")).out, /"Ok"/);
    for (const index of machines.running.filter((index) => index > 2)) stage.cluster.kill(index);
    await assertReadable(stage);
  }));

for (const [layout, leavers, lost] of [["abcx", [2], [1]], ["abcdefxy", [3, 4, 5], [1, 2]]] as const) {
  const founders = layout.length - lost.length;
  Deno.test(`replace cancels the leave of ${leavers.length} of ${founders} members, which keep their copies`, () =>
    Machines.play({ layout, founders }, async (stage, machines) => {
      await fill(stage, 10);
      await machines.setBudget(PAUSED, ...machines.running);
      const left = at(stage, 0, `leave ${machines.idsOf(leavers).join(" ")} --yes`);
      await stage.until(async () => (await statusOf(stage, 0)).moves !== null);
      const ids = await machines.lose(...lost);
      await machines.setBudget(RESUMED, ...machines.running);
      const replaced = await Promise.all(ids.map(async (id, offset) => {
        await stage.cluster.start(founders + offset);
        return await at(stage, founders + offset, `replace ${id} ${KNOWN} --wait`);
      }));
      for (const { out, err } of replaced) assertMatch(out, /"Ok"/, err);
      assertMatch(replaced.map(({ err }) => err).join(), /cancelled the running change \(leave of/);
      assertMatch((await left).err, /has not left.*keep its directory/);
      await machines.untilAtRest(founders);
      await assertReadable(stage);
    }));
}

Deno.test("rebalance --wait fails if a force-remove cancels its change", () =>
  Machines.play({ layout: "abcde" }, async (stage, machines) => {
    await fill(stage, 10);
    await stage.cluster.stop(4);
    await stage.cluster.start(4, { weight: 3 });
    await stage.sleep(5_000);
    await machines.setBudget(PAUSED, 4);
    const balanced = at(stage, 0, "rebalance --wait");
    await stage.until(async () => (await statusOf(stage, 0)).moves !== null);
    const [id] = await machines.lose(4);
    const plan = JSON.parse((await at(stage, 0, `force-remove ${id} --plan`)).out);
    assertMatch(plan.warnings.join(), /this cancels the running change \(rebalance\)/);
    assertEquals(await machines.ask("forceRemove", { ids: [id!], epoch: plan.epoch }), "ok");
    assertMatch((await balanced).err, /the membership change was cancelled/);
  }));
