/**
 * The cluster must keep accepting writes after a node dies while it proposes a new ring, and no actor may crash when
 * joins fail because of a full disk. A node that restarts with an empty store must use a new id in version vectors, so
 * that no write is lost.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Candidate } from "../../../actors/messages/operator_protocol.ts";
import type { Client } from "../../../net/client/client.ts";
import { nodeName, type Stage, startOutsider } from "../helpers/stage.ts";
import { onStageWithPast } from "../../sim/aged_cluster.ts";
import * as paxos from "../../../actors/dynamo/ring/paxos.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

/** A candidate for joining the cluster. The node answers at its address, but does not ask to join. */
async function startCandidate(client: Client, world: Stage["world"]): Promise<Candidate> {
  const { cluster } = await client.admin("clusterState", {});
  const member = await startOutsider({ world });
  return {
    member,
    cluster,
    partitions: 16,
    n: 3,
    hash: "crc16-slots",
    holdsData: false,
  };
}

for (const loss of ["kept in memory only", "wiped while it was stopped"]) {
  Deno.test(`if a node's store is ${loss}, the restarted node uses a new id in version vectors, and no write is lost`, () =>
    onStageWithPast(
      { nodes: 3, node: { storage: { engine: "memory", persist: loss !== "kept in memory only" } } },
      async (stage) => {
        const { cluster, world, sleep } = stage;
        const before = await cluster.connect({ to: [0] });
        await before.put("k", "first", { w: 3 });
        const { store } = await before.admin("status", {});
        await cluster.stop(0);
        if (loss !== "kept in memory only") {
          const { disk } = world.environment(nodeName(0));
          for (const name of disk.list("data/memory")) disk.remove(`data/memory/${name}`);
        }
        await cluster.start(0);
        const after = await cluster.connect({ to: [0] });
        assert((await after.admin("status", {})).store.writerId !== store.writerId);
        await after.put("k", "second"); // without a context: concurrent with the first
        await sleep(5_000);
        assertEquals((await after.get("k", { r: 3 })).texts().sort(), ["first", "second"]);
      },
    ));
}

testWithSubstitutes(
  "FAULTS 55: if a node dies while it proposes a new ring, the members soon accept writes again",
  () => {
    let isVoting = false;
    let promises = 0;
    let onAllFenced = () => {};
    const outbid = { kind: "outbid", promised: { round: 5, proposal: "f".repeat(32) } } as const;
    substitute(paxos, (original) => ({
      onPrepare: (acceptor, self, request, holdsData) => {
        if (isVoting && request.fence && request.ballot.round === 1) return { acceptor, reply: outbid };
        if (isVoting && request.fence && ++promises === 3) onAllFenced();
        return original.onPrepare(acceptor, self, request, holdsData);
      },
    }));
    return onStageWithPast({ nodes: 3 }, async ({ cluster, world, sleep, until }) => {
      const client = await cluster.connect({ to: [0] });
      const candidate = await startCandidate(client, world);
      const died = Promise.withResolvers<void>();
      onAllFenced = () =>
        queueMicrotask(() => {
          cluster.kill(0);
          died.resolve();
        });
      isVoting = true;
      client.admin("admit", candidate, { timeoutMs: 3_000 }).catch(() => {});
      await died.promise;
      isVoting = false;
      await sleep(1_000);
      await cluster.start(0);
      const other = await cluster.connect({ to: [1] });
      await until(() => other.put("k", "v", { timeoutMs: 1_000 }).then(() => true, () => false));
    });
  },
);

Deno.test("FAULTS 36: joins fail while a member's disk is full, and repeated attempts crash no actor", () =>
  onStageWithPast({ nodes: 3 }, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect({ to: [0] });
    const candidate = await startCandidate(client, world);
    const full = await cluster.connect({ to: [2] });
    world.disk(nodeName(2)).faults.capacityBytes = 0;
    for (let n = 0; n < 12; n++) {
      const outcome = await client.admin("admit", candidate, { timeoutMs: 8_000 }).catch(() => null);
      assert(outcome === null || !outcome.ok);
      await sleep(500);
    }
    const { actors } = await full.admin("status", {});
    assertEquals(actors.filter(({ restarts }) => restarts > 0), []);
    const ended = cluster.node(2).terminated;
    await cluster.stop(2);
    assertEquals(await ended, { reason: "stopped" });
  }));
