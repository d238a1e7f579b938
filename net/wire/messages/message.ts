/** Defines what a message on the wire is: a number that never changes, and functions that write and read its body. */

import { encodeUtf8 } from "../../../actors/runtime/bytes.ts";
import { type Frame, WireError } from "../frame.ts";
import type { FrameWriter } from "../frame_writer.ts";

/** One kind of message. */
export interface Message<T> {
  /** The number of this kind of message on the wire. No other kind ever gets this number. */
  readonly number: number;
  readonly name: string;
  /** Write the body. */
  encode(writer: FrameWriter, body: T): void;
  /** Read the whole body. Throws a {@link WireError} if the body is not valid. */
  decode(frame: Frame): T;
}

export interface Header {
  /** The number of the request to which the message belongs; 0 if there is none. */
  readonly number: number;
  /** Milliseconds until the deadline; absent or 0 if there is none. */
  readonly remainingMs?: number;
  /** A trace context of 25 bytes. */
  readonly trace?: Uint8Array | undefined;
}

/** Write a message. If it is larger than the limit, writes nothing and returns false. */
export function writeMessage<T>(writer: FrameWriter, message: Message<T>, header: Header, body: T): boolean {
  writer.begin(message.number, header.number, header.remainingMs ?? 0, header.trace);
  try {
    message.encode(writer, body);
  } catch (error) {
    writer.abandon();
    throw error;
  }
  return writer.end();
}

/** Read the body of a message. Throws a {@link WireError} if the frame contains another message. */
export function readMessage<T>(message: Message<T>, frame: Frame): T {
  if (frame.message !== message.number) {
    throw new WireError("unexpected-message", `expected "${message.name}", not message ${frame.message}`);
  }
  const body = message.decode(frame);
  frame.done();
  return body;
}

/** If the frame of a request has a trace context, add it to the request. */
export function traced<T extends object>({ trace }: Frame, request: T): T {
  return trace === undefined ? request : { ...request, trace };
}

/** Encode a string enum value as its index in `words`. Throws if `words` does not contain the value. */
export function ordinal<T extends string>(words: readonly T[], word: T): number {
  const at = words.indexOf(word);
  if (at < 0) throw new RangeError(`"${word}" cannot be sent: the protocol has no number for it`);
  return at;
}

/** Decode a string enum value from its index in `words`. Throws a {@link WireError} if the index is out of range. */
export function word<T extends string>(words: readonly T[], at: number): T {
  const found = words[at];
  if (found === undefined) throw new WireError("bad-body", `the message has the unknown status code ${at}`);
  return found;
}

/** Read flags. `known` contains all flags that may be set. Throws a {@link WireError} if any other flag is set. */
export function flags(frame: Frame, known: number): number {
  const found = known > 0xff ? frame.u16() : frame.u8();
  if (found & ~known) throw new WireError("bad-body", `the flags ${found} include an unknown flag`);
  return found;
}

const SHORT_BYTES = 1024;

/** Encode a human-readable text as UTF-8, truncated to at most 1 KiB at a character boundary. */
export function shortUtf8(text: string): Uint8Array {
  const bytes = encodeUtf8(text);
  if (bytes.length <= SHORT_BYTES) return bytes;
  let end = SHORT_BYTES;
  while ((bytes[end]! & 0xc0) === 0x80) end--;
  return bytes.subarray(0, end);
}
