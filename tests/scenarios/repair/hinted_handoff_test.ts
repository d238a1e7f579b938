/**
 * Tests hinted handoff (Dynamo, section 4.6; items 58 and 59 of `tests/FAULTS.md`). A write that fallback nodes have
 * acknowledged for unreachable owners must reach those owners later, despite power cuts, full hint stores and
 * duplicated hints. Planted bugs show that the tests detect a lost write.
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import {
  assert,
  assertEquals,
  assertInstanceOf,
  assertMatch,
  fail,
} from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import type { NodeInternals } from "../../../net/server/node.ts";
import type { Change } from "../../../storage/engine/engine.ts";
import { failureOf, nodeName, onStage, others, replicasOf, type Stage, statusOf } from "../helpers/stage.ts";
import { openEngine } from "../../../storage/open.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import * as hintStoreModule from "../../../actors/replica_store/hint_store.ts";
import * as handoffModule from "../../../actors/repair/handoff.ts";
import { SIMULATED_PATH } from "../../../net/test_cluster/machine.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

/** The hints and the store both use the lsm engine. */
const ON_LSM = { storage: { engine: "lsm" } } as const;

const NODES = 5;

/** The three owners of `k` among five nodes (`primaries`), and the two possible fallbacks (`fallbacks`). */
async function cast({ cluster }: Stage): Promise<{ primaries: number[]; fallbacks: number[] }> {
  await using guide = await cluster.connect();
  const primaries = await replicasOf(guide, "k");
  return { primaries, fallbacks: others(NODES, ...primaries) };
}

/** Kill nodes, and wait until the other nodes consider them down. */
async function take(
  { cluster, until }: Stage,
  gone: readonly number[],
  left: readonly number[],
): Promise<void> {
  for (const index of gone) cluster.kill(index);
  for (const index of left) {
    await using client = await cluster.connect({ to: [index] });
    await until(async () => {
      const { members } = await client.admin("clusterState", {});
      return members.filter(({ liveness }) => liveness === "down").length === gone.length;
    });
  }
}

/** How many hints these nodes hold. */
async function held({ cluster }: Stage, nodes: readonly number[]): Promise<number> {
  let count = 0;
  for (const index of nodes) {
    await using client = await cluster.connect({ to: [index] });
    count += (await client.admin("status", {})).hints.count;
  }
  return count;
}

/** How many replicas hold a value or a tombstone of a key. */
async function found(client: Client, key: string): Promise<number> {
  const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 2_000 });
  return replicas.filter(({ siblings }) => siblings.length > 0).length;
}

/** Assert that a scenario with a planted bug fails with an assertion error. */
async function assertCaught(scenario: Promise<void>): Promise<void> {
  const error = await scenario.then(() => fail("the planted bug was not noticed"), (error: unknown) => error);
  assertInstanceOf(error, Error);
  assertMatch(error.name + String(error.cause), /AssertionError/);
}

/** While all owners are down, fallbacks acknowledge a write. Then they deliver it to the owners. */
function giveBack(): Promise<void> {
  return onStage({ nodes: NODES, node: ON_LSM }, async (stage) => {
    const { cluster, until } = stage;
    const { primaries, fallbacks } = await cast(stage);
    await take(stage, primaries, fallbacks);
    const client = await cluster.connect({ to: fallbacks });
    await client.put("k", "v");
    assertEquals((await client.get("k")).texts(), ["v"], "a read finds it while all primaries are away");
    await until(async () => await held(stage, fallbacks) === 2); // one on each fallback
    for (const index of primaries) await cluster.start(index);
    await until(async () => await held(stage, fallbacks) === 0);
    await until(async () => await found(client, "k") === 3);
    for (const index of fallbacks) cluster.kill(index);
    const reader = await cluster.connect({ to: primaries });
    assertEquals((await reader.get("k", { sloppy: false })).texts(), ["v"]);
  });
}

/** The owners are alive again, but their disks are full, so they refuse their hints at first. */
function refuseOnce(seed: number): Promise<void> {
  return onStage({ nodes: NODES, node: ON_LSM, seed }, async (stage) => {
    const { cluster, world, until, sleep } = stage;
    const { primaries, fallbacks } = await cast(stage);
    await take(stage, primaries, fallbacks);
    const client = await cluster.connect({ to: fallbacks });
    await client.put("k", "v");
    const holdBack = async (isPaused: boolean) => {
      for (const index of fallbacks) {
        await using keeper = await cluster.connect({ to: [index] });
        await keeper.admin("background", { set: { maxBytesPerS: null, isPaused } });
      }
    };
    await holdBack(true); // no hint may arrive before the disks are full
    for (const index of primaries) {
      await cluster.start(index);
      world.disk(nodeName(index)).faults.capacityBytes = 0;
    }
    await holdBack(false);
    await sleep(10_000);
    for (const index of primaries) cluster.kill(index); // they lose what they have only in memory
    world.heal();
    for (const index of primaries) await cluster.start(index);
    await until(async () => await held(stage, fallbacks) === 0);
    assertEquals(await everywhere(stage, client), ["v"]);
  });
}

async function refuse(): Promise<void> {
  for (let seed = 1; seed <= 4; seed++) await refuseOnce(seed);
}

/** The values of `k`, read from all three replicas as soon as all of them answer. */
async function everywhere({ until }: Stage, client: Client): Promise<string[]> {
  let texts: string[] = [];
  await until(() =>
    client.get("k", { r: 3, sloppy: false }).then((read) => {
      texts = read.texts();
      return true;
    }, () => false)
  );
  return texts;
}

Deno.test("a write that is made while all owners are down can be read, and the owners receive it later", () =>
  giveBack());

Deno.test("with one owner left, strict reads and writes fail, and a sloppy write succeeds", () =>
  onStage({ nodes: NODES }, async (stage) => {
    const { cluster } = stage;
    const { primaries, fallbacks } = await cast(stage);
    await take(stage, primaries.slice(1), [primaries[0]!, ...fallbacks]);
    const client = await cluster.connect({ to: fallbacks });
    await failureOf(client.put("k", "v", { sloppy: false, timeoutMs: 1_000 }));
    await failureOf(client.get("k", { sloppy: false, timeoutMs: 1_000 }));
    await client.put("k", "w");
  }));

Deno.test("while all owners of a key are down and no hint exists, a read fails instead of finding nothing", () =>
  onStage({ nodes: NODES }, async (stage) => {
    const { cluster } = stage;
    const { primaries, fallbacks } = await cast(stage);
    await (await cluster.connect()).put("k", "v");
    await take(stage, primaries, fallbacks);
    const client = await cluster.connect({ to: fallbacks });
    await failureOf(client.get("k", { timeoutMs: 1_000 }));
  }));

Deno.test("with one owner down, a sloppy write reaches the other two owners, and a strict read finds the write there", () =>
  onStage({ nodes: NODES }, async (stage) => {
    const { cluster } = stage;
    const { primaries, fallbacks } = await cast(stage);
    const [away, ...left] = primaries;
    await take(stage, [away!], [...left, ...fallbacks]);
    const client = await cluster.connect({ to: fallbacks });
    for (let round = 0; round < 10; round++) await client.put("k", `v${round}`, await client.get("k"));
    for (const index of fallbacks) cluster.kill(index);
    await cluster.start(away!);
    const reader = await cluster.connect({ to: left });
    assertEquals((await reader.get("k", { sloppy: false })).texts(), ["v9"]);
  }));

/** Fallbacks create two versions of a key, and deliver the first one before they create the second. */
function createAgain(): Promise<void> {
  return onStage({ nodes: NODES, node: ON_LSM }, async (stage) => {
    const { cluster, until } = stage;
    const { primaries, fallbacks } = await cast(stage);
    const client = await cluster.connect({ to: fallbacks });
    for (const value of ["v1", "v2"]) {
      await take(stage, primaries, fallbacks);
      await client.put("k", value);
      for (const index of primaries) await cluster.start(index);
      await until(async () => await held(stage, fallbacks) === 0);
    }
    assertEquals((await everywhere(stage, client)).sort(), ["v1", "v2"]);
  });
}

Deno.test("if fallbacks take a write, hand it off, and then take another write without a context to the same key, both values are kept", () =>
  createAgain());

testWithSubstitutes(
  "planted bug: a hint store reuses its version-vector id after a handoff, and a write is lost",
  () => {
    substitute(hintStoreModule, () => ({ mustRenew: () => false }));
    return assertCaught(createAgain());
  },
);

testWithSubstitutes("planted bug: hints go to the wrong owner, and the right one lacks the write", () => {
  substitute(handoffModule, (original) => ({
    chooseSecondOwners: () => [],
    chooseRecipients(ring, partition, target) {
      const [first] = original.chooseRecipients({ ...ring }, partition, "");
      return first === undefined ? [target] : [first];
    },
  }));
  // Anti-entropy is off, because it would bring the write to the right owner.
  stopAntiEntropy({ sendsMissedKeys: true });
  return assertCaught(giveBack());
});

Deno.test("a hint is sent again if its target has refused it", () => refuse());

testWithSubstitutes(
  "planted bug: hints are deleted before they are durable at their target, and are lost",
  () => {
    substitute(handoffModule, () => ({ isDelivered: () => true }));
    return assertCaught(refuse());
  },
);

/** The worst power cut: the disk keeps nothing that was not synced. */
function loseAllUnsynced({ cluster, world }: Stage, index: number): void {
  cluster.kill(index);
  const disk = world.disk(nodeName(index));
  const directories = [...disk.snapshot()].filter(([, bytes]) => bytes === null);
  disk.restore(new Map([...directories, ...disk.durableFiles(SIMULATED_PATH)]));
}

/** Cut the power of the fallbacks after they have acknowledged a write. The owners must receive it all the same. */
function powerCut(internals: NodeInternals = {}, seed = 1): Promise<void> {
  return onStage({ nodes: NODES, node: ON_LSM, internals, seed }, async (stage) => {
    const { cluster, until } = stage;
    const { primaries, fallbacks } = await cast(stage);
    await take(stage, primaries, fallbacks);
    const client = await cluster.connect({ to: fallbacks });
    await client.put("k", "v");
    for (const index of fallbacks) {
      if (seed === 1) loseAllUnsynced(stage, index);
      else cluster.kill(index, { power: true });
    }
    for (const index of [...fallbacks, ...primaries]) await cluster.start(index);
    await until(async () => await held(stage, fallbacks) === 0);
    const reader = await cluster.connect();
    assertEquals(await everywhere(stage, reader), ["v"]);
  });
}

/** Repeat this with several seeds, because a power cut loses a random part of the data that was not synced. */
async function powerCuts(internals: NodeInternals = {}): Promise<void> {
  for (let seed = 1; seed <= 8; seed++) await powerCut(internals, seed);
}

Deno.test("an acknowledged hint survives a power cut", () => powerCuts());

Deno.test("planted bug: hints are acknowledged before they are durable, and a power cut loses them", () => {
  const openHints: typeof openEngine = (engine, options) =>
    openEngine(engine, { ...options, sync: { intervalMs: 60_000 } });
  return assertCaught(powerCuts(opening("hints", openHints)));
});

const ROOM = 400;

/** Write more hints than the hint stores have room for. */
function fill(internals: NodeInternals = {}): Promise<void> {
  return onStage(
    { nodes: NODES, node: ON_LSM, internals: { tuning: { hintBytes: ROOM }, ...internals } },
    async (stage) => {
      const { cluster, until } = stage;
      const { primaries, fallbacks } = await cast(stage);
      await take(stage, primaries, fallbacks);
      const client = await cluster.connect({ to: fallbacks });
      const acknowledged: string[] = [];
      let refused = 0;
      const isOurs = async (key: string) =>
        (await replicasOf(client, key)).every((index) => primaries.includes(index));
      for (let number = 0; number < 60; number++) {
        const key = `k${number}`;
        if (!await isOurs(key)) continue;
        await client.put(key, key, { timeoutMs: 500 }).then(() => acknowledged.push(key), () => refused++);
      }
      assert(acknowledged.length > 0 && refused > 0, `${acknowledged.length} and ${refused} refused`);
      for (const index of fallbacks) {
        await using memberClient = await cluster.connect({ to: [index] });
        const { hints } = await memberClient.admin("status", {});
        assert(hints.bytes <= ROOM && hints.refused > 0, JSON.stringify(hints));
      }
      for (const index of primaries) await cluster.start(index);
      await until(async () => await held(stage, fallbacks) === 0);
      for (const key of acknowledged) {
        // A node that was killed is incomplete for a moment after its start.
        await until(() => client.get(key, { r: 3, sloppy: false }).then(() => true, () => false));
        assertEquals((await client.get(key, { r: 3, sloppy: false })).texts(), [key], "it was acknowledged");
      }
    },
  );
}

Deno.test("FAULTS 58: a full hint store refuses new hints, and never drops old ones", () => fill());

Deno.test("planted bug: a full hint store drops its oldest hints, and acknowledged writes are lost", () => {
  const openHints: typeof openEngine = async (name, options) => {
    const engine = await openEngine(name, options);
    const kept: Change[] = [];
    return new Proxy(engine, {
      get(target, property) {
        if (property === "write") {
          return (changes: readonly Change[]) => {
            kept.push(...changes.filter(({ record }) => record !== null));
            const dropped = kept.length > 2 ? kept.splice(0, kept.length - 2) : [];
            return engine.write([...dropped.map((change) => ({ ...change, record: null })), ...changes]);
          };
        }
        const value: unknown = Reflect.get(target, property);
        return typeof value === "function" ? value.bind(target) : value;
      },
    });
  };
  return assertCaught(fill(opening("hints", openHints)));
});

Deno.test("FAULTS 59: late, duplicated and reordered hints do no harm, even if actors crash on both sides", () =>
  onStage({ nodes: NODES, node: ON_LSM, seed: 7 }, async (stage) => {
    const { cluster, world, until, sleep } = stage;
    const { primaries, fallbacks } = await cast(stage);
    const client = await cluster.connect({ to: fallbacks });
    await take(stage, primaries, fallbacks);
    await client.put("k", "old");
    for (const index of primaries) await cluster.start(index);
    // Answers are lost and frames are duplicated, so hints arrive more than once. The key is written meanwhile.
    Object.assign(world.network.faults, { lossRate: 0.02, duplicateRate: 0.3, reorderRate: 0.3 });
    await sleep(1_500);
    for (const index of fallbacks) cluster.node(index).crash("handoff");
    cluster.node(primaries[0]!).crash("replica_store");
    await until(() =>
      client.get("k").then(async (read) => {
        await client.put("k", "new", read);
        return true;
      }).catch(() => false)
    );
    await sleep(3_000);
    world.heal();
    await until(async () => await held(stage, [...primaries, ...fallbacks]) === 0);
    assertEquals(await everywhere(stage, client), ["new"]);
  }));

Deno.test("hints are reported as stuck only after their number has not fallen for a minute", () =>
  onStage({ nodes: NODES, node: ON_LSM }, async (stage) => {
    const { cluster, sleep } = stage;
    const { primaries, fallbacks } = await cast(stage);
    const target = primaries[2]!;
    await cluster.kill(target);
    await sleep(15_000);
    const client = await cluster.connect({ to: [primaries[0]!] });
    for (let n = 0; n < 1_000; n++) await client.set(`{k}${n}`, "v".repeat(10_000));
    const holder = (await statusOf(stage, fallbacks[0]!)).hints.count > 0 ? fallbacks[0]! : fallbacks[1]!;
    const operator = await cluster.connect({ to: [holder] });
    const isStuck = async () =>
      (await statusOf(stage, holder)).health.problems.some(({ code }) => code === "hints-stuck");
    await operator.admin("background", { set: { isPaused: false, maxBytesPerS: 64 * 1024 } });
    await cluster.start(target);
    for (let waitedMs = 0; waitedMs < 100_000; waitedMs += 10_000) {
      await sleep(10_000);
      assertEquals(await isStuck(), false);
    }
    await operator.admin("background", { set: { isPaused: true, maxBytesPerS: 64 * 1024 } });
    await sleep(75_000);
    assertEquals(await isStuck(), true);
  }));
