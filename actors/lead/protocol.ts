/** The messages of the actor `lead`, which makes changes that depend on the present value of a key. */

import type { ClientRequest, Failure, OriginProtocol } from "../coordinator/protocol.ts";
import type { NodeId, RequestId } from "../objects/ids.ts";
import type { Change, Effect } from "./change.ts";

export interface KeyChange {
  readonly key: Uint8Array;
  readonly change: Change;
  readonly timeoutMs: number;
}

/** `isWritten`: whether anything was written. `context`: the versions that the client has now seen. */
export type ChangeOutcome =
  | (
    & { readonly ok: true; readonly isWritten: boolean; readonly context: Uint8Array }
    & Pick<Effect, "answer" | "sizeBytes">
  )
  | Failure;

/** The request id makes sure that a retried change is made only once. */
export interface IdentifiedChange extends KeyChange {
  readonly requestId: RequestId;
}

export type LeadProtocol = OriginProtocol & {
  /** Find the key's lead (the first owner that can be reached), and let it make the change. Sent only by this node. */
  change: [KeyChange & Pick<ClientRequest, "patient">, ChangeOutcome];
  /** Make a change at this node, because the sender has found it to be the first reachable owner of the key. */
  apply: [IdentifiedChange, ChangeOutcome];
  /** The connection to a member broke. The member may have made changes without answering. Sent only by this node. */
  peerLost: [{ node: NodeId }, void];
  /** This node's coordinator has crashed, and will not answer the requests that were under way. */
  abandoned: [Record<never, never>, void];
  /** Answer requests whose deadline has passed. Sent by the actor's own timer. */
  tick: [Record<never, never>, void];
};
