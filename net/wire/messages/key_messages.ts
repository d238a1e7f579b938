/**
 * The message types for reading and writing a key, and for the answers. Clients send requests to nodes. A coordinator
 * may also forward a write to the coordinator of another node. `PROTOCOL.md`, "Requests", explains the layouts.
 */

import {
  failure,
  getBody,
  getSuccess,
  putBody,
  putSuccess,
  timeToLive,
} from "../../../actors/messages/coordinator_protocol.ts";
import { isContentType } from "../../../actors/dynamo/object/object.ts";
import {
  checked,
  constant,
  flag,
  instant,
  type LaidOut,
  nullable,
  optional,
  rest,
  sized,
  struct,
  text,
  u16,
  u32,
  u64,
  u8,
  variants,
} from "../../../storage/util/binary.ts";
import { message } from "./message.ts";

export const GET = message(16, "get", getBody);
export const PUT = message(17, "put", putBody);
/** The answer to a read that met its quorum. */
export const GOT = message(18, "got", getSuccess);
/** The answer to a write that met its quorum. */
export const DONE = message(19, "done", putSuccess);
/** The answer to a request that failed. */
export const FAILED = message(20, "failed", failure);

/** Tells a client that a key may have been written since its `get` with `isWatched`. */
export const NOTICE = message(23, "notice", struct({ key: rest }));

/** The atomic changes that a client may send (`actors/dynamo/atomic/change.ts`). */
const clientChange = variants(
  struct({ kind: constant("read") }),
  struct({
    kind: constant("compareAndSet"),
    flags: u8,
    ttlMs: optional(2, timeToLive),
    expiresMs: optional(4, u64),
    contentType: optional(8, checked(text(u8), isContentType, "a content type that is not valid")),
    context: sized(u32),
    value: nullable(1, "null", rest),
  }),
  struct({
    kind: constant("increment"),
    flags: u8,
    isWhole: flag(1),
    ttlMs: optional(2, timeToLive),
    amount: text(u8),
  }),
);
export type ClientChange = LaidOut<typeof clientChange>;

/** The fields of a `ChangeSuccess` that a client gets. `got` has the context, and any values that are shown. */
const changed = struct({
  ok: constant(true),
  flags: u8,
  isWritten: flag(1),
  nowMs: nullable(2, "follows", u64),
  answer: nullable(4, "follows", sized(u32)),
  got: getSuccess,
});
export type ChangeAnswer = LaidOut<typeof changed>;

/** An atomic change. Without `createBy`, its lease ends at its deadline. */
export const CHANGE = message(
  21,
  "change",
  struct({ flags: u8, createBy: optional(1, instant), key: sized(u16), change: clientChange }),
);
/** The answer to an atomic change that was decided, also if its condition did not hold. */
export const CHANGED = message(22, "changed", changed);
