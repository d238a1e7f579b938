/** The messages of the actor `lead`, which executes read-modify-write operations on a key. */

import type { ClientRequest, OriginProtocol } from "./coordinator_protocol.ts";
import { FAILURE_CODES } from "../dynamo/quorum/failure.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { changeSchema } from "./change.ts";
import {
  bytes,
  flag,
  hexId,
  type Infer,
  integer,
  nullable,
  oneOf,
  outcome,
  type ProtocolOf,
  record,
  text,
} from "../../storage/util/schema.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { Traced } from "../runtime/tracing.ts";

const identifiedChange = record({
  key: bytes(LIMITS.storedKeyBytes, 1),
  change: changeSchema,
  timeoutMs: integer(0),
  /** The id of the request. It lets the receiver recognize a retry, so that the change is made only once. */
  requestId: hexId(16),
});
export type IdentifiedChange = Infer<typeof identifiedChange> & Pick<Traced, "trace">;
export type KeyChange = Omit<IdentifiedChange, "requestId">;

const changeOutcome = outcome(
  record({
    isWritten: flag,
    /** The value to return to the client: the old value or the result of an increment. See `Effect` in `change.ts`. */
    answer: nullable(bytes(LIMITS.valueBytes)),
    sizeBytes: integer(0),
    /** The causal context for the client's next write of the key. */
    context: bytes(LIMITS.frameBytes),
  }),
  record({ code: oneOf(...FAILURE_CODES), message: text(1024), definite: flag }),
);
export type AtomicOutcome = Infer<typeof changeOutcome>;

export const LEAD_MESSAGES = {
  /** Change a key at this node. The sender has chosen this node because it is the key's first reachable owner. */
  apply: { body: identifiedChange, reply: changeOutcome },
};

export type LeadProtocol = OriginProtocol & ProtocolOf<typeof LEAD_MESSAGES> & {
  /** Find the key's lead (the first owner that can be reached), and let it make the change. Never sent to a peer. */
  change: [KeyChange & Pick<ClientRequest, "patient">, AtomicOutcome];
  /** The connection to a member broke, so the outcome of requests that were sent to it is unknown. */
  peerLost: [{ node: NodeId }, void];
  /** This node's coordinator has crashed, and will not answer the requests that were under way. */
  abandoned: [Record<never, never>, void];
  /** Answer requests whose deadline has passed. Sent by the actor's own timer. */
  tick: [Record<never, never>, void];
};
