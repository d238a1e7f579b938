/**
 * Decides which nodes a client may use, and whether it has lost its cluster for good.
 *
 * A client belongs to the cluster of the first node that it meets, and never changes it. The addresses of members prove
 * nothing: a cluster that is restored for a trial still lists the addresses of production, and a node of any cluster
 * may get the address of a dead member. So the client compares the cluster id in every handshake.
 *
 * Only the application can move a client. If it tells the client's single, empty node to join a cluster, the client
 * goes with that node. Other clients of the node do not.
 *
 * A foreign node at one address is no reason to give up, because the client's own nodes may only be restarting. The
 * client fails with `wrong-cluster` only if foreign nodes hold most of the addresses that the application gave it.
 */

import type { About } from "../../actors/dynamo/gossip/node_info.ts";
import type { NodeId } from "../../actors/dynamo/object/ids.ts";
import type { ClientFailure } from "./errors.ts";
import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";

/** The reason why the client cannot use the node at an address, although a node answers there. */
export interface Rejection {
  readonly code: "wrong-cluster" | "unauthenticated";
  readonly message: string;
  /** The addresses for which the rejection holds: that of the node, and those of the other members of its cluster. */
  readonly addresses: readonly string[];
}

/** The cluster to which a client belongs. All connections of the client share this object. */
export class Home {
  /** The id of the only member of the client's cluster; null if there are more. */
  #onlyMember: NodeId | null = null;
  /** The id of the node that this client has told to join a cluster. */
  #joiner: NodeId | null = null;

  /** @param clusterId null until the client has met a node that belongs to a cluster */
  constructor(public clusterId: string | null) {}

  /** Call this before the client tells its node to join a cluster. */
  onJoin(): void {
    this.#joiner = this.#onlyMember;
  }

  /** Check the report of the node at `address`. Returns null if the client may use the node. */
  meet(address: string, node: NodeId, about: About): Rejection | null {
    if (isUndecided(about)) return null;
    this.clusterId ??= about.clusterId;
    if (node === this.#joiner && about.members.length > 1) {
      [this.clusterId, this.#joiner] = [about.clusterId, null];
    }
    if (about.clusterId === this.clusterId) {
      this.#onlyMember = about.members.length === 1 ? node : null;
      return null;
    }
    const message =
      `${address} belongs to the cluster with the id ${about.clusterId}, not ${this.clusterId}. ` +
      "A client never changes its cluster, so create a new client or restart the application. " +
      "A cluster gets a new id from denamo restore --all, and from each start of denamo cluster without --data";
    const addresses = [address, ...about.members.map((member) => member.address)];
    return { code: "wrong-cluster", message, addresses };
  }
}

/** Whether a node is alone and serves no keys. It may be about to join a cluster, so its cluster id says nothing. */
export function isUndecided({ members, refusing }: About): boolean {
  return members.length === 1 && refusing !== null;
}

/** Returns the failure for a client that reaches no node of its cluster, if a retry cannot help; otherwise null. */
export function lastingFailure(
  given: readonly string[],
  rejections: Iterable<Rejection>,
): ClientFailure | null {
  const all = [...rejections];
  const rejectionAt = (address: string) => all.find(({ addresses }) => addresses.includes(address));
  const found = given.flatMap((address) => rejectionAt(address) ?? []);
  return 2 * found.length > given.length ? definiteFailure(found[0]!.code, found[0]!.message) : null;
}
