/**
 * A cluster must report a partition of which no intact copy is left, on every member, and must report nothing while
 * it can repair the damage, or if the operator has caused the doubt. `only_copy_sweep_test.ts` tries every subset of
 * the members.
 */

import { Backfill } from "../../../actors/repair/backfill.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { backUp, lose, putBack } from "../helpers/backups.ts";
import {
  acceptLoss,
  denamo,
  killAll,
  listMarked,
  listReporting,
  MARKER,
  startAll,
  WARM_MS,
  withDamagedValue,
  withoutStore,
} from "../helpers/lost_copies.ts";
import { DISK_ENGINES, findWrongKeys, problemsOf, withPast } from "../helpers/only_copy.ts";
import { nodeName, onStage, others, type Stage, statusOf } from "../helpers/stage.ts";

const ALL = [0, 1, 2];

async function assertNoReport(stage: Stage, count: number): Promise<void> {
  for (const index of others(count)) {
    await stage.until(async () => (await statusOf(stage, index)).store.incomplete === 0);
  }
  await stage.sleep(WARM_MS);
  assertEquals([listMarked(stage, count), await listReporting(stage, count)], [[], []]);
}

function untilMarked(stage: Stage, count: number, marked = others(count)): Promise<void> {
  return stage.until(() => listMarked(stage, count).join() === marked.join());
}

function mark({ world }: Stage, index: number): void {
  world.environment(nodeName(index)).disk.open(MARKER, { write: true, create: true }).close();
}

Deno.test("if all members lose their stores, each reports it across restarts, until the operator accepts it", () =>
  withPast({ engine: "lsm", nodes: 3 }, async (stage) => {
    await startAll(stage, killAll(stage, 3).map((files) => withoutStore(files, "lsm")));
    await untilMarked(stage, 3);
    await stage.sleep(2_000);
    await startAll(stage, killAll(stage, 3));
    await stage.sleep(WARM_MS);
    const { code, output } = await denamo(stage, "backup --all /all", 0, true);
    assertEquals(code, 8, output);
    assertMatch(output, /has lost data that had no other replica/);
    assertMatch(output, /3 of 3 members backed up: the data that the cluster has lost is missing\n/);
    for (const line of ["export", "export --format redis", "export --json"]) {
      const exported = await denamo(stage, line);
      assertEquals(exported.code, 8, exported.output);
      assertMatch(exported.output, /the cluster reports lost data/);
    }
    for (const index of ALL) {
      assertEquals(await listReporting(stage, 3), ALL);
      assert((await denamo(stage, "health --strict")).code !== 0);
      acceptLoss(stage, index);
    }
    await assertNoReport(stage, 3);
    assertEquals((await denamo(stage, "health --strict")).code, 0);
    assertEquals((await denamo(stage, "backup --all /later")).code, 0);
    assertEquals(await denamo(stage, "export"), { code: 0, output: "" });
  }));

Deno.test("while two members refill and the third is down, a read does not count them as available", () =>
  withPast({ engine: "lsm", nodes: 3 }, async (stage) => {
    await startAll(stage, killAll(stage, 3).slice(0, 2).map((files) => withoutStore(files, "lsm")));
    await stage.sleep(WARM_MS);
    const { code, output } = await denamo(stage, "get k1");
    assertEquals(code, 5, output);
    assertMatch(output, /at most 1 of 3 replicas are available.* still fetching its data/);
    assert(!output.includes("(r) of 1"), output);
    assertMatch((await denamo(stage, "get k1 -r 1")).output, /only 0 of 3 replicas are available/);
  }));

testWithSubstitutes(
  "members remember the loss of their stores if they restart before a backfill has ended",
  () =>
    withPast({ engine: "lsm", nodes: 3 }, async (stage) => {
      let isHeld = true;
      substituteMethod(Backfill.prototype, "run", (run) =>
        function (this: Backfill, losses) {
          return isHeld ? Promise.resolve() : run.call(this, losses);
        });
      await startAll(stage, killAll(stage, 3).map((files) => withoutStore(files, "lsm")));
      await stage.sleep(2_000);
      assertEquals(listMarked(stage, 3), []);
      const files = killAll(stage, 3);
      isHeld = false;
      await startAll(stage, files);
      await untilMarked(stage, 3);
    }),
);

for (const engine of DISK_ENGINES) {
  Deno.test(`a value that is damaged on every owner is reported by all of them (${engine})`, () =>
    withPast({ engine, nodes: 3 }, async (stage, acknowledged) => {
      await startAll(stage, killAll(stage, 3).map((files) => withDamagedValue(files, "k1")));
      await stage.sleep(2_000);
      assert((await findWrongKeys(stage, acknowledged)).includes("k1"));
      await untilMarked(stage, 3);
    }));

  Deno.test(`if one of two members is damaged while the other refills, both report the loss (${engine})`, () =>
    withPast({ engine, nodes: 2 }, async (stage) => {
      const [first, second] = killAll(stage, 2);
      await startAll(stage, [withDamagedValue(first!, "k1"), withoutStore(second!, engine)]);
      await untilMarked(stage, 2);
    }));
}

Deno.test("with a replication factor of 1, every member shows the loss of one, which cannot leave with it", () =>
  withPast({ engine: "lsm", nodes: 3, n: 1 }, async (stage) => {
    const { cluster, sleep, until } = stage;
    await startAll(
      stage,
      killAll(stage, 3).map((files, index) => index === 1 ? withoutStore(files, "lsm") : files),
    );
    await sleep(WARM_MS);
    assertEquals([listMarked(stage, 3), await listReporting(stage, 3)], [[1], ALL]);
    assertEquals((await denamo(stage, "export")).code, 8);
    const { id, address } = cluster.node(1);
    const health = await denamo(stage, "health --strict");
    assert(health.code !== 0 && health.output.includes(`data was lost: ${address}`), health.output);
    assertEquals((await denamo(stage, "backup --all /all")).code, 8);
    for (const index of [0, 1]) {
      await using client = await cluster.connect({ to: [index] });
      await until(async () =>
        (await client.admin("overview", {})).problems.some(({ code }) => code === "data-lost")
      );
      const outcome = await client.admin("leave", { ids: [id], confirmed: true });
      assertEquals(outcome.ok || outcome.code, "data-lost");
    }
    acceptLoss(stage, 1);
    await using client = await cluster.connect({ to: [0] });
    assert((await client.admin("leave", { ids: [id], confirmed: true })).ok);
    await until(async () => (await statusOf(stage, 0)).members === 2);
  }));

Deno.test("a member that finds a loss while it leaves stays until the operator accepts the loss", () =>
  withPast({ engine: "lsm", nodes: 4 }, async (stage) => {
    const { cluster, sleep, until } = stage;
    await using client = await cluster.connect({ to: [0] });
    assert((await client.admin("leave", { ids: [cluster.node(3).id], confirmed: true })).ok);
    mark(stage, 3);
    await sleep(20_000);
    const { members, health } = await statusOf(stage, 0);
    assertEquals(members, 4);
    assertMatch(health.problems.find(({ code }) => code === "change-waits")!.message, /data was lost/);
    acceptLoss(stage, 3);
    await until(async () => (await statusOf(stage, 0)).members === 3);
  }));

Deno.test("in a cluster too large to ask all members, each still shows the loss of any other", () =>
  onStage({ nodes: 12 }, async (stage) => {
    const ids = others(12).map((index) => stage.cluster.node(index).id);
    const last = ids.indexOf(ids.toSorted().at(-1)!);
    mark(stage, last);
    await stage.sleep(2 * WARM_MS);
    assertEquals(await listReporting(stage, 12), others(12));
    acceptLoss(stage, last);
    await stage.sleep(1_000);
    assertEquals(await listReporting(stage, 12), []);
  }));

Deno.test("an empty marker counts, and gets a text so that it survives a copy that drops empty files", () =>
  withPast({ engine: "lsm" }, async (stage) => {
    mark(stage, 0);
    await startAll(stage, killAll(stage, 1));
    const [files] = killAll(stage, 1);
    await startAll(stage, [new Map([...files!].filter(([, bytes]) => bytes?.length !== 0))]);
    assert((await problemsOf(stage)).includes("data-lost"));
  }));

// --- no loss ---------------------------------------------------------------------------------------------------

for (const wholeCluster of [false, true]) {
  Deno.test(`all members are restored from intact backups${wholeCluster ? " with --all" : ""}, and report no loss`, () =>
    withPast({ engine: "lsm", nodes: 3 }, async (stage, acknowledged) => {
      for (const index of ALL) await backUp(stage, index);
      for (const index of ALL) lose(stage, index);
      for (const index of ALL) await putBack(stage, index, wholeCluster);
      await Promise.all(ALL.map((index) => stage.cluster.start(index)));
      await assertNoReport(stage, 3);
      assertEquals(await findWrongKeys(stage, acknowledged), []);
    }));
}

Deno.test("a cluster that keeps its data only in memory reports no loss after a restart of all members", () =>
  onStage({ nodes: 3, node: { storage: { engine: "memory", persist: false } } }, async (stage) => {
    await (await stage.cluster.connect()).set("key", "value");
    await startAll(stage, killAll(stage, 3));
    await assertNoReport(stage, 3);
  }));

Deno.test("members that lose their stores in turn, with a repair in between, report no loss", () =>
  withPast({ engine: "lsm", nodes: 2 }, async (stage, acknowledged) => {
    for (const loser of [0, 1, 0]) {
      const all = killAll(stage, 2);
      await startAll(stage, all.with(loser, withoutStore(all[loser]!, "lsm")));
      await assertNoReport(stage, 2);
    }
    assertEquals(await findWrongKeys(stage, acknowledged), []);
  }));

Deno.test("a loss that the operator confirms to force-remove is not reported", () =>
  withPast({ engine: "lsm", nodes: 3, n: 1 }, async (stage, acknowledged) => {
    const { id } = stage.cluster.node(2);
    await stage.cluster.kill(2);
    await using client = await stage.cluster.connect({ to: [0] });
    await stage.until(async () => (await client.admin("forceRemove", { ids: [id], confirmed: true })).ok);
    await stage.until(async () => (await statusOf(stage, 0)).members === 2);
    await assertNoReport(stage, 2);
    assert((await findWrongKeys(stage, acknowledged)).length > 0);
  }));
