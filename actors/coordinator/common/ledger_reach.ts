/** Judges whether this node can reach a majority of the owners of a partition's ledger. */

import { majorityOf } from "../../dynamo/atomic/reading.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import { ledgerKeyOf } from "../../dynamo/object/stored_key.ts";
import type { Messenger } from "./messenger.ts";

/** Whether a ledger lacks a majority without the owners that are known to be down. */
export function isLedgerDown(messenger: Messenger, partition: number): boolean {
  return !hasMajority(messenger, partition, (id) => !messenger.peers.isDown(id));
}

/** Whether a ledger lacks a majority without the owners that are silent or disconnected, even if not yet down. */
export function isLedgerInDoubt(messenger: Messenger, partition: number): boolean {
  return !hasMajority(messenger, partition, (id) => !messenger.peers.missesWrites(id));
}

function hasMajority(
  messenger: Messenger,
  partition: number,
  counts: (id: NodeId) => boolean,
): boolean {
  const { replicas } = messenger.preferenceListOf(ledgerKeyOf(partition));
  return replicas.filter(counts).length >= majorityOf(replicas.length);
}
