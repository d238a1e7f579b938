/**
 * Tests fault injection in the test cluster that denamo offers to applications, both in a simulation and on the real
 * clock. Disposing of the cluster must leave no timer, socket or file behind.
 */

import { DenamoError } from "../../../mod.ts";
import { Cluster, type ClusterOptions } from "../../../net/api/testing_mod.ts";
import { encodeCommand, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { RealNetwork } from "../../../net/sockets/network.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { RealProcess } from "../../../net/test_cluster/real_process.ts";
import { parseAddress } from "../../../storage/env/address.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertRejects, assertThrows } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { freePorts, newSecret, Scratch } from "../helpers/harness.ts";

const SANITIZED = { sanitizeOps: true, sanitizeResources: true };
const PORTS = { partitions: 8, resp: { port: 0 }, http: { port: 0 } };
const secrets = [newSecret()];
const MODES = {
  "with a seed": { seed: 1, node: { partitions: 8, resp: { port: 0 } } },
  "on the real clock": { node: PORTS },
  "on the real clock with a secret": { node: { ...PORTS, secrets }, client: { secrets } },
} satisfies Record<string, ClusterOptions>;

/** Generous, because a successful call does not wait for it. */
const PATIENT = { timeoutMs: 30_000 };

async function dial(cluster: Cluster, index: number, port: "native" | "resp" | "http") {
  const network = cluster.simulation?.environment("visitor").network ?? new RealNetwork();
  return await network.connect(parseAddress(cluster.addressOf(index, port))!, 5_000);
}

/** Waits until the node at `index` is connected to exactly this many peers. */
async function untilPeers(cluster: Cluster, index: number, count: number): Promise<void> {
  await using client = await cluster.connect({ to: [index] });
  const deadline = cluster.now() + 60_000;
  while ((await client.admin("status", {}, PATIENT)).connections.peers !== count) {
    assert(cluster.now() < deadline, `node ${index} must have ${count} peers`);
    await cluster.sleep(100);
  }
}

async function killedNodeAnswersNothing(cluster: Cluster): Promise<void> {
  const client = await cluster.connect({ to: [0] });
  // With a secret, Redis and HTTP requests would be rejected at once for lack of a login.
  const hasSecret = (await client.admin("status", {}, PATIENT)).secrets.length > 0;
  const redis = await dial(cluster, 0, "resp");
  const http = cluster.simulation ? null : await dial(cluster, 0, "http");
  try {
    // The partition keeps the requests in flight. Without it, they might be answered before the kill.
    cluster.cutOff(0);
    const native = client.increment("native", 1, { timeoutMs: 3_000 }).then(
      () => "answered",
      ({ code }) => code,
    );
    if (!hasSecret) {
      await redis.write(encodeCommand(["INCR", "redis"]));
      await http?.write(encodeUtf8("DELETE /v1/keys/http HTTP/1.1\r\nHost: localhost\r\n\r\n"));
    }
    await client.ping();
    cluster.kill(0);
    for (const connection of http === null ? [redis] : [redis, http]) {
      const count = await connection.read(new Uint8Array(1024)).catch(() => null);
      assertEquals(count, null, "a killed node must not answer");
    }
    assertEquals(await native, "lost", "a killed node must not answer");
    for (const port of http === null ? ["native", "resp"] as const : ["native", "resp", "http"] as const) {
      await assertRejects(() => dial(cluster, 0, port));
    }
  } finally {
    redis.close();
    http?.close();
  }
}

async function isolatedNodeRejectsIncrements(cluster: Cluster): Promise<void> {
  // Each pair of nodes has one connection, so the first and the last node are at different ends of theirs.
  for (const isolated of [0, 2]) {
    const inside = await cluster.connect({ to: [isolated] });
    const outside = await cluster.connect({ to: [1] });
    cluster.cutOff(isolated);
    const attempt = () => inside.increment(`inside ${isolated}`, 1, { timeoutMs: 1_000 });
    await assertRejects(attempt, DenamoError, "", "an isolated node must reject an increment");
    await outside.set("news", isolated, PATIENT);
    await untilPeers(cluster, isolated, 0);
    await untilPeers(cluster, 1, 1);
    assertEquals(await outside.increment(`outside ${isolated}`, 1, PATIENT), 1);
    const stale = await inside.get("news", { r: 1, ...PATIENT });
    assert(stale.json() !== isolated, "an isolated node must receive nothing");

    cluster.reconnect(isolated);
    await untilPeers(cluster, isolated, 2);
    assertEquals((await inside.get("news", PATIENT)).json(), isolated);
    await cluster.heal();
  }
}

const CASES: Record<string, (cluster: Cluster) => Promise<void>> = {
  "a killed node drops its connections, and answers no request in flight": killedNodeAnswersNothing,

  "an isolated node rejects an increment, while the majority continues": isolatedNodeRejectsIncrements,

  async "killed nodes restart at once, at the same addresses and with all acknowledged data"(cluster) {
    const addresses = () => [0, 1, 2].map((at) => [cluster.addressOf(at), cluster.addressOf(at, "resp")]);
    const before = addresses();
    const client = await cluster.connect();
    for (let round = 1; round <= 3; round++) {
      assertEquals(await client.increment("rounds", 1, PATIENT), round);
      const writes = Array.from({ length: 50 }, (_, n) => client.set(`key ${n}`, round, PATIENT));
      await Promise.all(writes);
      for (const index of [0, 1, 2]) cluster.kill(index);
      assertEquals(addresses(), before);
      await Promise.all([0, 1, 2].map((index) => cluster.start(index)));
      await cluster.heal();
      const reader = await cluster.connect();
      for (const n of writes.keys()) assertEquals((await reader.get(`key ${n}`, PATIENT)).json(), round);
    }
    assertEquals(cluster.addresses, before.map(([native]) => native!));
  },

  async "a partition outlasts a restart, and reconnecting one node leaves another one isolated"(cluster) {
    cluster.cutOff(0);
    cluster.cutOff(1);
    cluster.kill(0);
    await cluster.start(0);
    cluster.reconnect(1);
    await untilPeers(cluster, 0, 0);
    await untilPeers(cluster, 1, 1);
    const client = await cluster.connect({ to: [1] });
    assertEquals(await client.increment("count", 1, PATIENT), 1);
  },

  async "a list of nodes forms one side of a partition, until the same list is reconnected"(cluster) {
    await cluster.cutOff(0);
    await cluster.cutOff([0, 2]);
    await untilPeers(cluster, 1, 0);
    for (const index of [0, 2]) await untilPeers(cluster, index, 1);
    const client = await cluster.connect({ to: [0] });
    assertEquals(await client.increment("count", 1, PATIENT), 1);
    cluster.reconnect([0, 2]);
    await untilPeers(cluster, 1, 2);
  },

  async "a list with an invalid index, or with none, cuts off no node"(cluster) {
    for (const call of ["cutOff", "reconnect"] as const) {
      assertThrows(() => cluster[call]([0, 3]), RangeError, "there is no node 3");
      assertThrows(() => cluster[call]([]), RangeError, "empty list");
    }
    const client = await cluster.connect({ to: [0] });
    await client.set("everywhere", 1, { w: 3, sloppy: false, ...PATIENT });
  },

  async "heal ends kills and partitions together, and then every node serves"(cluster) {
    cluster.cutOff(1);
    cluster.kill(2);
    await untilPeers(cluster, 0, 0);
    await cluster.heal();
    for (const index of [0, 1, 2]) {
      const client = await cluster.connect({ to: [index] });
      assertEquals(await client.increment("count"), index + 1);
      await client.set("everywhere", index, { w: 3, sloppy: false });
    }
  },

  async "heal works while a node is starting, and while another heal is in progress"(cluster) {
    for (const other of [() => cluster.start(0), () => cluster.heal()]) {
      cluster.kill(0);
      await Promise.all([other(), cluster.heal()]);
      assertEquals(cluster.nodes.length, 3);
    }
  },

  async "a node can be killed while it stops"(cluster) {
    void cluster.stop(0);
    cluster.kill(0);
    await cluster.start(0);
    await cluster.heal();
    assertEquals(await (await cluster.connect({ to: [0] })).increment("count"), 1);
  },

  async "a fault for a node that does not exist, or does not run, is rejected"(cluster) {
    for (const index of [-1, 3, 0.5, NaN]) {
      for (const call of ["kill", "cutOff", "reconnect", "addressOf"] as const) {
        assertThrows(() => cluster[call](index), RangeError, "there is no node");
      }
    }
    await assertRejects(() => cluster.start(0), Error, "already running");
    cluster.kill(0);
    assertThrows(() => cluster.kill(0), Error, "not running");
  },
};

async function play(options: ClusterOptions, task: (cluster: Cluster) => Promise<void>): Promise<void> {
  await using cluster = await Cluster.inProcess(options);
  await cluster.run(() => task(cluster));
}

for (const [mode, options] of Object.entries(MODES)) {
  for (const [title, task] of Object.entries(CASES)) {
    Deno.test(`${mode}, ${title}`, SANITIZED, () => play(options, task));
  }
}

testWithSubstitutes("planted bug is caught: a kill only stops the node gracefully", async () => {
  substituteMethod(RealProcess.prototype, "kill", () =>
    function (this: RealProcess) {
      void this.started.then((node) => node.stop());
    });
  const test = () => play(MODES["on the real clock"], killedNodeAnswersNothing);
  await assertRejects(test, Error, "a killed node must not answer");
});

testWithSubstitutes("planted bug is caught: a partition has no effect", async () => {
  substituteMethod(Cluster.prototype, "cutOff", () => () => Promise.resolve());
  const test = () => play(MODES["on the real clock"], isolatedNodeRejectsIncrements);
  await assertRejects(test, Error, "an isolated node must reject an increment");
});

const ENDINGS: Record<string, (cluster: Cluster) => unknown> = {
  "right after a kill": (cluster) => void cluster.kill(0),
  "while a node restarts": (cluster) => {
    cluster.kill(0);
    void cluster.start(0);
  },
  "while the cluster heals": (cluster) => {
    cluster.kill(0);
    cluster.kill(1);
    void cluster.heal();
  },
  "while a node stops": (cluster) => void cluster.stop(0),
  "at the start of a partition": (cluster) => void cluster.cutOff(0),
  "while isolated nodes dial their peers": async (cluster) => {
    cluster.cutOff(1);
    cluster.kill(1);
    await cluster.start(1);
    await untilPeers(cluster, 1, 0);
    cluster.kill(2);
  },
  "while a client holds a lock, watches a key and waits for an isolated node": async (cluster) => {
    const client = await cluster.connect({ to: [0] });
    await client.lock("job", PATIENT);
    void Array.fromAsync(client.watch("job"));
    cluster.cutOff(0);
    client.increment("count").catch(() => {});
  },
};

for (const mode of ["on the real clock", "on the real clock with a secret"] as const) {
  for (const [moment, prepare] of Object.entries(ENDINGS)) {
    Deno.test(`${mode}, disposal leaves no timer, socket or file ${moment}`, SANITIZED, async () => {
      using scratch = new Scratch();
      using _scope = replacementScope();
      replaceMethod(Deno, "makeTempDir", (make) => (options) => make({ ...options, dir: scratch.path }));
      {
        await using cluster = await Cluster.inProcess(MODES[mode]);
        assertEquals([...Deno.readDirSync(scratch.path)].length, 1);
        await prepare(cluster);
      }
      assertEquals([...Deno.readDirSync(scratch.path)], []);
    });
  }
}

Deno.test("faults that need the simulator are rejected on the real clock", async () => {
  await using cluster = await Cluster.inProcess({ nodes: 1, node: { partitions: 4 } });
  assertThrows(() => cluster.kill(0, { power: true }), TypeError, '"seed"');
  assertEquals(cluster.nodes.length, 1);
  assertThrows(() => cluster.cutOff("east"), TypeError, '"seed"');
  assertThrows(() => cluster.reconnect("east"), TypeError, '"seed"');
  await assertRejects(() => cluster.start(2), RangeError, "there is no node 2");
  assertThrows(() => cluster.addressOf(0, "http"), Error, "http: { port: 0 }");
  for (const options of [{ faults: ["pause"] }, { zones: ["east"] }] as const) {
    await assertRejects(() => Cluster.inProcess(options), TypeError, '"seed"');
  }
});

for (const [nodes, isFree] of [[1, true], [5, true], [3, false]] as const) {
  const kind = isFree ? "free" : "consecutive";
  Deno.test(`in a cluster of ${nodes}, each node has ${kind} Redis and HTTP ports, and keeps them`, async () => {
    const [resp, http] = isFree ? [0, 0] : freePorts(2);
    const node = { partitions: 8, resp: { port: resp! }, http: { port: http! } };
    await using cluster = await Cluster.inProcess({ nodes, node });
    for (let index = 0; index < nodes; index++) {
      const addresses = [cluster.addressOf(index, "resp"), cluster.addressOf(index, "http")];
      if (!isFree) assertEquals(addresses, [`127.0.0.1:${resp! + index}`, `127.0.0.1:${http! + index}`]);
      cluster.kill(index);
      await cluster.heal();
      const redis = await RedisClient.connect(new RealNetwork(), parseAddress(addresses[0]!)!);
      assertEquals(await redis.ask("INCR visits").finally(() => redis.close()), index + 1);
      assertEquals(await (await fetch(`http://${addresses[1]}/v1/keys/visits`)).text(), `${index + 1}`);
    }
  });
}

Deno.test("Redis and HTTP ports that would overlap are rejected", async () => {
  for (const port of [25_998, 26_000, 26_002]) {
    const node = { resp: { port: 26_000 }, http: { port } };
    await assertRejects(() => Cluster.inProcess({ node }), RangeError, "at least 3 apart");
  }
});

Deno.test("fake timers with a date before 2020 are rejected, and a later date works", async () => {
  const now = Date.now;
  const start = (date: string) => {
    const shiftMs = Date.parse(date) - now();
    Date.now = () => now() + shiftMs;
    return Cluster.inProcess({ node: { partitions: 4 } });
  };
  try {
    for (const date of ["1970-01-01", "2019-12-31"]) await assertRejects(() => start(date), Error, "2020");
    await using cluster = await start("2020-01-02");
    assertEquals(await (await cluster.connect()).increment("count"), 1);
  } finally {
    Date.now = now;
  }
});

Deno.test("frozen fake timers are rejected, and fake timers that advance work", async () => {
  const real = setTimeout;
  try {
    Object.assign(globalThis, { setTimeout: () => 0 });
    await assertRejects(() => Cluster.inProcess(), Error, "frozen");
    Object.assign(globalThis, { setTimeout: (task: () => void, delayMs: number) => real(task, delayMs) });
    await using _cluster = await Cluster.inProcess({ nodes: 1, node: { partitions: 4 } });
  } finally {
    Object.assign(globalThis, { setTimeout: real });
  }
});
