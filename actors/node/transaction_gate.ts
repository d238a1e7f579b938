/** Tells the coordinator whether the upgrade lets a transaction begin (`actors/dynamo/gossip/upgrade.ts`). */

import type { PeerTable } from "../coordinator/common/peer_table.ts";
import { STAGE } from "../dynamo/gossip/upgrade.ts";
import type { NodeSystem } from "../messages/directory.ts";
import type { NodeState } from "./state.ts";

/** The error message names at most this many members. */
const MAX_NAMED = 5;

export class TransactionGate {
  constructor(
    readonly state: NodeState,
    readonly peers: Pick<PeerTable, "isDown">,
    readonly system: NodeSystem,
  ) {}

  /** Returns null if a transaction may begin. Otherwise tries to complete the upgrade, and says what it waits for. */
  knock(): { readonly message: string; readonly isOpening: boolean } | null {
    const { register: { upgrade, addresses }, ring } = this.state;
    if (upgrade.stage === STAGE.complete) return null;
    this.system.ref("registrar").tell("upgradeWanted", {});
    const missing = upgrade.missing();
    if (missing.length === 0) {
      const message = "this node cannot yet record on its disk that it uses transactions; see denamo status";
      return { message, isOpening: true };
    }
    const named = addresses.located(ring.members).filter(({ id }) => missing.includes(id)).slice(
      0,
      MAX_NAMED,
    );
    const message =
      "transactions begin once every member has been running 0.3.0 or later at the same time; " +
      `start or upgrade ${named.map(({ address }) => address).join(", ")}`;
    return { message, isOpening: !upgrade.hasOldMember() && !missing.some((id) => this.peers.isDown(id)) };
  }
}
