/** Defines what a message on the wire is: a number that never changes, and functions that write and read its body. */

import type { Layout } from "../../../storage/util/binary.ts";
import { type Frame, WireError } from "../frames/frame.ts";
import type { FrameWriter } from "../frames/frame_writer.ts";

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

/** Declares a message whose body has this layout. */
export function message<T>(number: number, name: string, layout: Layout<T>): Message<T> {
  return { number, name, encode: layout.write, decode: layout.read };
}

/** If the frame of a request has a trace context, add it to the request. */
export function traced<T extends object>({ trace }: Frame, request: T): T {
  return trace === undefined ? request : { ...request, trace };
}
