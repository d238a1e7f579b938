/** Tests of how a client chooses nodes, and of what it does when a node fails, hangs or refuses. */

import type { About } from "../../actors/dynamo/gossip/node_info.ts";
import type {
  GetOutcome,
  GetRequest,
  PutOutcome,
  PutRequest,
} from "../../actors/messages/coordinator_protocol.ts";
import { toHex } from "../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../storage/util/testing/assert.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { substituteMethod, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";
import { BEAT_MS, Link } from "./link.ts";
import type { Client } from "./client.ts";
import { DenamoError } from "./errors.ts";
import { clientOf, cluster, keepReading, type TestNode } from "../testing/harness.ts";

const EMPTY = new Uint8Array(0);
const DONE: PutOutcome = { ok: true, context: EMPTY };
const FOUND: GetOutcome = { ok: true, values: [], context: EMPTY };

function failed(code: "quorum-unmet" | "unavailable", definite = true): PutOutcome & GetOutcome {
  return { ok: false, code, message: "too few replicas", definite };
}

/** How many calls each node has received. */
function asked(nodes: readonly TestNode[]): number[] {
  return nodes.map(({ seen }) => seen.length);
}

/** Make `calls` calls, one after the other. Returns the duration of the slowest one in milliseconds. */
async function slowest(simulation: Simulation, calls: number, call: () => Promise<unknown>): Promise<number> {
  let slowestMs = 0;
  for (let n = 0; n < calls; n++) {
    const since = simulation.now();
    await simulation.complete(call());
    slowestMs = Math.max(slowestMs, simulation.now() - since);
  }
  return slowestMs;
}

/** A client that knows these nodes and has opened all the connections that it needs. */
async function settled(simulation: Simulation, ...nodes: readonly number[]): Promise<Client> {
  const client = await clientOf(simulation, ...nodes);
  await simulation.complete(client.get("first"));
  await simulation.runFor(100);
  return client;
}

Deno.test("in a cluster of nine nodes, each client uses three, and many clients together use all nine", async () => {
  const { simulation, nodes } = await cluster(9);
  const client = await settled(simulation, 1, 2, 3, 4, 5, 6, 7, 8, 9);
  for (const node of nodes) node.seen.length = 0;
  await slowest(simulation, 30, () => client.get("k"));
  assertEquals(asked(nodes).filter((count) => count > 0), [10, 10, 10]);
  for (let n = 0; n < 60; n++) {
    const other = await settled(simulation, 1, 2, 3, 4, 5, 6, 7, 8, 9);
    await slowest(simulation, 3, () => other.get("k"));
  }
  assert(asked(nodes).every((count) => count > 10), `${asked(nodes)}`);
});

Deno.test("if the node at the first address hangs, a new client still reads within 150 ms", async () => {
  const { simulation, nodes } = await cluster(3);
  simulation.pauseNode("n1");
  const since = simulation.now();
  const client = await clientOf(simulation, 1, 2, 3);
  await simulation.complete(client.get("k"));
  assert(simulation.now() - since < 150, `${simulation.now() - since} ms`);
  assertEquals(nodes[0]!.seen, []);
});

Deno.test("a client gives up a hanging node within 250 ms, and uses it again when it answers its probes quickly", async () => {
  const { simulation, nodes } = await cluster(3);
  const client = await settled(simulation, 1, 2, 3);
  simulation.pauseNode("n2");
  const writing = await slowest(simulation, 20, () => client.set("k", "v"));
  assert(writing < 250, `${writing} ms`);
  const requests = nodes.flatMap((node) => node.heard("coordinator.put") as PutRequest[]);
  assertEquals(requests.filter(({ attempt }) => attempt === 256).length, 1, "one write was sent again");
  simulation.resumeNode("n2");
  await keepReading(simulation, client, 10_000);
  const before = nodes[1]!.seen.length;
  await slowest(simulation, 6, () => client.set("k", "v"));
  assertEquals(nodes[1]!.seen.length, before + 2);
});

Deno.test("a client avoids a node that says that it is slow, unless all nodes say so", async () => {
  const { simulation, nodes } = await cluster(3);
  const client = await settled(simulation, 1, 2, 3);
  for (const [slow, expected] of [[1, [0, 15, 15]], [3, [10, 10, 10]], [0, [10, 10, 10]]] as const) {
    for (const node of nodes) node.about = { ...node.about, isSlow: node.number <= slow };
    await simulation.runFor(500);
    for (const node of nodes) node.seen.length = 0;
    await slowest(simulation, 30, () => client.get("k"));
    assertEquals(asked(nodes), [...expected]);
  }
});

testWithSubstitutes(
  "a client allows more calls in flight for a slow disk, but not for a slow CPU",
  async () => {
    let sent = 0;
    substituteMethod(Link.prototype, "onSent", (onSent) =>
      function (this: Link) {
        sent++;
        onSent.call(this);
      });
    const inFlightWith = async (report: Partial<About>) => {
      const { simulation, nodes } = await cluster(1);
      const node = nodes[0]!;
      node.about = { ...node.about, ...report };
      const client = await settled(simulation, 1);
      await slowest(simulation, 100, () => client.get("k")); // opens the flow-control window
      await simulation.runFor(9_000); // until these successes no longer count for the limit
      await simulation.complete(client.get("k"));
      sent = 0;
      node.answers.get = () => null;
      for (let n = 0; n < 200; n++) client.get(`k${n}`).catch(() => {});
      await simulation.runFor(100);
      return sent;
    };
    const usual = await inFlightWith({});
    assertEquals(await inFlightWith({ isSlow: true }), usual);
    assert(await inFlightWith({ isSlow: true, hasSlowDisk: true }) > 3 * usual);
  },
);

testWithSubstitutes(
  "a client with rare calls sends one probe for each, and none while it is idle",
  async () => {
    const { simulation } = await cluster(3);
    const client = await settled(simulation, 1, 2, 3);
    let probes = 0;
    substituteMethod(Link.prototype, "probe", (probe) =>
      function (this: Link, ...of) {
        probes++;
        probe.apply(this, of);
      });
    for (let n = 0; n < 5; n++) {
      await simulation.complete(client.get("k"));
      await simulation.runFor(10_000);
    }
    assertEquals(probes, 5);
  },
);

testWithSubstitutes("a client that has fetched the ring still checks its nodes with one timer", async () => {
  const { simulation, nodes } = await cluster(4);
  for (const node of nodes) node.answers.put = () => null;
  const client = await clientOf(simulation, 1);
  client.put("k", "v").catch(() => {});
  await simulation.runFor(500);
  let beats = 0;
  substituteMethod(Link.prototype, "beat", () => () => void beats++);
  await simulation.runFor(10 * BEAT_MS);
  assertEquals(beats, 3 * 10);
});

Deno.test("a slow read is also sent to a second node, and the number of such reads is limited", async () => {
  const { simulation, nodes } = await cluster(3);
  const client = await settled(simulation, 1, 2, 3);
  nodes[1]!.answers.get = () => null; // the node still answers pings
  /** How many reads two nodes have received. Each read has a key of its own. */
  const hedged = () => {
    const keys = nodes.flatMap((node) => node.heard("coordinator.get") as GetRequest[]).map(({ key }) =>
      toHex(key)
    );
    return keys.length - new Set(keys).size;
  };
  let read = 0;
  const reading = await slowest(simulation, 10, () => client.get(`k${++read}`));
  assert(reading < 60, `${reading} ms`);
  assert(hedged() > 1);
  const late = Array.from(
    { length: 300 },
    () => client.get(`k${++read}`, { timeoutMs: 1_000 }).catch(() => {}),
  );
  await simulation.complete(Promise.all(late));
  assert(hedged() < 30, `${hedged()} of 300`);
});

for (const code of ["quorum-unmet", "unavailable"] as const) {
  Deno.test(`if a node answers ${code}, a second node is asked, and a node that often fails is avoided`, async () => {
    const { simulation, nodes } = await cluster(3);
    const client = await settled(simulation, 1, 2, 3);
    nodes[0]!.answers = { get: () => failed(code), put: () => failed(code, false) };
    for (const node of nodes) node.seen.length = 0;
    await slowest(simulation, 30, () => client.set("k", "v"));
    assertEquals(asked(nodes), [3, 15, 15]);
    const requests = nodes.flatMap((node) => node.heard("coordinator.put") as PutRequest[]);
    assertEquals(requests.filter(({ attempt }) => attempt === 256).length, 3);
    await simulation.runFor(2_000);
    await slowest(simulation, 3, () => client.get("k"));
    await simulation.runFor(2 * BEAT_MS);
    assertEquals(asked(nodes)[0], 4, "after a while it is tried again");
  });

  Deno.test(`if two nodes answer a call with the error ${code}, the client asks no third node and fails at once with that error`, async () => {
    const { simulation, nodes } = await cluster(5);
    for (const node of nodes) node.answers = { get: () => failed(code), put: () => failed(code) };
    const client = await clientOf(simulation, 1, 2, 3, 4, 5);
    const since = simulation.now();
    const error = await assertRejects(
      () => simulation.complete(client.update("k", () => "v", { merge: String })),
      DenamoError,
    );
    assertEquals([error.code, error.definite], [code, true]);
    assert(simulation.now() - since < 50, `${simulation.now() - since} ms`);
    assertEquals(asked(nodes).reduce((sum, count) => sum + count, 0), 2);
  });
}

for (const [fault, get] of [["fails", () => failed("quorum-unmet")], ["ignores", () => null]] as const) {
  Deno.test(`a node that ${fault} reads is tried again by probes, and gets calls only when it has served one`, async () => {
    const { simulation, nodes } = await cluster(3);
    const client = await settled(simulation, 1, 2, 3);
    const node = nodes[0]!;
    node.answers.get = get;
    await slowest(simulation, 12, () => client.get("k"));
    const writeFor10S = async () => {
      node.seen.length = 0;
      for (let n = 0; n < 100; n++) {
        await simulation.complete(client.set("k", "v"));
        await simulation.runFor(100);
      }
      return { calls: node.heard("coordinator.put").length, probes: node.heard("coordinator.get").length };
    };
    const coolingDown = await writeFor10S();
    assert(coolingDown.calls === 0 && coolingDown.probes <= 10, JSON.stringify(coolingDown));
    node.answers.get = () => FOUND;
    const recovered = await writeFor10S();
    assert(recovered.calls >= 28 && recovered.probes === 1, JSON.stringify(recovered));
  });
}

Deno.test("if a client knows only one node, an error of that node ends the call at once", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers = { get: () => failed("unavailable"), put: () => DONE };
  const client = await clientOf(simulation, 1);
  const since = simulation.now();
  await assertRejects(() => simulation.complete(client.get("k")), DenamoError, "unavailable");
  assert(simulation.now() - since < 50);
  node!.answers.get = () => FOUND;
  await simulation.complete(client.get("k"));
});

Deno.test("if the only node that a client knows is still joining, and hangs after it has joined, the client uses other members", async () => {
  const { simulation, nodes } = await cluster(3);
  const [node, { nodeInfo: { clusterId } }] = nodes as [TestNode, TestNode];
  const { about } = node;
  Object.assign(node.nodeInfo, { clusterId: "d".repeat(32) });
  node.about = { refusing: "joining", members: about.members.slice(0, 1) };
  const client = await clientOf(simulation, 1);
  Object.assign(node.nodeInfo, { clusterId });
  node.about = about;
  await simulation.runFor(1_000);
  simulation.pauseNode("n1");
  await simulation.complete(client.get("k"));
});

Deno.test("a client sends nothing to a node that belongs to another cluster", async () => {
  const { simulation, nodes } = await cluster(3);
  Object.assign(nodes[2]!.nodeInfo, { clusterId: "d".repeat(32) });
  const client = await settled(simulation, 1, 2, 3);
  await slowest(simulation, 30, () => client.get("k"));
  assertEquals(asked(nodes).map((count) => count > 0), [true, true, false]);
});

Deno.test("a client sends nothing to a joining node that still belongs to another cluster", async () => {
  const { simulation, nodes } = await cluster(2);
  const [first, foreignNode] = nodes as [TestNode, TestNode];
  Object.assign(foreignNode.nodeInfo, { clusterId: "d".repeat(32) });
  const { about } = first;
  first.about = { ...about, members: about.members.slice(0, 1) };
  const client = await clientOf(simulation, 1);
  await simulation.complete(client.get("k"));
  first.about = about; // the ring has the second node, which has not moved to this cluster yet
  await simulation.runFor(1_000);
  await simulation.complete(client.get("k")); // a client searches for more nodes while it has calls
  await simulation.runFor(1_000);
  await slowest(simulation, 30, () => client.get("k"));
  assertEquals(asked(nodes), [32, 0]);
});

Deno.test("if connect fails, the error names every address", async () => {
  const simulation = new Simulation({ seed: 1 });
  const error = await assertRejects(() => clientOf(simulation, 1, 2), DenamoError);
  assertEquals(error.code, "connect");
  assertMatch(error.message, /n1.*n2/s);
});
