/**
 * Messages between a coordinator and the replicas of a key on other nodes. Layouts: `PROTOCOL.md`, "Replicas".
 *
 * The request number in a frame's header is the `ticket`: the id by which the coordinator finds the request when the
 * answer arrives. The sender is not in the message, because it is known from the connection. `decode` returns the whole
 * request, including the fields that are in the header of the frame.
 */

import {
  type Placement,
  type ReadAnswer,
  type ReplicaRead,
  type ReplicaWrite,
  WRITE_REFUSALS,
  type WriteAnswer,
} from "../../../actors/replica_store/protocol.ts";
import type { Keep } from "../../../actors/handoff/protocol.ts";
import type { Frame } from "../frame.ts";
import type { FrameWriter } from "../frame_writer.ts";
import { flags, type Message, ordinal, traced, word } from "./message.ts";

/** The outcomes of a read. An outcome's position is its number on the wire, so new ones are added at the end. */
const READ_CODES = [
  "found",
  "missing",
  "not-whole",
  "not-whole-missing",
  "unreadable",
  "wrong-epoch",
  "overloaded",
  "unavailable",
] as const;

/** The outcomes of a write. An outcome's position is its number on the wire. */
const WRITE_CODES = ["ok", ...WRITE_REFUSALS] as const;

export const WRITTEN: WriteAnswer = { ok: true };
const DEFINITE = 1, EPOCH = 2;
const WITHOUT_VALUES = 1;

/** Write the partition and the epoch of the ring. Every request to a replica begins with them. */
function encodePlacement(writer: FrameWriter, { partition, epoch }: Placement): void {
  writer.u16(partition);
  writer.u64(epoch);
}

/** Write the flags of an answer, and the epoch of the ring if the answer has it. */
function encodeEpoch(writer: FrameWriter, bits: number, epoch: number | undefined): void {
  writer.u8(epoch === undefined ? bits : bits | EPOCH);
  if (epoch !== undefined) writer.u64(epoch);
}

/** Read the epoch of the ring, if the flags say that it follows. */
function decodeEpoch(frame: Frame, bits: number): { epoch?: number } {
  return bits & EPOCH ? { epoch: frame.u64() } : {};
}

/** The request `read` to a replica store. */
export const READ: Message<ReplicaRead> = {
  number: 32,
  name: "read",
  encode(writer, body) {
    encodePlacement(writer, body);
    writer.u8(body.withoutValues ? WITHOUT_VALUES : 0);
    writer.bytes(body.key);
  },
  decode(frame) {
    const { number: ticket, sender: from, deadline } = frame;
    const partition = frame.u16();
    const epoch = frame.u64();
    const isShort = flags(frame, WITHOUT_VALUES) === WITHOUT_VALUES;
    const read = { partition, epoch, key: frame.rest(), ticket, from, deadline };
    return traced(frame, isShort ? { ...read, withoutValues: true } : read);
  },
};

/** The answer to a `read`. The coordinator receives it as the message `replicaRead`. */
export const READ_ANSWER: Message<ReadAnswer> = {
  number: 33,
  name: "read-answer",
  encode(writer, answer) {
    if (answer.ok || answer.code === "not-whole") {
      writer.u8((answer.ok ? 0 : 2) + (answer.object ? 0 : 1));
      if (!answer.object) return;
      writer.u64(answer.stamp ?? 0);
      writer.bytes(answer.object);
    } else {
      writer.u8(ordinal(READ_CODES, answer.code));
      encodeEpoch(writer, 0, answer.epoch);
    }
  },
  decode(frame) {
    const code = word(READ_CODES, frame.u8());
    if (code === "found") return { ok: true, stamp: frame.u64(), object: frame.rest() };
    if (code === "missing") return { ok: true, object: null };
    if (code === "not-whole") return { ok: false, code, stamp: frame.u64(), object: frame.rest() };
    if (code === "not-whole-missing") return { ok: false, code: "not-whole", object: null };
    return { ok: false, code, ...decodeEpoch(frame, flags(frame, EPOCH)) };
  },
};

/** The request `write` to a replica store. */
export const WRITE: Message<ReplicaWrite> = {
  number: 34,
  name: "write",
  encode(writer, body) {
    encodePlacement(writer, body);
    writer.u64(body.stamp);
    writer.u16(body.key.length);
    writer.bytes(body.key);
    writer.bytes(body.object);
  },
  decode: (frame) =>
    traced(frame, {
      partition: frame.u16(),
      epoch: frame.u64(),
      stamp: frame.u64(),
      key: frame.bytes(frame.u16()),
      object: frame.rest(),
      ticket: frame.number,
      from: frame.sender,
    }),
};

/** Asks a node to store a hinted write: a write that the node keeps for a replica that is down. */
export const KEEP: Message<Keep> = {
  number: 36,
  name: "keep",
  encode(writer, body) {
    encodePlacement(writer, body);
    writer.u64(body.stamp);
    writer.hex(body.target);
    writer.u16(body.key.length);
    writer.bytes(body.key);
    writer.bytes(body.object);
  },
  decode: (frame) =>
    traced(frame, {
      partition: frame.u16(),
      epoch: frame.u64(),
      stamp: frame.u64(),
      target: frame.hex(16),
      key: frame.bytes(frame.u16()),
      object: frame.rest(),
      ticket: frame.number,
      from: frame.sender,
    }),
};

/** Asks a node for the hinted writes that it keeps for a key. The answer is a {@link READ_ANSWER}. */
export const READ_HINT: typeof READ = { ...READ, number: 37, name: "read-hint" };

/** Acknowledges several writes to the coordinator at once. The body lists the request ids of the durable writes. */
export const STORED: Message<readonly number[]> = {
  number: 38,
  name: "stored",
  encode(writer, tickets) {
    for (const ticket of tickets) writer.u64(ticket);
  },
  decode: (frame) => frame.many(frame.left / 8, 8, () => frame.u64()),
};

/** A node's answer to a replica write or a hinted write. The coordinator receives it as the message `replicaWrote`. */
export const WRITE_ANSWER: Message<WriteAnswer> = {
  number: 35,
  name: "write-answer",
  encode(writer, answer) {
    writer.u8(answer.ok ? 0 : ordinal(WRITE_CODES, answer.code));
    if (!answer.ok) encodeEpoch(writer, answer.definite ? DEFINITE : 0, answer.epoch);
  },
  decode(frame) {
    const code = word(WRITE_CODES, frame.u8());
    if (code === "ok") return WRITTEN;
    const bits = flags(frame, DEFINITE | EPOCH);
    return { ok: false, code, definite: (bits & DEFINITE) !== 0, ...decodeEpoch(frame, bits) };
  },
};
