/**
 * Tests clusters that run several nodes on one machine. These nodes must count only once, both towards a sloppy quorum
 * and when the members agree on the time, so that one lost machine loses no write and one fast clock expires no value
 * early.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { failureOf, nodeName, onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";
import { down, KEYS } from "../helpers/membership_under_load.ts";

const HOUR_MS = 3_600_000;

/** Each letter of `layout` is a node, and names its host and its zone. `on` returns the nodes of some hosts. */
function onHosts(layout: string, play: (stage: Stage, on: (names: string) => number[]) => Promise<void>) {
  const hosts = [...layout];
  const on = (names: string) => hosts.flatMap((host, index) => names.includes(host) ? [index] : []);
  return onStage({ nodes: hosts.length, hosts, zones: hosts }, (stage) => play(stage, on));
}

Deno.test("a machine that is cut off acknowledges no sloppy write, and says so once it has noticed the cut", () =>
  onHosts("aaabbcc", async ({ cluster, world, until }, on) => {
    const client = await cluster.connect({ to: on("a") });
    world.network.partition(on("a").map(nodeName), on("bc").map(nodeName));
    await Promise.all([failureOf(client.put("put", "v")), failureOf(client.set("set", "v"))]);
    await until(async () => await down(client) === 4);
    for (const key of KEYS.slice(0, 3)) {
      for (
        const write of [() => client.put(key, "v"), () => client.set(key, "v"), () => client.delete(key)]
      ) {
        const { code, definite, message } = await failureOf(write());
        // A client that has already heard that its nodes are cut off refuses the call itself.
        const hasHeard = message.includes("this node can reach too few of the other members");
        assertEquals([code, definite], [hasHeard ? "unavailable" : "quorum-unmet", true]);
      }
    }
    assert(JSON.stringify(await client.admin("health", {})).includes("no key can be read or written"));
  }));

Deno.test("a machine and any one node of another machine take writes, right after a cut, and reads find them", () =>
  onHosts("aaabbbccc", async ({ cluster, world }, on) => {
    const side = [...on("a"), on("c")[2]!];
    const client = await cluster.connect({ to: on("a") });
    world.network.partition(side.map(nodeName), others(9, ...side).map(nodeName));
    const keys = KEYS.slice(0, 12);
    const results = await Promise.all(
      keys.map((key, at) => at % 2 ? client.put(key, "v") : client.set(key, "v")),
    );
    assert(results.some(({ sloppy }) => sloppy));
    for (const key of keys) assertEquals((await client.get(key)).texts(), ["v"]);
  }));

for (const lost of "ab") {
  Deno.test(`a sloppy write survives the loss of machine ${lost}, also after one of its owners has got its hint`, () =>
    onHosts("aabbcc", async ({ cluster, world, sleep, until }, on) => {
      const away = [on("a")[0]!, on("b")[0]!, ...on("c")];
      const client = await cluster.connect({ to: others(6, ...away) });
      for (const index of away) cluster.kill(index);
      await until(async () => await down(client) === 4);
      for (const key of KEYS) await client.put(key, "v");
      await cluster.start(on(lost)[0]!);
      await sleep(10_000);
      for (const index of on(lost)) {
        cluster.kill(index, { power: true });
        world.disk(nodeName(index)).wipe();
      }
      for (const index of away) if (!on(lost).includes(index)) await cluster.start(index);
      await sleep(10_000);
      for (const key of KEYS) assertEquals((await client.get(key, { sloppy: false })).texts(), ["v"], key);
    }));
}

Deno.test("a cluster on one host takes a sloppy write with any two nodes", () =>
  onHosts("aaaa", async ({ cluster }) => {
    const away = (await replicasOf(await cluster.connect(), "k")).slice(1);
    const client = await cluster.connect({ to: others(4, ...away) });
    for (const index of away) cluster.kill(index);
    assert((await client.set("k", "v")).sloppy);
  }));

Deno.test("a fast clock expires no value early, although its machine runs most of the nodes", () =>
  onHosts("aaabc", async ({ cluster, world, sleep }, on) => {
    const client = await cluster.connect({ to: on("a") });
    await client.set("session", "v", { ttlMs: HOUR_MS });
    world.clock(nodeName(0)).skewMs = 2 * HOUR_MS;
    await sleep(10_000);
    assertEquals((await client.get("session")).texts(), ["v"]);
  }));

Deno.test("nodes that start alone on a machine with a fast clock do not confirm each other's time", () =>
  onHosts("aabbcc", async ({ cluster, world, sleep }, on) => {
    await (await cluster.connect()).set("session", "v", { ttlMs: HOUR_MS, w: 3 });
    for (const index of on("abc")) cluster.kill(index);
    world.clock(nodeName(0)).skewMs = 2 * HOUR_MS;
    for (const index of on("a")) await cluster.start(index);
    await sleep(15_000);
    assertEquals((await (await cluster.connect()).admin("status", {})).clockAheadMs, null);
    for (const index of on("bc")) await cluster.start(index);
    await sleep(5_000);
    assertEquals((await (await cluster.connect()).get("session", { r: 3 })).texts(), ["v"]);
  }));

Deno.test("a node that has lost a staged member on a second host knows the time and serves after a restart", () =>
  onStage({ nodes: 1, machines: 2 }, async ({ cluster, until }) => {
    const client = await cluster.connect({ to: [0] });
    await client.set("session", "v", { ttlMs: HOUR_MS });
    await cluster.start(1, { staged: true, seeds: [cluster.node(0).address] });
    await until(async () => (await client.admin("status", {})).members === 2);
    for (const index of [0, 1]) cluster.kill(index);
    await cluster.start(0);
    await until(async () => (await client.admin("status", {})).clockAheadMs !== null);
    assertEquals((await client.get("session")).texts(), ["v"]);
  }));
