/** Finds out for `/readyz` whether incomplete copies prevent all reads through this node. */

import type { NodeId } from "../dynamo/object/ids.ts";
import { preferenceList, type Ring } from "../dynamo/ring/ring.ts";
import { type NodeContext, storeOf } from "../messages/directory.ts";
import type { PeerView } from "../calls/peer_view.ts";
import { ifExpected } from "../../storage/util/expected.ts";

export interface ReadinessOptions {
  readonly node: NodeId;
  readonly ring: () => Ring;
  readonly peers: Pick<PeerView, "answers">;
  /** The default read quorum. */
  readonly r: number;
}

/** The timeout for asking a store. It is short, so that a load balancer's readiness probe does not time out. */
const ASK = { timeoutMs: 400 };

/**
 * Returns why no key can be read, if no partition has R reachable, complete copies and at least one copy is incomplete.
 * Unresponsive stores alone do not make the node unready, because they may only be busy. In a healthy cluster, this
 * asks only the owners of one partition.
 */
export async function whyUnreadable(
  context: Pick<NodeContext, "ref">,
  { node, ring: currentRing, peers, r }: ReadinessOptions,
): Promise<string | null> {
  const ring = currentRing();
  /** The incomplete partitions of each store that has answered. */
  const incomplete = new Map<NodeId, ReadonlySet<number>>();
  const ask = async (id: NodeId) => {
    if (id !== node && !peers.answers(id)) return;
    const integrity = await storeOf(context, id === node ? null : id).ask("integrity", {}, ASK).catch(
      ifExpected(null),
    );
    if (integrity !== null) incomplete.set(id, new Set(integrity.incomplete));
  };
  const isReadable = (partition: number) => {
    const owners = preferenceList(ring, partition);
    const counted = owners.filter(({ id }) => incomplete.get(id)?.has(partition) === false);
    return counted.length >= Math.min(r, owners.length);
  };
  const first = preferenceList(ring, 0).map(({ id }) => id);
  const rest = ring.members.map(({ id }) => id).filter((id) => !first.includes(id));
  for (const ids of [first, rest]) {
    await Promise.all(ids.map(ask));
    if (ring.owners.some((_, partition) => isReadable(partition))) return null;
  }
  const hasIncomplete = incomplete.values().some(({ size }) => size > 0);
  return hasIncomplete ? "no key can be read, because too many replicas may be missing writes" : null;
}
