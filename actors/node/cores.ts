import { GOSSIPER_CORE } from "../membership/gossiper.ts";
import { HANDOFF_CORE } from "../repair/handoff.ts";
import { ANTI_ENTROPY_CORE } from "../repair/anti_entropy.ts";
import { COLLECTOR_CORE } from "../messages/collector_protocol.ts";
import { REBALANCER_CORE } from "../membership/rebalancer.ts";
import { REFILLER_CORE } from "../repair/refiller.ts";
import { RING_MANAGER_CORE } from "../membership/ring_manager.ts";

/** Pure functions that make a node's decisions. A test can replace one with a faulty version to simulate a bug. */
export const NODE_CORES = {
  ringManager: RING_MANAGER_CORE,
  gossiper: GOSSIPER_CORE,
  refiller: REFILLER_CORE,
  antiEntropy: ANTI_ENTROPY_CORE,
  handoff: HANDOFF_CORE,
  rebalancer: REBALANCER_CORE,
  collector: COLLECTOR_CORE,
};
