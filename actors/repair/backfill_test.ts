/**
 * Tests the backfiller alone. The test plays the store of this node, which lacks partitions, and the stores of two
 * other owners.
 *
 * @module
 */

import type { ReplicaStoreProtocol } from "../messages/store_protocol.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { LossKind } from "../dynamo/recovery/incomplete.ts";
import type { Integrity } from "../messages/removal_protocol.ts";
import { TREE_ITEMS } from "../messages/tree_protocol.ts";
import { createRing, type Ring } from "../dynamo/ring/ring.ts";
import type { ActorSpec } from "../runtime/actor.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { oneForOne, playOthers, stage } from "../runtime/testing/stage.ts";
import { EMPTY_DIGEST, encodeDigest } from "../dynamo/merkle/digest.ts";
import { backfiller } from "./backfill.ts";
import type { BackfillerProtocol } from "../messages/repair_protocol.ts";
import * as exchangeModule from "./exchange.ts";
import { substitute, testWithSubstitutes } from "../../storage/util/testing/substitute.ts";

const IDS = ["a1", "b2", "c3"].map((name) => name.repeat(16));
const [NODE, B, C] = IDS as [NodeId, NodeId, NodeId];
const members = IDS.map((id, index) => ({ id, address: `127.0.0.1:${index}`, zone: "z", weight: 1 }));
const seed = { clusterId: "ef".repeat(16), cluster: "c", n: 3, partitions: 1, member: members[0]! };
const PARTITIONS = TREE_ITEMS + 1;
const RING: Ring = {
  ...createRing(seed),
  members,
  partitions: PARTITIONS,
  owners: Array.from({ length: PARTITIONS }, () => [0, 1, 2]),
};
const INTEGRITY: Integrity = { lost: [], damaged: [], runId: "", incomplete: [], sealed: 0 };

type StoreProtocol = Pick<
  ReplicaStoreProtocol,
  "integrity" | "resolve" | "listIncomplete" | "backfilled" | "mergedWithMajority" | "treeRoots"
>;

/** The state of the stores, on which their answers depend. */
interface World {
  /** Partitions that the store of this node lacks. */
  lost: readonly number[];
  kind: LossKind;
  /** Other owners that do not even answer probes. */
  away: readonly NodeId[];
  /** Partitions of which this node has a copy that may be outdated. */
  outdated: readonly number[];
  /** Whether the store of this node fails when it is asked what it lacks. */
  isFailing: boolean;
  /** Other owners that do not answer. */
  silent: readonly NodeId[];
  /** The epoch of the ring that the other owners use. */
  epoch: number;
  /** The number of keys in each partition at the other owners. This node has none. */
  keys: number;
}

async function begin(given: Partial<World>) {
  const world: World = {
    lost: [],
    kind: "missing",
    away: [],
    outdated: [],
    isFailing: false,
    silent: [],
    epoch: 1,
    keys: 0,
    ...given,
  };
  const backfilled: number[] = [];
  const asked: string[] = [];
  let polls = 0;
  const rootsOf = (keys: number) => ({ partitions }: { partitions: readonly number[] }) => ({
    ok: true,
    digests: partitions.map(() => encodeDigest({ ...EMPTY_DIGEST, keys })),
  });
  const store: ActorSpec<StoreProtocol> = {
    name: "replica_store",
    start: (context) => ({
      integrity: () => INTEGRITY,
      resolve({ partition }) {
        world.outdated = [];
        world.lost = [partition];
        context.ref<BackfillerProtocol>("backfiller").tell("backfill", {});
      },
      listIncomplete() {
        polls++;
        if (world.isFailing) throw new Error("the test says so");
        const losses = world.lost.map((partition) => ({
          partition,
          kind: world.kind,
          lossId: `${partition}`,
          since: 1,
        }));
        return { ring: RING, losses, outdated: world.outdated, damaged: [], isFull: false };
      },
      backfilled({ partition }) {
        backfilled.push(partition);
        world.lost = world.lost.filter((other) => other !== partition);
      },
      mergedWithMajority: () => void (world.kind = "provisional"),
      treeRoots: rootsOf(0),
    }),
  };
  const others = {
    integrity: () => INTEGRITY,
    progress: () => ({ epoch: world.epoch, since: 1, ready: [], incomplete: [], runId: "" }),
    treeRoots: (body: never) => rootsOf(world.keys)(body),
  };
  const peers = { answers: (node: NodeId) => !world.away.includes(node) };
  const actor = backfiller({
    node: NODE,
    peers,
    concurrency: 3,
    budget: { charge: () => 0, spend: () => Promise.resolve() },
  });
  const { system, clock, lines } = await stage(oneForOne(store, actor), NODE);
  playOthers(system, ({ to, kind, body }) => {
    asked.push(`${to.node.slice(0, 2)} ${kind}`);
    return world.silent.includes(to.node) ? undefined : others[kind as keyof typeof others](body as never);
  });
  return {
    world,
    backfilled,
    asked,
    lines,
    polls: () => polls,
    tell: () => system.ref<BackfillerProtocol>("backfiller").tell("backfill", {}),
    describe: () => system.ref<BackfillerProtocol>("backfiller").ask("describe", {}, { timeoutMs: 1 }),
    pass: (ms: number) => clock.advance(ms),
    stop: () => system.stop(),
  };
}

Deno.test("backfiller: lost data counts as restored only after all other owners of the partition have answered", async () => {
  for (const silent of [B, C]) {
    const { world, backfilled, pass, stop } = await begin({ lost: [0, 1], silent: [silent] });
    await pass(30_000);
    assertEquals(backfilled, []);
    world.silent = [];
    await pass(30_000);
    assertEquals(backfilled, [0, 1]);
    await stop();
  }
});

Deno.test("backfiller: a torn copy counts without an owner that is away, and is compared again only when that owner is back", async () => {
  for (const away of [[B], [C]]) {
    const { world, backfilled, asked, pass, stop } = await begin({
      lost: [0],
      kind: "torn",
      silent: away,
      away,
    });
    await pass(500);
    assertEquals(world.kind, "provisional");
    await pass(30_000);
    assertEquals([backfilled, asked.filter((request) => request.endsWith("treeRoots")).length], [[], 1]);
    world.silent = world.away = [];
    await pass(7_000);
    assertEquals(backfilled, [0]);
    await stop();
  }
});

Deno.test("backfiller: a torn copy waits for a majority, and for an owner that is only slow", async () => {
  for (const given of [{ silent: [B, C], away: [B, C] }, { silent: [C] }]) {
    const { world, backfilled, pass, stop } = await begin({ lost: [0], kind: "torn", ...given });
    await pass(30_000);
    assertEquals([world.kind, backfilled], ["torn", []]);
    await stop();
  }
});

Deno.test("backfiller: it waits for an owner that does not know the latest ring change", async () => {
  const { world, backfilled, pass, stop } = await begin({ lost: [0], epoch: 0 });
  await pass(3_000);
  assertEquals(backfilled, []);
  world.epoch = 1;
  await pass(1_000);
  assertEquals(backfilled, [0]);
  await stop();
});

Deno.test("backfiller: it asks each owner for the root hashes of all lost partitions in one request, and fetches nothing if they match", async () => {
  const { backfilled, asked, lines, pass, stop } = await begin({ lost: [0, 1, 2] });
  await pass(5_000);
  assertEquals(backfilled, [0, 1, 2]);
  assertEquals(asked, [
    "b2 progress",
    "c3 progress",
    "b2 treeRoots",
    "b2 progress",
    "c3 treeRoots",
    "c3 progress",
  ]);
  assertEquals(lines.filter((line) => line.includes("partitions were backfilled")).length, 1);
  await stop();
});

Deno.test("backfiller: it can restore more partitions than fit into one request", async () => {
  const { backfilled, pass, stop } = await begin({ lost: [...Array(PARTITIONS).keys()] });
  await pass(500);
  assertEquals(backfilled.length, PARTITIONS);
  await stop();
});

Deno.test("backfiller: a copy of a partition that may be outdated is dropped, and fetched again without delay", async () => {
  const { backfilled, pass, stop } = await begin({ outdated: [7] });
  await pass(500);
  assertEquals(backfilled, [7]);
  await stop();
});

testWithSubstitutes(
  "backfiller: a lost partition counts as restored only after a fetch from every owner whose copy differs",
  async () => {
    const fetched: number[] = [];
    let isThrough = false;
    substitute(exchangeModule, () => ({
      exchange({ placement, isOneWay }) {
        assert(isOneWay);
        fetched.push(placement.partition);
        return Promise.resolve({ ok: false, isThrough, why: "the test says so", repaired: 0, bytes: 100 });
      },
    }));
    const { backfilled, describe, pass, stop } = await begin({ lost: [0], keys: 10 });
    await pass(500);
    assertEquals([fetched, backfilled], [[0, 0], []]);
    isThrough = true;
    await pass(1_000);
    assertEquals([fetched, backfilled], [[0, 0, 0, 0], [0]]);
    assertEquals(await describe(), { fetchedBytes: 400 });
    await stop();
  },
);

/**
 * Backfills 60 partitions. The first exchange of a partition takes the time that `copyMs` gives for the owner, and
 * later ones find nothing to fetch. If the time is null, or the owner is silent, the exchange fails after 5 s.
 */
async function beginCopies(copyMs: (owner: NodeId) => number | null) {
  const sentBy = new Map<number, NodeId>();
  const running: NodeId[] = [];
  substitute(exchangeModule, (original) => ({
    between: (context, owner, budget) => ({ ...original.between(context, owner, budget), owner }),
    async exchange(options) {
      const { owner, placement: { partition }, pause } = options as typeof options & { owner: NodeId };
      const ms = begun.world.silent.includes(owner) ? null : sentBy.has(partition) ? 0 : copyMs(owner);
      running.push(owner);
      if (ms !== 0) await pause(ms ?? 5_000);
      running.splice(running.indexOf(owner), 1);
      if (ms) sentBy.set(partition, owner);
      return { ok: ms !== null, isThrough: ms !== null, why: null, repaired: 0, bytes: 0 };
    },
  }));
  const begun = await begin({ lost: [...Array(60).keys()], keys: 1_000 });
  return { ...begun, sentBy, running };
}

testWithSubstitutes(
  "backfiller: it copies as many partitions at once as it may, from different owners",
  async () => {
    const { running, backfilled, pass, stop } = await beginCopies(() => 1_000);
    await pass(500);
    for (let second = 0; second < 20; second++) {
      assertEquals([running.length, new Set(running).size], [3, 2]);
      await pass(1_000);
    }
    assertEquals(backfilled.length, 60);
    await stop();
  },
);

for (const [fault, ms] of [["is slow", 4_000], ["answers, but cannot read its disk", null]] as const) {
  testWithSubstitutes(`backfiller: if an owner ${fault}, the other one sends most partitions`, async () => {
    const { backfilled, pass, stop } = await beginCopies((owner) => owner === B ? ms : 100);
    await pass(9_000);
    assertEquals(backfilled.length, 60);
    await stop();
  });
}

testWithSubstitutes(
  "backfiller: if each partition takes minutes, a slow owner does not hold up the copies from the other one",
  async () => {
    const { backfilled, pass, stop } = await beginCopies((owner) => owner === B ? 1_000_000 : 100_000);
    await pass(950_000);
    assertEquals(backfilled.length, 9);
    await stop();
  },
);

testWithSubstitutes(
  "backfiller: an owner that hangs costs no timeout per partition, but no copy counts without it",
  async () => {
    const { world, sentBy, backfilled, pass, stop } = await beginCopies(() => 100);
    await pass(50);
    world.silent = [B];
    await pass(20_000);
    assertEquals([sentBy.size, backfilled], [60, []]);
    world.silent = [];
    await pass(7_000);
    assertEquals(backfilled.length, 60);
    await stop();
  },
);

testWithSubstitutes(
  "backfiller: a long backfill uses an owner again within about a minute of its return",
  async () => {
    const { world, sentBy, backfilled, pass, stop } = await beginCopies(() => 10_000);
    await pass(50);
    world.silent = [B];
    await pass(30_000);
    world.silent = [];
    await pass(60_000);
    assert(backfilled.length > 0 && sentBy.size < 30, `${backfilled.length} of ${sentBy.size}`);
    await stop();
  },
);

Deno.test("backfiller: it checks the store for lost partitions once a second, even if it is told to check several times", async () => {
  const { polls, tell, pass, stop } = await begin({});
  for (let time = 0; time < 3; time++) tell();
  await pass(10_000);
  // The recovery checks as often as the backfill.
  assert(polls() >= 20 && polls() <= 25, `${polls()} times`);
  await stop();
});

Deno.test("backfiller: if it is told to check for lost partitions while it is busy, it checks right afterwards", async () => {
  const { asked, tell, pass, stop } = await begin({ lost: [0], silent: [B] });
  const attempts = () => asked.filter((request) => request === `${B.slice(0, 2)} progress`).length;
  await pass(1_000);
  tell();
  await pass(3_500);
  assertEquals(attempts(), 1, "it waits five seconds for the answer of the silent owner");
  await pass(1_000);
  assertEquals(attempts(), 2);
  await stop();
});

Deno.test("backfiller: it does not crash together with the replica store, and continues when the store is back", async () => {
  const { world, backfilled, lines, pass, stop } = await begin({ lost: [0], isFailing: true });
  await pass(2_000);
  world.isFailing = false;
  await pass(1_000);
  assertEquals(backfilled, [0]);
  const crashed = lines.filter((line) => line.includes("actor crashed"));
  assert(crashed.length > 0 && crashed.every((line) => line.includes("replica_store")), crashed.join("\n"));
  await stop();
});
