/**
 * Tests anti-entropy, the background comparison of hash trees. Replicas must converge even if nobody reads them, and
 * deleted values must not reappear (items 61 and 62 of `tests/FAULTS.md`). The reported time since the last successful
 * comparison must be accurate.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { NodeStatus, PartitionsView } from "../../../actors/messages/operator_protocol.ts";
import { nodeName, onStage, others, type Stage } from "../helpers/stage.ts";
import * as exchangeModule from "../../../actors/repair/exchange.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

const NODES = [0, 1, 2];
/** Hints would repair most differences before anti-entropy finds them. */
const WITHOUT_MISSED_KEYS = { nodes: 3, internals: { tuning: { missedKeysBytes: 0 } } };

async function statusOf({ cluster }: Stage, index: number): Promise<NodeStatus> {
  const client = await cluster.connect({ to: [index] });
  const status = await client.admin("status", {});
  await client.close();
  return status;
}

async function partitionsOf({ cluster }: Stage, index: number): Promise<PartitionsView["partitions"]> {
  const client = await cluster.connect({ to: [index] });
  const { partitions } = await client.admin("partitions", {});
  await client.close();
  return partitions;
}

/** Whether all nodes report the same digest for every partition. */
async function isEqual(stage: Stage): Promise<boolean> {
  const digests: string[] = [];
  for (const index of NODES) {
    digests.push((await partitionsOf(stage, index)).map(({ digest }) => digest ?? index).join());
  }
  return new Set(digests).size === 1 && digests[0] !== "";
}

Deno.test("anti-entropy: a node that was away receives the writes that it missed, without any reads", () =>
  onStage(WITHOUT_MISSED_KEYS, async (stage) => {
    const { cluster, until } = stage;
    const client = await cluster.connect({ to: [0] });
    for (let n = 0; n < 50; n++) await client.put(`k${n}`, "v", { w: 3 });
    cluster.kill(2);
    for (let n = 0; n < 100; n++) await client.put(`k${n}`, "w", { w: 2 });
    await client.delete("k7", { w: 2 });
    await cluster.start(2);
    await until(() => isEqual(stage));
    assertEquals((await statusOf(stage, 2)).store.engine.keys, 100);
    const states = await Promise.all(NODES.map((index) => statusOf(stage, index)));
    assertEquals(states.reduce((sum, { coordinator }) => sum + coordinator.readRepairs, 0), 0);
    assertEquals(states.map(({ store }) => store.trees.wrong), [0, 0, 0]);
    await until(async () => (await statusOf(stage, 2)).repair.unknown === 0);
  }));

Deno.test("anti-entropy: nodes that took different writes during a network partition become equal afterwards", () =>
  onStage(WITHOUT_MISSED_KEYS, async (stage) => {
    const { cluster, world, until } = stage;
    const clients = await Promise.all(NODES.map((index) => cluster.connect({ to: [index] })));
    for (const index of NODES) world.network.partition([nodeName(index)], others(3, index).map(nodeName));
    for (const [index, client] of clients.entries()) {
      for (let n = 0; n < 20; n++) {
        await client.put(`k${n}`, `${index}`, { w: 1, timeoutMs: 1_000 }).catch(() => {});
      }
    }
    world.heal();
    await until(() => isEqual(stage));
  }));

Deno.test("FAULTS 61: a node that was away while a key was deleted does not bring the value back", () =>
  onStage(WITHOUT_MISSED_KEYS, async ({ cluster, sleep, until }) => {
    const client = await cluster.connect({ to: [0, 1] });
    await client.put("gone", "v", { w: 3 });
    await client.put("kept", "v", { w: 3 });
    await cluster.stop(2);
    const { context } = await client.get("gone");
    await client.delete("gone", { context });
    await sleep(300_000); // tombstones are kept as long as a member is away
    await cluster.start(2);
    await sleep(30_000);
    const returned = await cluster.connect({ to: [2] });
    await until(() => returned.get("gone", { r: 3 }).then(() => true, () => false));
    for (const r of [1, 2, 3]) {
      assertEquals((await returned.get("gone", { r })).texts(), []);
      assertEquals((await returned.get("kept", { r })).texts(), ["v"]);
    }
  }));

Deno.test("FAULTS 62: if hash trees are compared during writes, nothing fails, and replicas become equal", () =>
  onStage(WITHOUT_MISSED_KEYS, async (stage) => {
    const { cluster, sleep, until } = stage;
    const clients = await Promise.all(NODES.map((index) => cluster.connect({ to: [index] })));
    const counts = new Map<string, number>();
    await Promise.all(clients.map(async (client, index) => {
      for (let n = 0; n < 400; n++) {
        const key = `${index} ${n % 40}`;
        const { context } = await client.get(key);
        await client.put(key, `${n}`, { ...(context && { context }) });
        counts.set(key, n);
        await sleep(25);
      }
    }));
    await until(() => isEqual(stage));
    for (const [key, n] of counts) {
      const { values } = await clients[1]!.get(key, { r: 3 });
      assertEquals(values.map((value) => new TextDecoder().decode(value)), [`${n}`]);
    }
    const states = await Promise.all(NODES.map((index) => statusOf(stage, index)));
    for (const { store, repair, coordinator } of states) {
      assertEquals([store.trees.wrong, repair.failures, coordinator.readRepairs], [0, 0, 0]);
    }
  }));

/** The age that a node reports for its oldest successful comparison, 20 s after another owner was killed. */
async function ageWhileApart(): Promise<number | null> {
  let oldest: number | null = null;
  await onStage(WITHOUT_MISSED_KEYS, async (stage) => {
    const { cluster, sleep, until } = stage;
    await until(async () => (await statusOf(stage, 0)).repair.unknown === 0);
    cluster.kill(2);
    await sleep(20_000);
    const { repair } = await statusOf(stage, 0);
    assert(repair.failures > 0);
    oldest = repair.oldestComparedMs;
    await cluster.start(2);
    await until(async () => (await statusOf(stage, 0)).repair.oldestComparedMs! < 10_000);
  });
  return oldest;
}

Deno.test("anti-entropy: the reported time since the last successful comparison grows until the next success", async () => {
  const age = await ageWhileApart();
  assert(age !== null && age >= 20_000, `${age}`);
});

testWithSubstitutes(
  "anti-entropy, planted bug: failed comparisons count as successful, so the last successful comparison seems too recent",
  async () => {
    substitute(exchangeModule, () => ({ isEqual: () => true }));
    const age = await ageWhileApart();
    assert(age !== null && age < 20_000, `${age}`);
  },
);
