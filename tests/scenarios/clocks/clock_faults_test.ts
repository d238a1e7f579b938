/**
 * Tests wall clocks that jump or drift, and processes that are suspended and resumed (items 33 to 35 of
 * `tests/FAULTS.md`). No write may be lost and nothing may time out early. A resumed node must neither execute overdue
 * requests nor return outdated values.
 */

import { decodeSeen } from "../../../actors/dynamo/object/context.ts";
import { createVersion } from "../../../actors/dynamo/object/object.ts";
import { Partitions } from "../../../actors/replica_store/partitions.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import type { Environment } from "../../../storage/env/environment.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { Client } from "../../../net/client/client.ts";
import { Node, type NodeOptions } from "../../../net/server/node.ts";
import { Frame } from "../../../net/wire/frames/frame.ts";
import { failureOf, nodeName, onStage, others, type Stage } from "../helpers/stage.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { ignoreAgeOfRequests } from "../../sim/planted/clients.ts";
import { substituteCreate } from "../../sim/planted/versions.ts";

const DECADE_MS = 10 * 365 * 24 * 3_600_000;
const NODE: NodeOptions = { logLevel: "silent", partitions: 16, storage: { path: "data", reserveBytes: 0 } };

/** Start a node outside the cluster, and connect a client to it. */
async function loner(
  { world }: Pick<Stage, "world">,
  options: NodeOptions = {},
  environment: Environment = world.environment("loner"),
) {
  const node = await Node.start({ ...NODE, ...options, port: 4001 }, environment);
  return {
    node,
    client: await Client.connect(node.address, { environment: world.environment("guest"), discover: false }),
  };
}

// --- 33: versions ------------------------------------------------------------------------------------------

/** Write and delete a key while one clock after the other jumps. Returns how many results were wrong. */
async function wrongUnderJumps(): Promise<number> {
  let wrong = 0;
  await onStage({ nodes: 3 }, async ({ cluster, world }) => {
    const clients = await Promise.all([0, 1, 2].map((index) => cluster.connect({ to: [index] })));
    for (let round = 0; round < 24; round++) {
      world.clock(nodeName(round % 3)).skewMs = [DECADE_MS, -DECADE_MS, 0, 1_000][round % 4]!;
      const client = clients[(round >> 1) % 3]!;
      const { context } = await client.get("k");
      const isGone = round % 5 === 4;
      const written = isGone ? client.delete("k", { context }) : client.put("k", `v${round}`, { context });
      await written.catch(() => wrong++);
      const values = (await clients[(round + 1) % 3]!.get("k", { r: 3 })).texts();
      if (JSON.stringify(values) !== JSON.stringify(isGone ? [] : [`v${round}`])) wrong++;
    }
    const { clusterId } = await clients[0]!.admin("clusterState", {});
    const { context } = await clients[0]!.get("k", { r: 3 });
    const clock = decodeSeen(context, encodeUtf8("k"), clusterId)!.vector;
    if (clock.some(({ counter }) => counter > 24)) wrong++;
  });
  return wrong;
}

Deno.test("FAULTS 33: if clocks jump ten years ahead and back, the versions of values are not affected", async () => {
  assertEquals(await wrongUnderJumps(), 0);
});

testWithSubstitutes(
  "FAULTS 33: planted bug: version counters are taken from the wall clock, and writes are lost",
  async () => {
    const byTheWall: typeof createVersion = (local, write) =>
      createVersion(local, { ...write, dot: { ...write.dot, counter: Math.trunc(write.wallMs) } });
    substituteCreate(byTheWall);
    assert(await wrongUnderJumps() > 0);
  },
);

// --- 34: deadlines ------------------------------------------------------------------------------------------

Deno.test("FAULTS 34: if clocks jump, step back or drift, no request, context or member expires early", async () => {
  const news: string[] = [];
  const onLog = ({ message }: { readonly message: string }) => void news.push(message);
  await onStage({ nodes: 3, node: { logLevel: "info" }, onLog }, async ({ cluster, world, sleep }) => {
    const clients = await Promise.all([0, 1, 2].map((index) => cluster.connect({ to: [index] })));
    await clients[0]!.put("k", "0");
    await sleep(5_000);
    news.length = 0;
    const [ahead, back, drifting] = [0, 1, 2].map((index) => world.clock(nodeName(index))) as [
      ReturnType<typeof world.clock>,
      ReturnType<typeof world.clock>,
      ReturnType<typeof world.clock>,
    ];
    ahead.skewMs = DECADE_MS;
    // The context of a read never expires.
    const { context } = await clients[1]!.get("k");
    for (let second = 0; second < 60; second++) {
      back.skewMs -= 3_600_000;
      drifting.rate = [0.8, 1.25, 1][second % 3]!;
      for (const client of clients) {
        await client.get("k", { timeoutMs: 200 });
        await client.put(`other${second}`, "v", { timeoutMs: 200 });
      }
      await sleep(1_000);
    }
    await clients[1]!.put("k", "1", { context });
    assertEquals((await clients[0]!.get("k", { r: 3 })).texts(), ["1"]);
    const { members, ring } = await clients[0]!.admin("clusterState", {});
    for (const { liveness, incarnation } of members) assertEquals([liveness, incarnation], ["alive", 0]);
    assertEquals(ring.epoch, 3);
    assertEquals(news, []);
  });
});

/** Write to a node with a slow disk while its wall clock jumps ahead and back. Returns the result of the write. */
async function writeAcrossAJump(clockOf: (clock: Environment["clock"]) => Environment["clock"]) {
  const world = new Simulation({ seed: 1 });
  return await world.complete((async () => {
    const environment = world.environment("loner");
    const { client } = await loner({ world }, {}, { ...environment, clock: clockOf(environment.clock) });
    Object.assign(world.disk("loner").faults, { syncMinMs: 400, syncMaxMs: 500 });
    // `put` would try again until its deadline; `submitPut` tries once.
    const put = new Promise<string>((resolve) => {
      const [key, value] = [encodeUtf8("k"), encodeUtf8("v")];
      client.submitPut(key, value, { timeoutMs: 5_000 }, (end) => resolve(end.ok ? "ok" : end.code));
    });
    world.environment("harness").clock.after(100, () => world.clock("loner").skewMs = DECADE_MS);
    world.environment("harness").clock.after(200, () => world.clock("loner").skewMs = -DECADE_MS);
    return await put;
  })());
}

Deno.test("FAULTS 34: a write that waits for a disk does not time out because the wall clock jumps", async () => {
  assertEquals(await writeAcrossAJump((clock) => clock), "ok");
});

Deno.test("FAULTS 34: planted bug: deadlines use the wall clock, so a clock jump makes a pending write time out early", async () => {
  assertEquals(await writeAcrossAJump((clock) => ({ ...clock, now: () => clock.wall() })), "timeout");
});

// --- 35: stopped for a minute -------------------------------------------------------------------------------

const STOP_MS = 60_000;

/**
 * A client writes through a suspended node and gives up. The node resumes a minute later. Returns the values that a
 * read finds then.
 */
async function writtenLate(): Promise<string[]> {
  let values: string[] = [];
  await onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const [awake, stopped] = [await cluster.connect({ to: [0] }), await cluster.connect({ to: [2] })];
    await sleep(2_000);
    world.pauseNode(nodeName(2));
    const { code, definite } = await failureOf(stopped.put("k", "too late", { timeoutMs: 1_000 }));
    assertEquals([code, definite], ["timeout", false]);
    await sleep(STOP_MS);
    world.resumeNode(nodeName(2));
    await sleep(5_000);
    values = (await awake.get("k", { r: 3 })).texts();
  });
  return values;
}

/**
 * A suspended node is asked to join a cluster, and the request times out. The node resumes a minute later. Returns
 * how many members its cluster has then: 1 if it has not joined.
 */
async function joinedLate(): Promise<number> {
  let members = 0;
  await onStage({ nodes: 2 }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const { client } = await loner(stage);
    await sleep(2_000);
    world.pauseNode("loner");
    await failureOf(client.admin("join", { known: cluster.node(0).address }, { timeoutMs: 1_000 }));
    await sleep(STOP_MS);
    world.resumeNode("loner");
    await sleep(5_000);
    members = (await client.admin("status", {})).members;
  });
  return members;
}

Deno.test("FAULTS 35: a suspended node that resumes ignores requests whose deadline has passed", async () => {
  assertEquals([await writtenLate(), await joinedLate()], [[], 1]);
});

testWithSubstitutes(
  "FAULTS 35: planted bug: a node ignores the age of requests, and carries them out a minute late",
  async () => {
    ignoreAgeOfRequests();
    assertEquals([await writtenLate(), await joinedLate()], [["too late"], 3]);
  },
);

/**
 * A client sets a key, and the network holds the request until the call has failed and another client has set the
 * key. Returns the values of the key after the held request has arrived.
 *
 * @param isRefused whether the client also knows a second node, which refuses the call because it is cut off
 */
async function setLate(isRefused: boolean): Promise<string[]> {
  let values: string[] = [];
  await onStage({ nodes: 4 }, async ({ cluster, world, sleep }) => {
    await sleep(3_000);
    const late = await cluster.connect({
      to: isRefused ? [0, 3] : [0],
      environment: world.environment("late"),
    });
    await Promise.all(others(20).map((n) => late.get(`k${n}`)));
    if (isRefused) { for (const index of others(4, 3)) world.network.cut(nodeName(3), nodeName(index)); }
    world.network.cut("late", nodeName(0));
    await failureOf(late.set("k", "late", { timeoutMs: 3_000 }));
    const other = await cluster.connect({ to: [1] });
    await other.set("k", "new");
    world.network.reconnect("late", nodeName(0));
    await sleep(3_000);
    values = (await other.get("k")).texts();
  });
  return values;
}

Deno.test("a `set` that is delayed in the network until its call has failed does not overwrite a later write", async () => {
  assertEquals([await setLate(false), await setLate(true)], [["new"], ["new"]]);
});

testWithSubstitutes(
  "planted bug: a node ignores the age and the lease of requests, and a delayed `set` replaces a later write",
  async () => {
    ignoreAgeOfRequests();
    assertEquals(await setLate(false), ["new"], "the lease alone stops the write");
    substituteMethod(Frame.prototype, "instantOf", () => () => Infinity);
    assertEquals(await setLate(false), ["late"]);
  },
);

Deno.test("FAULTS 35: a suspended node that resumes serves waiting requests that have time left, and new ones", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect({ to: [2] });
    await client.put("k", "1");
    await sleep(2_000);
    world.pauseNode(nodeName(2));
    const waiting = client.put("l", "1", { timeoutMs: 10_000 });
    await sleep(2_000);
    world.resumeNode(nodeName(2));
    await waiting;
    for (let n = 0; n < 10; n++) {
      await client.put(`m${n}`, "1", { timeoutMs: 1_000 });
      await sleep(10);
    }
  }));

/**
 * A member is suspended or cut off during a vote on the ring. Then writes are acknowledged by all owners under the
 * new ring, and a client reads them through that member. Returns how many writes were acknowledged, and how many of
 * them the reads missed. Reads must not miss any, because R + W = 1 + 3 > N = 3.
 */
async function missedByTheSleeper(
  fallAsleep: (world: Simulation, name: string) => void,
): Promise<{ acknowledged: number; missed: number }> {
  const found = { acknowledged: 0, missed: 0 };
  const quorum = { n: 3, r: 1, w: 3, sloppy: false };
  // The vote begins after about 4 ms, when the members have reached the new node at its address.
  for (let delayMs = 4; delayMs < 9 && found.missed === 0; delayMs += 0.5) {
    await onStage({ nodes: 3, node: { quorum } }, async (stage) => {
      const { cluster, world, sleep } = stage;
      const { client: outsider } = await loner(stage, { quorum });
      const [first, sleeper] = [await cluster.connect({ to: [0] }), await cluster.connect({ to: [2] })];
      await sleep(2_000);
      const { address } = cluster.node(0);
      const joining = outsider.admin("join", { known: address }, { timeoutMs: 40_000 });
      await sleep(delayMs);
      fallAsleep(world, nodeName(2));
      await joining.catch(() => {});
      const acknowledged: string[] = [];
      for (let n = 0; n < 20; n++) {
        await first.put(`k${n}`, "v", { timeoutMs: 300 }).then(() => acknowledged.push(`k${n}`), () => {});
      }
      found.acknowledged += acknowledged.length;
      await sleep(15_000);
      const reading = acknowledged.map(async (key) => {
        const got = await sleeper.get(key, { timeoutMs: 60_000 }).catch(() => null);
        if (got !== null && got.texts()[0] !== "v") found.missed++;
      });
      await sleep(100);
      world.resumeNode(nodeName(2));
      await Promise.all(reading);
      world.heal();
      await sleep(10_000);
      for (const key of acknowledged) assertEquals((await sleeper.get(key)).texts(), ["v"]);
      const rings = await Promise.all([first, sleeper].map((client) => client.admin("ring", {})));
      assertEquals(rings[0]!.checksum, rings[1]!.checksum);
    });
  }
  return found;
}

const ASLEEP: Readonly<Record<string, (world: Simulation, name: string) => void>> = {
  "is paused": (world, name) => world.pauseNode(name),
  "is cut off": (world, name) => world.network.partition([name], [nodeName(0), nodeName(1), "loner"]),
};

for (const [what, fallAsleep] of Object.entries(ASLEEP)) {
  Deno.test(`FAULTS 35: a member that ${what} while the ring changes returns no outdated values`, async () => {
    const { acknowledged, missed } = await missedByTheSleeper(fallAsleep);
    assert(acknowledged > 0);
    assertEquals(missed, 0);
  });

  Deno.test(`FAULTS 35: planted bug: a member that ${what} during a vote on the ring answers reads with outdated values`, async () => {
    const { may } = Partitions.prototype;
    Partitions.prototype.may = function (operation, partition) {
      return operation === "read" || may.call(this, operation, partition);
    };
    try {
      assert((await missedByTheSleeper(fallAsleep)).missed > 0);
    } finally {
      Partitions.prototype.may = may;
    }
  });
}
