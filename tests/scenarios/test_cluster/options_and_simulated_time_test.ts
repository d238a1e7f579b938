/**
 * Tests `Cluster`, the class with which users test their applications. It must refuse invalid options, inject faults on
 * schedule in simulated time, and report errors with the seed that reproduces them.
 */

import { AssertionError } from "@std/assert";
import {
  assert,
  assertEquals,
  assertInstanceOf,
  assertMatch,
  assertRejects,
} from "../../../storage/util/testing/assert.ts";
import type { Fault } from "../../../storage/env/simulated/faults.ts";
import { Client } from "../../../net/client/client.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import { Cluster, type ClusterOptions } from "../../../net/test_cluster/cluster.ts";

const SMALL = { nodes: 1, node: { partitions: 8 } } as const;

function fault(change: Partial<Fault>): Fault {
  return { kind: "pause", atMs: 0, lastsMs: 100, nodes: [0], amount: 0, draw: 1, ...change };
}

/** The error with which `run` rejects. */
async function thrown(options: ClusterOptions, task: (cluster: Cluster) => Promise<unknown>): Promise<Error> {
  await using cluster = await Cluster.inProcess({ ...SMALL, ...options });
  const error = await cluster.run(() => task(cluster)).then(() => null, (error: unknown) => error);
  assertInstanceOf(error, Error);
  return error;
}

Deno.test("an invalid list of faults is refused before any node starts", async () => {
  const refused = async (change: object, why: string) => {
    const faults = [fault({}), fault(change)];
    const lines: string[] = [];
    const onLog = ({ message }: { readonly message: string }) => void lines.push(message);
    await assertRejects(() => Cluster.inProcess({ ...SMALL, seed: 1, faults, onLog }), Error, why);
    assertEquals(lines, []);
  };
  await refused({ kind: "clock-drift", amount: -1 }, "faults[1].amount: expected for clock-drift a number");
  await refused(
    { kind: "bit-rot", amount: 1e12 },
    "faults[1].amount: expected for bit-rot a number from 0 to",
  );
  await refused({ amount: NaN }, "faults[1].amount: expected a number");
  await refused({ atMs: -5 }, "faults[1].atMs: expected a number from 0");
  await refused({ lastsMs: Infinity }, "faults[1].lastsMs: expected a number from 0");
  await refused({ nodes: [1] }, "faults[1].nodes[0]: expected a whole number from 0 to 0, got 1");
  await refused({ nodes: [] }, "faults[1].nodes: expected at least one node");
  await refused({ kind: "flood" }, "faults[1].kind: expected one of message-loss");
  await refused({ lastMs: 3 }, "faults[1].lastMs: expected no field but kind, atMs");
  await assertRejects(
    () => Cluster.inProcess({ ...SMALL, seed: -4 }),
    RangeError,
    "seed: expected a whole number of at least 0, not -4",
  );
});

Deno.test("faults happen in the order of their times, whatever their order in the list", async () => {
  const faults = [fault({ atMs: 900 }), fault({ kind: "slow-disk", atMs: 100, amount: 20 })];
  await using cluster = await Cluster.inProcess({ ...SMALL, seed: 3, faults });
  await cluster.run(() => cluster.sleep(2_000));
  const [first, second] = cluster.faultLog;
  assertEquals([first?.fault?.kind, second?.fault?.kind], ["slow-disk", "pause"]);
  assertEquals(second!.atMs - first!.atMs, 800);
});

Deno.test("an error in a simulated cluster names the seed and the faults that have happened", async () => {
  const fail = () => Promise.reject(new Error("the carts differ"));
  assertEquals((await thrown({ seed: 3 }, fail)).message, "seed 3: the carts differ");
  const faults = [fault({ atMs: 500 })];
  assertEquals((await thrown({ seed: 3, faults }, fail)).message, "seed 3: the carts differ");
  const late = await thrown({ seed: 3, faults }, (cluster) => cluster.sleep(1_000).then(fail));
  assertMatch(
    late.message,
    /^seed 3: the carts differ\nFaults before this error:\n {2}\d+ ms: pause node1 .*$/,
  );
  assertEquals((await thrown({}, fail)).message, "the carts differ"); // a real cluster has no seed
});

Deno.test("an error in a simulated cluster keeps its class and its properties", async () => {
  const timeout = await thrown({ seed: 3 }, async (cluster) => {
    const client = await cluster.connect();
    await client.put("k", "v", { w: 16 });
  });
  assertInstanceOf(timeout, DenamoError);
  const cause = timeout.cause as DenamoError;
  assertEquals([timeout.name, timeout.code, timeout.definite], [cause.name, cause.code, cause.definite]);
  assertEquals(timeout.message, `seed 3: ${cause.message}`);
  const failed = await thrown({ seed: 3 }, () => Promise.reject(new AssertionError("lost")));
  assert(failed instanceof AssertionError && String(failed) === "AssertionError: seed 3: lost");
  const aborted = await thrown({ seed: 3 }, () => Promise.reject(new DOMException("enough", "AbortError")));
  assert(aborted instanceof DOMException && String(aborted) === "AbortError: seed 3: enough");
  const odd = await thrown({ seed: 3 }, () => Promise.reject("only a word"));
  assertEquals([odd.message, odd.cause], ["seed 3: only a word", "only a word"]);
});

Deno.test("a task that waits for something that never happens ends with an error that says so and names the seed", async () => {
  const { message } = await thrown({ seed: 7, faults: [fault({})] }, async (cluster) => {
    await (await cluster.connect()).put("k", "v"); // an open, idle client does not count as progress
    await new Promise(() => {});
  });
  assertMatch(
    message,
    /^seed 7: run: the task waits for something outside of the simulation, or for something that never happens/,
  );
});

Deno.test("an endless loop ends with an error after a simulated hour, or after the given limit", async () => {
  const forever = async (cluster: Cluster) => {
    for (;;) await cluster.sleep(20_000);
  };
  const { message } = await thrown({ seed: 7 }, forever);
  assertMatch(
    message,
    /^seed 7: run: the task is not over after 3600000 ms; if it may take longer, give run\(\) a larger limitMs/,
  );
  await using cluster = await Cluster.inProcess({ ...SMALL, seed: 7 });
  await assertRejects(
    () => cluster.run(() => forever(cluster), { limitMs: 60_000 }),
    Error,
    "after 60000 ms",
  );
});

Deno.test("a value with a 5-minute time to live stays while renewed, then expires in simulated time", async () => {
  await using cluster = await Cluster.inProcess({ seed: 1, node: { partitions: 8 } });
  await cluster.run(async () => {
    const client = await cluster.connect();
    const session = { ttlMs: 5 * 60_000 };
    await client.set("session", "anna", session);
    await cluster.sleep(4 * 60_000);
    await client.set("session", "anna", session);
    await cluster.sleep(4 * 60_000);
    assertEquals((await client.get("session")).texts(), ["anna"]);
    await cluster.sleep(2 * 60_000);
    assertEquals((await client.get("session")).texts(), []);
  });
});

Deno.test("a simulated cluster keeps injecting the chosen kind of fault, even after 20 minutes", async () => {
  await using cluster = await Cluster.inProcess({ ...SMALL, seed: 3, faults: ["pause"] });
  await cluster.run(() => cluster.sleep(30 * 60_000));
  const late = cluster.faultLog.filter(({ atMs }) => atMs > 20 * 60_000);
  assert(
    late.length > 0,
    `the last of ${cluster.faultLog.length} came at ${cluster.faultLog.at(-1)?.atMs} ms`,
  );
});

Deno.test("calling a simulated cluster's run() inside another run() fails with an error that explains the mistake", async () => {
  const nested = (sleepMs: number) => async () => {
    await using cluster = await Cluster.inProcess({ ...SMALL, seed: 1 });
    await cluster.run(async () => {
      if (sleepMs > 0) await cluster.sleep(sleepMs);
      await cluster.run(() => cluster.sleep(1));
    });
  };
  for (const sleepMs of [0, 10]) {
    const { name, message } = await assertRejects(nested(sleepMs), Error);
    assertEquals(name, "Error");
    assertMatch(message, /^seed 1: run: an earlier run\(\) is not over yet: /);
  }
});

Deno.test("a client outside the simulation cannot use a simulated address, and the error says why", async () => {
  await using cluster = await Cluster.inProcess({ ...SMALL, seed: 1 });
  for (const address of cluster.addresses) assertMatch(address, /^node\d\.invalid:\d+$/); // never a real address
  const error = await assertRejects(() => Client.connect([...cluster.addresses]), DenamoError);
  assertMatch(
    error.message,
    /node1\.invalid:3001 exists only in a simulation, .* to connect to a simulated node, call connect\(\)/,
  );
});

/** Send one request of every kind to every node, all at the same time. */
async function askAll(cluster: Cluster): Promise<void> {
  await Promise.all(cluster.nodes.map(async (_, index) => {
    const client = await cluster.connect({ to: [index] });
    await Promise.all([
      client.put(`put ${index}`, "v"),
      client.put(`to all ${index}`, "v", { w: 3, sloppy: false }),
      client.put(`expires ${index}`, "v", { ttlMs: 60_000 }),
      client.set(`set ${index}`, "v", { ttlMs: 60_000 }),
      client.delete(`deleted ${index}`),
      client.update(`updated ${index}`, () => "v", { merge: String }),
      client.get(`from all ${index}`, { r: 3, sloppy: false }),
    ]);
    await client.close();
  }));
}

Deno.test("a new cluster accepts every kind of request immediately, also values that expire", async () => {
  const options = { node: { partitions: 8 } };
  for (let seed = 1; seed <= 20; seed++) {
    await using cluster = await Cluster.inProcess({ ...options, seed });
    await cluster.run(() => askAll(cluster));
  }
  for (let start = 0; start < 5; start++) {
    await using cluster = await Cluster.inProcess(options);
    await askAll(cluster);
  }
});

Deno.test(
  "a cluster that fails to start leaves no nodes running",
  { sanitizeResources: true },
  async () => {
    const internals = (index: number) => {
      if (index === 1) throw new Error("no second node");
      return {};
    };
    await assertRejects(() => Cluster.inProcess({ nodes: 2, internals }), Error, "no second node");
    // If the first node were still running, the test runner would report its open listener as a leak.
  },
);

Deno.test("heal starts the nodes that kill and stop have ended, in a simulation and on the real clock", async () => {
  await using simulated = await Cluster.inProcess({ seed: 1, machines: 4 });
  await simulated.run(async () => {
    simulated.kill(1);
    await simulated.stop(2);
    await simulated.heal();
    assertEquals(simulated.nodes.length, 3);
    await (await simulated.connect()).set("k", "v", { w: 3, sloppy: false });
  });
  await using real = await Cluster.inProcess({ nodes: 1, node: { partitions: 4 } });
  await real.stop(0);
  await real.heal();
  assertEquals(real.nodes.length, 1);
});

Deno.test("a misspelt option of a cluster is refused, so that a test does not pass without its faults", async () => {
  const start = (options: object) => Cluster.inProcess({ seed: 1, nodes: 1, ...options });
  await assertRejects(
    () => start({ fault: ["message-loss"] }),
    TypeError,
    "no option fault; did you mean faults?",
  );
  await assertRejects(() => start({ node: 5 }), TypeError, "did you mean nodes?");
  await using cluster = await start({});
  await assertRejects(() => cluster.run(() => cluster.sleep(NaN)), RangeError, "expected milliseconds");
});

Deno.test("a simulation refuses the options that need real sockets or TLS", async () => {
  const secrets = ["only-for-fixtures-Vq83kZr1Lw7TnB5xHd"];
  const refused = (name: string, call: () => Promise<unknown>) =>
    assertRejects(call, TypeError, `${name}: a simulation has`);
  await using cluster = await Cluster.inProcess({ ...SMALL, seed: 1, client: { secrets: [] } });
  const nodes = {
    secrets: { secrets },
    http: { http: { port: 8080 } },
    "resp.certificate": { resp: { port: 6379, certificate: "c", key: "k" } },
  };
  for (const [name, node] of Object.entries(nodes)) {
    await refused(name, () => Cluster.inProcess({ seed: 1, node }));
    await refused(name, () => cluster.run(() => cluster.start(1, node)));
  }
  for (const [name, client] of Object.entries({ secrets: { secrets }, user: { user: "u", password: "p" } })) {
    await refused(name, () => Cluster.inProcess({ ...SMALL, seed: 1, client }));
    await refused(name, () => cluster.run(() => cluster.connect(client)));
  }
});

Deno.test("connect() fails with the code connect while all nodes are down, simulated or real", async () => {
  for (const options of [{ seed: 1 }, {}]) {
    const error = await thrown(options, (cluster) => cluster.stop(0).then(() => cluster.connect()));
    assertInstanceOf(error, DenamoError);
    assertEquals(error.code, "connect");
  }
});
