/** Finds the actors of a node by their names. */

import type { NodeId } from "../dynamo/object/ids.ts";
import type { ReplicaStoreProtocol } from "./store_protocol.ts";
import type { ActorContext } from "../runtime/actor.ts";
import type { Protocol, Ref } from "../runtime/messages.ts";

/** Returns a reference to the replica store of `node`, or to the local store if `node` is null. */
export function storeOf(
  context: Pick<ActorContext<Protocol>, "ref">,
  node: NodeId | null,
): Ref<ReplicaStoreProtocol> {
  const actor = "replica_store";
  return context.ref<ReplicaStoreProtocol>(node === null ? actor : { node, actor });
}
