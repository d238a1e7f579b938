/**
 * Faults during and after a join: a lost response, a failed disk write, a crash of the admitting member, or a disk that
 * is rolled back to before the join. The node and the cluster must eventually agree on whether the node is a member,
 * and a node whose join is unresolved must refuse writes. Most of these scenarios reproduce bugs that random histories
 * found.
 */

import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { DiskSnapshot } from "../../../storage/env/simulated/disk.ts";
import { Client } from "../../../net/client/client.ts";
import { Node } from "../../../net/server/node.ts";
import { failureOf, nodeName, onStage } from "../helpers/stage.ts";

for (const restarts of [false, true]) {
  const how = restarts ? "even if it restarts meanwhile" : "without a new command from the operator";
  Deno.test(`a node that got no answer to its join request asks again, ${how} (seeds 3013, 3039)`, () =>
    onStage({ nodes: 1 }, async ({ cluster, world, sleep, until }) => {
      const start = () =>
        Node.start(
          { logLevel: "silent", partitions: 16, storage: { path: "data", reserveBytes: 0 }, port: 4001 },
          world.environment("m4001"),
        );
      const reach = (guest: string) =>
        Client.connect("m4001.invalid:4001", { environment: world.environment(guest) });
      await start();
      const joiner = await reach("guest1");
      const member = await cluster.connect();
      Object.assign(world.network.link(nodeName(0), "m4001"), { delayMinMs: 300, delayMaxMs: 300 });
      const asked = failureOf(joiner.admin("join", { known: "node1.invalid:3001" }, { timeoutMs: 2_000 }));
      await until(async () => (await member.admin("clusterState", {})).members.length === 2);
      world.network.cut(nodeName(0), "m4001"); // the answer was sent, but never arrives
      await asked;
      if (restarts) {
        world.killNode("m4001");
        await start();
      }
      const again = await reach("guest2");
      const error = await failureOf(again.put("k", "alone", { timeoutMs: 1_000 }));
      assertEquals([error.code, error.definite], ["unavailable", true]);
      await sleep(30_000);
      world.heal();
      await until(async () => {
        const { members, state } = await again.admin("status", {});
        return members === 2 && state === "under-replicated"; // and no longer joining
      });
      await until(() => again.put("k", "v").then(() => true, () => false));
      assertEquals((await member.get("k")).texts(), ["v"]);
    }));
}

Deno.test("a node that got no answer to its join request stops asking when it hears that it was removed", () =>
  onStage({ nodes: 2 }, async ({ cluster, world, sleep, until }) => {
    const { id } = await Node.start(
      { logLevel: "silent", partitions: 16, storage: { path: "data", reserveBytes: 0 }, port: 4001 },
      world.environment("m4001"),
    );
    const joiner = await Client.connect("m4001.invalid:4001", { environment: world.environment("guest") });
    const member = await cluster.connect();
    const members = [nodeName(0), nodeName(1)];
    for (const from of members) {
      Object.assign(world.network.link(from, "m4001"), { delayMinMs: 300, delayMaxMs: 300 });
    }
    const join = (known: string) => joiner.admin("join", { known }, { timeoutMs: 40_000 });
    const asked = join("node1.invalid:3001");
    await until(async () => (await member.admin("clusterState", {})).members.length === 3);
    for (const from of members) world.network.cut(from, "m4001");
    await asked;
    await until(async () => (await member.admin("forceRemove", { ids: [id], confirmed: true })).ok);
    await sleep(10_000);
    world.heal();
    const outcomes = [await join("node1.invalid:3001"), await join("elsewhere.invalid:3001")];
    // A node that is still in doubt would not try another cluster.
    assertEquals(outcomes.map((outcome) => outcome.ok || outcome.code), ["was-removed", "unreachable"]);
  }));

Deno.test("a node that is admitted but cannot save the ring refuses writes, and joins after a restart", () =>
  onStage({ nodes: 1 }, async ({ cluster, world, sleep, until }) => {
    const options = {
      ...{ logLevel: "silent", partitions: 16, port: 4001 } as const,
      storage: { path: "data", reserveBytes: 0 },
    };
    const start = () => Node.start(options, world.environment("m4001"));
    const reach = (guest: string) =>
      Client.connect("m4001.invalid:4001", { environment: world.environment(guest) });
    await start();
    const joiner = await reach("guest1");
    const member = await cluster.connect();
    Object.assign(world.network.link(nodeName(0), "m4001"), { delayMinMs: 300, delayMaxMs: 300 });
    const asked = joiner.admin("join", { known: "node1.invalid:3001" }, { timeoutMs: 2_000 });
    await until(async () => (await member.admin("clusterState", {})).members.length === 2);
    world.disk("m4001").faults.writeErrorRate = 1;
    assertEquals((await asked).ok, false);
    world.network.heal();
    world.disk("m4001").faults.writeErrorRate = 0;
    await sleep(3_000);
    const error = await failureOf(joiner.put("k", "alone", { timeoutMs: 1_000 }));
    assertEquals([error.code, error.definite], ["unavailable", true]);
    world.killNode("m4001"); // its journal takes nothing more until it restarts
    world.heal();
    await start();
    const again = await reach("guest2");
    await until(async () => (await again.admin("status", {})).members === 2);
  }));

Deno.test("a member whose disk is rolled back to before its join rejoins its cluster (seeds 20014, 20105)", () =>
  onStage({ nodes: 2 }, async ({ cluster, world, until }) => {
    const storage = { path: "data", reserveBytes: 0 };
    const start = () =>
      Node.start({ logLevel: "silent", partitions: 16, storage, port: 4001 }, world.environment("m4001"));
    const reach = () => Client.connect("m4001.invalid:4001", { environment: world.environment("guest") });
    const restart = async (disk: DiskSnapshot) => {
      world.killNode("m4001");
      world.disk("m4001").restore(disk);
      await start();
    };
    await start();
    const alone = world.disk("m4001").snapshot();
    await restart(alone);
    await (await reach()).admin("join", { known: "node1.invalid:3001" }, { timeoutMs: 20_000 });
    const member = await cluster.connect();
    await until(() => member.put("k", "v", { w: 3 }).then(() => true, () => false));
    await restart(alone);
    await until(async () => {
      await using client = await reach();
      const { state, members } = await client.admin("status", {});
      return state === "serving" && members === 3;
    });
    const again = await reach();
    const read = () => again.get("k", { r: 3 }).then((got) => got.texts(), () => null);
    await until(async () => (await read()) !== null);
    assertEquals(await read(), ["v"]);
  }));

Deno.test("if a member is rolled back to before its join and takes a write while isolated, it refuses writes once it reconnects", () =>
  onStage({ nodes: 1 }, async ({ world, until }) => {
    const options = {
      ...{ logLevel: "silent", partitions: 16, port: 4001 } as const,
      storage: { path: "data", reserveBytes: 0 },
    };
    const start = () => Node.start(options, world.environment("m4001"));
    const reach = () => Client.connect("m4001.invalid:4001", { environment: world.environment("guest") });
    await start();
    const alone = world.disk("m4001").snapshot();
    await (await reach()).admin("join", { known: "node1.invalid:3001" }, { timeoutMs: 20_000 });
    world.killNode("m4001");
    world.disk("m4001").restore(alone);
    world.network.cut(nodeName(0), "m4001");
    await start();
    const again = await reach();
    await again.put("k", "alone");
    world.network.reconnect(nodeName(0), "m4001");
    await until(() => again.put("k", "v").then(() => false, () => true));
    const error = await failureOf(again.put("k", "v"));
    assertEquals([error.code, error.definite], ["unavailable", true]);
    assertMatch(
      error.message,
      /the cluster at \S+ has admitted it, but it cannot finish joining: .* holds 1 key /,
    );
    assertEquals((await again.admin("status", {})).state, "misplaced");
  }));

Deno.test("if only the node that just joined knows the new ring, the other members still learn it", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, until }) => {
    const storage = { path: "data", reserveBytes: 0 };
    await Node.start({ logLevel: "silent", partitions: 16, storage, port: 4001 }, world.environment("m4001"));
    const environment = world.environment("guest");
    const joiner = await Client.connect("m4001.invalid:4001", { environment });
    const member = await cluster.connect({ to: [1] });
    await member.put("k", "v"); // in an empty cluster, the vote would end in another way
    for (const other of [1, 2]) {
      Object.assign(world.network.link(nodeName(0), nodeName(other)), { delayMinMs: 300, delayMaxMs: 300 });
    }
    assertEquals(
      (await joiner.admin("join", { known: "node1.invalid:3001" }, { timeoutMs: 20_000 })).ok,
      true,
    );
    for (const other of [1, 2]) world.network.cut(nodeName(0), nodeName(other)); // the new ring is on its way
    cluster.kill(0, { power: true });
    assertEquals((await member.admin("clusterState", {})).members.length, 3);
    await until(async () => (await member.admin("clusterState", {})).members.length === 4);
    await until(() => joiner.get("k").then(() => true, () => false));
  }));
