/**
 * Tests values with a time to live. They must expire neither early nor late, even if a node's clock is wrong (item 34
 * of `tests/FAULTS.md`), and a replica that was down must not bring them back.
 */

import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { Cluster } from "../../../net/test_cluster/cluster.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";
import * as expirerModule from "../../../actors/repair/expirer.ts";

const YEARS = 10 * 365 * 86_400_000;
const TTL = { ttlMs: 20_000 };

function onCluster(task: (cluster: Cluster) => Promise<void>): Promise<void> {
  return (async () => {
    await using cluster = await Cluster.inProcess({ seed: 5, nodes: 3 });
    await cluster.run(async () => {
      await cluster.sleep(3_000); // until the members agree on the time
      await task(cluster);
    });
  })();
}

/** What each replica holds of a key: values and tombstones. */
async function held(cluster: Cluster, key: string): Promise<string[]> {
  const client = await cluster.connect();
  const { replicas } = await client.admin("explain", {
    key: new TextEncoder().encode(key),
    timeoutMs: 2_000,
  });
  return replicas.map(({ siblings }) =>
    siblings.map(({ tombstone }) => tombstone ? "tombstone" : "value").join()
  );
}

async function textsOf(cluster: Cluster, key: string): Promise<string[]> {
  const client = await cluster.connect();
  return (await client.get(key)).texts();
}

Deno.test("expiry: a value is shown until it expires, and is then deleted on all replicas", () =>
  onCluster(async (cluster) => {
    const client = await cluster.connect();
    await client.put("k", "v", TTL);
    await client.put("other", "stays");
    await cluster.sleep(19_000);
    assertEquals(await textsOf(cluster, "k"), ["v"]);
    await cluster.sleep(1_500);
    assertEquals(await textsOf(cluster, "k"), []);
    await cluster.sleep(10_000);
    assertEquals(await held(cluster, "k"), ["tombstone", "tombstone", "tombstone"]);
    assertEquals(await textsOf(cluster, "other"), ["stays"]);
  }));

Deno.test("expiry: newer values and siblings without a time to live stay when a value expires", () =>
  onCluster(async (cluster) => {
    const client = await cluster.connect();
    await client.put("k", "old", TTL);
    const { context } = await client.get("k");
    await client.put("k", "new", { context });
    await client.put("both", "short", TTL);
    await client.put("both", "long");
    await cluster.sleep(60_000);
    assertEquals(await textsOf(cluster, "k"), ["new"]);
    assertEquals(await textsOf(cluster, "both"), ["long"]);
  }));

Deno.test("FAULTS 34: if one clock is ten years wrong, values expire neither early nor late", async () => {
  for (const wrong of [YEARS, -YEARS]) {
    await onCluster(async (cluster) => {
      for (const to of [0, 1, 2]) {
        const client = await cluster.connect({ to: [to] });
        await client.put(`before ${to}`, "v", TTL);
      }
      cluster.simulation!.clock("node1").skewMs = wrong;
      await cluster.sleep(5_000);
      for (const to of [0, 1, 2]) {
        const client = await cluster.connect({ to: [to] });
        await client.put(`after ${to}`, "v", TTL);
        for (const n of [0, 1, 2]) {
          assertEquals((await client.get(`before ${n}`)).texts(), ["v"], `node ${to}`);
        }
      }
      await cluster.sleep(40_000);
      for (const to of [0, 1, 2]) {
        assertEquals(await textsOf(cluster, `before ${to}`), []);
        assertEquals(await textsOf(cluster, `after ${to}`), []);
        assertEquals(new Set(await held(cluster, `after ${to}`)), new Set(["tombstone"]));
      }
    });
  }
});

Deno.test("expiry: a replica that was away while a value expired does not bring the value back", () =>
  onCluster(async (cluster) => {
    const client = await cluster.connect({ to: [0, 1] });
    await client.put("k", "v", { ...TTL, w: 3 });
    await cluster.stop(2);
    await cluster.sleep(60_000);
    await cluster.start(2);
    await cluster.sleep(5_000);
    assertEquals(await textsOf(cluster, "k"), []);
    await cluster.sleep(60_000);
    for (const siblings of await held(cluster, "k")) assertMatch(siblings, /^tombstone(,tombstone)*$/);
  }));

testWithSubstitutes(
  "planted bug: the expirer tells no leader about expired values, so the replicas keep them",
  async () => {
    substitute(expirerModule, () => ({ expire: () => Promise.resolve() }));
    await assertRejects(() =>
      onCluster(async (cluster) => {
        const client = await cluster.connect();
        await client.put("k", "v", TTL);
        await cluster.sleep(40_000);
        assertEquals(await held(cluster, "k"), ["tombstone", "tombstone", "tombstone"]);
      })
    );
  },
);

Deno.test("expiry: after a restart, values with a time to live are accepted once the members agree on the time", async () => {
  await using cluster = await Cluster.inProcess({ seed: 6, nodes: 3 });
  await cluster.run(async () => {
    cluster.kill(1);
    cluster.kill(2);
    cluster.kill(0);
    await cluster.start(0);
    await cluster.start(1);
    const client = await cluster.connect({ to: [0] });
    const outcome = await client.put("k", "v", { ...TTL, timeoutMs: 300 }).then(
      () => "done",
      (error) => error.code,
    );
    assert(["done", "unavailable", "timeout", "quorum-unmet"].includes(outcome), outcome);
    await cluster.sleep(10_000);
    await client.put("k", "v", TTL);
  });
});

Deno.test("expiry: if a restarted node reaches only a member with a slow clock, its new values do not expire early", async () => {
  await using cluster = await Cluster.inProcess({ seed: 5, nodes: 3 });
  await cluster.run(async () => {
    cluster.simulation!.clock("node2").skewMs = -300_000;
    await cluster.sleep(3_000);
    cluster.kill(0);
    cluster.kill(2);
    await cluster.start(0);
    await cluster.sleep(3_000);
    const client = await cluster.connect({ to: [0] });
    const isWritten = await client.put("k", "v", { ttlMs: 60_000, timeoutMs: 1_000 }).then(
      () => true,
      () => false,
    );
    await cluster.start(2);
    await cluster.sleep(3_000);
    assertEquals(await textsOf(cluster, "k"), isWritten ? ["v"] : []);
    await client.put("k", "again", TTL);
    assertEquals((await textsOf(cluster, "k")).includes("again"), true);
  });
});
