/**
 * Tests writes with a forged context, which is the version vector that a client sends back with a write. Such a write
 * may fail, but it must not make the other changes in its batch fail, and its key must stay writeable.
 */

import { decodeSeen, encodeContext } from "../../../actors/dynamo/object/context.ts";
import type { Dot, VersionVector } from "../../../actors/dynamo/object/version_vector.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { failureOf, nodeName, onStage, others, type Stage } from "../helpers/stage.ts";

const LINEARIZABLE = { linearizable: true };
const FAR = 1_000_000;

const FORGERIES: Record<string, (vector: VersionVector, leader: Dot) => VersionVector> = {
  "a version that the leader never issued": (vector, leader) =>
    vector.map((dot) => dot.writerId === leader.writerId ? { ...dot, counter: FAR } : dot),
  "versions that the other owners never issued": (vector, leader) =>
    vector.map((dot) => dot.writerId === leader.writerId ? dot : { ...dot, counter: FAR }),
  "more writers than a key may have": (vector) => [
    ...others(LIMITS.newVectorEntries).map((n) => ({ writerId: `${n + 1}`.padStart(32, "0"), counter: 1 })),
    ...vector,
  ],
};

for (const [name, forge] of Object.entries(FORGERIES)) {
  Deno.test(`a compare-and-set whose context names ${name} adds none of it to the key`, () =>
    onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
      for (const index of others(3)) await (await cluster.connect({ to: [index] })).set("k", "0");
      const [forger, writer, bystander] = await Promise.all(
        others(3).map(() => cluster.connect({ to: [0] })),
      );
      await bystander!.increment("k");
      const [key, clusterId] = [encodeUtf8("k"), forger!.clusterId!];
      const seen = decodeSeen((await forger!.get("k", LINEARIZABLE)).context, key, clusterId)!;
      assertEquals(seen.vector.length, 3);
      const context = encodeContext(
        { vector: forge(seen.vector, seen.own!), isAbsent: true },
        key,
        clusterId,
      );
      // The delete waits for slow disks. So the changes that arrive meanwhile form one batch.
      for (const index of others(3)) {
        Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: 100, syncMaxMs: 100 });
      }
      const deleted = writer!.compareAndSet("k", null, await writer!.get("k", LINEARIZABLE));
      await sleep(20);
      const forged = forger!.compareAndSet("k", "0", { context });
      await sleep(20);
      const sums = await Promise.all(others(3).map(() => bystander!.increment("k")));
      assertEquals([sums.sort(), (await forged).isWritten], [[1, 2, 3], true]);
      const { vector } = decodeSeen((await bystander!.get("k", LINEARIZABLE)).context, key, clusterId)!;
      assertEquals(vector.map(({ counter }) => counter < FAR), [true, true, true]);
      assertEquals((await deleted).isWritten, true);
    }));
}

/** A context of the key `k` with `count` invented writers. Contexts of different `series` share none. */
function invented(clusterId: string, series: number, count: number): Uint8Array {
  const vector = others(count).map((n) => ({
    writerId: `${series * FAR + n}`.padStart(32, "0"),
    counter: 1,
  }));
  return encodeContext({ vector, isAbsent: true }, encodeUtf8("k"), clusterId);
}

/** Makes each kind of write at each node. Before each kind the nodes restart, so that their stores have new ids. */
async function assertWriteable({ cluster, sleep }: Stage): Promise<void> {
  const writes: ((client: Client) => Promise<unknown>)[] = [
    (client) => client.set("k", "1"),
    async (client) => client.put("k", "2", { context: (await client.get("k")).context }),
    (client) => client.delete("k"),
    async (client) =>
      assertEquals(
        (await client.compareAndSet("k", "3", await client.get("k", LINEARIZABLE))).isWritten,
        true,
      ),
  ];
  for (const write of writes) {
    for (const index of cluster.nodes.keys()) {
      await cluster.stop(index);
      await cluster.start(index);
    }
    await sleep(3_000);
    for (const index of cluster.nodes.keys()) {
      await using client = await cluster.connect({ to: [index] });
      await write(client);
    }
  }
}

const FORGERS: Record<string, (client: Client, context: Uint8Array) => Promise<unknown>> = {
  put: (client, context) => client.put("k", "0", { context }),
  delete: (client, context) => client.delete("k", { context }),
  compareAndSet: (client, context) => client.compareAndSet("k", "0", { context }),
};
/** The collector would remove the invented writers after a while, but only if all members are up. */
const internals = { tuning: { gcEveryMs: 3_600_000 } };

for (const [name, forge] of Object.entries(FORGERS)) {
  Deno.test(`a key stays writeable after a ${name} whose forged context fills the version vector`, () =>
    onStage({ nodes: 3, internals }, async (stage) => {
      const client = await stage.cluster.connect({ to: [0] });
      await forge(client, invented(client.clusterId!, 1, LIMITS.newVectorEntries - 1));
      await assertWriteable(stage);
    }));
}

Deno.test("a key stays writeable after many small forgeries, also at a replica that has missed them", () =>
  onStage({ nodes: 3, internals }, async (stage) => {
    const client = await stage.cluster.connect({ to: [0] });
    const forge = (series: number, count: number) =>
      client.put("k", "0", { context: invented(client.clusterId!, series, count) });
    await stage.cluster.stop(2);
    for (const series of others(11)) await forge(series, (LIMITS.newVectorEntries - 1) / 11);
    assertEquals((await failureOf(forge(11, 1))).code, "too-large");
    await stage.cluster.start(2);
    await (await stage.cluster.connect({ to: [2] })).set("k", "1");
    await assertWriteable(stage);
  }));

Deno.test("a key stays writeable after five separated nodes have each accepted another forged context", () =>
  onStage({ nodes: 5, internals }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const clients = await Promise.all(others(5).map((index) => cluster.connect({ to: [index] })));
    for (const index of others(5)) world.network.partition([nodeName(index)], others(5, index).map(nodeName));
    await Promise.all(clients.map((client, index) => {
      const context = invented(client.clusterId!, index, LIMITS.newVectorEntries - 2);
      return client.put("k", `${index}`, { context, w: 1, timeoutMs: 20_000 });
    }));
    world.network.heal();
    await sleep(20_000);
    assertEquals(new Set((await clients[0]!.get("k", { r: 3 })).texts()).size, 5);
    await assertWriteable(stage);
  }));
