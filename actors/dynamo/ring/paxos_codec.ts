/** How a node's journal stores the node's vote on the next ring. */

import { decodeMsgpack, encodeMsgpack, MsgpackError } from "../../../storage/util/msgpack.ts";
import { nullable, record, schema, SchemaError } from "../../../storage/util/schema.ts";
import { type Acceptor, acceptRequest, ballotSchema, ringSchema } from "./paxos.ts";
import type { Ring } from "./ring.ts";
import { decodeRing, encodeRing } from "./ring_codec.ts";

const ballot = nullable(ballotSchema);
const stored = record({
  ring: ringSchema,
  promised: ballot,
  accepted: nullable(acceptRequest),
  fenced: ballot,
});

/** Encodes a member's Paxos acceptor state for the node's journal. The journal adds the checksum. */
export function encodeAcceptor({ ring, promised, accepted, fenced }: Acceptor): Uint8Array {
  const vote = accepted && { ballot: accepted.ballot, ring: encodeRing(accepted.ring) };
  return encodeMsgpack({ ring: encodeRing(ring), promised, accepted: vote, fenced });
}

export type DecodedAcceptor =
  | { readonly ok: true; readonly acceptor: Acceptor }
  | { readonly ok: false; readonly message: string };

/** Decodes a member's Paxos acceptor state. If the bytes are damaged, `ok` is false; the function never throws. */
export function decodeAcceptor(bytes: Uint8Array): DecodedAcceptor {
  try {
    const { ring, promised, accepted, fenced } = schema(stored, decodeMsgpack(bytes));
    const vote = accepted && { ballot: accepted.ballot, ring: soundRing(accepted.ring) };
    return { ok: true, acceptor: { ring: soundRing(ring), promised, accepted: vote, fenced } };
  } catch (error) {
    if (error instanceof MsgpackError || error instanceof SchemaError) {
      return { ok: false, message: error.message };
    }
    throw error;
  }
}

function soundRing(bytes: Uint8Array): Ring {
  const decoded = decodeRing(bytes);
  if (!decoded.ok) throw new SchemaError("ring", `a valid ring (${decoded.message})`, bytes);
  return decoded.ring;
}
