/** Bugs that random histories have found. Each test is the smallest scenario that shows one of them. */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { DiskSnapshot } from "../../../storage/env/simulated/disk.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { Client } from "../../../net/client/client.ts";
import { Node } from "../../../net/server/node.ts";
import { withOneDown } from "../../sim/checkers/one_down.ts";
import { planOf } from "../../sim/plans/plan.ts";
import { failureOf, nodeName, onStage, others, replicasOf } from "../helpers/stage.ts";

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
        return members === 2 && state === "under-replicated"; // and no longer joining (seed 9083)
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

Deno.test("a node that is admitted but cannot save the ring refuses writes, and joins after a restart (seed 7011694)", () =>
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

Deno.test("if the network duplicates a write, the copy that arrives after a delete is ignored (seed 40324)", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const writer = await cluster.connect({ to: [0], environment: world.environment("writer") });
    const other = await cluster.connect({ to: [1] });
    world.network.link("writer", nodeName(0)).duplicateRate = 1;
    await writer.put("k", "once");
    world.network.cut("writer", nodeName(0)); // the duplicate of the write is held back
    assertEquals((await other.get("k")).texts(), ["once"]);
    for (let n = 0; n < 40; n++) await other.put("k", `${n}`, { context: (await other.get("k")).context });
    await other.delete("k", { context: (await other.get("k")).context });
    world.network.reconnect("writer", nodeName(0));
    await sleep(1_000);
    assertEquals((await other.get("k", { r: 3 })).texts(), []);
  }));

for (const link of ["from the client", "from node to node"] as const) {
  Deno.test(`a refused write stays refused if the network duplicates the request ${link} (seeds 6000392, 6000911)`, () =>
    // Without a reserve, the first write reaches the engines, and fails there.
    onStage({ nodes: 3, node: { storage: { reserveBytes: 0 } } }, async (stage) => {
      const { cluster, world, sleep } = stage;
      const setCapacity = (bytes: number) => {
        for (const index of [0, 1, 2]) world.disk(nodeName(index)).faults.capacityBytes = bytes;
      };
      const [first, second] = await replicasOf(await cluster.connect(), "k");
      const environment = world.environment("writer");
      const writer = await cluster.connect({ to: [first!], environment });
      setCapacity(0);
      assert(!(await failureOf(writer.put("k", "fills the disks", { w: 3 }))).definite);
      await sleep(100);
      const [from, to] = link === "from the client" ? ["writer", first!] : [nodeName(first!), second!];
      world.network.link(from, nodeName(to)).duplicateRate = 1;
      const failure = failureOf(writer.put("k", "refused"));
      await sleep(1);
      world.network.cut(from, nodeName(to)); // the duplicate of the write is held back
      assert((await failure).definite);
      setCapacity(Infinity);
      await sleep(3_000);
      world.heal();
      await sleep(1_000);
      assertEquals((await writer.get("k", { r: 3 })).texts(), ["fills the disks"]);
    }));
}

Deno.test("two different writes with the same request id are both stored", () =>
  onStage({ nodes: 3 }, async ({ cluster, world }) => {
    const random = { next: () => 0.5, integer: () => 0, bytes: (size: number) => new Uint8Array(size) };
    const connect = (name: string) =>
      cluster.connect({ to: [0], environment: { ...world.environment(name), random } });
    await (await connect("one")).put("a", "first");
    await (await connect("two")).put("b", "second"); // the same random numbers give the same request id
    const client = await cluster.connect();
    assertEquals((await client.get("a")).texts(), ["first"]);
    assertEquals((await client.get("b")).texts(), ["second"]);
  }));

Deno.test("with R = N, a put succeeds although a node dies while it makes the write (seed 1800500308)", async () => {
  const node = { quorum: { r: 3, w: 1, sloppy: false } };
  let failovers = 0;
  for (const afterMs of [0.4, 0.5, 0.6, 0.7, 0.8]) {
    await onStage({ nodes: 5, node }, async ({ cluster, sleep }) => {
      const client = await cluster.connect({ to: [0] });
      const writing = others(200).map((key) => client.put(`key ${key}`, "v"));
      await sleep(afterMs);
      cluster.kill(4);
      await Promise.all(writing);
      failovers += (await client.admin("status", {})).coordinator.failovers;
    });
  }
  assert(failovers > 0, "no write was under way at the node that died");
});

Deno.test("the availability check ignores a write that fails only because its key has too many siblings (seed 1800800620)", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    for (let n = 0; n < LIMITS.siblings; n++) await client.put("key0", `${n}`);
    const plan = { ...planOf(1, { nodes: 3, faults: [] }), quorum: { n: 3, r: 2, w: 2 }, keys: 1 };
    assertEquals(await withOneDown(plan, cluster, [0, 1, 2]), []);
  }));

Deno.test("if only the node that just joined knows the new ring, the other members still learn it (seed 7351602)", () =>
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

Deno.test("a failed write that expires on one replica does not take later increments with it (seed 9405137)", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const [leader, ...followers] = await replicasOf(await cluster.connect(), "k");
    const isolated = await cluster.connect({ to: [leader!] });
    const client = await cluster.connect({ to: followers });
    await isolated.increment("k");
    const read = await isolated.get("k", { linearizable: true });
    for (const follower of followers) {
      Object.assign(world.network.link(nodeName(leader!), nodeName(follower)), {
        delayMinMs: 100,
        delayMaxMs: 100,
      });
    }
    const failing = failureOf(isolated.compareAndSet("k", "100", { context: read.context, ttlMs: 8_000 }));
    await sleep(150); // the leader has read the key, and its write is on the way to the followers
    world.network.partition([nodeName(leader!)], followers.map(nodeName));
    assert(!(await failing).definite);
    assert((await isolated.get("k", { r: 1 })).texts().includes("100"), "the write has reached one replica");
    await sleep(15_000);
    assertEquals(await client.increment("k"), 2);
    world.heal();
    await sleep(10_000);
    assertEquals((await client.get("k", { r: 3 })).texts(), ["2"]);
    assertEquals(await isolated.increment("k"), 3);
  }));
