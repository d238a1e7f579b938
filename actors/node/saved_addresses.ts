/**
 * Saves each member's latest address in the journal, together with the member's start number. This file also keeps a
 * node from starting on a copy of a running node's data directory.
 */

import type { Announcement } from "../dynamo/gossip/addresses.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import { encodeWhole, sentence, struct, u32 } from "../../storage/util/binary.ts";
import { readWhole } from "../../storage/util/byte_reader.ts";
import { WrongDirectoryError } from "./data_directory.ts";
import type { NodeJournal } from "./node_journal.ts";
import type { Settings } from "./settings.ts";
import type { NodeInfo } from "../dynamo/gossip/node_info.ts";

const savedAddress = struct({ startNumber: u32, address: sentence });

export function loadAddress(journal: Pick<NodeJournal, "get">, node: NodeId): Announcement | null {
  const bytes = journal.get(journalKey(node));
  const saved = bytes && readWhole(bytes, savedAddress.read);
  return saved?.address ? { node, startNumber: saved.startNumber, address: saved.address } : null;
}

/** Save a member's address, without waiting for the disk. If a crash loses it, the member announces it again. */
export function saveAddress(
  journal: Pick<NodeJournal, "set">,
  { node, startNumber, address }: Announcement,
): void {
  journal.set(journalKey(node), encodeWhole(savedAddress, { startNumber, address })).catch(() => {});
}

function journalKey(node: NodeId): string {
  return `address/${node}`;
}

/**
 * Refuse to start if this data directory is a copy, and a process runs on the original directory. That process has the
 * same node id, and answers at the node's last known address. A process there with another cluster id is ignored: it
 * belongs to the cluster from whose backup this node was restored.
 *
 * @throws {WrongDirectoryError} that names the directory and the address in use
 */
export async function refuseSecondProcess(
  identify: (address: string) => Promise<NodeInfo>,
  journal: NodeJournal,
  { path, seeds, ring, address }: Pick<Settings, "path" | "seeds"> & {
    readonly ring: Ring;
    readonly address: string;
  },
): Promise<void> {
  const { identity: id, bootId } = journal;
  const before = loadAddress(journal, id)?.address ??
    ring.members.find((member) => member.id === id)?.address;
  // A copy of a single-node cluster may run alongside the original as a separate cluster, unless it has seeds to join.
  const isOnItsOwn = ring.members.length === 1 && seeds.length === 0;
  if (isOnItsOwn || before === undefined || before === address) return;
  const nodeInfo = await identify(before).catch(() => null);
  if (nodeInfo?.nodeId !== id || nodeInfo.bootId === bootId || nodeInfo.clusterId !== ring.clusterId) return;
  throw new WrongDirectoryError(
    `${path} is a copy of the directory of the member at ${before}, which is running; to add a member, start it ` +
      "with an empty directory; to move that member here, stop it first",
  );
}
