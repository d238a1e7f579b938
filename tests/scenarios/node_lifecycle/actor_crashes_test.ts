/**
 * The actors of a node crash while clients make requests. Their supervisors must restart them, the cluster must keep
 * serving, and `status` must count the restarts. If an actor crashes too often, its node must exit and give the reason.
 */

import { INTENSITY } from "../../../actors/node/tree.ts";
import type { NodeInternals } from "../../../net/server/node.ts";
import { opening } from "../../../net/test_cluster/instruments/engines.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { check } from "../../sim/checkers/checkers.ts";
import { History } from "../../sim/checkers/history.ts";
import { planOf } from "../../sim/plans/plan.ts";
import { endingOf } from "../../sim/ending.ts";
import { onStage } from "../helpers/stage.ts";
import { Caller } from "../../sim/workload.ts";
import { work } from "../../sim/application.ts";

const QUORUM = { n: 3, r: 2, w: 2 };

/** Collects tombstones often, because none may be left when the history is checked. */
const SOON: NodeInternals = { tuning: { gcEveryMs: 500, gcWaitMs: 2_000 } };

const ACTORS = [
  "registrar",
  "ring_manager",
  "replica_store",
  "peers",
  "gossiper",
  "backfiller",
  "coordinator",
  "operator",
  "listener",
] as const;

for (const actor of ACTORS) {
  // The checker counts the keys in these stores, because a status counts a key once for each table that has it.
  const stores = new Map<number, Engine>();
  const internals = (index: number): NodeInternals => ({
    ...SOON,
    ...opening("data", async (name, options) => {
      const store = await openEngine(name, options);
      stores.set(index, store);
      return store;
    }),
  });
  Deno.test(`if the actor ${actor} crashes on each node under load, the cluster serves and counts the restarts`, () =>
    onStage({ nodes: 3, seed: 11, internals }, async ({ cluster, world, sleep, until }) => {
      const history = new History(() => world.now());
      const startMs = world.now();
      const plan = { ...planOf(11, { nodes: 3, faults: [] }), quorum: QUORUM };
      const clients = await Promise.all(plan.clients.map((_, index) => {
        const to = [0, 1, 2].map((i) => (i + index) % 3);
        return cluster.connect({ to });
      }));
      // Clients make the planned calls at ten times the planned speed.
      const sleepUntil = (atMs: number) => sleep(startMs + atMs / 10 - world.now());
      const working = Promise.all(plan.clients.map((calls, index) => {
        const name = `c${index}`;
        return work({
          name,
          caller: new Caller(name, clients[index]!, history, QUORUM),
          plan: { keys: plan.keys, timeoutMs: 2_000 },
          clock: world.environment("harness").clock,
          sleepUntil,
          connect: () => cluster.connect(),
        }, calls);
      }));
      for (let crash = 0; crash < 3; crash++) {
        await sleep(200);
        cluster.node(crash).crash(actor);
      }
      await working;
      await sleep(1_000);
      const ending = await endingOf(plan, cluster, history, stores);
      // Each crash may make each client re-send one write.
      const resent = 3 * clients.length;
      const evidence = { n: 3, losses: false, starts: 6, resent, operations: history.operations, ending };
      assertEquals(check(evidence), []);
      const failed = history.operations.filter(({ outcome }) => outcome !== "ok");
      assert(failed.length <= 9, `${failed.length} of ${history.operations.length} calls failed`);
      await until(async () => {
        const states = await Promise.all(clients.map((client) => client.admin("status", {})));
        return states.every(({ actors, state }) =>
          state === "serving" && actors.find(({ name }) => name === actor)?.restarts === 1
        );
      });
    }));
}

Deno.test("if all actors of a node crash at once, the node recovers and still has its data", () =>
  onStage({ nodes: 3, seed: 12 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect({ to: [0] });
    await client.put("k", "v");
    for (const actor of ACTORS) cluster.node(0).crash(actor);
    await sleep(1_000);
    assertEquals((await client.get("k", { r: 3 })).texts(), ["v"]);
  }));

Deno.test("if an actor crashes more often than its supervisor allows, the node ends and gives the reason", () =>
  onStage({ nodes: 3, seed: 13 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect({ to: [0, 1, 2] });
    await client.put("k", "v");
    const node = cluster.node(0);
    let reason = "";
    void node.terminated.then((end) => reason = end.reason);
    for (let crash = 0; crash <= INTENSITY.restarts; crash++) {
      node.crash("coordinator");
      await sleep(1_500);
    }
    assertMatch(reason, /supervisor node gave up: coordinator failed, and 10 restarts within 30000 ms/);
    assertEquals((await client.get("k")).texts(), ["v"]);
    await client.put("k", "w", { context: (await client.get("k")).context });
  }));
