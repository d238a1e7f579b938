/**
 * Tests quorum reads and writes: a read must return the newest value and repair stale replicas, and a write must
 * succeed without the key's first owner. Also covers clusters with fewer members than replicas. Two bugs of RLDB,
 * denamo's predecessor, are planted to show that the tests detect them.
 */

import { ReadQuorum } from "../../../actors/dynamo/quorum/read_quorum.ts";
import type { ReadAnswer } from "../../../actors/dynamo/quorum/answers.ts";
import type { NodeId } from "../../../actors/dynamo/object/ids.ts";
import { encodeUtf8, equalBytes } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { Cluster } from "../../../net/test_cluster/cluster.ts";
import { failureOf, nodeName, onStage, others, replicasOf, type Stage } from "../helpers/stage.ts";
import { changeOwners, readWith } from "../../sim/planted/quorums.ts";
import { stopAntiEntropy } from "../../../net/test_cluster/instruments/stop_anti_entropy.ts";
import { testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

/** The read quorum of RLDB: it waits until enough replies are identical. */
class IdenticalReplies extends ReadQuorum {
  readonly #needed: number;
  readonly #replies = new Map<NodeId, Uint8Array | null>();

  constructor(options: ConstructorParameters<typeof ReadQuorum>[0]) {
    super(options);
    this.#needed = options.needed;
  }

  override add(replica: NodeId, answer: ReadAnswer): void {
    super.add(replica, answer);
    if (answer.ok) this.#replies.set(replica, answer.object);
  }

  override enough(): boolean {
    const replies = [...this.#replies.values()];
    const same = (a: Uint8Array | null, b: Uint8Array | null) => a === b || !!a && !!b && equalBytes(a, b);
    return replies.some((reply) => replies.filter((other) => same(reply, other)).length >= this.#needed);
  }

  override impossible(): boolean {
    return this.settled() && !this.enough();
  }
}

/** Lose data between the nodes `some` and `rest`, in both directions. A network partition would only delay it. */
function lose({ world }: Stage, some: readonly number[], rest: readonly number[], rate = 1): void {
  for (const a of some) {
    for (const b of rest) {
      world.network.link(nodeName(a), nodeName(b)).lossRate = rate;
      world.network.link(nodeName(b), nodeName(a)).lossRate = rate;
    }
  }
}

async function answers(client: Client, key: string): Promise<string[]> {
  const { replicas } = await client.admin("explain", { key: encodeUtf8(key), timeoutMs: 1_000 });
  return replicas.map(({ answer, siblings }) =>
    `${answer} ${siblings.map((sibling) => sibling.sizeBytes).join()}`.trim()
  );
}

/** Make the replicas differ: the first has v2 (2 bytes), the second has v1 (1 byte), the third has nothing. */
async function disagreement(stage: Stage): Promise<{ replicas: number[]; client: Client }> {
  const { cluster } = stage;
  const guide = await cluster.connect();
  const replicas = await replicasOf(guide, "k");
  const [a, b, c] = replicas;
  const client = await cluster.connect({ to: [a!] });
  lose(stage, [c!], [a!, b!]);
  await client.put("k", "1");
  const { context } = await client.get("k");
  lose(stage, [a!], [b!, c!]);
  await client.put("k", "22", { context, w: 1 });
  for (const from of replicas) lose(stage, [from], others(3, from), 0);
  await stage.sleep(12_000); // by then, connections that lost bytes have been replaced
  assertEquals(await answers(client, "k"), ["found 2", "found 1", "missing"]);
  return { replicas, client };
}

// The next three tests stop anti-entropy, so that only reads repair replicas.

testWithSubstitutes(
  "if three replicas hold a new value, an old value and no value, a read with R = 2 returns the new value",
  () => {
    stopAntiEntropy();
    return onStage({ nodes: 3 }, async (stage) => {
      const { client } = await disagreement(stage);
      assertEquals((await client.get("k", { r: 2 })).texts(), ["22"]);
    });
  },
);

testWithSubstitutes(
  "planted bug from RLDB, denamo's predecessor: a read needs R identical replies, so it fails if the replicas differ",
  () => {
    stopAntiEntropy();
    readWith(IdenticalReplies);
    return onStage({ nodes: 3 }, async (stage) => {
      const { client } = await disagreement(stage);
      assertEquals((await failureOf(client.get("k", { r: 2 }))).code, "quorum-unmet");
    });
  },
);

testWithSubstitutes("a read repairs stale replicas, and `explain` shows the repaired copies", () => {
  stopAntiEntropy();
  return onStage({ nodes: 3, seed: 2 }, async (stage) => {
    const { client } = await disagreement(stage);
    await client.get("k", { r: 2 });
    await stage.sleep(500);
    assertEquals(await answers(client, "k"), ["found 2", "found 2", "found 2"]);
    const { coordinator } = await client.admin("status", {});
    assertEquals(coordinator.readRepairs, 2);
  });
});

/** Write a key through a node that does not own it, while the first owner is dead. */
function putPastDeadPrimary(
  judge: (put: Promise<unknown>, client: Client) => Promise<void>,
) {
  const node = { quorum: { sloppy: false } }; // otherwise a fallback could take the write
  return onStage({ nodes: 5, node }, async ({ cluster }) => {
    const primaries = await replicasOf(await cluster.connect(), "k");
    const [nonOwner] = others(5, ...primaries);
    const client = await cluster.connect({ to: [nonOwner!] });
    cluster.kill(primaries[0]!);
    await judge(client.put("k", "v", { timeoutMs: 1_000, w: 1 }), client);
  });
}

Deno.test("if the first owner of a key is dead, another owner takes the put (in RLDB, denamo's predecessor, it failed)", () =>
  putPastDeadPrimary(async (put, client) => {
    await put;
    assertEquals((await client.get("k", { r: 1 })).texts(), ["v"]);
  }));

testWithSubstitutes(
  "planted bug from RLDB, denamo's predecessor: a put tries only the key's first owner, so it fails if that owner is dead",
  () => {
    changeOwners((owners) => owners.slice(0, 1));
    return putPastDeadPrimary(async (put) => {
      await failureOf(put);
    });
  },
);

Deno.test("two members with N = 3 keep two replicas, `status` says so, and W = 3 is refused", () =>
  onStage({ nodes: 2 }, async ({ cluster }) => {
    const client = await cluster.connect();
    await client.put("k", "v");
    assertEquals((await client.get("k", { r: 2 })).texts(), ["v"]);
    const { state, underReplicated } = await client.admin("status", {});
    assertEquals({ state, underReplicated }, { state: "under-replicated", underReplicated: true });
    const { quorum } = await client.admin("clusterState", {});
    assertEquals(quorum, { n: 2, r: 2, w: 2, sloppy: true });
    const refused = await failureOf(client.put("k", "w", { w: 3 }));
    assertEquals([refused.code, refused.definite], ["bad-request", true]);
    assertMatch(
      refused.message,
      /W = 3 is more than the 2 replicas of a key \(the cluster is under-replicated\)/,
    );
    assertMatch((await failureOf(client.get("k", { r: 3 }))).message, /R = 3 is more than the 2 replicas/);
  }));

Deno.test("a one-member cluster with N = 3 serves requests, but refuses a write with W = 2", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    const client = await cluster.connect();
    await client.put("k", "v");
    assertEquals((await client.get("k")).texts(), ["v"]);
    const { state } = await client.admin("status", {});
    assertEquals(state, "under-replicated");
    assertMatch(
      (await failureOf(client.put("k", "w", { w: 2 }))).message,
      /W = 2 is more than the 1 replica/,
    );
  }));

Deno.test("if one of two members is dead, a write fails at its deadline, and writes succeed when that member is back", () =>
  onStage({ nodes: 2 }, async ({ cluster, world, until }) => {
    const client = await cluster.connect({ to: [0] });
    cluster.kill(1);
    const began = world.now();
    const error = await failureOf(client.put("k", "v", { timeoutMs: 2_000 }));
    assertEquals(error.definite, false);
    assert(world.now() - began <= 2_300);
    await cluster.start(1);
    await until(() => client.put("k", "w").then(() => true, () => false));
  }));

Deno.test("every node reports the same ring, and returns what was written through the others", async () => {
  await using cluster = await Cluster.inProcess({ nodes: 4, seed: 3, node: { partitions: 16 } });
  await cluster.run(async () => {
    const clients = await Promise.all([0, 1, 2, 3].map((index) => cluster.connect({ to: [index] })));
    const rings = await Promise.all(clients.map((client) => client.admin("ring", {})));
    assertEquals(new Set(rings.map((ring) => JSON.stringify(ring))).size, 1);
    for (const [index, client] of clients.entries()) await client.put(`k${index}`, `v${index}`);
    for (const client of clients) {
      const values = await Promise.all([0, 1, 2, 3].map((index) => client.get(`k${index}`)));
      assertEquals(values.flatMap((value) => value.texts()), ["v0", "v1", "v2", "v3"]);
    }
  });
});
