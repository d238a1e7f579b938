/**
 * Tests clients whose idle connections a NAT has silently dropped, and clients whose process was frozen
 * (`net/client/link.ts`). The client must replace a dead connection so that its next call succeeds soon, and must keep
 * a connection whose node is merely slow.
 */

import type { Client } from "../../../net/client/client.ts";
import type { Clock } from "../../../storage/env/environment.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { failureOf, nodeName, onStage, type Stage } from "../helpers/stage.ts";

const NAT_MS = 12_000;
/** A client replaces a connection within this time. */
const SOON_MS = 400;

const CALLS: readonly ((client: Client) => Promise<unknown>)[] = [
  (client) => client.increment("count"),
  (client) => client.get("k"),
  (client) => client.set("k", "v"),
  (client) => client.lock("job").then((lock) => lock.release()),
  (client) => client.admin("status", {}),
];

async function assertSoon({ world }: Stage, call: () => Promise<unknown>): Promise<void> {
  const beganAt = world.now();
  await call();
  assert(world.now() - beganAt < SOON_MS, `${world.now() - beganAt} ms`);
}

/** After `freeze`, the caller runs before the client has seen its timers and sockets. */
async function connectFreezable({ cluster, world, sleep }: Stage, stops: "neither" | "monotonic" | "wall") {
  const environment = world.environment("function"), own = environment.clock;
  const lostMs = { neither: 0, monotonic: 0, wall: 0 };
  const clock: Clock = {
    now: () => own.now() - lostMs.monotonic,
    wall: () => own.wall() - lostMs.wall,
    after: own.after,
  };
  const freeze = async (ms: number) => {
    world.pauseNode("function");
    await sleep(ms);
    lostMs[stops] += ms;
    world.resumeNode("function");
  };
  return { client: await cluster.connect({ environment: { ...environment, clock } }), freeze };
}

for (const nodes of [1, 3]) {
  Deno.test(`after a NAT has forgotten a client of ${nodes} nodes, its first call of each kind succeeds soon`, () =>
    onStage({ nodes }, async (stage) => {
      const { cluster, world, sleep } = stage;
      world.network.faults.natTimeoutMs = NAT_MS;
      const clients = await Promise.all(CALLS.map(() => cluster.connect()));
      for (const restMs of [0, NAT_MS + 1_000, NAT_MS + 1_000]) {
        await sleep(restMs);
        await Promise.all(CALLS.map((call, at) => assertSoon(stage, () => call(clients[at]!))));
      }
      assertEquals((await clients[0]!.get("count")).text(), "3");
    }));
}

for (const stops of ["neither", "monotonic", "wall"] as const) {
  Deno.test(`the first increment of a process that was frozen succeeds soon (${stops} clock stops)`, () =>
    onStage({ nodes: 1 }, async (stage) => {
      const { client, freeze } = await connectFreezable(stage, stops);
      for (const ms of [0, 3_000, 8_000, 20_000, LIMITS.idleMs + 5_000]) {
        await freeze(ms);
        await assertSoon(stage, () => client.increment("count"));
      }
      assertEquals((await client.get("count")).text(), "5");
    }));
}

Deno.test("an answer that has waited in the socket of a frozen process does not vouch for its connection", () =>
  onStage({ nodes: 1 }, async (stage) => {
    stage.world.network.faults.natTimeoutMs = NAT_MS;
    const { client, freeze } = await connectFreezable(stage, "neither");
    await Promise.all([client.get("k"), freeze(2 * NAT_MS)]);
    await assertSoon(stage, () => client.increment("count"));
  }));

Deno.test("a holder that was frozen beyond its lease knows it at once, although its monotonic clock has stopped", () =>
  onStage({ nodes: 1 }, async (stage) => {
    const { client, freeze } = await connectFreezable(stage, "monotonic");
    const lock = await client.lock("job", { ttlMs: 3_000 });
    await freeze(4_000);
    assert(lock.signal.aborted);
  }));

Deno.test("behind a NAT, an idle watch, a long lease and the links between idle nodes keep working", () =>
  onStage({}, async (stage) => {
    const { cluster, world, sleep } = stage;
    world.network.faults.natTimeoutMs = NAT_MS;
    const watch = (await cluster.connect()).watch("k");
    const lock = await (await cluster.connect()).lock("job", { ttlMs: 4 * NAT_MS });
    await watch.next();
    const changed = watch.next();
    await sleep(5 * NAT_MS);
    const writer = await cluster.connect();
    await assertSoon(stage, () => Promise.all([changed, writer.set("k", "v", { w: 3 })]));
    assert(!lock.signal.aborted);
    await watch.return!();
    await lock.release();
  }));

Deno.test("a client keeps a rested connection whose node is only slow, and sends no change before the pong", () =>
  onStage({ nodes: 1 }, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect();
    await sleep(NAT_MS);
    world.pauseNode(nodeName(0));
    const { code, definite } = await failureOf(client.increment("count", 1, { timeoutMs: 500 }));
    assertEquals([code, definite], ["timeout", true]);
    world.network.sockets(nodeName(0)).exhaustedRate = 1;
    world.resumeNode(nodeName(0));
    await client.increment("count");
    assertEquals((await client.get("count")).text(), "1");
  }));
