/**
 * Remembers the starts of the members' processes. Each start has a number that grows, and a random boot id.
 *
 * The problem: an older copy of a node's disk is put back. The node has then forgotten the writes that it acknowledged
 * and its votes on new rings since the copy was made, and does not know this. The naive attempt: every member remembers
 * the start number of a node, and refuses lower numbers. But if the node starts several times before it reaches a
 * member, its number grows past the remembered one.
 *
 * The idea: a node saves the boot ids of its starts, and sends them in each handshake. Before a member accepts the
 * node, it saves the boot id of the node's current start. If this boot id is missing in a later handshake, the member
 * refuses the node, and tells it which start is missing. So the node learns that its directory is an older copy
 * (`NodeJournal.outlive`). A node sends votes and acknowledgements only to members that have accepted it.
 *
 * A member that does not know the missing start accepts the older copy. So if a directory was copied or restored
 * (`NodeJournal.isCopy`), the node votes, and its answers count for reads, only after every member has accepted it. One
 * case is still open: `isCopy` does not detect a snapshot of the whole disk. Then the node may answer reads although
 * data is missing, and may vote twice, until it reaches a member that knows the missing start.
 */

import type { NodeId } from "../dynamo/object/ids.ts";
import { array, encodeWhole } from "../../storage/util/binary.ts";
import { readWhole } from "../../storage/util/byte_reader.ts";
import type { MetadataEntry, NodeJournal } from "./node_journal.ts";
import { type Introduction, type ProcessStart, processStart } from "../dynamo/gossip/node_info.ts";

const savedStarts = array(null, processStart);
/** The maximum number of process starts remembered per node. Further starts that gossip reports are ignored. */
const MAX_STARTS = 64;

export class Starts {
  /** Maps each node to its known process starts: the one from its last handshake, and later ones learned by gossip. */
  readonly #known = new Map<NodeId, readonly ProcessStart[]>();

  constructor(readonly journal: Pick<NodeJournal, "get" | "set">) {}

  /**
   * Detects a connecting node that runs on an old copy of its disk. Its handshake lists its past process starts.
   * Returns the latest start of that node that is known here and missing from the list; null if there is none.
   */
  forgottenBy({ nodeId, bootId, pastBootIds }: Introduction): ProcessStart | null {
    const isForgotten = (start: ProcessStart) =>
      start.bootId !== bootId && !pastBootIds.includes(start.bootId);
    return this.#of(nodeId).findLast(isForgotten) ?? null;
  }

  /** Saves the id and number of a connecting node's current process start. If saving fails, they stay in memory. */
  async onIntroduced({ nodeId, startNumber, bootId }: Introduction): Promise<void> {
    const known = this.#of(nodeId);
    if (known.length !== 1 || known[0]!.bootId !== bootId) {
      await this.#remember(nodeId, [{ startNumber, bootId }]);
    }
  }

  /** Saves another member's report that the node `nodeId` has started. Ignores the report if a later start is known. */
  onHeard(nodeId: NodeId, { startNumber, bootId }: ProcessStart): void {
    const known = this.#of(nodeId);
    const isNews = known.every((start) => start.startNumber < startNumber && start.bootId !== bootId);
    if (isNews && known.length < MAX_STARTS) {
      void this.#remember(nodeId, [...known, { startNumber, bootId }]);
    }
  }

  async #remember(nodeId: NodeId, starts: readonly ProcessStart[]): Promise<void> {
    this.#known.set(nodeId, starts);
    await this.journal.set(journalKey(nodeId), encodeWhole(savedStarts, starts)).catch(() => {});
  }

  #of(nodeId: NodeId): readonly ProcessStart[] {
    let known = this.#known.get(nodeId);
    if (known === undefined) {
      known = readWhole(this.journal.get(journalKey(nodeId)) ?? new Uint8Array(0), savedStarts.read) ?? [];
      this.#known.set(nodeId, known);
    }
    return known;
  }
}

/** Returns the journal entries that erase the recorded process starts of these nodes. */
export function forgetStarts(nodes: readonly NodeId[]): MetadataEntry[] {
  return nodes.map((node) => [journalKey(node), new Uint8Array(0)]);
}

function journalKey(node: NodeId): string {
  return `lives/${node}`;
}
