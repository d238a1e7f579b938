/**
 * When a node hangs, is isolated by a network partition, has not joined yet, or is dead, the client must fail over to
 * the other nodes, so that calls succeed with little delay. A call that cannot reach a quorum must fail quickly.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { Client as AnyClient } from "../../../net/client/client.ts";
import { Node } from "../../../net/server/node.ts";
import { failureOf, nodeName, onStage, others, type Stage } from "../helpers/stage.ts";

/** The results of an application's calls. */
interface Calls {
  /** How long each took, in milliseconds, the shortest first. */
  readonly tookMs: number[];
  readonly failures: string[];
}

const CLIENTS = 6;

/** Several clients read and write sessions and carts for `forMs`, with a pause of 20 ms after each call. */
async function application({ cluster, world, sleep }: Stage, forMs: number): Promise<Calls> {
  const calls: Calls = { tookMs: [], failures: [] };
  const until = world.now() + forMs;
  await Promise.all(
    others(CLIENTS).map(async (index) => {
      const client = await cluster.connect();
      const verbs: ((n: number) => Promise<unknown>)[] = [
        (n) => client.set(`session ${index}`, `${n}`),
        () => client.get(`session ${index}`),
        (n) =>
          client.update<string>(`cart ${index % 2}`, (cart = "") => `${cart.slice(0, 50)} ${n}`, {
            merge: String,
          }),
        () => client.get(`cart ${index % 2}`),
        () => client.delete(`session ${index}`),
      ];
      for (let n = 0; world.now() < until; n++) {
        const since = world.now();
        await verbs[n % verbs.length]!(n).catch((error) => calls.failures.push(String(error)));
        calls.tookMs.push(world.now() - since);
        await sleep(20);
      }
      await client.close();
    }),
  );
  calls.tookMs.sort((a, b) => a - b);
  return calls;
}

Deno.test("if one of three nodes hangs, 999 of 1,000 calls take less than half a second, and none fails", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { world, sleep } = stage;
    const working = application(stage, 60_000);
    for (const index of [0, 1, 2]) {
      await sleep(5_000);
      world.pauseNode(nodeName(index));
      await sleep(10_000);
      world.resumeNode(nodeName(index));
    }
    const { tookMs, failures } = await working;
    assertEquals(failures, []);
    const slow = tookMs.filter((ms) => ms >= 500);
    assert(
      slow.length < tookMs.length / 1_000,
      `${slow.length} of ${tookMs.length}: ${slow.map(Math.round)}`,
    );
  }));

Deno.test("FAULTS 71: if a node is cut off from the other nodes, but not from the clients, no call fails", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { world, sleep } = stage;
    await sleep(2_000);
    const working = application(stage, 30_000);
    await sleep(2_000);
    for (const other of [1, 2]) {
      world.network.cut(nodeName(0), nodeName(other));
      world.network.cut(nodeName(other), nodeName(0));
    }
    const { tookMs, failures } = await working;
    assertEquals(failures, []);
    const slow = tookMs.filter((ms) => ms >= 500);
    assert(slow.length <= 2 * CLIENTS, `${slow.length} of ${tookMs.length}: ${slow.map(Math.round)}`);
  }));

Deno.test("if a node is cut off while 60 calls are under way, none of them fails, and none takes 2 s", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    await sleep(2_000);
    const client = await cluster.connect();
    const tookMs: number[] = [];
    for (const index of [0, 1, 2]) {
      const until = world.now() + 100;
      const working = Promise.all(
        others(60).map(async (key) => {
          for (let n = 0; world.now() < until; n++) {
            const since = world.now();
            await (n % 3 === 0 ? client.get(`key ${key}`) : client.set(`key ${key}`, `${n}`));
            tookMs.push(world.now() - since);
          }
        }),
      );
      await sleep(50);
      // The other nodes have just answered requests of this node, but they will not answer its present ones.
      for (const other of [0, 1, 2].filter((other) => other !== index)) {
        world.network.cut(nodeName(index), nodeName(other));
        world.network.cut(nodeName(other), nodeName(index));
      }
      await working;
      world.heal();
      await sleep(3_000);
    }
    const slowest = Math.max(...tookMs);
    assert(
      slowest >= 500 && slowest < 2_000,
      `the slowest of ${tookMs.length} calls took ${Math.round(slowest)} ms`,
    );
  }));

Deno.test("FAULTS 71: if the first address of a client is a node that has not joined yet, the other nodes serve the client", () =>
  onStage({ nodes: 3 }, async ({ cluster, world }) => {
    // The seed of this node does not answer, so the node cannot join yet.
    const options = {
      logLevel: "silent",
      port: 4001,
      seeds: ["10.0.0.9:3001"],
      storage: { path: "data", reserveBytes: 0 },
    } as const;
    const waiting = await Node.start(options, world.environment("waiting"));
    const environment = world.environment("alice");
    const client = await AnyClient.connect([waiting.address, ...cluster.addresses], { environment });
    for (let n = 0; n < 10; n++) await client.set(`k${n}`, "v");
    const alone = await AnyClient.connect(waiting.address, { environment, discover: false });
    const since = world.now();
    assertEquals((await failureOf(alone.set("k", "v"))).definite, true);
    assert(world.now() - since < 100, "a call that is refused fails at once");
  }));

Deno.test("if two of five nodes are dead, an update that finds no quorum fails within a second", () =>
  onStage({ nodes: 5, node: { quorum: { sloppy: false } } }, async ({ cluster, world, sleep }) => {
    const client: Client = await cluster.connect();
    await Promise.all(others(50).map((n) => client.set(`k${n}`, "v")));
    cluster.kill(3);
    cluster.kill(4);
    await sleep(10_000);
    let failed = 0;
    for (const n of others(50)) {
      const since = world.now();
      await client.update(`k${n}`, () => "w", { merge: String }).catch(() => failed++);
      assert(world.now() - since < 1_000, `${world.now() - since} ms`);
    }
    assert(failed > 0 && failed < 50, `${failed} of 50 have two replicas on dead nodes`);
  }));
