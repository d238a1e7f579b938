/**
 * Tests which owner leads a partition while a member is slow. A slow leader must be replaced, and must lead again once
 * it has recovered. All nodes must agree on the leader; competing leaders would show up as failed increments.
 */

import { Leader } from "../../../actors/coordinator/atomic/leader.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, replicasOf, type Stage } from "../helpers/stage.ts";
import { slowDown } from "../helpers/slow_member_sweep.ts";

/** Increments one key through each of the nodes for a while. Returns the failures, and the leaders in their order. */
async function countThrough({ cluster, world }: Stage, nodes: readonly number[], forMs: number) {
  using _scope = replacementScope();
  const leaders: number[] = [];
  replaceMethod(Leader.prototype, "add", (add) =>
    function (this: Leader, ...parameters) {
      const leader = cluster.nodes.findIndex(({ id }) => id === this.messenger.self);
      if (leaders.at(-1) !== leader) leaders.push(leader);
      add.apply(this, parameters);
    });
  const failures: string[] = [];
  const endAt = world.now() + forMs;
  await Promise.all(nodes.map(async (index) => {
    await using client = await cluster.connect({ to: [index] });
    while (world.now() < endAt) {
      await client.increment("count").catch(({ code }) => failures.push(code));
      await cluster.sleep(100);
    }
  }));
  return { leaders, failures };
}

for (
  const [resource, slowdownMs] of [["disk", 700], ["links", 400], ["cpu", 30], ["starved", 900]] as const
) {
  Deno.test(`a slow leader is replaced, and leads again once it has recovered (${resource}, ${slowdownMs} ms)`, () =>
    onStage({ nodes: 3 }, async (stage) => {
      const [first, second, third] = await replicasOf(await stage.cluster.connect(), "count");
      const healthy = [second!, third!];
      let isOver = false;
      const fault = slowDown(stage, first!, { resource, slowdownMs }, () => isOver);
      await countThrough(stage, healthy, 20_000);
      assertEquals(await countThrough(stage, healthy, 5_000), { leaders: [second!], failures: [] });
      isOver = true;
      await fault;
      stage.world.heal();
      assertEquals(await countThrough(stage, healthy, 40_000), { leaders: [second!, first!], failures: [] });
    }));
}

for (const delayMs of [200, 350, 700, 2_000]) {
  Deno.test(`all nodes keep the same leader if only one of them has a link delay of ${delayMs} ms to it`, () =>
    onStage({ nodes: 3 }, async (stage) => {
      const [first, , third] = await replicasOf(await stage.cluster.connect(), "count");
      const [a, b] = [nodeName(first!), nodeName(third!)];
      for (const link of [stage.world.network.link(a, b), stage.world.network.link(b, a)]) {
        Object.assign(link, { delayMinMs: delayMs, delayMaxMs: delayMs });
      }
      await countThrough(stage, [0, 1, 2], 20_000);
      assertEquals(await countThrough(stage, [0, 1, 2], 10_000), { leaders: [first!], failures: [] });
    }));
}
