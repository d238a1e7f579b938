/** Creates the trust of a node for tests of a single actor. */

import type { NodeJournal } from "../node_journal.ts";
import { FULL_TRUST, type TrustEvidence } from "../../dynamo/recovery/trust.ts";
import { JournalTrustKeeper } from "../trust_keeper.ts";

/** The evidence of a member that has forgotten nothing, and that the other member has confirmed. */
export const CONFIRMED: TrustEvidence = {
  ...FULL_TRUST,
  others: ["other"],
  gone: [],
  isJoining: false,
  isCopy: false,
  wasAlone: false,
  acceptedBy: ["other"],
  hasComparedRounds: true,
};

/** Returns a keeper that starts with full trust, except for `doubts`. By default, every save succeeds. */
export function testTrust(
  doubts: Partial<TrustEvidence> = {},
  setAll: NodeJournal["setAll"] = () => Promise.resolve(),
  onOlderCopy: () => void = () => {},
): JournalTrustKeeper {
  return new JournalTrustKeeper(
    { ...CONFIRMED, ...doubts },
    { setAll, settle: () => Promise.resolve() },
    onOlderCopy,
  );
}
