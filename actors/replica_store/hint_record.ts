/**
 * The encoding of a hint as a record of the hint store's engine. Numbers are big-endian:
 *
 *     version u8   target (16)   partition u16   gcRound u64   object (the rest; actors/dynamo/object/codec.ts)
 *
 * The key of the record is the key of the object. It may already have the maximum length, so the target cannot be added
 * to it. Instead, the hints for each target have a partition of the engine for themselves, which is called a slot. The
 * `partition` in the record is the one that the object belongs to in the ring.
 *
 * Tombstones are garbage-collected in numbered rounds. The GC round is the number of the round in which the object was
 * read or created. It shows whether the hint may be older than a collected tombstone, and so could bring a deleted
 * value back (`actors/dynamo/recovery/gc_rounds.ts`). A merged object has the lowest GC round of its parts.
 */

import { fromHex, putU16, putU64, toHex, u16At, u64At } from "../../storage/util/bytes.ts";
import type { GcTagged } from "../messages/store_protocol.ts";
import type { EncodedObject, NodeId } from "../dynamo/object/ids.ts";

const VERSION = 2;
const ID_BYTES = 16;
const PARTITION_AT = 1 + ID_BYTES;
const GC_ROUND_AT = PARTITION_AT + 2;
const HEADER_BYTES = GC_ROUND_AT + 8;

export interface HintRecord extends GcTagged {
  readonly target: NodeId;
  readonly partition: number;
  /** The hinted object. `decodeHint` does not copy it, so it shares its memory with the record. */
  readonly object: EncodedObject;
}

export function encodeHint({ target, partition, gcRound, object }: HintRecord): Uint8Array {
  const bytes = new Uint8Array(HEADER_BYTES + object.length);
  bytes[0] = VERSION;
  bytes.set(fromHex(target)!, 1);
  putU64(bytes, putU16(bytes, PARTITION_AT, partition), gcRound);
  bytes.set(object, HEADER_BYTES);
  return bytes;
}

/** Returns null if the bytes are not a hint. */
export function decodeHint(bytes: Uint8Array): HintRecord | null {
  if (bytes.length < HEADER_BYTES || bytes[0] !== VERSION) return null;
  return {
    target: toHex(bytes.subarray(1, PARTITION_AT)),
    partition: u16At(bytes, PARTITION_AT),
    gcRound: u64At(bytes, GC_ROUND_AT),
    object: bytes.subarray(HEADER_BYTES),
  };
}
