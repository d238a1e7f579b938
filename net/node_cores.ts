import { COORDINATOR_CORE } from "../actors/coordinator/core.ts";
import { GOSSIPER_CORE } from "../actors/gossiper/gossiper.ts";
import { HANDOFF_CORE } from "../actors/handoff/handoff.ts";
import { HINT_STORE_CORE } from "../actors/handoff/hint_store.ts";
import { LISTING_CORE } from "../actors/listing/core.ts";
import { NODE_MEMORY_CORE } from "../actors/node/stores.ts";
import { ANTI_ENTROPY_CORE } from "../actors/repair/anti_entropy.ts";
import { COLLECTOR_CORE } from "../actors/repair/collection_core.ts";
import { EXPIRER_CORE } from "../actors/repair/expirer.ts";
import { MOVER_CORE } from "../actors/repair/mover.ts";
import { REFILLER_CORE } from "../actors/repair/refiller.ts";
import { REPLICA_STORE_CORE } from "../actors/replica_store/options.ts";
import { RING_MANAGER_CORE } from "../actors/ring_manager/ring_manager.ts";
import { LISTENER_CORE } from "./native/listener_options.ts";
import type { Version } from "./wire/messages/handshake.ts";

/** Pure functions that make a node's decisions. A test can replace one with a faulty version to simulate a bug. */
export const NODE_CORES = {
  coordinator: COORDINATOR_CORE,
  ringManager: RING_MANAGER_CORE,
  replicaStore: REPLICA_STORE_CORE,
  gossiper: GOSSIPER_CORE,
  refiller: REFILLER_CORE,
  expirer: EXPIRER_CORE,
  antiEntropy: ANTI_ENTROPY_CORE,
  hintStore: HINT_STORE_CORE,
  handoff: HANDOFF_CORE,
  mover: MOVER_CORE,
  collector: COLLECTOR_CORE,
  keyLister: LISTING_CORE,
  memory: NODE_MEMORY_CORE,
  listener: LISTENER_CORE,
};

/**
 * The decision functions to replace. `version`: the protocol version to speak, to imitate an older release.
 *
 * @internal
 */
export type NodeCores =
  & { readonly [Part in keyof typeof NODE_CORES]?: Partial<(typeof NODE_CORES)[Part]> }
  & { readonly version?: Version };

/** Returns the given decision functions, and {@link NODE_CORES} for the rest. */
export function allCores(cores: NodeCores): typeof NODE_CORES {
  const parts = Object.keys(NODE_CORES) as (keyof typeof NODE_CORES)[];
  const all = parts.map((part) => [part, { ...NODE_CORES[part], ...cores[part] }]);
  return Object.fromEntries(all);
}
