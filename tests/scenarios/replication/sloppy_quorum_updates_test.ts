/**
 * Tests `update` while too few owners of a key are reachable for a read quorum. As in Dynamo's shopping cart (section
 * 4.4 of the paper), additions must succeed and no item may be lost, and every result that lacked a quorum must be
 * marked as sloppy.
 */

import type { Client } from "../../../net/client/client.ts";
import { Node } from "../../../net/server/node.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { failureOf, nodeName, onStage, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";

const KEYS = others(30).map((n) => `c${n}`);
const merge = (carts: string[][]) => [...new Set(carts.flat())].sort();
const add = (client: Client, key: string, item: string, options = {}) =>
  client.update<string[]>(key, (cart = []) => merge([cart, [item]]), { merge, ...options });

/** Waits until the owners have got all hints. */
async function heal(stage: Stage, nodes = 5): Promise<void> {
  stage.world.heal();
  await stage.cluster.heal();
  for (const index of others(nodes)) {
    await stage.until(async () => (await statusOf(stage, index)).hints?.count === 0);
  }
}

/** Fills the key `cart`, kills `count` of its owners, and returns a client of the other nodes. */
async function killOwners({ cluster, sleep }: Stage, count: number, options = {}): Promise<Client> {
  const owners = (await replicasOf(await cluster.connect(), "cart")).slice(0, count);
  const client = await cluster.connect({ to: others(5, ...owners) });
  await add(client, "cart", "old", { w: 3, ...options });
  for (const index of owners) cluster.kill(index);
  await sleep(100);
  return client;
}

for (const down of [2, 3]) {
  Deno.test(`with ${down} of 5 nodes down, 1,000 of 1,000 additions succeed, and no cart loses an item`, () =>
    onStage({ nodes: 5 }, async (stage) => {
      const clients = [await stage.cluster.connect(), await stage.cluster.connect()];
      const keys = others(100).map((n) => `cart ${n}`);
      const items = [..."0123456789"];
      await Promise.all(keys.map((key) => add(clients[0]!, key, "old")));
      for (const index of others(down)) stage.cluster.kill(index);
      const results = await Promise.all(
        keys.flatMap((key) => items.map((item, n) => add(clients[n % 2]!, key, item))),
      );
      assert(results.some(({ sloppy }) => sloppy));
      await heal(stage);
      for (const cart of await clients[0]!.getMany<string[]>(keys)) {
        assertEquals([cart.json(merge), cart.sloppy], [[...items, "old"], false]);
      }
    }));

  Deno.test(`additions succeed from the moment when ${down} owners fall silent`, () =>
    onStage({ nodes: 5 }, async ({ cluster, world }) => {
      const client = await cluster.connect({ environment: world.environment("shop") });
      const owners = (await replicasOf(client, "cart")).slice(0, down);
      world.network.partition(owners.map(nodeName), ["shop", ...others(5, ...owners).map(nodeName)]);
      for (const item of "abc") assert((await add(client, "cart", item)).sloppy);
    }));
}

Deno.test("200 additions to a cart whose owners are all dead succeed, and pile up no siblings", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const client = await killOwners(stage, 3);
    const items = others(200).map(String).sort();
    for (const item of items) assert((await add(client, "cart", item)).sloppy);
    const hinted = await client.get("cart");
    assertEquals([hinted.json(), hinted.sloppy], [items, true]);
    await heal(stage);
    const cart = await client.get<string[]>("cart");
    assertEquals([cart.json(merge), cart.values.length], [[...items, "old"], 2]);
  }));

for (
  const [why, node, options] of [
    ["the call is strict", {}, { sloppy: false }],
    ["the cluster is strict", { quorum: { sloppy: false } }, { w: 1 }],
    ["the call names its r", {}, { r: 2 }],
  ] as const
) {
  Deno.test(`an update without a read quorum fails if ${why}, even if fallbacks have the key`, () =>
    onStage({ nodes: 5, node }, async (stage) => {
      const client = await killOwners(stage, 2);
      for (const _ of ["without hints", "with hints"]) {
        const error = await failureOf(add(client, "cart", "new", options));
        assertEquals([error.code, error.definite], ["quorum-unmet", true]);
        await client.set("cart", ["hinted"], { sloppy: true });
      }
    }));
}

Deno.test("an update without a read quorum fails if it writes nothing, or deletes the key", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const client = await killOwners(stage, 3);
    const refuses = async (value: null | undefined) => {
      const error = await failureOf(client.update("cart", () => value, { merge }));
      assertEquals([error.code, error.definite], ["quorum-unmet", true]);
    };
    await refuses(undefined);
    await refuses(null);
    await add(client, "cart", "new");
    await refuses(undefined);
    await refuses(null);
    await heal(stage);
    assertEquals((await client.get<string[]>("cart")).json(merge), ["new", "old"]);
  }));

Deno.test("an addition does not expire with a value that it has not seen, but with its own ttlMs", async () => {
  for (const [options, left] of [[{}, ["new"]], [{ ttlMs: 5_000 }, undefined]] as const) {
    await onStage({ nodes: 5 }, async (stage) => {
      const client = await killOwners(stage, 3, { ttlMs: 5_000 });
      await add(client, "cart", "new", options);
      await heal(stage);
      await stage.sleep(6_000);
      assertEquals((await client.get("cart")).json(), left);
    });
  }
});

Deno.test("a read that fails for lack of owners suggests r: 1, which then succeeds", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const client = await killOwners(stage, 2);
    assertMatch((await failureOf(client.get("cart"))).message, /^quorum-unmet.*\(r\) of 1/);
    assertEquals((await client.get("cart", { r: 1 })).json(), ["old"]);
  }));

Deno.test("a read does not advise r: 1 if no copy is left", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const { message } = await failureOf((await killOwners(stage, 3)).get("cart"));
    assert(message.includes("only 0 of 3") && !message.includes("(r) of 1"), message);
  }));

/** Lets `cart` expire while all nodes are down. Then two owners return, one with its clock ahead by `skewMs`. */
async function returnAfterExpiry({ cluster, world, sleep }: Stage, skewMs: number): Promise<Client> {
  const client = await cluster.connect();
  const owners = (await replicasOf(client, "cart")).slice(0, 2);
  await add(client, "cart", "old", { ttlMs: 5_000, w: 3 });
  for (const index of others(5)) cluster.kill(index);
  await sleep(60_000);
  world.clock(nodeName(owners[0]!)).skewMs = skewMs;
  for (const index of owners) await cluster.start(index);
  await sleep(10_000);
  return client;
}

Deno.test("two of five nodes that restart take a time to live, and an addition outlives the cart that had expired", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const client = await returnAfterExpiry(stage, 0);
    await add(client, "cart", "new");
    await Promise.all(KEYS.map((key) => add(client, key, "new", { ttlMs: 600_000 })));
    await heal(stage);
    for (const cart of await client.getMany(["cart", ...KEYS])) assertEquals(cart.json(), ["new"]);
  }));

Deno.test("nodes that do not know the time refuse to update a value that may have expired", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const client = await returnAfterExpiry(stage, 3_600_000);
    for (const options of [{}, { r: 2 }, { sloppy: false }]) {
      const error = await failureOf(add(client, "cart", "new", options));
      assertEquals([error.code, error.definite], ["unavailable", true]);
    }
  }));

for (const [up, fault] of [[2, "dead"], [2, "silent"], [5, "silent"]] as const) {
  for (const verb of ["update", "set", "put"] as const) {
    Deno.test(`every ${verb} succeeds before gossip knows that all but ${up} of 10 nodes are ${fault}`, () =>
      onStage({ nodes: 10 }, async ({ cluster, world, sleep }) => {
        const client = await cluster.connect({ to: [8, 9] });
        const away = others(10 - up);
        for (const index of away) {
          if (fault === "dead") cluster.kill(index);
          else world.pauseNode(nodeName(index));
        }
        await sleep(2_000);
        const results = await Promise.allSettled(
          KEYS.map((key) => verb === "update" ? add(client, key, "new") : client[verb](key, "new")),
        );
        if (fault === "silent") { for (const index of away) world.resumeNode(nodeName(index)); }
        assertEquals(
          results.flatMap((result) => result.status === "rejected" ? [String(result.reason)] : []),
          [],
        );
      }));
  }
}

Deno.test("additions succeed if two nodes die during a join, and reach the final owners", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    const client = await cluster.connect({ to: [3, 4] });
    const isMoving = async () => ((await client.admin("status", {})).moves?.copying ?? 0) > 0;
    await Promise.all(KEYS.map((key) => add(client, key, "old")));
    const storage = { path: "data", reserveBytes: 0 } as const;
    const joining = Node.start(
      { logLevel: "silent", partitions: 16, port: 4001, seeds: [cluster.addresses[3]!], storage },
      world.environment("outsider"),
    );
    // A status would wait for the joiner, and the copy could end meanwhile.
    while ((await client.admin("clusterState", {})).members.length < 6) await sleep(2);
    for (const index of [0, 1]) cluster.kill(index);
    await sleep(2_000);
    const results = await Promise.all(KEYS.map((key) => add(client, key, "new")));
    assert(await isMoving() && results.some(({ sloppy }) => sloppy));
    for (const index of [0, 1]) await cluster.start(index);
    await joining;
    await until(async () => (await client.admin("status", {})).moves === null);
    for (const index of others(5)) await until(async () => (await statusOf(stage, index)).hints?.count === 0);
    for (const cart of await client.getMany<string[]>(KEYS, { sloppy: false })) {
      assertEquals(cart.json(merge), ["new", "old"]);
    }
  }));

const ZONES = { nodes: 6, zones: ["a", "b", "c"] };

Deno.test("in a zone that is cut off, every stale read says that it is sloppy", () =>
  onStage(ZONES, async ({ cluster }) => {
    const inside = await cluster.connect({ zone: "a", to: [0, 3] });
    const outside = await cluster.connect({ zone: "b", to: [1] });
    const keys = others(20).map(String);
    cluster.cutOff("a");
    // The hints of these writes count for later reads, beside the zone's one owner.
    await inside.setMany(keys.map((key) => [key, "stale"]));
    for (const { sloppy } of await outside.setMany(keys.map((key) => [key, "new"]))) assert(!sloppy);
    for (const found of await inside.getMany(keys)) {
      assertEquals([found.text(), found.sloppy], ["stale", true]);
    }
    for (const found of await outside.getMany(keys)) {
      assertEquals([found.text(), found.sloppy], ["new", false]);
    }
  }));

Deno.test("renewals in a zone that is cut off outlast a logout, unless they are strict as in the recipe", () =>
  onStage(ZONES, async (stage) => {
    const { cluster, sleep } = stage;
    const inside = await cluster.connect({ zone: "a", to: [0, 3] });
    const outside = await cluster.connect({ zone: "b", to: [1] });
    const ttlMs = 10_000;
    const merge = (users: string[]) => users.includes("") ? "" : users[0]!;
    const keys = ["strict", "sloppy"];
    const renew = (key: string) =>
      inside.update<string>(key, (user) => user || undefined, { merge, ttlMs, sloppy: key === "sloppy" });
    for (const key of keys) await outside.set(key, "ann", { ttlMs, w: 3 });
    cluster.cutOff("a");
    for (const key of keys) await outside.set(key, "", { ttlMs: 2 * ttlMs, sloppy: false });
    for (const endMs = cluster.now() + 2 * ttlMs; cluster.now() < endMs;) {
      await Promise.all([failureOf(renew("strict")), renew("sloppy"), sleep(1_000)]);
    }
    await heal(stage, 6);
    assertEquals((await outside.getMany<string>(keys)).map((found) => found.json(merge)), [undefined, "ann"]);
  }));

for (const nodes of [5, 6]) {
  for (const syncMs of [300, 500, 1_500]) {
    Deno.test(`on ${nodes} nodes with a dead owner, an update still reads the owner that needs ${syncMs} ms for a sync`, () =>
      onStage({ nodes }, async ({ cluster, world, sleep }) => {
        const writer = await cluster.connect();
        const [dead, slow, healthy] = await replicasOf(writer, "{t}") as [number, number, number];
        await add(writer, "{t}k", "item", { w: 3 });
        Object.assign(world.disk(nodeName(slow)).faults, { syncMinMs: syncMs, syncMaxMs: syncMs });
        // The fallbacks answer a moment before that owner, but far too early to give up on it.
        for (const index of others(nodes, slow)) {
          Object.assign(world.network.link(nodeName(slow), nodeName(index)), {
            delayMinMs: 1,
            delayMaxMs: 2,
          });
        }
        await cluster.kill(dead);
        const clients = await Promise.all(
          others(nodes, dead).map((index) => cluster.connect({ to: [index] })),
        );
        const other = await cluster.connect({ to: [healthy] });
        for (let round = 0; round < 30; round++) {
          await other.set(`{t}${round}`, "lets the slow owner notice its disk");
          // An update that changes nothing needs a read quorum.
          for (const client of clients) {
            await client.update<string[]>("{t}k", () => undefined, { merge });
          }
          await sleep(500);
        }
      }));
  }
}
