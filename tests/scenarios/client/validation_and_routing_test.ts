/**
 * The client must reject invalid arguments, and must send each request to an owner of its key where possible, but never
 * to a node of another cluster. One test checks how the client's limit on requests in flight grows.
 */

import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import type { CapturedPacket } from "../../../storage/env/simulated/links.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { Client } from "../../../net/client/client.ts";
import { Node } from "../../../net/server/node.ts";
import { Window } from "../../../net/wire/window.ts";
import { failureOf, onStage } from "../helpers/stage.ts";
import { Link } from "../../../net/client/link.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

testWithSubstitutes(
  "a client's limit of requests in flight grows with each answered read or write, not with admin calls",
  () => {
    const window = new Window();
    substituteMethod(Link, "over", (over) => async (...of) => Object.assign(await over(...of), { window }));
    return onStage({ nodes: 1 }, async ({ cluster }) => {
      const client = await cluster.connect();
      for (let n = 0; n < 10; n++) await client.admin("status", {});
      assertEquals(window.size, LIMITS.firstRequests);
      await client.put("k", "v");
      assertEquals(window.size, LIMITS.firstRequests + 2);
    });
  },
);

Deno.test("a client does not fail over to a node of another cluster", () =>
  onStage({ nodes: 1 }, async ({ cluster, world }) => {
    const options = { logLevel: "silent", port: 4001, storage: { path: "data", reserveBytes: 0 } } as const;
    const foreignNode = await Node.start(options, world.environment("foreign"));
    const environment = world.environment("alice");
    const { clusterId } = await cluster.connect();
    const client = await Client.connect([cluster.node(0).address, foreignNode.address], {
      environment,
      clusterId,
    });
    await client.put("k", "v");
    cluster.kill(0);
    await failureOf(client.get("k", { timeoutMs: 3_000 }));
    await cluster.start(0);
    assertEquals((await client.get("k")).texts(), ["v"]);
  }));

Deno.test("a client refuses invalid arguments, names the wrong one, and can still be used afterwards", () =>
  onStage({ nodes: 3 }, async ({ cluster }) => {
    const client = await cluster.connect();
    for (const count of [0, -1, 1.5, 257, NaN, Infinity, 2 ** 40]) {
      for (const call of [client.put("k", "v", { w: count }), client.get("k", { r: count })]) {
        const { code, definite, message } = await failureOf(call);
        assertEquals([code, definite], ["bad-request", true]);
        assertMatch(message, /[rw] = /);
      }
    }
    for (const timeoutMs of [0, -1, NaN]) {
      for (const call of [client.get("k", { timeoutMs }), client.set("k", "v", { timeoutMs })]) {
        const { code, definite, message } = await failureOf(call);
        assertEquals([code, definite], ["bad-request", true]);
        assertMatch(message, /timeoutMs = /);
      }
    }
    const long = await failureOf(client.put("k".repeat(70_000), "v"));
    assert(long.code === "too-large" && long.message.includes("70000"), long.message);
    assertEquals((await failureOf(client.delete("k".repeat(65_539)))).code, "too-large");
    assertEquals((await failureOf(client.put("", "v"))).code, "bad-request");
    await assertRejects(
      () => client.get(undefined as unknown as string),
      TypeError,
      "expected bytes or text",
    );
    await assertRejects(() => client.get(["user", 7] as never), TypeError, "join its parts");
    await assertRejects(() => client.put("\ud800", "v"), TypeError, "lone surrogate");
    await client.put("k", "v");
    assertEquals((await client.get("k")).texts(), ["v"]);
  }));

Deno.test("in a cluster of ten nodes, a client that discovers the nodes sends each request to an owner of the key", () =>
  onStage({ nodes: 10, seed: 3 }, async ({ cluster }) => {
    const forwarded = async () => {
      const counts = await Promise.all(cluster.addresses.map(async (_, index) => {
        await using client = await cluster.connect({ to: [index] });
        return (await client.admin("status", {})).coordinator.forwarded;
      }));
      return counts.reduce((sum, count) => sum + count);
    };
    const write = async (client: Client) => {
      const before = await forwarded();
      for (let n = 0; n < 100; n++) await client.put(`key ${n}`, "v");
      return await forwarded() - before;
    };
    await using fixed = await cluster.connect({ to: [0] });
    const byOneNode = await write(fixed);
    assert(byOneNode > 30, `${byOneNode} of 100 were sent on`);
    await using client = await cluster.connect({ to: [0, 1, 2, 3, 4, 5], discover: true });
    await cluster.sleep(1_000);
    await write(client); // the client connects to owners meanwhile
    assertEquals(await write(client), 0);
  }));

Deno.test("if all owners of a key are down, a client writes through other nodes and rarely tries the owners", () => {
  let dials = 0;
  const onMessage = ({ what, from }: CapturedPacket) =>
    void (what === "connect" && from === "alice" && dials++);
  return onStage({ nodes: 10, seed: 3, onMessage }, async ({ cluster, world }) => {
    const client = await Client.connect(cluster.addresses, { environment: world.environment("alice") });
    const { members, owners } = await client.admin("ring", {});
    const down = owners[partitionOf(encodeUtf8("k"), owners.length)]!.map((at) => members[at]!.address);
    for (const index of down.map((address) => cluster.addresses.indexOf(address))) cluster.kill(index);
    const write = async () => {
      dials = 0;
      for (let n = 0; n < 25; n++) await Promise.all([client.put("k", "v"), cluster.sleep(400)]);
    };
    await cluster.sleep(15_000); // the other nodes notice that the owners are down
    await write();
    await write();
    assert(dials >= 3 && dials <= 15, `${dials} attempts to connect during 25 writes`);
  });
});
