/**
 * A node is configured to advertise a wrong address: one that belongs to another node, or one at which the members
 * cannot reach it. Such a node must fail to start or be refused by the cluster, and must never bootstrap a second
 * cluster.
 */

import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import { Node, type NodeOptions } from "../../../net/server/node.ts";
import { failureOf, nodeName, onStage, type Stage, statusOf } from "../helpers/stage.ts";

const FIRST = "node1.invalid:3001";
const THIRD = "node3.invalid:3003";
const NEW = "new.invalid:3001";
const SLOW = { timeoutMs: 40_000 };

function start({ world }: Stage, name: string, options: NodeOptions = {}): Promise<Node> {
  const storage = { path: "data", reserveBytes: 0 } as const;
  return Node.start({ logLevel: "silent", partitions: 16, storage, ...options }, world.environment(name));
}

let guests = 0;
function connect({ world }: Stage, address: string): Promise<Client> {
  return Client.connect(address, { environment: world.environment(`guest${++guests}`), discover: false });
}

async function addresses(stage: Stage): Promise<string[]> {
  const { members } = await (await connect(stage, FIRST)).admin("clusterState", {});
  return members.map(({ address }) => address).sort();
}

Deno.test("a node with a copy of another node's configuration does not start, and creates no directory", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const copied = () => start(stage, "new", { advertise: FIRST, seeds: [FIRST] });
    await assertRejects(copied, Error, `advertise: another node answers at ${FIRST}`);
    assert(!stage.world.environment("new").disk.exists("data"));
  }));

Deno.test("a node with copies of a running member's configuration and data directory does not start", () =>
  onStage({ nodes: 3 }, async (stage) => {
    stage.world.disk("new").restore(stage.world.disk(nodeName(2)).snapshot());
    await assertRejects(() => start(stage, "new", { advertise: THIRD }), Error, "another node answers");
  }));

Deno.test("a node with the address of a first seed that is down founds no cluster, and stops when the seed is back", () =>
  onStage({ nodes: 1 }, async (stage) => {
    stage.cluster.kill(0);
    const copy = await start(stage, "new", { advertise: FIRST, seeds: [FIRST] });
    await stage.sleep(20_000);
    const client = await connect(stage, NEW);
    assertEquals((await failureOf(client.put("k", "v", { timeoutMs: 1_000 }))).code, "unavailable");
    assertMatch((await client.admin("health", {})).problems[0]!.message, /cannot reach itself/);
    await stage.cluster.start(0);
    assertMatch((await copy.terminated).reason, /another node answers at node1\.invalid:3001/);
    assertEquals(await addresses(stage), [FIRST]);
  }));

Deno.test("a clone of a single node, with that node as its seed, does not become a second cluster", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const { cluster, world } = stage;
    for (const name of ["early", "new"]) world.disk(name).restore(world.disk(nodeName(0)).snapshot());
    await assertRejects(() => start(stage, "early", { seeds: [FIRST] }), Error, "is a copy of the directory");
    cluster.kill(0);
    await start(stage, "new", { seeds: [FIRST] });
    await cluster.start(0);
    await stage.sleep(20_000);
    const client = await connect(stage, NEW);
    assertEquals((await failureOf(client.put("k", "v", { timeoutMs: 1_000 }))).code, "unavailable");
    assertMatch((await client.admin("health", {})).problems[0]!.message, /a copy of its data directory/);
  }));

Deno.test("a node does not start with a wildcard as its address, however it is written", () =>
  onStage({ nodes: 1 }, async (stage) => {
    for (const advertise of ["0.0.0.0:3001", "[::]:3001", "[0:0:0:0:0:0:0:0]:3001", "0:3001"]) {
      await assertRejects(() => start(stage, "new", { advertise }), RangeError, "not a wildcard");
    }
  }));

for (const advertise of ["127.0.0.1:3009", "localhost:3009", "typo.invalid:3001", "new.invalid:3002"]) {
  Deno.test(`a node that advertises ${advertise}, where no member reaches it, is not admitted`, () =>
    onStage({ nodes: 3 }, async (stage) => {
      const before = await addresses(stage);
      await start(stage, "new", { advertise, seeds: [FIRST] });
      await stage.sleep(10_000);
      assertEquals(await addresses(stage), before);
      const client = await connect(stage, NEW);
      assertMatch((await client.admin("health", {})).problems[0]!.message, /--advertise/);
      const plan = await client.admin("preview", { kind: "join", ids: null, member: null, known: FIRST });
      assert(plan.ok && plan.warnings.some((text) => text.includes("--advertise")));
      const old = stage.cluster.node(2).id;
      stage.cluster.kill(2);
      await stage.sleep(15_000);
      const outcome = await client.admin("replace", { known: FIRST, old }, SLOW);
      assertEquals(outcome.ok || outcome.code, "not-reached");
      assertEquals(await addresses(stage), before);
    }));
}

Deno.test("a node with a loopback address is not admitted to a cluster with other addresses, even on its machine", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const storage = { path: "other", reserveBytes: 0 } as const;
    await start(stage, nodeName(0), { port: 3002, advertise: "127.0.0.1:3002", storage });
    const outcome = await (await connect(stage, "node1.invalid:3002")).admin("join", { known: FIRST }, SLOW);
    assertMatch(outcome.ok ? "" : outcome.message, /^127\.0\.0\.1:3002 is a loopback address/);
  }));

Deno.test("a node that one live member does not reach is admitted only when that member reaches it", () =>
  onStage({ nodes: 3 }, async (stage) => {
    stage.world.network.cut(nodeName(2), "new");
    await start(stage, "new", { seeds: [FIRST] });
    await stage.sleep(10_000);
    assertEquals((await addresses(stage)).length, 3);
    const { problems } = await (await connect(stage, NEW)).admin("health", {});
    assertMatch(problems[0]!.message, /the member at node3\.invalid:3003 cannot reach the node/);
    stage.world.network.reconnect(nodeName(2), "new");
    await stage.until(async () => (await addresses(stage)).includes(NEW));
  }));

Deno.test("a member that returns with an address at which nobody reaches it is refused, and says why", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const before = await addresses(stage);
    stage.cluster.kill(2);
    const wrong = await start(stage, nodeName(2), {
      port: 3003,
      advertise: "127.0.0.1:3003",
      seeds: [FIRST],
    });
    await stage.sleep(20_000);
    assertEquals(await addresses(stage), before);
    assertEquals((await statusOf(stage, 0)).alive, 2);
    const { problems } = await (await connect(stage, THIRD)).admin("health", {});
    assertEquals(problems[0]?.code, "not-reached");
    await wrong.stop();
    await stage.cluster.start(2);
    await stage.until(async () => (await statusOf(stage, 0)).health.severity === "healthy");
  }));

Deno.test("replace and join-cluster do not fail with busy while the node asks its seeds, or is contacted by members", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep } = stage;
    await (await cluster.connect()).put("k", "v");
    const old = cluster.node(2).id;
    cluster.kill(2);
    world.disk(nodeName(2)).wipe();
    await sleep(15_000);
    await start(stage, nodeName(2), { port: 3003, seeds: [FIRST, "node2.invalid:3002", THIRD] });
    const client = await connect(stage, THIRD);
    // These commands follow each other without a pause, so some of them meet the node's own attempts.
    const codes = new Set<string>();
    for (const until = world.now() + 1_500; world.now() < until;) {
      const outcome = await client.admin("join", { known: FIRST }, SLOW);
      codes.add(outcome.ok ? "ok" : outcome.code);
    }
    assertEquals([...codes], ["address-taken"]);
    const twice = await Promise.all([1, 2].map(() => client.admin("replace", { known: FIRST, old }, SLOW)));
    assertEquals(twice.map((outcome) => outcome.ok || outcome.code), [true, true]);
  }));
