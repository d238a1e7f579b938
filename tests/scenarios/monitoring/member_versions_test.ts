/** During a rolling upgrade, an operator must see which members still run the old release. */

import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { OVERVIEW_MEMBERS } from "../../../actors/messages/overview.ts";
import { VERSION } from "../../../net/server/node.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { onStage } from "../helpers/stage.ts";
// The command loads this module when it runs, and a simulation cannot wait for that.
import "../../../cli/common/config.ts";

Deno.test("cluster-state shows the version of every live member, even if one overview cannot ask them all", () =>
  onStage({ nodes: OVERVIEW_MEMBERS + 2, node: { partitions: 12 } }, async ({ cluster, world, sleep }) => {
    const { addresses } = cluster;
    await cluster.kill(1);
    await sleep(10_000);
    const cli = new CliWorld({ environment: world.environment("operator") });
    cli.connect = () => cluster.connect({ to: [0] });
    assertEquals(await run(["cluster-state"], cli), 0, cli.stderr);
    const members: { address: string; version: string | null }[] = JSON.parse(cli.stdout).members;
    assertEquals(
      Object.fromEntries(members.map(({ address, version }) => [address, version])),
      Object.fromEntries(addresses.map((address, index) => [address, index === 1 ? null : VERSION])),
    );
  }));
