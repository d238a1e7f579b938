/**
 * Calls can be slow on a cluster that is not overloaded, because they contend for one key or wait for a slow disk.
 * Admission control (`actors/kv/admission.ts`) must not mistake this for overload and hold up unrelated calls.
 */

import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { simulated } from "../../../net/redis/testing/simulated.ts";
import type { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage } from "../helpers/stage.ts";
import { endOf, forSeconds, offer, times } from "../helpers/traffic_peak.ts";

function slowTwoDisks(world: Simulation, syncMs: number): void {
  for (const index of [0, 1]) {
    Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: syncMs, syncMaxMs: syncMs });
  }
}

Deno.test("HTTP writes that wait for one key do not hold up a read of another key", () =>
  simulatedHttp({ seed: 1, node: { partitions: 16 } }, async (send, cluster) => {
    const world = cluster.simulation!;
    slowTwoDisks(world, 20);
    const writes = times(100, () => send(0, "PUT", "/v1/keys/hot", { body: "v" }));
    await cluster.sleep(100);
    const beganAt = world.now();
    await send(0, "GET", "/v1/keys/other");
    assert(world.now() - beganAt < 100, `${world.now() - beganAt} ms`);
    assertEquals(new Set((await writes).map(({ status }) => status)), new Set([204]));
  }));

Deno.test("the node with the only fast disk allows for the slow disks of the others", () =>
  simulated(1, async (connect, cluster) => {
    const clients = await times(200, () => connect(2));
    slowTwoDisks(cluster.simulation!, 400);
    await cluster.sleep(10_000); // the members find their disks slow
    const replies = await times(200, (at) => clients[at]!.ask(`SET k${at} v`).catch(() => "closed"));
    assertEquals(new Set(replies), new Set(["OK"]));
  }));

Deno.test("more HTTP writes than one key can take are refused, and none ends in doubt", () =>
  simulatedHttp({ seed: 1, node: { partitions: 16 } }, async (send, cluster) => {
    slowTwoDisks(cluster.simulation!, 50);
    const answers = await times(150, async (at) => {
      await cluster.sleep(20 * at);
      return send(0, "PUT", "/v1/keys/hot?timeout=1000", { body: "v" });
    });
    const ends = answers.map(({ status, text }) => status === 204 ? "ok" : JSON.parse(text).error.code);
    assertEquals(new Set(ends), new Set(["ok", "overloaded"]));
  }));

for (const [syncMs, slowMs, rate] of [[700, 5_000, 200], [2_000, 500, 600]] as const) {
  Deno.test(`syncs that suddenly take ${syncMs} ms fail neither writes nor reads with a short timeout`, () =>
    onStage({}, async ({ cluster, world, sleep }) => {
      const client = await cluster.connect();
      await sleep(5_000);
      const [writes, reads] = await Promise.all([
        offer(world, (at) => endOf(client.set(`k${at}`, "v")), forSeconds(4, rate)),
        offer(world, (at) => endOf(client.get(`other${at}`, { timeoutMs: 500 })), forSeconds(4, 20)),
        sleep(1_000).then(() => slowTwoDisks(world, syncMs)),
        sleep(1_000 + slowMs).then(() => slowTwoDisks(world, 1)),
      ]);
      assertEquals(new Set([...writes, ...reads].map(({ end }) => end)), new Set(["ok"]));
    }));
}
