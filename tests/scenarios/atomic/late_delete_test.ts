/** What a sloppy delete does to a counter that is created after it; see `cli/docs/internals/mixing-calls.md`. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { nodeName, onStage, others, replicasOf } from "../helpers/stage.ts";

for (const [afterMs, next] of [[200, 1], [2_000, 12]] as const) {
  Deno.test(`if a counter is created ${afterMs} ms after a sloppy delete, its twelfth increment gives ${next}`, () =>
    onStage({ nodes: 5 }, async ({ cluster, world, sleep }) => {
      await using operator = await cluster.connect();
      const owners = await replicasOf(operator, "k");
      const fallbacks = others(5, ...owners);
      await using atLeader = await cluster.connect({ to: [owners[0]!] });
      await using atFallback = await cluster.connect({ to: [fallbacks[0]!] });
      world.network.partition(owners.map(nodeName), fallbacks.map(nodeName));
      await sleep(10_000);
      assertEquals((await atFallback.delete("k")).sloppy, true);
      await sleep(afterMs);
      for (let count = 1; count <= 11; count++) {
        await atLeader.increment("k");
        await sleep(1_000);
      }
      world.heal();
      await cluster.heal();
      await sleep(30_000); // the hints are delivered
      assertEquals((await operator.get("k", { r: 3 })).texts(), ["11"]);
      assertEquals(await atLeader.increment("k"), next);
    }));
}
