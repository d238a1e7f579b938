/**
 * Tests that links which repeatedly fail and recover do not flood the cluster with gossip (item 60 of
 * `tests/FAULTS.md`).
 *
 * Each test runs a whole cluster under load for a minute. `actors/dynamo/gossip/membership_test.ts` tests gossip in
 * isolation.
 */

import { type Heard, Membership } from "../../../actors/dynamo/gossip/membership.ts";
import type { Gossip } from "../../../actors/dynamo/gossip/rumour.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { SimulatedNetwork } from "../../../storage/env/simulated/network.ts";
import type { Client } from "../../../net/client/client.ts";
import { IS_DAY } from "../../day.ts";
import { nodeName, onStage, others } from "../helpers/stage.ts";
import * as membershipModule from "../../../actors/dynamo/gossip/membership.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

const NODES = 5;
const FOR_MS = 60_000;
const ROUND_MS = 500;

/** Links that are cut and mended in turn: the links of each cut, how long it lasts, and the pause after it. */
interface Flapping {
  readonly cuts: (flap: number) => readonly (readonly [from: number, to: number])[];
  readonly cutMs: number;
  readonly wellMs: number;
  /** The nodes whose clients may see failures. */
  readonly cutOff: readonly number[];
}

const out = others(NODES, 0).map((other) => [0, other] as const);
const both = out.flatMap(([a, b]) => [[a, b], [b, a]] as const);

const FLAPPING = {
  "messages of one node are lost at times": { cuts: () => out, cutMs: 6_000, wellMs: 3_000, cutOff: [0] },
  "one node is cut off, again and again": { cuts: () => both, cutMs: 4_000, wellMs: 2_000, cutOff: [0] },
  "one node is cut off until its connections end": {
    cuts: () => both,
    cutMs: 13_000,
    wellMs: 4_000,
    cutOff: [0],
  },
  "one link fails in one direction": { cuts: () => [[0, 1]], cutMs: 3_000, wellMs: 1_000, cutOff: [] },
  "links fail for 300 ms, one after the other": {
    cuts: (flap) => [[flap % NODES, (flap + 1 + (flap >> 2) % (NODES - 1)) % NODES]],
    cutMs: 300,
    wellMs: 100,
    cutOff: [],
  },
} satisfies Readonly<Record<string, Flapping>>;

/** The measurements of the minute. */
interface Minute {
  /** Messages per round that each node's gossiper handled, including those of its own timer. */
  readonly perRound: readonly number[];
  readonly incarnations: readonly number[];
  readonly liveness: readonly string[];
  readonly epochs: readonly number[];
  /** Failed updates. Here and in `slowestMs`, only clients of nodes that were not cut off count. */
  readonly failures: readonly string[];
  readonly slowestMs: number;
}

async function gossipOf(client: Client): Promise<number> {
  const { actors } = await client.admin("status", {});
  return actors.find(({ name }) => name === "gossiper")!.handled;
}

async function flap(network: SimulatedNetwork, { cuts, cutMs, wellMs }: Flapping, stage: {
  readonly sleep: (ms: number) => Promise<void>;
  readonly until: () => boolean;
}): Promise<void> {
  for (let n = 0; !stage.until(); n++) {
    const pairs = cuts(n);
    for (const [from, to] of pairs) network.cut(nodeName(from), nodeName(to));
    await stage.sleep(cutMs);
    for (const [from, to] of pairs) network.reconnect(nodeName(from), nodeName(to));
    await stage.sleep(wellMs);
  }
}

async function minute(flapping: Flapping): Promise<Minute> {
  const { promise, resolve } = Promise.withResolvers<Minute>();
  await onStage({ nodes: NODES }, async ({ cluster, world, sleep, until }) => {
    const clients = await Promise.all(others(NODES).map((index) => cluster.connect({ to: [index] })));
    await clients[0]!.put("k", "v");
    await sleep(10_000);
    const [before, began] = [await Promise.all(clients.map(gossipOf)), world.now()];
    const failures: string[] = [];
    let slowestMs = 0;
    const isOver = () => world.now() >= began + FOR_MS;
    const working = clients.map(async (client, index) => {
      for (let n = 0; !isOver(); n++) {
        const startMs = world.now();
        const failed = await client.update(`k${index}`, () => `${n}`, { merge: String, timeoutMs: 3_000 })
          .then(() => undefined, String);
        if (!flapping.cutOff.includes(index)) {
          if (failed !== undefined) failures.push(failed);
          slowestMs = Math.max(slowestMs, world.now() - startMs);
        }
        await sleep(250);
      }
    });
    await Promise.all([...working, flap(world.network, flapping, { sleep, until: isOver })]);
    await until(async () => (await clients[1]!.admin("status", {})).alive === NODES);
    const after = await Promise.all(clients.map(gossipOf));
    const rounds = (world.now() - began) / ROUND_MS;
    const states = await Promise.all(clients.map((client) => client.admin("clusterState", {})));
    resolve({
      perRound: after.map((count, index) => (count - before[index]!) / rounds),
      incarnations: states[1]!.members.map(({ incarnation }) => incarnation),
      liveness: states[1]!.members.map(({ liveness }) => liveness),
      epochs: states.map(({ ring }) => ring.epoch),
      failures,
      slowestMs,
    });
  });
  return await promise;
}

/** The signs of a gossip storm: too many messages, or incarnations that were raised too often. */
function storms({ perRound, incarnations }: Minute): string[] {
  return [
    // In each round a node sends to two others and hears from about two, and each message gets an answer.
    ...perRound.filter((count) => count > 6).map((count) => `${count.toFixed(1)} messages a round`),
    // The minute has four cuts that are long enough for a suspicion, and the node must refute each of them.
    ...incarnations.filter((incarnation) => incarnation > 4).map((incarnation) =>
      `incarnation ${incarnation}`
    ),
  ];
}

for (const [what, flapping] of Object.entries(FLAPPING)) {
  Deno.test(`FAULTS 60: if ${what}, gossip traffic stays low, and the other nodes serve`, async () => {
    const told = await minute(flapping);
    assertEquals(storms(told), []);
    assertEquals(new Set(told.liveness), new Set(["alive"]));
    assertEquals(new Set(told.epochs), new Set([NODES]));
    assertEquals(told.failures, []);
    assert(told.slowestMs < 1_500, `a request took ${told.slowestMs} ms`);
  });
}

/** Make every node change each gossip message before it handles the message. */
function plantMishearing(mishear: (gossip: Gossip) => Gossip): void {
  class Mishearing extends Membership {
    override onGossip(from: string, gossip: Gossip, nowMs: number): Heard {
      return super.onGossip(from, mishear(gossip), nowMs);
    }
  }
  substitute(membershipModule, () => ({ Membership: Mishearing }));
}

let heard = 0;

const PLANTED: Readonly<Record<string, (gossip: Gossip) => Gossip>> = {
  "a suspicion overrides later news": (gossip) => ({
    ...gossip,
    rumours: gossip.rumours.map((rumour) =>
      rumour.liveness === "alive" ? rumour : { ...rumour, incarnation: rumour.incarnation + 1 }
    ),
  }),
  "nodes reply to some answers": (gossip) => ({ ...gossip, isAnswer: gossip.isAnswer && heard++ % 2 > 0 }),
};

for (const [bug, mishear] of IS_DAY ? [] : Object.entries(PLANTED)) {
  testWithSubstitutes(`FAULTS 60: planted bug: ${bug}, and gossip floods the cluster`, async () => {
    plantMishearing(mishear);
    // During the long cuts suspicions spread. After short cuts most of them are outdated before others hear them.
    const long = FLAPPING["one node is cut off until its connections end"];
    const short = FLAPPING["one node is cut off, again and again"];
    const isStorm = async (flapping: Flapping) => storms(await minute(flapping)).length > 0;
    assert(await isStorm(long) || await isStorm(short));
  });
}
