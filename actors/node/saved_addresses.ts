/**
 * Saves each member's latest address in the journal, under `address/ID`. An entry begins with 4 bytes that say how
 * often the member was started. This file also keeps a node from starting on a copy of a running node's data directory.
 */

import type { Announcement } from "../gossiper/addresses.ts";
import type { NodeId } from "../objects/ids.ts";
import type { Ring } from "../ring_manager/ring.ts";
import { concatBytes, decodeUtf8, encodeUtf8, putU32, u32At } from "../runtime/bytes.ts";
import type { NodeJournal } from "./node_journal.ts";
import type { Facts } from "../gossiper/facts.ts";

const LIFE_BYTES = 4;

export function loadAddress(journal: Pick<NodeJournal, "get">, node: NodeId): Announcement | null {
  const bytes = journal.get(factOf(node));
  if (bytes === null || bytes.length <= LIFE_BYTES) return null;
  const life = u32At(bytes, 0);
  return { node, life, address: decodeUtf8(bytes.subarray(LIFE_BYTES)) };
}

/** Save a member's address, without waiting for the disk. If a crash loses it, the member announces it again. */
export function saveAddress(journal: Pick<NodeJournal, "set">, { node, life, address }: Announcement): void {
  const number = new Uint8Array(LIFE_BYTES);
  putU32(number, 0, life);
  journal.set(factOf(node), concatBytes(number, encodeUtf8(address))).catch(() => {});
}

function factOf(node: NodeId): string {
  return `address/${node}`;
}

/**
 * Refuse to start if this data directory is a copy, and a process runs on the original directory. That process has the
 * same node id, and answers at the node's last known address. A process there with another cluster id is ignored: it
 * belongs to the cluster from whose backup this node was restored.
 *
 * @throws {Error} that names the directory and the address in use
 */
export async function refuseSecondProcess(
  identify: (address: string) => Promise<Facts>,
  journal: NodeJournal,
  { path, ring, address }: { readonly path: string; readonly ring: Ring; readonly address: string },
): Promise<void> {
  const { identity: id, bootId } = journal;
  const before = loadAddress(journal, id)?.address ??
    ring.members.find((member) => member.id === id)?.address;
  if (ring.members.length === 1 || before === undefined || before === address) return;
  const facts = await identify(before).catch(() => null);
  if (facts?.nodeId !== id || facts.bootId === bootId || facts.clusterId !== ring.clusterId) return;
  throw new Error(
    `${path} is a copy of the directory of the member at ${before}, which is running; to add a member, start it ` +
      "with an empty directory; to move that member here, stop it first",
  );
}
