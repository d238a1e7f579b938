/** A simulated cluster whose nodes have Redis ports. */

import type { RespOptions } from "../../../actors/node/options.ts";
import { Cluster } from "../../test_cluster/cluster.ts";
import { RedisClient } from "./redis_client.ts";

/** The Redis port of every node. */
export const PORT = 6380;

/** Run a task with a simulated cluster. `connect` opens a connection to the Redis port of a node. */
export async function simulated(
  seed: number,
  task: (connect: (index: number) => Promise<RedisClient>, cluster: Cluster) => Promise<void>,
  resp: Partial<RespOptions> = {},
): Promise<void> {
  await using cluster = await Cluster.inProcess({ seed, node: { resp: { ...resp, port: PORT } } });
  const { network } = cluster.simulation!.environment("redis");
  const hosts = cluster.addresses.map((address) => address.split(":")[0]!);
  await cluster.run(() =>
    task((index) => RedisClient.connect(network, { host: hosts[index]!, port: PORT }), cluster)
  );
}
