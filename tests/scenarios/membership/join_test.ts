/**
 * Nodes join a cluster, also concurrently and despite crashes, and all members must agree on the resulting ring. A node
 * with incompatible settings or with data of its own must be refused, and a removed node or a second node with the same
 * id must exit. This covers the parts of items 52 to 57 of `tests/FAULTS.md` that concern joins.
 */

import { createAcceptor, unchanged } from "../../../actors/dynamo/ring/paxos.ts";
import { decodeAcceptor, encodeAcceptor } from "../../../actors/dynamo/ring/paxos_codec.ts";
import { plan } from "../../../actors/dynamo/ring/plan.ts";
import { partitionOf, type Ring } from "../../../actors/dynamo/ring/ring.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import { Node, type NodeOptions } from "../../../net/server/node.ts";
import { openNodeJournal } from "../../../actors/node/node_journal.ts";
import { nodeName, onStage, type Stage } from "../helpers/stage.ts";
import { call, SMALL } from "../helpers/saved_plans.ts";
import { simulate } from "../../sim/simulate.ts";

const BASE: NodeOptions = { logLevel: "silent", partitions: 16, storage: { path: "data", reserveBytes: 0 } };

/** Start a node outside the cluster, on its own machine, and connect a client to it. */
async function loner({ world }: Stage, port: number, options: NodeOptions = {}) {
  const node = await Node.start({ ...BASE, ...options, port }, world.environment(`loner${port}`));
  const environment = world.environment(`guest${port}`);
  return { node, client: await Client.connect(node.address, { environment }) };
}

async function join(client: Client, known: string) {
  return await client.admin("join", { known }, { timeoutMs: 40_000 });
}

async function members(client: Client): Promise<number> {
  return (await client.admin("status", {})).members;
}

for (
  const [what, options, words] of [
    [
      "cluster name",
      { cluster: "other" },
      /cluster name: denamo in the cluster, other at loner4001\.invalid:4001; .* --cluster denamo$/,
    ],
    ["partition count", { partitions: 32 }, /partition count: 16 in the cluster, 32 at/],
    ["N", { quorum: { n: 2, r: 1, w: 1 } }, /N: 3 in the cluster, 2 at/],
  ] as const
) {
  Deno.test(`FAULTS 53: a node with another ${what} cannot join, and the error names both values`, () =>
    onStage({ nodes: 2 }, async (stage) => {
      const { client } = await loner(stage, 4001, options);
      const outcome = await join(client, stage.cluster.node(0).address);
      assert(!outcome.ok);
      assertEquals(outcome.code, "mismatch");
      assertMatch(outcome.message, words);
      assertEquals(await members(client), 1);
      await client.put("still", "serving");
    }));
}

Deno.test("if two membership changes that were planned for the same ring begin at once, only one of them is made", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster } = stage;
    const joiners = [await loner(stage, 4001), await loner(stage, 4002)];
    const { epoch } = await (await cluster.connect()).admin("ring", {});
    const outcomes = await Promise.all(
      joiners.map(({ client }, index) =>
        client.admin("join", { known: cluster.node(index).address, epoch }, { timeoutMs: 40_000 })
      ),
    );
    assertEquals(outcomes.map((outcome) => outcome.ok || outcome.code).sort(), ["outdated-plan", true]);
    const leaver = await cluster.connect({ to: [2] });
    const left = await leaver.admin("leave", { epoch }, { timeoutMs: 40_000 });
    assertEquals(left.ok || left.code, "outdated-plan");
  }));

Deno.test("a node that holds data cannot join, and the error says so", () =>
  onStage({ nodes: 2 }, async (stage) => {
    const { client } = await loner(stage, 4001);
    await client.put("k", "v");
    const mine = await join(client, stage.cluster.node(0).address);
    assert(!mine.ok && mine.code === "has-data");
    assertMatch(
      mine.message,
      /^loner4001\.invalid:4001 holds 1 key in \S+,.* Keep that directory.* import\. Only then .* --seeds node1/,
    );
    await client.put("k", "w", { context: (await client.get("k")).context }); // the node accepts writes again
  }));

Deno.test("a one-node cluster whose directory was restored from a copy still lets a node join", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const { cluster, world } = stage;
    cluster.kill(0);
    world.disk(nodeName(0)).restore(world.disk(nodeName(0)).snapshot());
    await cluster.start(0);
    const { client } = await loner(stage, 4001);
    const outcome = await join(client, cluster.node(0).address);
    assert(outcome.ok, JSON.stringify(outcome));
  }));

Deno.test("FAULTS 55: two nodes can join one right after the other, even if the first is slow to save the ring", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const { cluster, world } = stage;
    const { client: slow } = await loner(stage, 4001);
    const { node, client: next } = await loner(stage, 4002);
    Object.assign(world.disk("loner4001").faults, { syncMinMs: 100, syncMaxMs: 100 });
    for (const client of [slow, next]) {
      const outcome = await join(client, cluster.node(0).address);
      assert(outcome.ok, JSON.stringify(outcome));
    }
    // The reply to `admin` has its own connection, so it may overtake the news that the node serves keys again.
    await using writer = await Client.connect(node.address, { environment: world.environment("writer") });
    await writer.put("k", "v", { w: 3, sloppy: false });
  }));

Deno.test("FAULTS 55: two nodes join at once through different members, and all nodes agree on one ring", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, until } = stage;
    const { client: first } = await loner(stage, 4001);
    const { client: second } = await loner(stage, 4002);
    const outcomes = await Promise.all([
      join(first, cluster.node(0).address),
      join(second, cluster.node(1).address),
    ]);
    for (const outcome of outcomes) assert(outcome.ok, JSON.stringify(outcome));
    const clients = [
      first,
      second,
      ...await Promise.all([0, 1, 2].map((index) => cluster.connect({ to: [index] }))),
    ];
    await until(async () => {
      const rings = await Promise.all(clients.map((client) => client.admin("ring", {})));
      return new Set(rings.map(({ checksum }) => checksum)).size === 1 && rings[0]!.members.length === 5;
    });
    await until(() => second.put("k", "v").then(() => true, () => false));
    assertEquals((await first.get("k", { r: 3 })).texts(), ["v"]);
  }));

Deno.test("FAULTS 55: a join is refused while a member is down, naming that member, and succeeds afterwards", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, until } = stage;
    const { client } = await loner(stage, 4001);
    const away = cluster.node(2).address;
    cluster.kill(2);
    const refused = await join(client, cluster.node(0).address);
    assert(!refused.ok && refused.code === "unreachable", JSON.stringify(refused));
    assert(refused.message.includes(away));
    await cluster.start(2);
    await until(async () => (await join(client, cluster.node(0).address)).ok);
    await until(async () => await members(await cluster.connect({ to: [2] })) === 4);
    await until(() => client.put("k", "v").then(() => true, () => false));
  }));

Deno.test("FAULTS 55: if the member that admits a node dies during the vote, writes stop for less than 15 s", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    const { client } = await loner(stage, 4001);
    const proposer = cluster.node(0).address;
    await sleep(2_000); // by then all nodes are connected
    for (const other of [1, 2]) world.network.cut(nodeName(other), nodeName(0));
    const joining = join(client, proposer).catch((error: Error) => error);
    await sleep(3_500); // the member has waited for their probes; now the others have promised, and refuse writes
    cluster.kill(0);
    const began = world.now();
    const member = await cluster.connect({ to: [1] });
    // `put` would try again until its deadline; `submitPut` tries once.
    const code = await new Promise<string>((resolve) => {
      const [key, value] = [encodeUtf8("k"), encodeUtf8("v")];
      member.submitPut(key, value, {}, (end) => resolve(end.ok ? "ok" : `${end.code} ${end.definite}`));
    });
    assertEquals(code, "ring-changing true");
    await until(() => member.put("k", "v", { timeoutMs: 1_000 }).then(() => true, () => false));
    assert(world.now() - began < 15_000);
    world.heal();
    await cluster.start(0);
    await joining;
    assertEquals((await member.get("k")).texts(), ["v"]);
    const late = await join(client, proposer);
    assert(late.ok, `a join of a cluster with data: ${JSON.stringify(late)}`);
  }));

Deno.test("while the ring changes many times under load, no request fails, and each takes less than 400 ms", () =>
  onStage({ nodes: 5 }, async (stage) => {
    const { cluster, world, sleep, until } = stage;
    await sleep(2_000);
    const clients = await Promise.all([0, 1, 2, 3, 4].map((index) => cluster.connect({ to: [index] })));
    await clients[0]!.put("k", "0");
    const before = (await clients[0]!.admin("status", {})).epoch;
    let over = false;
    let slowestMs = 0;
    const working = Promise.all(clients.map(async (client) => {
      while (!over) {
        const began = world.now();
        const { context } = await client.get("k");
        await client.put("k", "v", { context });
        slowestMs = Math.max(slowestMs, world.now() - began);
      }
    }));
    // Members begin to leave one after the other, and each time another member cancels it.
    for (let attempt = 0; attempt < 20; attempt++) {
      assert((await clients[attempt % 5]!.admin("leave", {})).ok);
      await sleep(7);
      const given = await clients[(attempt + 1) % 5]!.admin("cancel", {});
      assert(given.ok || given.code === "no-change", JSON.stringify(given));
      await until(async () => (await clients[attempt % 5]!.admin("status", {})).moves === null);
    }
    over = true;
    await working;
    assert((await clients[0]!.admin("status", {})).epoch >= before + 30);
    assert(slowestMs < 400, `a request took ${slowestMs} ms`);
  }));

Deno.test("if a write to a node races with its join, the node and the cluster agree on whether the join succeeded", async () => {
  for (let delayMs = 0; delayMs < 10; delayMs += 0.4) {
    await onStage({ nodes: 2 }, async (stage) => {
      const { cluster, sleep, until } = stage;
      const { node, client } = await loner(stage, 4001);
      const environment = stage.world.environment("writer");
      const writer = await Client.connect(node.address, { environment });
      await sleep(1_000);
      const joining = join(client, cluster.node(0).address);
      await sleep(delayMs);
      const put = await writer.put("k", "v").then(() => "ok", (error) => error.code as string);
      const outcome = await joining;
      const expected = outcome.ok ? 3 : 2;
      const member = await cluster.connect({ to: [0] });
      assertEquals(
        await members(member),
        expected,
        `a put after ${delayMs} ms: ${put}, ${JSON.stringify(outcome)}`,
      );
      assertEquals(await members(client), outcome.ok ? 3 : 1);
      // The node accepts writes again, whether it has joined or not.
      await until(() => client.put("l", "v", { timeoutMs: 1_000 }).then(() => true, () => false));
      if (put === "ok") assertEquals((await client.get("k")).texts(), ["v"]);
    });
  }
});

Deno.test("a node that loses power while it joins can join after its restart", async () => {
  for (let delayMs = 0; delayMs < 10; delayMs += 0.4) {
    await onStage({ nodes: 2 }, async (stage) => {
      const { cluster, world, sleep, until } = stage;
      const { client } = await loner(stage, 4001);
      await sleep(1_000);
      const joining = join(client, cluster.node(0).address).catch((error: Error) => error);
      await sleep(delayMs);
      world.crashNode("loner4001");
      await joining;
      const { client: again } = await loner(stage, 4001);
      await until(async () => (await join(again, cluster.node(1).address)).ok);
      assertEquals(
        await members(await cluster.connect({ to: [0] })),
        3,
        `the power went after ${delayMs} ms`,
      );
      await until(() => again.put("k", "v", { timeoutMs: 1_000 }).then(() => true, () => false));
    });
  }
});

Deno.test("a node that crashed while joining later learns that its join succeeded (seed 985002168)", async () => {
  let inDoubt = 0;
  for (let delayMs = 0; delayMs < 10; delayMs += 0.4) {
    await onStage({ nodes: 3 }, async (stage) => {
      const { cluster, world, sleep, until } = stage;
      const { client } = await loner(stage, 4001);
      await sleep(1_000);
      const joining = join(client, cluster.node(2).address).catch((error: Error) => error);
      await sleep(delayMs);
      world.killNode("loner4001");
      await joining;
      cluster.kill(2);
      await sleep(1_000);
      if (await members(await cluster.connect({ to: [0] })) === 3) return;
      const { client: again } = await loner(stage, 4001);
      if (await members(again) === 1) inDoubt++;
      await until(async () => await members(again) === 4);
      await until(() => again.put("k", "v", { timeoutMs: 1_000 }).then(() => true, () => false));
    });
  }
  assert(inDoubt > 0, "each restarted node knew that it had joined");
});

Deno.test("if a node's ring manager crashes during the vote on a join, the node accepts writes again afterwards", async () => {
  for (let delayMs = 0; delayMs < 8; delayMs += 0.3) {
    await onStage({ nodes: 3 }, async (stage) => {
      const { cluster, sleep, until } = stage;
      const { client } = await loner(stage, 4001);
      await sleep(2_000);
      const joining = join(client, cluster.node(0).address).catch((error: Error) => error);
      await sleep(delayMs);
      cluster.node(1).crash("ring_manager");
      await joining;
      await sleep(1_000);
      const victim = await cluster.connect({ to: [1] });
      const key = await keyOf(victim, victim.address);
      await until(() => victim.put(key, "v", { timeoutMs: 1_000 }).then(() => true, () => false));
      // If the store still refused writes, another node would have coordinated this one: a failover.
      assertEquals(
        (await victim.admin("status", {})).coordinator.failovers,
        0,
        `crashed after ${delayMs} ms`,
      );
    });
  }
});

/** Returns a key that the node at `address` owns. */
async function keyOf(client: Client, address: string): Promise<string> {
  const { members, owners } = await client.admin("ring", {});
  for (let n = 0;; n++) {
    const key = encodeUtf8(`k${n}`);
    const own = owners[partitionOf(key, owners.length)]!;
    if (own.some((index) => members[index]!.address === address)) return `k${n}`;
  }
}

/** Change the ring in the journal of a stopped node, as if the node had learned the result of a vote. */
async function writeRing({ world }: Stage, index: number, next: (ring: Ring) => Ring): Promise<void> {
  const environment = world.environment(nodeName(index));
  const journal = await openNodeJournal({ ...environment, directory: "data/node" });
  const vote = decodeAcceptor(journal.get("vote")!);
  assert(vote.ok);
  await journal.set("vote", encodeAcceptor(createAcceptor(next(vote.acceptor.ring))));
  await journal.close();
  world.killNode(nodeName(index));
}

Deno.test("a member that was down during a ring change serves requests, and learns the new ring", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, until } = stage;
    const { epoch } = await (await cluster.connect()).admin("status", {});
    for (const index of [0, 1, 2]) await cluster.stop(index);
    for (const index of [0, 1]) await writeRing(stage, index, unchanged);
    for (const index of [0, 1, 2]) await cluster.start(index);
    const behind = await cluster.connect({ to: [2] });
    await behind.put("k", "v");
    assertEquals((await behind.get("k")).texts(), ["v"]);
    await until(async () => (await behind.admin("status", {})).epoch === epoch + 1);
    const epochs = await Promise.all([0, 1, 2].map(async (index) => {
      await using asked = await cluster.connect({ to: [index] });
      return (await asked.admin("status", {})).epoch;
    }));
    assertEquals(new Set(epochs).size, 1);
  }));

Deno.test("FAULTS 57: a node that was removed while it was down ends after its start, and says why", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, until } = stage;
    const removed = cluster.node(2).id;
    for (const index of [0, 1, 2]) await cluster.stop(index);
    for (const index of [0, 1]) {
      await writeRing(stage, index, (ring) => {
        const planned = plan(ring, { kind: "leave", ids: [removed] });
        assert(planned.ok, JSON.stringify(planned));
        return planned.next;
      });
    }
    for (const index of [0, 1]) await cluster.start(index);
    const back = await cluster.start(2);
    let reason = "";
    void back.terminated.then((end) => reason = end.reason);
    await until(() => reason !== "");
    assertMatch(
      reason,
      /removed from the cluster and is stopping; start it with an empty directory/,
    );
    const client = await cluster.connect({ to: [0, 1] });
    assertEquals(await members(client), 2);
    await client.put("k", "v");
  }));

Deno.test("FAULTS 52: if two running nodes have the same id, one of them ends, and the cluster still serves", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, world, until } = stage;
    const client = await cluster.connect({ to: [0, 1] });
    await client.put("k", "v");
    const original = cluster.node(2);
    world.disk("duplicate").restore(world.disk(nodeName(2)).snapshot());
    const refused = await Node.start({ ...BASE, port: 4001 }, world.environment("duplicate")).catch(String);
    assertMatch(
      String(refused),
      /is a copy of the directory of the member at node3\.invalid:3003, which is running/,
    );
    // The duplicate starts only while it cannot reach the original. It reaches the other members.
    world.network.partition(["duplicate"], [nodeName(2)]);
    const duplicate = await Node.start(
      { ...BASE, port: 4002, advertise: original.address },
      world.environment("duplicate"),
    );
    assertEquals(duplicate.id, original.id);
    const ends: string[] = [];
    void duplicate.terminated.then(({ reason }) => ends.push(reason));
    void original.terminated.then(({ reason }) => ends.push(reason));
    await until(() => ends.length > 0);
    assertMatch(ends[0]!, /another process uses the id [0-9a-f]{32} of this node/);
    const { context, values } = await client.get("k");
    assertEquals(values.length, 1);
    await client.put("k", "w", { context });
  }));

Deno.test("after one member has left, a new node can join through a remaining member (seed 6000731)", async () => {
  const change = { lastsMs: 1, amount: 0, draw: 1 };
  const faults = [
    { ...change, kind: "leave", atMs: 1_000, nodes: [0] },
    { ...change, kind: "join", atMs: 4_000, nodes: [3] },
  ] as const;
  const clients = [([["put", 500]] as const).map(call)];
  const plan = {
    ...SMALL,
    seed: 1,
    nodes: 4,
    quorum: { n: 2, r: 1, w: 2 },
    timeoutMs: 1_000,
    clients,
    faults,
  };
  const report = await simulate({ ...plan, forMs: 8_000 });
  assertEquals([report.violations, report.figures.joins], [[], 1]);
});
