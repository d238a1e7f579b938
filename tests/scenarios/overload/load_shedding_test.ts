/**
 * Clients request more work than the nodes can do (item 63 of `tests/FAULTS.md`). A refused write must have no effect,
 * an acknowledged write must never be lost, and the cluster must recover as soon as the load ends.
 */

import { ConcurrencyLimit } from "../../../actors/calls/concurrency_limit.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { SimulatedFile } from "../../../storage/env/simulated/file.ts";
import type { Simulation } from "../../../storage/env/simulated/simulation.ts";
import type { Client } from "../../../net/client/client.ts";
import type { ClusterOptions } from "../../../net/test_cluster/cluster.ts";
import { nodeName, onStage, type Stage } from "../helpers/stage.ts";
import { Link } from "../../../net/client/link.ts";
import {
  removeSubstitutes,
  substituteMethod,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { ignoreAgeOfRequests } from "../../sim/planted/clients.ts";

Deno.test.afterEach(removeSubstitutes);

type StageNode = NonNullable<ClusterOptions["node"]>;

/** The results of many writes that were sent at the same time. */
interface Burst {
  /** The keys of acknowledged writes. */
  readonly acknowledged: string[];
  /** The keys of writes that failed and certainly changed nothing. */
  readonly refused: string[];
  /** How many writes had each result: `ok`, or the error code followed by the value of `definite`. */
  readonly ends: Map<string, number>;
}

/** Send `each` writes through every client, all at the same time. */
async function burst(
  world: Simulation,
  clients: readonly Client[],
  each: number,
  { timeoutMs, value = encodeUtf8("v") }: { readonly timeoutMs: number; readonly value?: Uint8Array },
): Promise<Burst> {
  const result: Burst = { acknowledged: [], refused: [], ends: new Map() };
  const began = world.now();
  const write = (client: Client, key: string) =>
    new Promise<void>((resolve) => {
      client.submitPut(encodeUtf8(key), value, { timeoutMs }, (outcome) => {
        const end = outcome.ok ? "ok" : `${outcome.code} ${outcome.definite}`;
        result.ends.set(end, (result.ends.get(end) ?? 0) + 1);
        if (outcome.ok) result.acknowledged.push(key);
        else if (outcome.definite) result.refused.push(key);
        resolve();
      });
    });
  await Promise.all(
    clients.flatMap((client, index) =>
      Array.from({ length: each }, (_, n) => write(client, `${Math.round(began)}/${index}/${n}`))
    ),
  );
  return result;
}

function slowDisks(world: Simulation, syncMs: number): void {
  for (const index of [0, 1, 2]) {
    Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: syncMs, syncMaxMs: syncMs });
  }
}

/** Read up to 1,000 of these keys. Returns how many are not as `shouldBe` says. */
async function wrong(client: Client, keys: readonly string[], shouldBe: "there" | "absent"): Promise<number> {
  const every = Math.ceil(keys.length / 1_000);
  const some = keys.filter((_, index) => index % every === 0);
  const found = await Promise.all(some.map((key) => client.get(key, { timeoutMs: 60_000 })));
  return found.filter(({ values }) => (values.length > 0) !== (shouldBe === "there")).length;
}

const CLIENTS = 8;

/** Connect clients, and send writes so that their windows and the limits of the nodes open. */
async function wellKnown({ cluster, world }: Stage): Promise<Client[]> {
  const clients = await Promise.all(
    Array.from({ length: CLIENTS }, () => cluster.connect({ to: [0, 1, 2] })),
  );
  await burst(world, clients, 64, { timeoutMs: 5_000 });
  return clients;
}

/**
 * Make the disks slow, send far too many writes, and cut the power of all nodes. `dropped` counts acknowledged writes
 * that are missing after the restart, `done` counts refused writes that took effect.
 */
async function overload(node: StageNode): Promise<Burst & { dropped: number; done: number }> {
  const { promise, resolve } = Promise.withResolvers<Burst & { dropped: number; done: number }>();
  // The small reserve of a simulated node would make its files small, and the slow disk would then be busy with them.
  const storage = { reserveBytes: 0, ...node.storage };
  await onStage({ nodes: 3, node: { ...node, storage } }, async (stage) => {
    const { cluster, world, until } = stage;
    const clients = await wellKnown(stage);
    slowDisks(world, 2_000);
    const load = await burst(world, clients, 2 * LIMITS.requestsPerConnection, { timeoutMs: 10_000 });
    // Every disk loses all unsynced data. By chance, one of the three would often keep it.
    substituteMethod(SimulatedFile.prototype, "crash", (crash) =>
      function (this: SimulatedFile) {
        return crash.call(this, { pick: () => "lost" } as never);
      });
    for (const index of [0, 1, 2]) cluster.kill(index, { power: true });
    slowDisks(world, 0.2);
    for (const index of [0, 1, 2]) await cluster.start(index);
    const client = await cluster.connect();
    // A node that has lost writes refuses the reads of each partition until it has repaired that partition.
    await until(() => wrong(client, load.acknowledged, "there").then(() => true, () => false));
    const dropped = await wrong(client, load.acknowledged, "there");
    resolve({ ...load, dropped, done: await wrong(client, load.refused, "absent") });
  });
  return await promise;
}

Deno.test("FAULTS 63: under overload, refused writes change nothing, and no acknowledged write is lost", async () => {
  const { ends, acknowledged, dropped, done } = await overload({});
  assertEquals([...ends.keys()].sort(), ["ok", "overloaded true"]);
  assert(acknowledged.length > 0);
  assertEquals([dropped, done], [0, 0]);
});

Deno.test("FAULTS 63: planted bug: writes are acknowledged before the sync, and a power cut loses some", async () => {
  assert((await overload({ storage: { sync: "never" } })).dropped > 0);
});

Deno.test("FAULTS 63: when too many bytes wait for a disk, further writes are refused and change nothing", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const clients = await Promise.all(Array.from({ length: 12 }, () => cluster.connect({ to: [0] })));
    await burst(world, clients, 1, { timeoutMs: 5_000 });
    slowDisks(world, 4_000);
    const value = new Uint8Array(1 << 20);
    const { ends, acknowledged, refused } = await burst(world, clients, 6, { timeoutMs: 20_000, value });
    assert((ends.get("overloaded true") ?? 0) > 0, JSON.stringify([...ends]));
    assert(acknowledged.length > 0);
    slowDisks(world, 0.2);
    await sleep(5_000);
    assertEquals(await wrong(clients[0]!, acknowledged, "there"), 0);
    assertEquals(await wrong(clients[0]!, refused, "absent"), 0);
  }));

Deno.test("FAULTS 63: after the load has ended, the next write of an old or a new client succeeds at once", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { cluster, world, sleep } = stage;
    const clients = await wellKnown(stage);
    slowDisks(world, 4_000);
    const { ends } = await burst(world, clients, LIMITS.requestsPerConnection, { timeoutMs: 1_000 });
    assert((ends.get("overloaded true") ?? 0) > 0);
    slowDisks(world, 0.2);
    await sleep(5_000);
    for (const client of [clients[0]!, await cluster.connect({ to: [0] })]) {
      const began = world.now();
      await client.put("next", "v", { timeoutMs: 100 });
      assert(world.now() - began < 10, `${world.now() - began} ms`);
    }
    assertEquals((await clients[0]!.admin("status", {})).coordinator.inFlight, 0);
  }));

/**
 * Send 12,000 writes through one new connection to nodes with slow disks, then wait a minute. `refused` counts writes
 * that should have changed nothing, `wrongly` those of a sample that did, and `done` the puts that the node did.
 */
async function flood(): Promise<{ refused: number; wrongly: number; done: number }> {
  const { promise, resolve } = Promise.withResolvers<{ refused: number; wrongly: number; done: number }>();
  await onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect({ to: [0] });
    await sleep(2_000);
    slowDisks(world, 500);
    const { refused } = await burst(world, [client], 12_000, { timeoutMs: 1_000 });
    await sleep(60_000);
    const { coordinator } = await client.admin("status", {});
    slowDisks(world, 0.2);
    const wrongly = await wrong(client, refused, "absent");
    resolve({ refused: refused.length, wrongly, done: coordinator.puts });
  });
  return await promise;
}

Deno.test("FAULTS 63: a client does not send more requests than its node can read at the moment", async () => {
  const { refused, wrongly, done } = await flood();
  assert(done < 200, `${done} done`);
  assert(refused > 11_000);
  assertEquals(wrongly, 0);
});

testWithSubstitutes(
  "FAULTS 63: planted bugs: clients send without a limit and nodes ignore deadlines, so late writes are executed",
  async () => {
    substituteMethod(
      Link,
      "over",
      (over) => async (...of) => Object.defineProperty(await over(...of), "isFull", { value: false }),
    );
    substituteMethod(ConcurrencyLimit.prototype, "maxInFlight", () => () => Infinity);
    ignoreAgeOfRequests();
    const { done } = await flood();
    assert(done > 5_000, `${done} done`);
  },
);

Deno.test("FAULTS 63: on very slow nodes, acknowledged writes are kept and refused ones change nothing", () =>
  onStage({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const clients = await Promise.all(
      Array.from({ length: 60 }, (_, index) => cluster.connect({ to: [index % 3] })),
    );
    await sleep(2_000);
    for (const index of [0, 1, 2]) world.slowNode(nodeName(index), 12);
    const acknowledged: string[] = [];
    const refused: string[] = [];
    const until = world.now() + 5_000;
    await Promise.all(clients.map(async (client, index) => {
      for (let n = 0; world.now() < until; n++) {
        const key = `${index}/${n}`;
        const refuse = ({ definite }: { readonly definite: boolean }) => void (definite && refused.push(key));
        await client.put(key, "v", { timeoutMs: 700 }).then(() => void acknowledged.push(key), refuse);
      }
    }));
    await sleep(5_000);
    const began = world.now();
    await clients[0]!.put("next", "v"); // the node is still slow, but no other request waits
    assert(world.now() - began < 300, `${world.now() - began} ms`);
    for (const index of [0, 1, 2]) world.slowNode(nodeName(index), 0);
    assert(acknowledged.length > 0 && refused.length > 0, `${acknowledged.length}, ${refused.length}`);
    assertEquals(await wrong(clients[0]!, acknowledged, "there"), 0);
    assertEquals(await wrong(clients[0]!, refused, "absent"), 0);
    const { members } = await clients[0]!.admin("clusterState", {});
    for (const { liveness } of members) assertEquals(liveness, "alive");
  }));
