/**
 * The binary format of gossip messages. All integers are big-endian:
 *
 * ```text
 * u8   format: 1
 * u8   1 if the message is an answer, otherwise 0
 * u64  ring epoch
 * u32  ring checksum
 * u8   number of rumours, at most 64
 *
 * Each rumour has 41 bytes:
 * 16 bytes  id of the member
 * u32       start number: grows each time the member's process starts
 * 8 bytes   boot id: random, new at each start
 * u32       incarnation
 * u64       heartbeat
 * u8        0: alive, 1: suspect, 2: down
 * ```
 *
 * The frame around a message carries a checksum.
 */

import { type ByteReader, LayoutError, readWhole } from "../runtime/byte_reader.ts";
import { ByteWriter } from "../runtime/byte_writer.ts";
import { type Gossip, type Liveness, MOST_RUMOURS, type Rumour } from "./rumour.ts";

const FORMAT = 1;
const HEAD_BYTES = 15;
const RUMOUR_BYTES = 41;
export const GOSSIP_BYTES: number = gossipBytes(MOST_RUMOURS);
/** A gossip message encodes each of these states as its index in this list. So add new states only at the end. */
const LIVENESS: readonly Liveness[] = ["alive", "suspect", "down"];

export function gossipBytes(rumours: number): number {
  return HEAD_BYTES + RUMOUR_BYTES * rumours;
}

export function encodeGossip({ digest, isAnswer, rumours }: Gossip): Uint8Array<ArrayBuffer> {
  const writer = new ByteWriter(gossipBytes(rumours.length));
  writer.u8(FORMAT);
  writer.u8(isAnswer ? 1 : 0);
  writer.u64(digest.epoch);
  writer.u32(digest.checksum);
  writer.u8(rumours.length);
  for (const { node, life, boot, incarnation, heartbeat, liveness } of rumours) {
    writer.hex(node);
    writer.u32(life);
    writer.hex(boot);
    writer.u32(incarnation);
    writer.u64(heartbeat);
    writer.u8(LIVENESS.indexOf(liveness));
  }
  return writer.result;
}

/** Returns null if the bytes are not a valid message. */
export function decodeGossip(bytes: Uint8Array): Gossip | null {
  return readWhole(bytes, (reader) => {
    if (reader.u8() !== FORMAT) throw new LayoutError("the gossip message has an unknown format");
    const isAnswer = reader.flag();
    const digest = { epoch: reader.u64(), checksum: reader.u32() };
    const count = reader.u8();
    if (count > MOST_RUMOURS) {
      throw new LayoutError("the gossip message has more entries than a cluster can have members");
    }
    return { digest, isAnswer, rumours: reader.many(count, RUMOUR_BYTES, () => readRumour(reader)) };
  });
}

function readRumour(reader: ByteReader): Rumour {
  const [node, life, boot] = [reader.hex(16), reader.u32(), reader.hex(8)];
  const [incarnation, heartbeat, liveness] = [reader.u32(), reader.u64(), LIVENESS[reader.u8()]];
  if (life === 0 || liveness === undefined) {
    throw new LayoutError("the gossip message gives a member an invalid start number or state");
  }
  return { node, life, boot, incarnation, heartbeat, liveness };
}
