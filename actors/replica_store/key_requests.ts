/**
 * A coordinator's requests to the replicas of a key, and their answers. `net/PROTOCOL.md`, "Replicas", explains the
 * layouts.
 *
 * These requests do not use the reply mechanism of the actor runtime. Instead, the store sends its answer to the
 * coordinator as a separate message (`actors/coordinator/coordinator_protocol.ts`). The receiver takes the sender's id
 * from the connection and not from the message, so that no node can pretend to be another one.
 */

import {
  constant,
  flag,
  hex,
  inHeader,
  type LaidOut,
  type Layout,
  option,
  optional,
  rest,
  sized,
  struct,
  u16,
  u64,
  u8,
  variants,
} from "../runtime/binary.ts";
import type { Traced } from "../runtime/tracing.ts";

const request = {
  /** The number by which the coordinator finds its request when the answer arrives. 0 means "do not answer". */
  ticket: inHeader(({ number }) => number),
  from: inHeader(({ sender }) => sender),
  partition: u16,
  /** The epoch of the ring in which the sender found the owners of the partition. */
  epoch: u64,
};

export const replicaRead = struct({
  ...request,
  /** When the coordinator stops waiting, on the local monotonic clock. After that time the replica does not answer. */
  deadline: inHeader(({ deadline }) => deadline),
  flags: u8,
  /** Whether the coordinator needs only the versions, so that the replica may leave out the values. */
  withoutValues: option(1),
  key: rest,
});
export type ReplicaRead = LaidOut<typeof replicaRead> & Traced;

/** The round of tombstone collection in which the sender read or created an object. */
const stamp = u64;

/** An object that the replica must merge into its stored object. */
export const replicaWrite = struct({ ...request, stamp, key: sized(u16), object: rest });
export type ReplicaWrite = LaidOut<typeof replicaWrite> & Traced;

/** An object that a hint store must keep for the replica `target`, which is away. */
export const keep = struct({ ...request, stamp, target: hex(16), key: sized(u16), object: rest });
export type Keep = LaidOut<typeof keep> & Traced;

/** The fields that all requests to a replica have. */
export type ReplicaRequest = Omit<ReplicaWrite, "stamp" | "object">;

/** The tombstone collection round in which a replica read an object. Undefined is encoded as 0. */
const heldStamp: Layout<number | undefined> = { ...stamp, write: (to, value) => stamp.write(to, value ?? 0) };
const found = { stamp: heldStamp, object: rest };
/** The replica does not have the key. */
const missing = { object: constant(null) };
/** The replica's copy of the partition may lack acknowledged writes, so its answer does not count towards R. */
const incomplete = { ok: constant(false), code: constant("not-whole") };
/** The replica's ring epoch. Only sent with the error `wrong-epoch`: the partition's owners have changed. */
const epoch = optional(2, u64);

/** A replica's answer to a read. `unreadable`: the record is damaged, or the disk cannot read it now. */
export const readAnswer = variants(
  struct({ ok: constant(true), ...found }),
  struct({ ok: constant(true), ...missing }),
  struct({ ...incomplete, ...found }),
  struct({ ...incomplete, ...missing }),
  ...(["unreadable", "wrong-epoch", "overloaded", "unavailable"] as const).map((code) =>
    struct({ ok: constant(false), code: constant(code), flags: u8, epoch })
  ),
);
export type ReadAnswer = LaidOut<typeof readAnswer>;

/** Why a replica refused a write. The network protocol sends a position in this list, so only append to it. */
export const WRITE_REFUSALS = [
  "wrong-epoch",
  "overloaded",
  "unavailable",
  "unreadable",
  "corrupt",
  /** The object has a version that is attributed to this store, but the store never created that version. */
  "future-dot",
  "ring-changing",
  "hints-full",
  /** The object may hold a deleted value whose tombstone is already gone. The sender must read the key again. */
  "collected",
] as const;
export type WriteRefusal = typeof WRITE_REFUSALS[number];

/**
 * A replica's answer to a write. If `ok` is true, the write is as durable as the setting `storage.sync` demands. If
 * `definite` is true, the write was certainly not stored.
 */
export const writeAnswer = variants(
  struct({ ok: constant(true) }),
  ...WRITE_REFUSALS.map((code) =>
    struct({ ok: constant(false), code: constant(code), flags: u8, definite: flag(1), epoch })
  ),
);
export type WriteAnswer = LaidOut<typeof writeAnswer>;
