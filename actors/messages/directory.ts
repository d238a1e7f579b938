/**
 * The directory of a node: the name of each actor, and the messages that it accepts.
 *
 * `context.ref("gossiper")` and `system.ref({ node, actor: "replica_store" })` get their types from this table, so a
 * wrong name, message or body does not compile. A new actor needs a line here, and one in `actors/node/tree.ts`. Names
 * that arrive from other nodes are checked at run time, against `net/wire/registry.ts`.
 */

import type { NodeId } from "../dynamo/object/ids.ts";
import type { ActorContext, ActorSpec } from "../runtime/actor.ts";
import type { Accepting, Address, Name, Protocol, Ref } from "../runtime/messages.ts";
import type { ActorSystem } from "../runtime/system.ts";
import type { AccessProtocol } from "./access_protocol.ts";
import type { CollectorProtocol } from "./collector_protocol.ts";
import type { CoordinatorProtocol, PortProtocol } from "./coordinator_protocol.ts";
import type { GossiperProtocol } from "./gossiper_protocol.ts";
import type { HandoffProtocol, HintStoreProtocol } from "./handoff_protocol.ts";
import type { KeyListerProtocol } from "./listing_protocol.ts";
import type { HttpProtocol, ListenerProtocol, PeersProtocol } from "./network_protocol.ts";
import type { OperatorActorProtocol } from "./operator_protocol.ts";
import type { RedisPortProtocol } from "./redis_port_protocol.ts";
import type { AntiEntropyProtocol, BackfillerProtocol, ExpirerProtocol } from "./repair_protocol.ts";
import type { RebalancerProtocol, RingManagerProtocol } from "./ring_protocol.ts";
import type { ReplicaStoreProtocol } from "./store_protocol.ts";
import type { RegistrarProtocol } from "./registrar_protocol.ts";

/** A timer of a periodic task has fired (`actors/node/housekeeper.ts`). */
export type HousekeeperProtocol = { due: [{ task: () => void }, void] };

/** The actors of a node, in the order in which they start. */
export type NodeDirectory = {
  registrar: RegistrarProtocol;
  ring_manager: RingManagerProtocol;
  replica_store: ReplicaStoreProtocol;
  hint_store: HintStoreProtocol;
  peers: PeersProtocol;
  gossiper: GossiperProtocol;
  backfiller: BackfillerProtocol;
  expirer: ExpirerProtocol;
  anti_entropy: AntiEntropyProtocol;
  handoff: HandoffProtocol;
  rebalancer: RebalancerProtocol;
  collector: CollectorProtocol;
  access: AccessProtocol;
  coordinator: CoordinatorProtocol;
  key_lister: KeyListerProtocol;
  operator: OperatorActorProtocol;
  housekeeper: HousekeeperProtocol;
  listener: ListenerProtocol;
  http: HttpProtocol;
  redis_port: RedisPortProtocol;
};

export type ActorName = Name<NodeDirectory>;

/** The name of an actor that serves clients. */
export type PortName = Accepting<NodeDirectory, PortProtocol>;

/** The address of an actor that can receive the coordinator's answer to a request. */
export type ReplyAddress = Address<PortName | "coordinator">;

/** The specification of a node's actor that accepts the messages of protocol `P`. */
export type NodeActor<P extends Protocol> = ActorSpec<P, NodeDirectory>;

/** The context of an actor of a node. Omit `P` in code that several actors use. */
export type NodeContext<P extends Protocol = Protocol> = ActorContext<P, NodeDirectory>;

export type NodeSystem = ActorSystem<NodeDirectory>;

/** Returns a reference to the replica store of `node`, or to the local store if `node` is null. */
export function storeOf(context: Pick<NodeContext, "ref">, node: NodeId | null): Ref<ReplicaStoreProtocol> {
  const actor = "replica_store";
  return context.ref(node === null ? actor : { node, actor });
}
