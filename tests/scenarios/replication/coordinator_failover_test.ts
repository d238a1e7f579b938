/**
 * Tests puts whose coordinator fails or hangs (items 31 and 70 of `tests/FAULTS.md`). Another node must take over
 * quickly, and a retry must not store the value twice. If the retry fails as well, the client must learn that the
 * outcome is unknown.
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { Messenger } from "../../../actors/coordinator/common/messenger.ts";
import { failureOf, nodeName, onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";
import {
  removeSubstitutes,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { changeOwners } from "../../sim/planted/quorums.ts";

/** The three owners of `k` among five nodes (`primaries`), and the two other nodes (`nonOwners`). */
async function cast(
  { cluster }: Stage,
): Promise<{ guide: Client; primaries: number[]; nonOwners: number[] }> {
  const guide = await cluster.connect();
  const primaries = await replicasOf(guide, "k");
  return { guide, primaries, nonOwners: others(5, ...primaries) };
}

/** Records the nodes to which puts are forwarded. */
function tapForwards() {
  const nodes: string[] = [];
  substituteMethod(Messenger.prototype, "forward", (original) =>
    function (this: Messenger, node, request) {
      nodes.push(node);
      return original.call(this, node, request);
    });
  return { nodes, [Symbol.dispose]: removeSubstitutes };
}

async function assertOneSibling(client: Client): Promise<void> {
  assertEquals((await client.get("k", { r: 3 })).texts(), ["v"]);
  const { replicas } = await client.admin("explain", { key: encodeUtf8("k"), timeoutMs: 1_000 });
  for (const { siblings } of replicas) assertEquals(siblings.length, 1);
}

Deno.test("if a write may have succeeded and its retry on another node fails, the outcome is reported as unknown", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const { primaries, nonOwners: [first, second] } = await cast(stage);
    const client = await cluster.connect({ to: [first!, second!], environment: world.environment("alice") });
    world.network.cut(nodeName(first!), "alice");
    const put = failureOf(client.put("k", "v", { sloppy: false }));
    await sleep(100); // the write is stored, but its answer cannot reach the client
    for (const primary of primaries) cluster.kill(primary);
    await sleep(500);
    cluster.kill(first!);
    assertEquals((await put).definite, false);
    world.heal();
    for (const index of [...primaries, first!]) await cluster.start(index);
    await sleep(3_000);
    await assertOneSibling(client);
  }));

for (const fault of ["killed", "stopped"]) {
  Deno.test(`FAULTS 31: if the coordinator of a put is ${fault}, another one takes over, and one value is stored`, () =>
    onStage({ nodes: 5, seed: 5 }, async (stage) => {
      const { cluster, world, sleep } = stage;
      const { primaries, nonOwners } = await cast(stage);
      const client = await cluster.connect({ to: [nonOwners[0]!] });
      for (const primary of primaries) world.network.cut(nodeName(primary), nodeName(nonOwners[0]!));
      using forwards = tapForwards();
      const put = client.put("k", "v");
      await sleep(20); // an owner has created the version, but its answer cannot arrive
      const holder = primaries.find((index) => cluster.node(index).id === forwards.nodes[0])!;
      if (fault === "killed") cluster.kill(holder);
      else world.pauseNode(nodeName(holder));
      for (const primary of others(5, holder)) {
        world.network.reconnect(nodeName(primary), nodeName(nonOwners[0]!));
      }
      await put;
      const { coordinator } = await client.admin("status", {});
      assert(coordinator.failovers > 0, "nobody took over");
      world.heal();
      if (fault === "killed") await cluster.start(holder);
      await sleep(3_000);
      await assertOneSibling(client);
    }));
}

Deno.test("FAULTS 31: a client repeats a put through another node, and the value is stored only once", () =>
  onStage({ nodes: 5, seed: 6 }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const { primaries: [first, second] } = await cast(stage);
    const client = await cluster.connect({ to: [first!, second!], environment: world.environment("alice") });
    world.network.cut(nodeName(first!), "alice");
    const put = client.put("k", "v", { timeoutMs: 10_000 });
    await sleep(100);
    cluster.kill(first!); // the client hears neither an answer nor the end of the connection, and has to give up
    await put;
    world.heal();
    await cluster.start(first!);
    await sleep(3_000);
    await assertOneSibling(client);
  }));

Deno.test("a put succeeds although all messages to the first two owners are lost", () =>
  onStage({ nodes: 5, seed: 7 }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const { primaries, nonOwners } = await cast(stage);
    const client = await cluster.connect({ to: [nonOwners[0]!] });
    for (const primary of primaries.slice(0, 2)) {
      world.network.link(nodeName(nonOwners[0]!), nodeName(primary)).lossRate = 1;
    }
    await client.put("k", "v");
    world.heal();
    await sleep(3_000);
    await assertOneSibling(client);
  }));

testWithSubstitutes(
  "a forwarded put is not forwarded again, even if the nodes disagree about its owners",
  () => {
    // Every call returns other owners, so no two coordinators agree.
    let rotation = 0;
    changeOwners(() => {
      rotation++;
      return [0, 1, 2].map((i) => (rotation + i) % 5);
    });
    return onStage({ nodes: 5 }, async ({ cluster }) => {
      const clients = await Promise.all(others(5).map((index) => cluster.connect({ to: [index] })));
      const forwarded = async () => {
        const all = await Promise.all(clients.map((client) => client.admin("status", {})));
        return all.map(({ coordinator }) => coordinator.forwarded);
      };
      for (let round = 0; round < 10; round++) {
        const before = await forwarded();
        await clients[round % 5]!.put("k", "v", { timeoutMs: 1_000 }).catch((error) => error);
        const after = await forwarded();
        after.forEach((count, index) => {
          if (index !== round % 5) assertEquals(count, before[index], "a forwarded put was forwarded again");
          else assert(count - before[index]! <= 4, "the three owners and the fallback are asked once each");
        });
      }
    });
  },
);

Deno.test("FAULTS 70: if the coordinator of a put hangs, another one takes over, and the put takes less than 300 ms", () =>
  onStage({ nodes: 5, seed: 8 }, async (stage) => {
    const { cluster, world } = stage;
    const { primaries, nonOwners } = await cast(stage);
    const client = await cluster.connect({ to: [nonOwners[0]!] });
    const clock = world.environment("stopwatch").clock;
    let slowestMs = 0;
    for (const primary of primaries) {
      world.pauseNode(nodeName(primary));
      const begunMs = clock.now();
      await client.put("k", "v");
      slowestMs = Math.max(slowestMs, clock.now() - begunMs);
      world.resumeNode(nodeName(primary));
      await stage.sleep(2_000);
    }
    assert(slowestMs > 100, "no coordinator hung");
    assert(slowestMs < 300, `a put took ${slowestMs} ms`);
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
