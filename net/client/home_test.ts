/** Tests that a client stays in one cluster, and that it says so when it has lost its cluster or its access. */

import { assert, assertEquals, assertMatch, assertRejects } from "../../storage/util/testing/assert.ts";
import type { Simulation } from "../../storage/env/simulated/simulation.ts";
import { Cluster } from "../test_cluster/cluster.ts";
import { Operators } from "../http/node_routes.ts";
import { requestWith } from "../http/testing/api.ts";
import { addressOf, clientOf, cluster, type TestNode } from "../testing/harness.ts";
import { Client } from "./client.ts";
import { DenamoError } from "./errors.ts";

const OTHER = "d".repeat(32);

/** Make a node the only member of another cluster. */
function estrange(node: TestNode): void {
  Object.assign(node.nodeInfo, { clusterId: OTHER });
  node.about = { refusing: null, members: [{ address: node.nodeInfo.address, zone: "" }] };
}

async function codeOf(simulation: Simulation, call: Promise<unknown>): Promise<string> {
  return (await assertRejects(() => simulation.complete(call), DenamoError)).code;
}

Deno.test("a client of a cut-off node does not use a node of another cluster at a dead member's address", async () => {
  const { simulation, nodes } = await cluster(2);
  nodes[0]!.about = { ...nodes[0]!.about, refusing: "cut off" };
  estrange(nodes[1]!);
  const client = await clientOf(simulation, 1);
  assertEquals(await codeOf(simulation, client.set("k", "v")), "unavailable");
  assertEquals(nodes[1]!.seen, []);
});

Deno.test("a call with a quorum of 1 goes to a cut-off node only if there is no better one", async () => {
  for (const cutOffCount of [1, 2]) {
    const { simulation, nodes } = await cluster(2);
    for (const node of nodes.slice(0, cutOffCount)) node.about = { ...node.about, refusing: "cut off" };
    const client = await clientOf(simulation, 1);
    await simulation.complete(client.get("k", { r: 1 }));
    await simulation.complete(client.put("k", "v", { w: 1 }));
    if (cutOffCount === 1) assertEquals(nodes.map(({ seen }) => seen.length), [0, 2]);
    else assertEquals(await codeOf(simulation, client.get("k", { r: 2 })), "unavailable");
  }
});

Deno.test("if a cut-off node hangs, a call with a quorum of 1 fails over to a node that has recovered", async () => {
  const calls = [
    (client: Client) => client.get("k", { r: 1 }),
    (client: Client) => client.put("k", "v", { w: 1 }),
  ];
  for (const call of calls) {
    const { simulation, nodes } = await cluster(2);
    for (const node of nodes) node.about = { ...node.about, refusing: "cut off" };
    const client = await clientOf(simulation, 1, 2);
    // Whichever node receives the call hangs, and the other one recovers at that moment.
    for (const node of nodes) {
      const other = nodes.find((candidate) => candidate !== node)!;
      const { get, put } = node.answers;
      const isFirst = () => other.seen.length === 0;
      const hang = () => {
        simulation.pauseNode(`n${node.number}`);
        other.about = { ...other.about, refusing: null };
        return null;
      };
      node.answers = {
        get: (request) => isFirst() ? hang() : get(request),
        put: (request) => isFirst() ? hang() : put(request),
      };
    }
    const startedAt = simulation.now();
    await simulation.complete<unknown>(call(client));
    const elapsedMs = simulation.now() - startedAt;
    assert(elapsedMs < 1_000, `the failover took ${elapsedMs} ms`);
    assertEquals(nodes.map(({ seen }) => seen.length), [1, 1]);
  }
});

Deno.test("a node that has not joined gets no call, even with a quorum of 1", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.about = { ...node!.about, refusing: "not joined" };
  const client = await clientOf(simulation, 1);
  assertEquals(await codeOf(simulation, client.put("k", "v", { w: 1 })), "unavailable");
  assertEquals(node!.seen, []);
});

Deno.test("connect refuses addresses of different clusters, in any order, unless the id of one is given", async () => {
  const { simulation, nodes } = await cluster(2);
  nodes[0]!.about = { refusing: null, members: nodes[0]!.about.members.slice(0, 1) };
  estrange(nodes[1]!);
  for (const numbers of [[1, 2], [2, 1]]) {
    const error = await assertRejects(() => clientOf(simulation, ...numbers), DenamoError);
    assertMatch(error.message, /^wrong-cluster: n\d:3001 and n\d:3001 belong to different clusters/);
  }
  const options = { environment: simulation.environment("c"), clusterId: OTHER };
  const client = await simulation.complete(Client.connect([1, 2].map(addressOf), options));
  await simulation.complete(client.get("k"));
  assertEquals(nodes.map(({ seen }) => seen.length), [0, 1]);
  assertEquals(await codeOf(simulation, Client.connect(addressOf(1), options)), "wrong-cluster");
});

Deno.test("a client does not follow its serving node into another cluster, but that node still answers admin", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  const client = await clientOf(simulation, 1);
  await simulation.complete(client.admin("status", {}));
  estrange(node!);
  await simulation.runFor(1_000);
  assertEquals(await codeOf(simulation, client.set("k", "v")), "wrong-cluster");
  await simulation.complete(client.admin("status", {}));
  assertEquals(node!.seen, []);
});

Deno.test("admin does not reach a node of another cluster that has taken the client's first address", async () => {
  const { simulation, nodes } = await cluster(3);
  const client = await clientOf(simulation, 1, 2, 3);
  estrange(nodes[0]!);
  assertEquals(await codeOf(simulation, client.admin("status", {})), "wrong-cluster");
});

Deno.test("a foreign node at one of three addresses does not make an outage of the others a wrong-cluster", async () => {
  const { simulation, nodes } = await cluster(3);
  estrange(nodes[2]!);
  const client = await clientOf(simulation, 1, 2, 3);
  for (const name of ["n1", "n2"]) simulation.killNode(name);
  await simulation.runFor(100);
  assertEquals(await codeOf(simulation, client.get("k")), "connect");
  assertEquals(nodes[2]!.seen, []);
});

Deno.test("the dashboard sends no request for a member to a node of another cluster at its address", async () => {
  const { simulation } = await cluster(1);
  const environment = simulation.environment("dashboard");
  const ref = () => ({ ask: () => Promise.resolve({ clusterId: OTHER }) });
  const operators = new Operators({ environment, log: environment.log, ref: ref as never }, () => true);
  const asked = operators.ask({ request: requestWith({}), user: null }, "status", {}, addressOf(1));
  await assertRejects(() => simulation.complete(asked), Error, "belongs to the cluster with the id");
});

const [OLD, NEW] = ["9f3c1b7e5a2d48c6b0e1f7a39d5c2e84", "4be07d19c8a35f62e9b1d40c7a86f3e5"].map((half) =>
  half + [...half].reverse().join("")
) as [string, string];

function withSecrets(...secrets: string[]): Promise<Cluster> {
  return Cluster.inProcess({ nodes: 1, node: { secrets, partitions: 4 }, client: { secrets } });
}

const SLOW = { w: 1, timeoutMs: 30_000 };

Deno.test("a client with the old and the new secret, in any order, works before and after the rotation", async () => {
  await using cluster = await withSecrets(OLD);
  const connect = (...secrets: string[]) => Client.connect(cluster.addresses, { secrets });
  await using oldFirst = await connect(OLD, NEW);
  await using oldOnly = await connect(OLD);
  await cluster.node(0).renew({ secrets: [NEW] });
  await oldFirst.set("k", "v", SLOW);
  assertEquals((await assertRejects(() => oldOnly.set("k", "v", SLOW), DenamoError)).code, "unauthenticated");
  await using newFirst = await connect(NEW, OLD);
  await cluster.node(0).renew({ secrets: [OLD] });
  await newFirst.set("k", "v", SLOW);
});

Deno.test("a removed user fails with unauthenticated, in a running client and in connect", async () => {
  await using cluster = await withSecrets(OLD);
  await using root = await cluster.connect();
  const password = NEW.slice(0, 32);
  await root.admin("changeUser", { name: "ann", rights: { role: "write", prefixes: [] }, password });
  const login = { user: "ann", password, authority: (await root.admin("users", {})).authority! };
  await using ann = await Client.connect(cluster.addresses, login);
  await ann.set("k", "v", SLOW);
  await root.admin("changeUser", { name: "ann", rights: null, password: null });
  const refused = await assertRejects(() => Client.connect(cluster.addresses, login), DenamoError);
  assertEquals(refused.code, "unauthenticated");
  cluster.node(0).crash("listener"); // close the connection now, not at the node's next check
  const failure = await assertRejects(async () => {
    for (;;) await ann.get("k", { r: 1, timeoutMs: 30_000 });
  }, DenamoError);
  assertEquals(failure.code, "unauthenticated");
});

Deno.test("atomic calls and locks respect the rights of users, and accept only sealed contexts", async () => {
  await using cluster = await withSecrets(OLD);
  await using root = await cluster.connect();
  const longTimeout = { timeoutMs: SLOW.timeoutMs };
  const password = NEW.slice(0, 32);
  const logIn = async (user: string, role: "read" | "write") => {
    await root.admin(
      "changeUser",
      { name: user, rights: { role, prefixes: ["own:"] }, password },
      longTimeout,
    );
    const { authority } = await root.admin("users", {}, longTimeout);
    return await Client.connect(cluster.addresses, { user, password, authority: authority! });
  };
  await using writer = await logIn("writer", "write");
  await using reader = await logIn("reader", "read");
  const codeOf = async (call: Promise<unknown>) => (await assertRejects(() => call, DenamoError)).code;
  const final = { linearizable: true, ...longTimeout };

  await writer.compareAndSet("own:k", "1", longTimeout);
  const lost = await writer.compareAndSet("own:k", "x", longTimeout);
  const context = lost.isWritten ? new Uint8Array(0) : lost.current.context;
  const unsealed = context.subarray(0, -8);
  assertEquals(
    await codeOf(writer.compareAndSet("own:k", "x", { context: unsealed, ...longTimeout })),
    "bad-context",
  );
  assertEquals((await writer.compareAndSet("own:k", "2", { context, ...longTimeout })).isWritten, true);
  await writer.updateAtomically("own:k", (text) => `${text}3`, longTimeout);
  await (await writer.lock("own:lock")).release();
  assertEquals((await reader.get("own:k", final)).text(), "23");

  for (const [client, key] of [[reader, "own:new"], [writer, "other"]] as const) {
    assertEquals(await codeOf(client.compareAndSet(key, "x", longTimeout)), "forbidden");
    assertEquals(await codeOf(client.increment(key, 1, longTimeout)), "forbidden");
    assertEquals(await codeOf(client.updateAtomically(key, () => "x", longTimeout)), "forbidden");
    assertEquals(await codeOf(client.lock(key)), "forbidden");
  }
  assertEquals(await codeOf(writer.get("other", final)), "forbidden");
});
