import { GOSSIPER_CORE } from "../membership/gossiper.ts";
import { HANDOFF_CORE } from "../repair/handoff.ts";
import { HINT_STORE_CORE } from "../replica_store/hint_store.ts";
import { NODE_MEMORY_CORE } from "./stores.ts";
import { ANTI_ENTROPY_CORE } from "../repair/anti_entropy.ts";
import { COLLECTOR_CORE } from "../messages/collector_protocol.ts";
import { EXPIRER_CORE } from "../repair/expirer.ts";
import { REBALANCER_CORE } from "../membership/rebalancer.ts";
import { REFILLER_CORE } from "../repair/refiller.ts";
import { REPLICA_STORE_CORE } from "../replica_store/options.ts";
import { RING_MANAGER_CORE } from "../membership/ring_manager.ts";

/** Pure functions that make a node's decisions. A test can replace one with a faulty version to simulate a bug. */
export const NODE_CORES = {
  ringManager: RING_MANAGER_CORE,
  replicaStore: REPLICA_STORE_CORE,
  gossiper: GOSSIPER_CORE,
  refiller: REFILLER_CORE,
  expirer: EXPIRER_CORE,
  antiEntropy: ANTI_ENTROPY_CORE,
  hintStore: HINT_STORE_CORE,
  handoff: HANDOFF_CORE,
  rebalancer: REBALANCER_CORE,
  collector: COLLECTOR_CORE,
  memory: NODE_MEMORY_CORE,
};
