/**
 * Members restart at new network addresses, one at a time or all at once, and must find each other again. A node that
 * only has a member's address, or a copy of its data, must not be mistaken for that member.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import { Node, type NodeOptions } from "../../../net/server/node.ts";
import { failureOf, nodeName, onStage, type Stage } from "../helpers/stage.ts";

const BASE: NodeOptions = {
  logLevel: "silent",
  partitions: 16,
  storage: { path: "data", reserveBytes: 0 },
};

/** Start a node of the cluster again, on its own disk, at another port. */
async function move({ world }: Stage, index: number, port: number, seeds: readonly string[] = []) {
  return await Node.start({ ...BASE, port, seeds }, world.environment(nodeName(index)));
}

let guests = 0;
function reach({ world }: Pick<Stage, "world">, address: string): Promise<Client> {
  return Client.connect(address, { environment: world.environment(`guest${++guests}`) });
}

/** The address and the liveness of each member, as one node sees them. */
async function believed(client: Client): Promise<string[]> {
  const { members } = await client.admin("clusterState", {});
  return members.map(({ address, liveness }) => `${address} ${liveness}`).sort();
}

function alive(...addresses: readonly string[]): string[] {
  return addresses.map((address) => `${address} alive`);
}

/** The addresses of the nodes when a test begins. */
const FIRST = "node1.invalid:3001";
const SECOND = "node2.invalid:3002";
const THIRD = "node3.invalid:3003";
const FOURTH = "node4.invalid:3004";
/** The new address of the third node. */
const MOVED = "node3.invalid:4003";

Deno.test("FAULTS 72: if a member restarts at another port, the other members find it there", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, until } = stage;
    const client = await cluster.connect({ to: [0, 1] });
    await client.put("k", "v", { w: 3 });
    cluster.kill(2);
    await move(stage, 2, 4003);
    const moved = await reach(stage, MOVED);
    for (const reader of [client, moved]) {
      await until(async () => `${await believed(reader)}` === `${alive(FIRST, SECOND, MOVED)}`);
    }
    const { context } = await client.get("k");
    await until(() => client.put("k", "w", { context, w: 3 }).then(() => true, () => false));
    assertEquals((await moved.admin("status", {})).address, MOVED);
    const { replicas } = await client.admin("explain", { key: new Uint8Array([1]), timeoutMs: 1_000 });
    assert(replicas.some(({ address }) => address === MOVED));
    const ring = await client.admin("ring", {});
    assert(ring.members.some(({ address }) => address === MOVED));
  }));

Deno.test("FAULTS 72: a restarted node remembers the new address of a member that has moved", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, world, until } = stage;
    const client = await cluster.connect({ to: [1] });
    cluster.kill(2);
    await move(stage, 2, 4003);
    await until(async () => `${await believed(client)}` === `${alive(FIRST, SECOND, MOVED)}`);
    cluster.kill(1);
    // The moved node cannot connect to the restarted one, which has to use the address that it remembers.
    world.network.cut(nodeName(2), nodeName(1));
    await cluster.start(1);
    world.network.reconnect(nodeName(2), nodeName(1));
    const back = await cluster.connect({ to: [1] });
    assertEquals(
      (await back.admin("clusterState", {})).members.map(({ address }) => address).sort(),
      [FIRST, SECOND, MOVED],
    );
  }));

Deno.test("FAULTS 72: if two members swap their addresses, the other members find both", () =>
  onStage({ nodes: 4 }, async (stage) => {
    const { cluster, world, until, sleep } = stage;
    const client = await cluster.connect({ to: [0] });
    cluster.kill(2);
    cluster.kill(3);
    // The two members swap disks, so the fourth member starts at the address of the third.
    const [third, fourth] = [2, 3].map((index) => world.disk(nodeName(index)).snapshot());
    world.disk(nodeName(2)).restore(fourth!);
    world.disk(nodeName(3)).restore(third!);
    await move(stage, 2, 3003);
    await until(async () => (await believed(client)).includes(`${THIRD} alive`));
    await sleep(20_000);
    const there = await reach(stage, THIRD);
    assertEquals((await there.admin("clusterState", {})).members.length, 4);
    await move(stage, 3, 3004);
    for (const reader of [client, there]) {
      await until(async () => `${await believed(reader)}` === `${alive(FIRST, SECOND, THIRD, FOURTH)}`);
    }
  }));

Deno.test("FAULTS 52, 72: a node does not start on a copy of the directory of a running node", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, world } = stage;
    world.disk("copy").restore(world.disk(nodeName(2)).snapshot());
    const error = await Node.start({ ...BASE, port: 4001 }, world.environment("copy")).then(String, String);
    assertMatch(
      error,
      /data is a copy of the directory of the member at node3\.invalid:3003, which is running/,
    );
    assertEquals((await believed(await cluster.connect({ to: [0] }))).length, 3);
  }));

Deno.test("FAULTS 72: if all members restart at new addresses, two seed addresses suffice to reconnect them", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const { cluster, until } = stage;
    const client = await cluster.connect();
    for (let n = 0; n < 20; n++) await client.put(`k${n}`, "v");
    const indexes = [0, 1, 2, 3, 4];
    for (const index of indexes) cluster.kill(index);
    const moved = indexes.map((index) => `${nodeName(index)}.invalid:${4001 + index}`);
    await Promise.all(indexes.map((index) => move(stage, index, 4001 + index, [moved[1]!, moved[3]!])));
    for (const address of moved) {
      const memberClient = await reach(stage, address);
      await until(async () => `${await believed(memberClient)}` === `${alive(...moved)}`);
      await until(async () => (await memberClient.admin("status", {})).state === "serving");
      for (let n = 0; n < 20; n++) assertEquals((await memberClient.get(`k${n}`, { r: 3 })).texts(), ["v"]);
    }
  }));

/** Starts a node without data and without seeds at the address of the second member, which is down. */
async function startElsewhere({ world }: Stage) {
  const storage = { ...BASE.storage, path: "elsewhere" };
  await Node.start({ ...BASE, storage, port: 3002 }, world.environment(nodeName(1)));
}

Deno.test("an empty node at a dead member's address soon refuses writes, and suggests `denamo replace`", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, until } = stage;
    cluster.kill(1);
    await startElsewhere(stage);
    const client = await reach(stage, SECOND);
    let taken = 0;
    await until(() => client.put(`k${taken}`, "v").then(() => ++taken < 0, () => true));
    assert(taken < 100, `${taken} writes were taken`);
    const error = await failureOf(client.put("k", "v"));
    assertEquals([error.code, error.definite], ["unavailable", true]);
    const advice =
      /Is elsewhere the wrong directory\? .* Type: denamo replace (node2.invalid):3002 --host \1 -p 3002 --kn\S+ \S+$/;
    assertMatch(error.message, advice);
    const { state, health: { severity, problems } } = await client.admin("status", {});
    assertEquals([state, severity, problems[0]?.code], ["misplaced", "failing", "not-joined"]);
    const commands = problems[0]!.help.map(({ command }) => command);
    assertMatch(commands[0]!, /^denamo server -p 3002 --seeds node\d\.invalid:300\d --storage-path DIR$/);
    assertMatch(commands[1]!, /^denamo replace node2\.invalid:3002 --host node2\.invalid -p 3002/);
  }));

Deno.test("an empty node at the address of a dead member can replace that member, and then serves", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, until } = stage;
    const lost = cluster.node(1).id;
    cluster.kill(1);
    await startElsewhere(stage);
    const client = await reach(stage, SECOND);
    await until(async () => (await client.admin("status", {})).state === "misplaced");
    const others = await cluster.connect({ to: [0] });
    await until(async () =>
      (await others.admin("clusterState", {})).members.some(({ id, liveness }) =>
        id === lost && liveness === "down"
      )
    );
    const outcome = await client.admin("replace", { known: FIRST, old: lost }, { timeoutMs: 40_000 });
    assert(outcome.ok, JSON.stringify(outcome));
    await until(() => client.put("k", "v", { w: 3 }).then(() => true, () => false));
    assert((await others.get("k")).texts().includes("v"));
  }));

Deno.test("an empty node at a dead member's address accepts writes once that member is removed from the ring", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, until } = stage;
    const lost = cluster.node(1).id;
    cluster.kill(1);
    await startElsewhere(stage);
    const client = await reach(stage, SECOND);
    await until(async () => (await client.admin("status", {})).state === "misplaced");
    const others = await cluster.connect({ to: [0] });
    await until(async () =>
      (await others.admin("forceRemove", { ids: [lost], alive: true, confirmed: true })).ok
    );
    await until(() => client.put("k", "v").then(() => true, () => false));
  }));

Deno.test("FAULTS 72: if two members each change address while the other is down, they reconnect through a third (seed 989203129)", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, until } = stage;
    const client = await cluster.connect({ to: [0] });
    const settled = async (...at: readonly string[]) =>
      await until(async () => `${await believed(client)}` === `${alive(FIRST, ...at)}`);
    cluster.kill(1);
    cluster.kill(2);
    const [second, third] = await Promise.all([move(stage, 1, 4002), move(stage, 2, 4003)]);
    await settled("node2.invalid:4002", MOVED);
    const link = async (port: string) => (await reach(stage, port)).admin("status", {});
    await until(async () => (await link(MOVED)).connections.peers === 2);
    // Each of the two moves back to its first address while the other one is down.
    await third.stop();
    await second.stop();
    await cluster.start(1);
    await until(async () => (await believed(client)).includes(`${SECOND} alive`));
    await cluster.stop(1);
    await cluster.start(2);
    await until(async () => (await believed(client)).includes(`${THIRD} alive`));
    await cluster.start(1);
    await settled(SECOND, THIRD);
    for (const address of [SECOND, THIRD]) {
      await until(async () => (await link(address)).connections.peers === 2);
    }
  }));
