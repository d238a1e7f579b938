/**
 * The changes that several actors of a node may want to know, and the actors that subscribe to each of them.
 *
 * A publisher names only the topic. Each subscriber gets a message of the same name, even if its mailbox is full, so
 * topics are for rare changes only. The subscriptions are a static table rather than actor state, so a restart cannot
 * lose them. A subscriber gets the changes in the order in which they were published. Changes that are published while
 * it restarts wait in its mailbox. A restarted subscriber has forgotten all earlier changes, so it must ask for the
 * current state when it starts.
 */

import type { Liveness } from "../dynamo/gossip/rumour.ts";
import type { LeaderPriority } from "../dynamo/gossip/leader_priority.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import type { ActorContext } from "../runtime/actor.ts";
import type { Protocol } from "../runtime/messages.ts";
import type { ActorName, NodeContext, NodeDirectory } from "./directory.ts";

/** The body of the message for each topic. */
export interface Topics {
  /** The ring has changed. The ring manager publishes this on each change, and also whenever it starts. */
  ring: { ring: Ring };
  /** A member has become alive, suspect or down. The gossiper publishes this. */
  liveness: { node: NodeId; liveness: Liveness };
  /** Another member has announced its leader priority. The gossiper publishes this. */
  leaderPriority: { node: NodeId; priority: LeaderPriority };
  /** A member has accepted this node's connection. The actor `peers` publishes this. */
  peerConnected: { node: NodeId };
  /** The connection to a member broke, or could not be opened. The actor `peers` publishes this. */
  peerLost: { node: NodeId };
  /** A member is late in replying to a request from this node's Redis port. The port publishes this. */
  peerLate: { node: NodeId };
}

/** The name of an actor whose protocol has the message of the topic `T`. */
export type Subscriber<T extends keyof Topics> = {
  [N in ActorName]: NodeDirectory[N] extends Record<T, [infer B, void]> ? Topics[T] extends B ? N : never
    : never;
}[ActorName];

/** The subscribers of each topic, in the order in which they get its message. */
const SUBSCRIBERS: { readonly [T in keyof Topics]: readonly Subscriber<T>[] } = {
  // `peers` comes first, so that the other actors can reach a new member.
  ring: ["peers", "replica_store", "gossiper", "coordinator"],
  liveness: ["coordinator", "handoff"],
  leaderPriority: ["coordinator"],
  peerConnected: ["gossiper"],
  peerLost: ["coordinator", "key_lister"],
  peerLate: ["coordinator"],
};

/** Sends a change to all subscribers of its topic. */
export function publish<T extends keyof Topics>(
  publisher: Pick<NodeContext, "announce">,
  topic: T,
  body: Topics[T],
): void {
  // The cast is safe: the type of `SUBSCRIBERS` guarantees that each subscriber accepts the message.
  const announce = publisher.announce as ActorContext<Protocol>["announce"];
  for (const actor of SUBSCRIBERS[topic]) announce(actor, topic, body);
}
