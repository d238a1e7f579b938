import { redisExecutor } from "../../../net/redis/executor.ts";
import type { Clock } from "../../../storage/env/environment.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import { machinesOf } from "../../dynamo/ring/machines.ts";
import type { CoordinatorOptions } from "../common/options.ts";
import { PeerTable } from "../common/peer_table.ts";

/** The options of a healthy node's coordinator, with strict quorums of two. */
export function testOptions(self: NodeId, clock: Pick<Clock, "now">): CoordinatorOptions {
  return {
    executor: redisExecutor(),
    peers: new PeerTable(self, clock),
    isReady: () => true,
    isDiskSlow: () => false,
    quorum: { r: 2, w: 2, sloppy: false },
    machinesOf,
    missedKeys: { add: () => {} },
    wallMs: () => null,
    onReach: () => {},
    gcRounds: { sealed: 0 },
    budget: { observe: () => {}, trySpend: () => true },
  };
}
