/**
 * The message types for reading and writing a key, and for the answers. Clients send requests to nodes. A coordinator
 * may also forward a write to the coordinator of another node. `PROTOCOL.md`, "Requests", explains the layouts.
 */

import {
  failure,
  getBody,
  getSuccess,
  getSuccessFields,
  putBody,
  putSuccess,
} from "../../../actors/messages/coordinator_protocol.ts";
import type { ListPage } from "../../../actors/messages/listing_protocol.ts";
import { clientChange } from "../../../actors/dynamo/atomic/change_layout.ts";
import {
  array,
  boolean,
  checked,
  constant,
  flag,
  instant,
  type LaidOut,
  nullable,
  option,
  optional,
  published,
  rest,
  sized,
  struct,
  text,
  u16,
  u32,
  u64,
  u8,
} from "../../../storage/util/binary.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { message } from "./message.ts";

export const GET = message(16, "get", getBody);
export const PUT = message(17, "put", putBody);
/** The answer to a read that met its quorum. */
export const GOT = message(18, "got", getSuccess);
/** The answer to a write that met its quorum. */
export const DONE = message(19, "done", putSuccess);
/** The answer to a request that failed. */
export const FAILED = message(20, "failed", failure);

/** Notifies a client that a key may have been written since the client read it with the `isWatched` flag. */
export const NOTICE = message(23, "notice", struct({ key: rest }));

const idleWatch = struct({ key: sized(u16), state: text(u16) });
/** A watched key, and the fingerprint of the state that the client has (`net/client/watch.ts`). */
export type IdleWatch = LaidOut<typeof idleWatch>;
const watchCount = checked(u16, (count) => count <= LIMITS.renewedWatches, "too many watches");

/** Asks whether watched keys have changed, and renews the requests for their notices. */
export const RENEW = message(24, "renew", array(watchCount, idleWatch));
const renewed = struct({ ok: constant(true), isUnchanged: array(watchCount, boolean) });
/** For each watch of a `renew`, whether its key is known to be unchanged. */
export type Renewal = LaidOut<typeof renewed>;
export const RENEWED = message(25, "renewed", renewed);

export type ClientChange = LaidOut<typeof clientChange>;

/**
 * The fields of a `ChangeSuccess` that are sent to a client. `got` holds the causal context and any returned values.
 */
const changed = struct({
  ok: constant(true),
  flags: u8,
  isWritten: flag(1),
  nowMs: nullable(2, "follows", u64),
  answer: nullable(4, "follows", sized(u32)),
  got: getSuccess,
});
export type ChangeAnswer = LaidOut<typeof changed>;

/**
 * A request for an atomic change. `createBy` is the end of its lease, after which it may no longer create a version;
 * the default is the request's deadline.
 */
export const CHANGE = message(
  21,
  "change",
  struct({
    flags: u8,
    hasShortTimeout: option(2),
    createBy: optional(1, instant),
    key: sized(u16),
    change: clientChange,
  }),
);
/** The answer to an atomic change that did not fail. This includes a change whose condition was not met. */
export const CHANGED = message(22, "changed", changed);

const { isDeleted, winner, context, values } = getSuccessFields;
const listedPage = struct({
  ok: constant(true),
  flags: u8,
  next: nullable(1, "follows", sized(u16)),
  entries: array(u16, struct({ key: sized(u16), flags: u8, isDeleted, winner, context, values })),
});
/** A page of `list`. It has its own layout, because encoding it as an `admin-reply` takes a quarter of the call. */
export const LISTED = message(26, "listed", published<ListPage>()(listedPage));
