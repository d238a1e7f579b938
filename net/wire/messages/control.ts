/**
 * Messages that are not requests for keys: control messages between actors of different nodes, and administrative
 * requests. They are few and varied, so they use MessagePack. Every field is validated before an actor sees it.
 * `PROTOCOL.md`, "Control", has the layouts.
 */

import type { AskErrorCode } from "../../../actors/runtime/messages.ts";
import { decodeMsgpack, encodeMsgpack, MsgpackError } from "../../../storage/util/msgpack.ts";
import {
  type Infer,
  list,
  nullable,
  oneOf,
  type Schema,
  schema,
  SchemaError,
  text,
} from "../../../storage/util/schema.ts";
import { WireError } from "../frames/frame.ts";
import type { Message } from "./message.ts";

/** Declare a message. On the wire, its body is a list of the values of `fields`, in the same order. */
function packed<F extends { readonly [name: string]: Schema<unknown> }>(
  number: number,
  name: string,
  fields: F,
): Message<{ readonly [K in keyof F]: Infer<F[K]> }> {
  const names = Object.keys(fields);
  return {
    number,
    name,
    encode: (writer, body) => writer.bytes(encodeMsgpack(names.map((name) => body[name]))),
    decode(frame) {
      try {
        const values = schema(list(anything, names.length), decodeMsgpack(frame.rest()));
        if (values.length !== names.length) {
          throw new SchemaError("message body", `a list of ${names.length} fields`, values);
        }
        const body = names.map((name, at) => [name, fields[name]!(values[at], name)]);
        return Object.fromEntries(body) as { readonly [K in keyof F]: Infer<F[K]> };
      } catch (error) {
        if (!(error instanceof SchemaError || error instanceof MsgpackError)) throw error;
        throw new WireError("bad-body", error.message);
      }
    },
  };
}

const name = text(64);
/** A validator that accepts any message body. The receiver of the message validates the body later. */
const anything: Schema<unknown> = (value) => value;
const ASK_ERRORS: readonly AskErrorCode[] = [
  "timeout",
  "dead",
  "overloaded",
  "unreachable",
  "aborted",
  "crashed",
];

/**
 * A message to an actor of another node. The request number in the frame's header is 0 if the sender expects no reply.
 * Otherwise it is the id of the sender's `ask` call, plus one.
 */
export const CONTROL = packed(48, "control", { to: name, kind: name, from: name, body: anything });

/** The reply to a `CONTROL` message, with that message's request number. `failure` is null if the actor answered. */
export const CONTROL_REPLY = packed(49, "control-reply", {
  to: name,
  from: name,
  failure: nullable(oneOf(...ASK_ERRORS)),
  body: anything,
});

/** An administrative request to the actor `operator`. */
export const ADMIN = packed(50, "admin", { kind: name, body: anything });

/** The error codes with which an administrative request can fail. */
export const ADMIN_ERRORS = [
  ...ASK_ERRORS,
  "bad-request",
  "forbidden",
  "too-much-memory",
  "internal",
] as const;

/** The reply to an administrative request. */
export type AdminReply =
  | { readonly ok: true; readonly reply: unknown }
  | {
    readonly ok: false;
    readonly code: typeof ADMIN_ERRORS[number];
    readonly message: string;
  };

const REPLY = packed(51, "admin-reply", {
  code: nullable(oneOf(...ADMIN_ERRORS)),
  message: text(4096),
  reply: anything,
});

/** The message that carries an {@link AdminReply}. */
export const ADMIN_REPLY: Message<AdminReply> = {
  ...REPLY,
  encode: (writer, reply) =>
    REPLY.encode(writer, reply.ok ? { code: null, message: "", ...reply } : { ...reply, reply: null }),
  decode(frame) {
    const { code, message, reply } = REPLY.decode(frame);
    return code === null ? { ok: true, reply } : { ok: false, code, message };
  },
};
