/**
 * A simulated cluster for Redis clients that race. One node's links have jitter, so that leaders answer in any order.
 */

import type { NodeOptions, RespOptions } from "../../../actors/node/options.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT } from "../../../net/redis/testing/simulated.ts";
import { removeSubstitutes } from "../../../storage/util/testing/substitute.ts";
import { nodeName, onStage, type Stage } from "./stage.ts";

export const RACES = 300;
/** The number of races in the tests that need fewer. */
export const SHORT_RACES = 60;
const JITTER = { delayMinMs: 0, delayMaxMs: 5 };

export interface RedisScene extends Stage {
  /** Opens a connection to a node. Successive numbers choose the nodes in turn. */
  connect(number: number): Promise<RedisClient>;
}

export function times<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

export async function play<T>(
  race: (scene: RedisScene) => Promise<T>,
  nodes: number = 3,
  resp: Partial<RespOptions> = {},
  node: NodeOptions = {},
): Promise<T> {
  using _ = { [Symbol.dispose]: removeSubstitutes };
  let result!: T;
  await onStage({ nodes, node: { ...node, resp: { ...resp, port: PORT } } }, async (stage) => {
    const { world } = stage;
    for (let other = 0; other < nodes - 1; other++) {
      Object.assign(world.network.link(nodeName(other), nodeName(nodes - 1)), JITTER);
      Object.assign(world.network.link(nodeName(nodes - 1), nodeName(other)), JITTER);
    }
    const { network } = world.environment("redis");
    const connect = (number: number): Promise<RedisClient> =>
      RedisClient.connect(network, { host: `${nodeName(number % nodes)}.invalid`, port: PORT });
    result = await race({ ...stage, connect });
  });
  return result;
}
