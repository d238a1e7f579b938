/**
 * Tests the budget that all background work of a node shares (Dynamo, section 6.5). Hinted handoff, anti-entropy,
 * partition moves and compaction must stop when an operator pauses background work, and continue afterwards. No work
 * may exceed a rate limit that an operator has set.
 */

import { Budget } from "../../../actors/runtime/budget.ts";
import type { BudgetSettings } from "../../../actors/runtime/budget.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { Client } from "../../../net/client/client.ts";
import { Node } from "../../../net/server/node.ts";
import { openEngine } from "../../../storage/open.ts";
import { onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { Merger } from "../../../actors/replica_store/merger.ts";
import { joined } from "../helpers/membership_under_load.ts";
import * as handoffModule from "../../../actors/repair/handoff.ts";
import {
  substitute,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";

const PAUSED: BudgetSettings = { maxBytesPerS: null, isPaused: true };
const FREE: BudgetSettings = { maxBytesPerS: null, isPaused: false };

/** Change the budget settings of nodes. */
async function set({ cluster }: Stage, nodes: readonly number[], settings: BudgetSettings): Promise<void> {
  for (const index of nodes) {
    await using client = await cluster.connect({ to: [index] });
    await client.admin("background", { set: settings });
  }
}

async function hintsAt({ cluster }: Stage, nodes: readonly number[]): Promise<number> {
  let count = 0;
  for (const index of nodes) {
    await using client = await cluster.connect({ to: [index] });
    count += (await client.admin("status", {})).hints.count;
  }
  return count;
}

/** Kill one of four nodes, and write keys, so that the nodes that are left keep hints for it. */
async function withHints(
  stage: Stage,
  { keys, sizeBytes }: { readonly keys: number; readonly sizeBytes: number },
  settings: BudgetSettings,
): Promise<{ readonly away: number; readonly left: number[] }> {
  const { cluster, until } = stage;
  const client = await cluster.connect({ to: [0] });
  const [, away] = await replicasOf(client, "k0");
  const left = others(4, away!);
  cluster.kill(away!);
  const guide = await cluster.connect({ to: left });
  await until(async () => {
    const { members } = await guide.admin("clusterState", {});
    return members.some(({ liveness }) => liveness === "down");
  });
  await set(stage, left, settings);
  const value = new Uint8Array(sizeBytes);
  for (let key = 0; key < keys; key++) await guide.put(`k${key}`, value);
  assert(await hintsAt(stage, left) > 0);
  return { away: away!, left };
}

Deno.test("no hint is delivered while background work is paused, and all are delivered afterwards", () =>
  onStage({ nodes: 4 }, async (stage) => {
    const { away, left } = await withHints(stage, { keys: 8, sizeBytes: 10 }, PAUSED);
    const before = await hintsAt(stage, left);
    await stage.cluster.start(away);
    await stage.sleep(20_000);
    assertEquals(await hintsAt(stage, left), before);
    await set(stage, left, FREE);
    await stage.until(async () => await hintsAt(stage, left) === 0);
  }));

/** How long nodes with a limited budget take to deliver their hints, which fill more than one page. */
async function givingBackMs(): Promise<number> {
  let tookMs = 0;
  const bound = { maxBytesPerS: 50_000, isPaused: false };
  await onStage({ nodes: 4 }, async (stage) => {
    const { cluster, world, until } = stage;
    const { away, left } = await withHints(stage, { keys: 120, sizeBytes: 20_000 }, bound);
    const startMs = world.now();
    await cluster.start(away);
    await until(async () => await hintsAt(stage, left) === 0);
    tookMs = world.now() - startMs;
  });
  return tookMs;
}

testWithSubstitutes(
  "hints are delivered no faster than the budget allows; a planted bug that bypasses the budget is caught",
  async () => {
    const tookMs = await givingBackMs();
    assert(tookMs > 5_000, `${tookMs}`);
    substitute(handoffModule, () => ({ costOf: () => 0 }));
    const unpaidMs = await givingBackMs();
    assert(unpaidMs < 5_000, `${unpaidMs}`);
  },
);

Deno.test("replicas are not repaired while background work is paused, and become equal afterwards", () =>
  onStage({ nodes: 3, node: { quorum: { n: 3, r: 1, w: 1, sloppy: false } } }, async (stage) => {
    const { cluster, world, until, sleep } = stage;
    const client = await cluster.connect({ to: [0] });
    await client.put("k", "first", { w: 3 });
    await set(stage, [0, 1, 2], PAUSED);
    cluster.kill(2);
    await until(() => client.put("k", "second", { w: 2 }).then(() => true, () => false));
    world.heal();
    await cluster.start(2);
    await set(stage, [2], PAUSED);
    const holds = async () => {
      const { replicas } = await client.admin("explain", { key: encodeUtf8("k"), timeoutMs: 2_000 });
      return new Set(replicas.map(({ version }) => version.join())).size;
    };
    const before = await holds();
    await sleep(30_000);
    assertEquals([before, await holds()], [2, 2]);
    await set(stage, [0, 1, 2], FREE);
    await until(async () => await holds() === 1);
  }));

Deno.test("a new node copies no partitions while its background work is paused, and completes its join afterwards", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, until, sleep }) => {
    const client = await cluster.connect({ to: [0] });
    for (let key = 0; key < 40; key++) await client.put(`k${key}`, "v");
    const base = {
      logLevel: "silent",
      partitions: 16,
      storage: { path: "data", reserveBytes: 0 },
      port: 4001,
    } as const;
    const node = await Node.start(base, world.environment("newcomer"));
    const joiner = await Client.connect(node.address, { environment: world.environment("guest") });
    await joiner.admin("background", { set: PAUSED });
    const outcome = await joiner.admin("join", { known: cluster.node(0).address }, { timeoutMs: 40_000 });
    assert(outcome.ok, JSON.stringify(outcome));
    await sleep(20_000);
    const { moves, background } = await joiner.admin("status", {});
    assert(moves !== null && moves.copying > 0, JSON.stringify(moves));
    assert(background.isPaused && background.waiting > 0, JSON.stringify(background));
    await joiner.admin("background", { set: FREE });
    await until(async () => (await client.admin("status", {})).moves === null);
  }));

/** Lets a node without a limit join three members that have `settings`. Returns how many seconds it takes. */
async function joinSeconds(settings: BudgetSettings): Promise<number> {
  let tookMs = 0;
  await onStage({ nodes: 3 }, async (stage) => {
    const { clock } = stage.world.environment("harness");
    const client = await stage.cluster.connect({ to: [0] });
    for (let key = 0; key < 100; key++) await client.put(`k${key}`, new Uint8Array(20_000), { w: 3 });
    await set(stage, [0, 1, 2], settings);
    const beganMs = clock.now();
    await joined(stage, client);
    tookMs = clock.now() - beganMs;
  });
  return tookMs / 1000;
}

Deno.test("a new node copies from all old owners at once, and no faster than their budgets allow", async () => {
  // The new node gets about 1.5 MB, from three owners at once. From one at a time, it would need 15 s.
  const [free, limited] = [await joinSeconds(FREE), await joinSeconds({ ...FREE, maxBytesPerS: 100_000 })];
  assert(free < 4 && limited > 4.5 && limited < 9, `${free} s and ${limited} s`);
});

/** The size of a log after one key was written `times` times, and 40 other keys once each. */
async function diskBytes(world: Simulation, settings: BudgetSettings, times: number): Promise<number> {
  const environment = world.environment(`disk${times}${settings.isPaused}`);
  const budget = new Budget(environment.clock);
  budget.set(settings);
  const engine = await openEngine("bitcask", {
    ...environment,
    directory: "store",
    sync: "always",
    pace: budget.asker(),
    ...{ segmentBytes: 16 * 1024, deadBytes: 8 * 1024 },
  });
  const write = (key: string) =>
    engine.write([{ partition: 0, key: encodeUtf8(key), record: new Uint8Array(1_000) }]);
  for (let key = 0; key < 40; key++) await write(`${key}`);
  for (let time = 0; time < times; time++) await write("again");
  await new Promise<void>((resolve) => void environment.clock.after(30_000, resolve));
  const { diskBytes } = engine.stats();
  budget.close();
  await engine.close();
  return diskBytes;
}

Deno.test("the log of a store is not cleaned while background work is paused, unless most of the log is dead data", async () => {
  const world = new Simulation({ seed: 1 });
  const [free, paused, pressed] = await world.complete(Promise.all([
    diskBytes(world, FREE, 60),
    diskBytes(world, PAUSED, 60),
    diskBytes(world, PAUSED, 400),
  ]));
  const said = `${free}, ${paused} and ${pressed}`;
  assert(free! < 90_000 && paused! > 100_000 && pressed! < 200_000, said);
});

/** Returns the share of its time that a joining node spends on tiny values, from the first one to the last. */
async function shareOfJoiner(hasClients: boolean): Promise<number> {
  let [firstAt, lastAt, workedMs] = [Infinity, 0, 0];
  await onStage({ nodes: 3 }, async (stage) => {
    const { clock } = stage.world.environment("harness");
    const client = await stage.cluster.connect({ to: [0] });
    await Promise.all(Array.from({ length: 3_000 }, (_, key) => client.put(`k${key}`, "v", { w: 3 })));
    await stage.sleep(2_000);
    substituteMethod(
      Merger.prototype,
      "merge",
      (original) =>
        function (this: Merger, partition, entries, isWanted) {
          if (entries.length > 100) {
            stage.world.work(40);
            [firstAt, lastAt, workedMs] = [Math.min(firstAt, clock.now()), clock.now() + 40, workedMs + 40];
          }
          return original.call(this, partition, entries, isWanted);
        },
    );
    let isOver = false;
    const write = async (writer: number) => {
      for (let round = 0; hasClients && !isOver; round++) await client.put(`w${writer} ${round}`, "v");
    };
    await Promise.all([...[0, 1, 2, 3, 4, 5].map(write), joined(stage, client).then(() => isOver = true)]);
  });
  return workedMs / (lastAt - firstAt);
}

testWithSubstitutes("a node that joins an idle cluster copies without cooldowns", async () => {
  const share = await shareOfJoiner(false);
  assert(share > 1.5 * LIMITS.backgroundShare, `${share}`);
});

testWithSubstitutes("a joining node gives way to the writes of the other nodes' clients", async () => {
  const share = await shareOfJoiner(true);
  assert(share > 0.5 * LIMITS.backgroundShare && share < 1.3 * LIMITS.backgroundShare, `${share}`);
});
