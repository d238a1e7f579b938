/**
 * A node that cannot rule out that its data directory is an outdated copy refuses requests until the other members have
 * confirmed the directory. This wait must not last longer than necessary, and must not block the removal of a dead
 * member.
 */

import { DiskError } from "../../../storage/env/environment.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, statusOf } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import { isAtRest } from "../helpers/membership_under_load.ts";

function refuseJournalWrites(operation: string, path: string): void {
  if (operation === "write" && path.includes("/node/")) throw new DiskError("io", path, "planted");
}

Deno.test("a node that was cut off at its start serves as soon as it connects, even if gossip is rare", () =>
  onStageWithPast(
    { nodes: 3, node: { heartbeat: { interval: 60_000 } } },
    async ({ cluster, sleep, world }) => {
      const client = await cluster.connect({ to: [0] });
      await client.put("k", "v", { w: 3 });
      await cluster.stop(1);
      world.network.partition([nodeName(1)], [nodeName(0), nodeName(2)]);
      await cluster.start(1);
      await sleep(6_000);
      world.heal();
      await sleep(5_000);
      assertEquals((await client.get("k", { r: 3 })).texts(), ["v"]);
    },
  ));

for (const command of ["replace", "forceRemove"] as const) {
  Deno.test(`the command ${command} removes a dead member, even if a restored node still waits for that member to check its data directory`, () =>
    onStageWithPast({ nodes: 5 }, async (stage) => {
      const { cluster, sleep, until, world } = stage;
      const client = await cluster.connect({ to: [0] });
      for (let n = 0; n < 40; n++) await client.put(`k${n}`, "v", { w: 3 });
      const { id } = cluster.node(4);
      cluster.kill(4);
      cluster.kill(2);
      const disk = world.disk(nodeName(2));
      disk.restore(disk.snapshot());
      await cluster.start(2);
      await sleep(20_000);
      const terms = { timeoutMs: 40_000 };
      if (command === "replace") {
        await cluster.start(5);
        const joiner = await cluster.connect({ to: [5] });
        await joiner.admin("replace", { known: cluster.node(0).address, old: id }, terms);
      } else await client.admin("forceRemove", { ids: [id], confirmed: true }, terms);
      await until(() => isAtRest(client, command === "replace" ? 5 : 4));
      await until(async () => (await statusOf(stage, 2)).state === "serving");
    }));
}

Deno.test("a crashed replica store with undamaged data restarts and serves reads, even if the node's metadata journal cannot be written", () =>
  onStageWithPast({ nodes: 3 }, async ({ cluster, sleep, world }) => {
    const client = await cluster.connect({ to: [0] });
    await client.put("k", "v", { w: 3 });
    await sleep(2_000);
    const disk = world.disk(nodeName(1));
    disk.beforeEach = refuseJournalWrites;
    cluster.node(1).crash("replica_store");
    await sleep(30_000);
    assertEquals((await client.get("k", { r: 3 })).texts(), ["v"]);
    disk.beforeEach = null;
  }));

Deno.test("if only a node that has left knows the last ring, one more start of it frees the others (seed 9905551)", () =>
  onStageWithPast({ nodes: 3, node: { quorum: { n: 2, r: 1, w: 2 } } }, async (stage) => {
    const { cluster, sleep, until, world } = stage;
    await (await cluster.connect()).put("k", "v");
    cluster.kill(1);
    const copy = world.disk(nodeName(1)).snapshot();
    await cluster.start(1);
    await sleep(3_000);
    const { terminated } = cluster.node(2);
    await (await cluster.connect({ to: [2] })).admin("leave", { confirmed: true });
    await until(async () => {
      const { moves } = await statusOf(stage, 0);
      return moves?.copying === 0 && moves.settling === 0;
    });
    // Node 0 cannot save the ring that ends the leave, and node 1 forgets this ring.
    const disk = world.disk(nodeName(0));
    disk.beforeEach = refuseJournalWrites;
    await terminated;
    for (const index of [0, 1]) cluster.kill(index);
    disk.beforeEach = null;
    world.disk(nodeName(1)).restore(copy);
    for (const index of [0, 1]) await cluster.start(index);
    await sleep(30_000);
    assertEquals((await statusOf(stage, 0)).state, "moving");
    await cluster.start(2);
    for (const index of [0, 1]) await until(async () => (await statusOf(stage, index)).state === "serving");
    assertEquals((await (await cluster.connect({ to: [0] })).get("k", { r: 2 })).texts(), ["v"]);
  }));
