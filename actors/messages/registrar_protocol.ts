/** The messages of the registrar (`actors/node/registrar.ts`). None is ever sent to a peer. */

import type { Announcement } from "../dynamo/gossip/addresses.ts";
import type { Introduction, ProcessStart } from "../dynamo/gossip/node_info.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { RoundsReport } from "../dynamo/recovery/gc_rounds.ts";
import type { FoundStore, ReportedEvent, StoreTrust } from "../dynamo/recovery/trust.ts";
import type { CurrentRing } from "./ring_protocol.ts";

/** The registrar does not wait for the disk. A sender that needs a durable change waits for `saved`. */
type Saving<T = void> = { readonly saved: Promise<T> };

/** The parts of a gossip message that the registrar records. */
export interface GossipNews {
  readonly from: NodeId;
  readonly gcRounds: RoundsReport;
  readonly addresses: readonly Announcement[];
  readonly starts: readonly (ProcessStart & { readonly node: NodeId })[];
}

export type RegistrarProtocol = {
  /** The ring manager has saved a ring or a vote. */
  current: [CurrentRing, void];
  /** An event changes the trust. `olderCopies` is the value that the sender read in the register. */
  note: [{ event: ReportedEvent; olderCopies: number }, Saving];
  /** The replica store has opened its engine. The journal entries `metadata` are saved atomically with the trust. */
  storeOpened: [
    FoundStore & { metadata: readonly (readonly [name: string, bytes: Uint8Array])[] },
    StoreTrust & Saving,
  ];
  /** Enter a phase of tombstone collection. `saved` says whether it was entered. */
  phase: [{ phase: "announce" | "close" | "seal"; round: number }, Saving<boolean>];
  /** A member has admitted this node, and has reported its progress in tombstone collection. */
  admitted: [RoundsReport, void];
  heard: [GossipNews, void];
  /** A member has stated its own address. */
  located: [Announcement, void];
  /** The listener is about to accept a node's process. */
  introduced: [Introduction, Saving];
  /** A member remembers a start of this node that the journal may lack. */
  forgotten: [ProcessStart, void];
};
