/** The answers of a replica to a read and to a write. `net/PROTOCOL.md`, "Replicas", explains the layouts. */

import {
  constant,
  flag,
  hex,
  type LaidOut,
  type Layout,
  option,
  optional,
  recurringHex,
  rest,
  since,
  struct,
  u32,
  u64,
  u8,
  variants,
} from "../../../storage/util/binary.ts";
import { HASH_BYTES } from "../object/hash.ts";
import { RECENT_TERMS } from "../object/layout.ts";

/** The round of tombstone collection in which the sender read or created an object. */
export const gcRound = u64;

/** The tombstone collection round in which a replica read an object. Undefined is encoded as 0. */
const heldGcRound: Layout<number | undefined> = {
  ...gcRound,
  write: (to, value) => gcRound.write(to, value ?? 0),
};

const found = { gcRound: heldGcRound, object: rest };

/** The replica does not have the key. */
const missing = { object: constant(null) };

/** The replica's copy of the partition may lack acknowledged writes, so its answer does not count towards R. */
const incomplete = { ok: constant(false), code: constant("incomplete") };

/** The replica's ring epoch. Only sent with the error `wrong-epoch`: the partition's owners have changed. */
const epoch = optional(2, u64);

/**
 * The replica's term for the partition. Included only in a response to an atomic call, and not while the replica may
 * have forgotten a term (`actors/dynamo/atomic/reading.ts`).
 */
const termed = { flags: u8, term: optional(1, recurringHex(RECENT_TERMS)) };

/**
 * The hash of the complete object (`hashOfWhole` in `read_quorum.ts`). Set only if the replica omitted the values from
 * its response. The replica has verified the omitted values.
 */
const wholeHash = optional(2, hex(HASH_BYTES));

/**
 * Set in a response to an atomic read if the replica may have received the object's last atomic change after learning
 * of a later term (`comesLate` in `reading.ts`).
 */
const isLateCopy = option(4);

/**
 * A replica's answer to a read. `unreadable`: the record is damaged, or the disk cannot read it now. `over-max-bytes`:
 * the record exceeds the `maxBytes` of the read. `wrong-epoch` without an epoch: the replica is waiting for the result
 * of a vote on a join that transfers no data.
 */
export const readAnswer = variants(
  struct({ ok: constant(true), ...termed, wholeHash, isLateCopy, ...found }),
  struct({ ok: constant(true), ...termed, ...missing }),
  struct({ ...incomplete, ...found }),
  struct({ ...incomplete, ...missing }),
  ...(["unreadable", "wrong-epoch", "overloaded", "unavailable"] as const).map((code) =>
    struct({ ok: constant(false), code: constant(code), flags: u8, epoch })
  ),
  struct({ ok: constant(false), code: constant("over-max-bytes"), sizeBytes: u32 }),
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
  /**
   * Never sent by a replica. A leader's coordinator records this code in place of an acknowledgement that does not
   * count, because the replica reported a later term or no term.
   */
  "other-term",
] as const;

export type WriteRefusal = typeof WRITE_REFUSALS[number];

/**
 * Set in the acknowledgement of a leader's write, unless the replica holds a sibling that the leader has not seen
 * (`actors/dynamo/atomic/unseen.ts`).
 */
const hasNoUnseen = option(2);

/** Set in a refusal or a failure whose cause is a full disk. */
export const isDiskFull = since(3, option(16), undefined);

/**
 * A replica's answer to a write. If `ok` is true, the write is as durable as the setting `storage.sync` demands. If
 * `definite` is true, the write was certainly not stored.
 */
export const writeAnswer = variants(
  struct({ ok: constant(true), ...termed, hasNoUnseen }),
  ...WRITE_REFUSALS.map((code) =>
    struct({ ok: constant(false), code: constant(code), flags: u8, definite: flag(1), epoch, isDiskFull })
  ),
);

export type WriteAnswer = LaidOut<typeof writeAnswer>;
