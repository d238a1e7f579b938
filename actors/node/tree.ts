/**
 * The supervision tree of a node: its actors, in the order in which they start. They stop in reverse order.
 *
 * If an actor crashes, only this actor is restarted. It gets its state from the disk and from the actors that start
 * before it. Some actors keep in-memory state across a restart, among them the gossiper, because its heartbeat counter
 * must never decrease; the registrar, because a suspected loss of data must be remembered even if saving it has failed;
 * and the coordinator, whose table of peers other actors read. After too many restarts, the process exits.
 */

import type { AnyActorSpec } from "../runtime/actor.ts";
import { type Access, access } from "../admin/access.ts";
import { coordinator } from "../coordinator/coordinator.ts";
import type { CoordinatorOptions } from "../coordinator/common/options.ts";
import { gossiper, type GossiperOptions } from "../membership/gossiper.ts";
import { handoff, type HandoffOptions } from "../repair/handoff.ts";
import { hintStore, type HintStoreOptions } from "../replica_store/hint_store.ts";
import { keyLister, type KeyListerOptions } from "../key_lister/key_lister.ts";
import { operator } from "../admin/operator.ts";
import type { OperatorOptions } from "../admin/options.ts";
import { collector, type CollectorOptions } from "../repair/tombstone_collector.ts";
import { expirer, type ExpirerOptions } from "../repair/expirer.ts";
import { antiEntropy, type AntiEntropyOptions } from "../repair/anti_entropy.ts";
import { backfiller, type BackfillerOptions } from "../repair/backfill.ts";
import { rebalancer, type RebalancerOptions } from "../membership/rebalancer.ts";
import type { ReplicaStoreOptions } from "../replica_store/options.ts";
import { replicaStore } from "../replica_store/replica_store.ts";
import { ringManager, type RingManagerOptions } from "../membership/ring_manager.ts";
import type { SupervisorSpec } from "../runtime/supervisor.ts";
import type { NodeDirectory } from "../messages/directory.ts";
import { housekeeper, type PeriodicTask } from "./housekeeper.ts";

/** The process ends if actors restart more than `restarts` times within `withinMs`. */
export const INTENSITY = { restarts: 10, withinMs: 30_000 } as const;

export interface NodeParts {
  readonly registrar: AnyActorSpec<NodeDirectory>;
  readonly ringManager: RingManagerOptions;
  readonly replicaStore: ReplicaStoreOptions;
  readonly peers: AnyActorSpec<NodeDirectory>;
  readonly gossiper: GossiperOptions;
  readonly backfiller: BackfillerOptions;
  readonly expirer: ExpirerOptions;
  readonly antiEntropy: AntiEntropyOptions;
  readonly hintStore: HintStoreOptions;
  readonly handoff: HandoffOptions;
  readonly rebalancer: RebalancerOptions;
  readonly collector: CollectorOptions;
  readonly access: Access;
  readonly coordinator: CoordinatorOptions;
  readonly keyLister: KeyListerOptions;
  readonly operator: OperatorOptions;
  readonly periodicTasks: readonly PeriodicTask[];
  readonly listeners: readonly AnyActorSpec<NodeDirectory>[];
}

export function nodeTree(parts: NodeParts): SupervisorSpec<NodeDirectory> {
  return {
    name: "node",
    strategy: "one-for-one",
    intensity: INTENSITY,
    children: [
      parts.registrar, // writes the state that many actors read: registrar.ts
      ringManager(parts.ringManager), // the ring, and votes on the next one
      replicaStore(parts.replicaStore), // this node's copies of its partitions, in a storage engine
      hintStore(parts.hintStore), // keeps writes for members that are down, in its own storage engine
      parts.peers, // one connection to every other member: net/native/peers.ts
      gossiper(parts.gossiper), // which members are alive
      backfiller(parts.backfiller), // fetches the data that this node lacks
      expirer(parts.expirer), // deletes values that have expired
      antiEntropy(parts.antiEntropy), // compares replicas and repairs differences
      handoff(parts.handoff), // delivers hints when their members are back
      rebalancer(parts.rebalancer), // drives membership changes until they are complete
      collector(parts.collector), // removes tombstones when no node has a copy of the deleted value any more
      access(parts.access), // the users of the cluster and their rights
      coordinator(parts.coordinator), // reads, writes and atomic changes
      keyLister(parts.keyLister), // lists the keys of the whole cluster
      operator(parts.operator), // status, explain, membership changes
      housekeeper(parts.periodicTasks), // periodic tasks: disk reserve, disk probe, address check, trace export
      ...parts.listeners, // accept clients: net/native/listener.ts, net/http/http_actor.ts, net/redis/redis_port.ts
    ],
  };
}
