/**
 * New nodes form a cluster through their seeds, the addresses that they contact at startup. At most one cluster may be
 * bootstrapped, even if the nodes start at the same time, a seed is down, or the founding node loses its disk.
 */

import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { Candidacy } from "../../../actors/admin/candidacy.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { Client } from "../../../net/client/client.ts";
import { Node } from "../../../net/server/node.ts";
import { failureOf, onStage, type Stage } from "../helpers/stage.ts";

const PORTS = [4001, 4002, 4003];
const SEEDS = PORTS.map((port) => `m${port}.invalid:${port}`);

/** Start a node on the machine that is named after its port, and connect a client to it. */
async function start(
  { world }: Stage,
  port: number,
  seeds: readonly string[],
  mayBootstrap = true,
): Promise<Client> {
  const storage = { path: "data", reserveBytes: 0 };
  const options = { logLevel: "silent", partitions: 16, storage, port, seeds, mayBootstrap } as const;
  await Node.start(options, world.environment(`m${port}`));
  return await reach({ world }, port);
}

let guests = 0;
function reach({ world }: Pick<Stage, "world">, port: number): Promise<Client> {
  return Client.connect(`m${port}.invalid:${port}`, { environment: world.environment(`guest${++guests}`) });
}

async function clustersOf(clients: readonly Client[]): Promise<string[]> {
  const states = await Promise.all(clients.map((client) => client.admin("clusterState", {})));
  return states.map(({ clusterId, members }) => `${clusterId} ${members.length}`);
}

for (let seed = 1; seed <= 12; seed++) {
  Deno.test(`if three nodes ask each other in a circle to let them join, they form one cluster (seed ${seed})`, () =>
    onStage({ nodes: 1, seed }, async (stage) => {
      const clients = await Promise.all(PORTS.map((port) => start(stage, port, [])));
      const joinAll = () =>
        Promise.all(
          clients.map((client, index) =>
            client.admin("join", { known: SEEDS[(index + 1) % 3]! }, { timeoutMs: 60_000 })
          ),
        );
      for (const outcome of await joinAll()) {
        assert(outcome.ok || outcome.code === "busy", JSON.stringify(outcome));
      }
      // If a node is still alone, it asks one that is not.
      const together = (await clustersOf(clients)).findIndex((cluster) => !cluster.endsWith(" 1"));
      const known = SEEDS[Math.max(0, together)]!;
      for (const [index, client] of clients.entries()) {
        if (SEEDS[index] === known || !(await clustersOf([client]))[0]!.endsWith(" 1")) continue;
        const outcome = await client.admin("join", { known }, { timeoutMs: 60_000 });
        assert(outcome.ok, JSON.stringify(outcome));
      }
      await stage.until(async () => new Set(await clustersOf(clients)).size === 1);
      assertMatch((await clustersOf(clients))[0]!, / 3$/);
    }));

  Deno.test(`three nodes that start at once with the same seeds form one cluster (seed ${seed})`, () =>
    onStage({ nodes: 1, seed }, async (stage) => {
      const clients = await Promise.all(PORTS.map((port) => start(stage, port, SEEDS)));
      await stage.until(async () => (await clustersOf(clients)).every((cluster) => cluster.endsWith(" 3")));
      assertEquals(new Set(await clustersOf(clients)).size, 1);
      await stage.until(() => clients[2]!.put("k", "v").then(() => true, () => false));
    }));
}

/** Different ways to write a list of the same three seeds. `lists` returns the list of one node, by its index. */
const LISTS: readonly (readonly [how: string, lists: (self: number) => string[]])[] = [
  ["in any order", (self) => [...SEEDS.slice(self), ...SEEDS.slice(0, self)]],
  ["in any order, themselves last", (self) => [...SEEDS.slice(self + 1), ...SEEDS.slice(0, self + 1)]],
  ["without themselves", (self) => SEEDS.filter((_, index) => index !== self)],
  [
    "with themselves as localhost",
    (self) => SEEDS.map((seed, at) => at === self ? `localhost:${PORTS[at]}` : seed),
  ],
];

for (const [how, listOf] of LISTS) {
  Deno.test(`FAULTS 72: three nodes form one cluster, whichever starts first, if they list the same seeds ${how}`, async () => {
    for (let seed = 1; seed <= 4; seed++) {
      await onStage({ nodes: 1, seed }, async (stage) => {
        const { random } = stage.world.environment("order");
        const clients = await Promise.all(PORTS.map(async (port, self) => {
          if (seed % 3 > 0) await stage.sleep(random.next() * (seed % 3 === 1 ? 5 : 2_000));
          return await start(stage, port, listOf(self));
        }));
        await stage.until(async () => (await clustersOf(clients)).every((cluster) => cluster.endsWith(" 3")));
        assertEquals(new Set(await clustersOf(clients)).size, 1);
        for (const client of clients) {
          await stage.until(() => client.put("k", "v").then(() => true, () => false));
        }
      });
    }
  });
}

Deno.test("if the first seed is down, new nodes refuse writes and report that they are joining, until it is up", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const second = await start(stage, 4002, SEEDS);
    const third = await start(stage, 4003, SEEDS);
    await stage.sleep(20_000);
    for (const client of [second, third]) {
      assertEquals((await client.admin("status", {})).state, "joining");
      const error = await failureOf(client.put("lost", "?", { timeoutMs: 1_000 }));
      assertEquals([error.code, error.definite], ["unavailable", true]);
      assertMatch(error.message, /this node has not joined a cluster/);
    }
    await start(stage, 4001, SEEDS);
    await stage.until(async () =>
      (await clustersOf([second, third])).every((cluster) => cluster.endsWith(" 3"))
    );
    await stage.until(() => third.put("k", "v").then(() => true, () => false));
  }));

for (const victims of [[0], [1], [0, 1]]) {
  Deno.test(`a new cluster forms although nodes [${victims}] crash before their join requests are answered`, async () => {
    using _ = replacementScope();
    /** The candidacy of the node that has last asked each seed. */
    const askers = new Map<string, Candidacy>();
    replaceMethod(
      Candidacy.prototype,
      "openRequest",
      (original) =>
        function (this: Candidacy, known, replaces) {
          askers.set(known, this);
          original.call(this, known, replaces);
        },
    );
    for (let seed = 1; seed <= 4; seed++) {
      askers.clear();
      await onStage({ nodes: 1, seed }, async (stage) => {
        // The first two nodes keep asking each other while the third seed is down.
        for (const [from, to] of [["m4001", "m4002"], ["m4002", "m4001"]] as const) {
          Object.assign(stage.world.network.link(from, to), { delayMinMs: 100, delayMaxMs: 100 });
        }
        const clients = await Promise.all(PORTS.slice(0, 2).map((port) => start(stage, port, SEEDS)));
        await stage.until(() => victims.every((index) => !!askers.get(SEEDS[1 - index]!)?.inDoubtWith));
        for (const index of victims) stage.world.killNode(`m${PORTS[index]}`);
        for (const index of [...victims, 2]) clients[index] = await start(stage, PORTS[index]!, SEEDS);
        await stage.until(async () => (await clustersOf(clients)).every((cluster) => cluster.endsWith(" 3")));
        assertEquals(new Set(await clustersOf(clients)).size, 1);
        for (const client of clients) {
          await stage.until(() => client.put("k", "v").then(() => true, () => false));
        }
      });
    }
  });
}

Deno.test("the node that founded a cluster loses its disk, and does not found a second cluster", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const [, second] = await Promise.all(PORTS.map((port) => start(stage, port, SEEDS)));
    await stage.until(async () => (await clustersOf([second!]))[0]!.endsWith(" 3"));
    await stage.until(() => second!.put("k", "v").then(() => true, () => false));
    stage.world.killNode("m4001");
    stage.world.disk("m4001").wipe();
    const founder = await start(stage, 4001, SEEDS);
    await stage.sleep(20_000);
    assertEquals((await founder.admin("status", {})).state, "joining");
    assertEquals((await failureOf(founder.put("k", "w", { timeoutMs: 1_000 }))).code, "unavailable");
    assertEquals((await second!.get("k")).texts(), ["v"]);
  }));

Deno.test("a node refuses to start if its data exists but the journal with its node id is lost", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const client = await start(stage, 4001, []);
    await client.put("k", "v");
    stage.world.killNode("m4001");
    const { disk } = stage.world.environment("m4001");
    for (const name of disk.list("data/node")) disk.remove(`data/node/${name}`);
    await assertRejects(() => start(stage, 4001, []), Error, "does not say to which node it belongs");
  }));

for (const values of [["v"], []]) {
  Deno.test(`the last member serves after a restart, although the other seeds have left (${values.length} keys)`, () =>
    onStage({ nodes: 1 }, async (stage) => {
      const clients = await Promise.all(PORTS.map((port) => start(stage, port, SEEDS)));
      await stage.until(async () => (await clustersOf(clients)).every((cluster) => cluster.endsWith(" 3")));
      await stage.sleep(5_000);
      for (const value of values) await clients[2]!.put("k", value);
      for (const index of [0, 1]) {
        assert((await clients[index]!.admin("leave", { confirmed: true })).ok);
        await stage.until(async () => (await clustersOf([clients[2]!]))[0]!.endsWith(` ${2 - index}`));
      }
      const { clusterId } = await clients[2]!.admin("clusterState", {});
      for (const port of PORTS) stage.world.killNode(`m${port}`);
      const last = await start(stage, 4003, SEEDS);
      await stage.until(() => last.put("other", "w").then(() => true, () => false));
      assertEquals((await last.get("k")).texts(), values);

      stage.world.disk("m4001").wipe();
      const first = await start(stage, 4001, SEEDS);
      await stage.until(async () => (await clustersOf([first]))[0] === `${clusterId} 2`);
    }));
}

Deno.test("a node that got its data alone founds no second cluster while its seeds are down", () =>
  onStage({ nodes: 1 }, async (stage) => {
    await (await start(stage, 4003, [])).put("k", "v");
    stage.world.killNode("m4003");
    const client = await start(stage, 4003, SEEDS);
    await stage.sleep(20_000);
    assertEquals((await client.admin("status", {})).state, "joining");
    assertEquals((await failureOf(client.put("k", "w", { timeoutMs: 1_000 }))).code, "unavailable");
  }));

for (const seeds of [[], SEEDS.slice(0, 1)]) {
  Deno.test(`a node that may not bootstrap serves no keys until it is told to join (seeds: [${seeds}])`, () =>
    onStage({ nodes: 1, seed: 1 }, async (stage) => {
      const client = await start(stage, PORTS[0]!, seeds, false);
      await stage.until(async () =>
        /never bootstraps/.test(JSON.stringify(await client.admin("health", {})))
      );
      await assertRejects(() => client.put("k", "v"));
      const founder = await start(stage, PORTS[1]!, []);
      assert((await client.admin("join", { known: SEEDS[1]! })).ok);
      await stage.until(() => client.put("k", "v").then(() => true, () => false));
      assertEquals((await founder.get("k")).text(), "v");
    }));
}

for (let seed = 1; seed <= 4; seed++) {
  Deno.test(`the only node that may bootstrap does so, even as the last seed (seed ${seed})`, () =>
    onStage({ nodes: 1, seed }, async (stage) => {
      const clients = await Promise.all(PORTS.map((port) => start(stage, port, SEEDS, port === PORTS[2])));
      const { clusterId } = await clients[2]!.admin("clusterState", {});
      await stage.until(async () =>
        (await clustersOf(clients)).every((cluster) => cluster === `${clusterId} 3`)
      );
    }));
}
