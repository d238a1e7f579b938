/**
 * Decides which nodes a client may use, and whether it has permanently lost its cluster.
 *
 * A client belongs to the cluster of the first node that it connects to, and never switches clusters on its own. Member
 * addresses do not identify a cluster: a cluster that is restored from a backup as a test still lists the production
 * addresses, and a node of any cluster may get the address of a dead member. So the client compares the cluster id in
 * every handshake.
 *
 * Only the application can move a client to another cluster. If it uses the client to tell a single, empty node to join
 * a cluster, the client follows that node. Other clients of the node do not.
 *
 * Finding another cluster's node at one address is no reason to give up, because the client's own nodes may just be
 * restarting. Once connected, the client fails with `wrong-cluster` only if such nodes hold most of the addresses that
 * the application gave it.
 */

import type { About } from "../../actors/dynamo/gossip/node_info.ts";
import type { NodeId } from "../../actors/dynamo/object/ids.ts";
import type { ClientFailure } from "./errors.ts";
import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";

/** The reason why the client cannot use the node at an address, although a node answers there. */
export interface Rejection {
  readonly code: "wrong-cluster" | "unauthenticated";
  readonly message: string;
  /** The addresses to which the rejection applies. They may include those of other members of the node's cluster. */
  readonly addresses: readonly string[];
}

/** The cluster to which a client belongs. All connections of the client share this object. */
export class Home {
  /** The id of the only member of the client's cluster; null if there are more. */
  #onlyMember: NodeId | null = null;
  /** The id of the node that this client has told to join a cluster. */
  #joiner: NodeId | null = null;

  /** @param clusterId null until the client has connected to a node that belongs to a cluster */
  constructor(public clusterId: string | null) {}

  /** Call this before the client tells its node to join a cluster. */
  onJoin(): void {
    this.#joiner = this.#onlyMember;
  }

  /** Checks the cluster that the node at `address` reports. Returns null if the client may use the node. */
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

/** Whether a node is alone and serves no keys. It may be about to join a cluster, so its cluster id is not final. */
export function isUndecided({ members, refusing }: About): boolean {
  return members.length === 1 && refusing !== null;
}

/**
 * Returns a permanent failure if most of the `given` addresses lead to another cluster or fail authentication, so that
 * retrying cannot help. Otherwise returns null.
 */
export function permanentFailure(
  given: readonly string[],
  rejections: Iterable<Rejection>,
): ClientFailure | null {
  const all = [...rejections];
  const rejectionAt = (address: string) => all.find(({ addresses }) => addresses.includes(address));
  const found = given.flatMap((address) => rejectionAt(address) ?? []);
  return 2 * found.length > given.length ? definiteFailure(found[0]!.code, found[0]!.message) : null;
}
