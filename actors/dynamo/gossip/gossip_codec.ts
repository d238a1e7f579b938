/** Encodes and decodes gossip messages: a byte with the format version, then the fields that `rumour.ts` defines. */

import { readWhole } from "../../../storage/util/byte_reader.ts";
import { ByteWriter } from "../../../storage/util/byte_writer.ts";
import { type Gossip, gossip, MAX_RUMOURS } from "./rumour.ts";

const FORMAT = 1;
const HEAD_BYTES = 15;
const RUMOUR_BYTES = 44;
export const GOSSIP_BYTES: number = gossipBytes(MAX_RUMOURS);

export function gossipBytes(rumours: number): number {
  return HEAD_BYTES + RUMOUR_BYTES * rumours;
}

export function encodeGossip(message: Gossip): Uint8Array<ArrayBuffer> {
  const writer = new ByteWriter(gossipBytes(message.rumours.length));
  writer.u8(FORMAT);
  gossip.write(writer, message);
  return writer.result;
}

/** Decode a gossip message. Returns null if the bytes are not a valid message. */
export function decodeGossip(bytes: Uint8Array): Gossip | null {
  return bytes[0] === FORMAT ? readWhole(bytes.subarray(1), gossip.read) : null;
}
