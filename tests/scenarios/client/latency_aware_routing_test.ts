/**
 * A client that discovers the nodes of its cluster must send its calls to the nodes that respond fastest. It must avoid
 * distant zones and stalling nodes, and use a slow node again once that node has recovered.
 */

import type { Client } from "../../../net/client/client.ts";
import { Channel } from "../../../net/wire/channel.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { substituteMethod, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { DISTANT_ZONES, indexOf, nodeName, onStage, others, type Stage } from "../helpers/stage.ts";

const VERBS = ["get", "set", "increment"] as const;

/** Starts `count` calls of each verb at a steady rate, and returns each verb's p90. No call may fail. */
async function measure({ world, sleep }: Stage, client: Client, count: number) {
  const calls = {
    get: [] as Promise<number>[],
    set: [] as Promise<number>[],
    increment: [] as Promise<number>[],
  };
  for (let n = 0; n < count; n++) {
    for (const verb of VERBS) {
      const [key, since] = [`${verb}${n % 50}`, world.now()];
      const call = verb === "set" ? client.set(key, "v") : client[verb](key);
      calls[verb].push(call.then(() => world.now() - since));
      await sleep(23);
    }
  }
  const p90 = { get: 0, set: 0, increment: 0 };
  for (const verb of VERBS) p90[verb] = (await Promise.all(calls[verb])).sort((a, b) => a - b)[0.9 * count]!;
  return p90;
}

/** Counts the calls that clients send to each of three nodes. */
function countCalls(): number[] {
  const counts = [0, 0, 0];
  substituteMethod(Channel.prototype, "send", (send) =>
    function (this: Channel, message, header, body) {
      if (["get", "put", "change"].includes(message.name)) counts[indexOf(this.remote)]!++;
      return send.call(this, message, header, body);
    });
  return counts;
}

for (const [who, options] of [["with a zone", { zone: "a" }], ["without a zone", {}]] as const) {
  Deno.test(`in three distant zones, the calls of a client ${who} do not wait for the farthest zone`, () =>
    onStage({ nodes: 6, ...DISTANT_ZONES }, async (stage) => {
      stage.world.network.place("app", "a");
      await stage.sleep(10_000);
      const connect = () =>
        stage.cluster.connect({ ...options, environment: stage.world.environment("app") });
      const client = await connect();
      await measure(stage, client, 50);
      const p90 = await measure(stage, client, 100);
      assert(p90.get <= 25 && p90.set <= 50 && p90.increment <= 90, JSON.stringify(p90));
      // Each client begins with three nodes at random, perhaps with none in its zone. Bring zone c nearer, because a
      // slow handshake would make the client try a fourth node anyway.
      stage.world.network.addZone("near a", (other) => ({ a: 0, b: 20, c: 40 })[other]!);
      stage.world.network.place("app", "near a");
      await Promise.all(Array.from({ length: 40 }, async (_, index) => {
        const reader = await connect();
        for (let n = 0; n < 40; n++) await reader.get(`k${index}`);
        const since = stage.world.now();
        await reader.get(`k${index}`);
        assert(stage.world.now() - since <= 25, "every client finds the nearest owner");
      }));
    }));

  testWithSubstitutes(
    `a node that runs 100 ms of every 600 gets no calls from a client ${who}, and its share when it has recovered`,
    () =>
      onStage({ nodes: 3, node: { zone: "a" } }, async (stage) => {
        const { cluster, world, sleep } = stage;
        const counts = countCalls();
        const client = await cluster.connect(options);
        await measure(stage, client, 50);
        const usual = await measure(stage, client, 100);
        let isSlow = true;
        const slowing = (async () => {
          while (isSlow) {
            world.pauseNode(nodeName(0));
            await sleep(500);
            world.resumeNode(nodeName(0));
            await sleep(100);
          }
        })();
        await measure(stage, client, 50);
        counts.fill(0);
        const p90 = await measure(stage, client, 100);
        assert(VERBS.every((verb) => p90[verb] <= 2 * usual[verb]), JSON.stringify({ usual, p90 }));
        assertEquals(counts[0], 0);
        isSlow = false;
        await slowing;
        await measure(stage, client, 200);
        counts.fill(0);
        await measure(stage, client, 50);
        assert(counts.every((count) => count >= 35), `${counts}`);
      }),
  );
}

testWithSubstitutes(
  "a node that is near to a client gets no calls while it is far from its peers",
  () =>
    onStage({ nodes: 3 }, async (stage) => {
      const { network } = stage.world;
      const counts = countCalls();
      const client = await stage.cluster.connect();
      for (const delayMs of [75, 1]) {
        for (const peer of others(3, 0).map(nodeName)) {
          for (const link of [network.link(nodeName(0), peer), network.link(peer, nodeName(0))]) {
            link.delayMinMs = link.delayMaxMs = delayMs;
          }
        }
        await measure(stage, client, 200);
        counts.fill(0);
        await measure(stage, client, 50);
        assert(delayMs === 75 ? counts[0] === 0 : counts[0]! >= 35, `${counts}`);
      }
    }),
);
