/** Tests that the overview counts only the requests of members that still report. */

import { Cluster } from "../../../net/test_cluster/cluster.ts";
import { EVERY_MS } from "../../../net/http/event_routes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";

for (const fault of ["killed", "frozen"]) {
  Deno.test(`overview: the requests of a ${fault} member stop counting once it has missed one report`, async () => {
    await using cluster = await Cluster.inProcess({ seed: 1, node: { partitions: 16 } });
    await cluster.run(async () => {
      const [viewer, reader] = [await cluster.connect({ to: [0] }), await cluster.connect({ to: [2] })];
      const look = async () => {
        await cluster.sleep(EVERY_MS);
        return await viewer.admin("overview", {});
      };
      await look();
      for (let n = 0; n < 30; n++) await reader.get("k");
      const before = await look();
      assert(before.sample.reads > 5, `${before.sample.reads} reads per second`);
      if (fault === "killed") await cluster.kill(2);
      else cluster.simulation!.pauseNode("node3");
      await look();
      const { sample, members } = await look();
      const { rates } = members.find(({ address }) => address === cluster.addressOf(2))!;
      assertEquals([sample.reads, rates, sample.partial], [0, null, { counted: 2, members: 3 }]);
      if (fault === "frozen") cluster.simulation!.resumeNode("node3");
    });
  });
}
