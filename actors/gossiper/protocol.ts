import type { Said } from "../replica_store/collection.ts";
import type { Ring } from "../ring_manager/ring.ts";
import type { Announcement } from "./addresses.ts";
import type { MemberView } from "./membership.ts";

export type GossiperProtocol = {
  gossip: [{
    /** Encoded by `gossip_codec.ts`. */
    message: Uint8Array;
    /** The time on the sender's clock. */
    wallMs: number;
    /** The latest rounds of tombstone collection that the sender knows. */
    collection: Said;
    addresses?: readonly Announcement[];
  }, void];
  /** Send gossip to some members. Sent by the gossiper's own timer. */
  round: [Record<never, never>, void];
  ring: [{ ring: Ring }, void];
  /** Raise this node's start number to `life`, so that its gossip overrides older rumours. Sent only by this node. */
  outlive: [{ life: number }, void];
  describe: [Record<never, never>, readonly MemberView[]];
};
