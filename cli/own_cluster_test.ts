/** Tests that a command which goes on to other members stays in the cluster of the node that the user has named. */

import { assert, assertEquals } from "../storage/util/testing/assert.ts";
import { Simulation } from "../storage/env/simulated/simulation.ts";
import { realEnvironment } from "../net/sockets/real_environment.ts";
import type { NodeChoice } from "./common/command.ts";
import { run } from "./run.ts";
import { MEMBERS } from "./testing/states.ts";
import { CliWorld, FakeRequestError } from "./testing/world.ts";

for (const line of [["backup", "--all", "/backup"], ["bench"], ["get", "-k", "k", "--trace"]]) {
  Deno.test(`${line.join(" ")} names its cluster when it connects to the address of a member`, async () => {
    const ring = { epoch: 1, members: MEMBERS, owners: [[0], [1]] };
    const admin = { ring, clusterState: { quorum: { w: 2 } }, trace: [] };
    const disk = new Simulation({ seed: 1 }).environment("here").disk;
    const world = new CliWorld({ admin, environment: { ...realEnvironment({ node: "denamo" }), disk } });
    const connect = world.connect.bind(world);
    const named: (string | undefined)[] = [];
    Object.assign(world, {
      async connect(addresses: string | string[], { clusterId }: NodeChoice = {}) {
        if (world.addresses.length === 0) return { ...await connect(addresses), clusterId: "trial" };
        named.push(clusterId);
        throw new FakeRequestError("wrong-cluster", true);
      },
    });
    await run(line, world);
    assert(named.length > 0, world.stderr);
    assertEquals([...new Set(named)], ["trial"]);
  });
}
