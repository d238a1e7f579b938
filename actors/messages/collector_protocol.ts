/** The messages of tombstone collection (`actors/repair/tombstone_collector.ts`). */

import type { NodeId } from "../dynamo/object/ids.ts";
import type { RoundsReport } from "../dynamo/recovery/gc_rounds.ts";
import type { BacklogTrend } from "../dynamo/recovery/gc_backlog.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import {
  flag,
  hexId,
  type Infer,
  integer,
  list,
  type ProtocolOf,
  record,
  text,
} from "../../storage/util/schema.ts";

/** A store's random id, which changes whenever the store starts or loses data. */
const runId = text(64);
const listId = text(64);

/** The schema of a `GcReport`. */
const report = record({
  epoch: integer(1),
  isHealthy: flag,
  announced: integer(0),
  runId,
  listId,
});

/**
 * A request to enter a phase of tombstone collection. A member refuses it if its ring has changed since the collection
 * began, or if its store has restarted or lost data. `listed` is the number of keys that the member reported in its
 * last reply to `list`.
 */
const phaseMessage = {
  body: record({ round: integer(1), epoch: integer(1), runId, listId, listed: integer(0) }),
  reply: record({ ok: flag }),
};
export type GcPhaseRequest = Infer<typeof phaseMessage.body>;

/**
 * A request to work on a long-running phase for a few seconds. The reply's `count` is the total over all steps so far.
 */
const stepMessage = { body: phaseMessage.body, reply: record({ ok: flag, count: integer(0), isDone: flag }) };
export type GcProgress = Infer<typeof stepMessage.reply>;

/** The part of the node's status report about tombstone collection. */
export type CollectionStatus = RoundsReport & {
  /** The member that leads the rounds of tombstone collection; null during a membership change. */
  readonly leader: NodeId | null;
  /** A message for operators: what tombstone collection is doing, or why its last round ended. */
  readonly activity: string;
  /** Members that block tombstone collection, as far as this node knows. */
  readonly waitedFor: readonly NodeId[];
  /** Whether tombstone collection is keeping up with the rate of deletes. */
  readonly backlog: BacklogTrend;
};

export const COLLECTOR_MESSAGES = {
  /** Start a new list of collectable keys, and discard the previous list. */
  begin: { body: record({ epoch: integer(1) }), reply: report },
  /** List the collectable keys on which all owners agree. The reply counts the keys listed so far. */
  list: stepMessage,
  /** Start a round of tombstone collection. Objects that are read or created from now on carry the round's number. */
  announce: phaseMessage,
  /** Make the hint store refuse objects that were read or created before this round of tombstone collection. */
  close: { body: phaseMessage.body, reply: record({ ok: flag, hasOldHints: flag }) },
  /**
   * Confirm that the listed keys have been flushed, and make the replica store refuse objects from before this round.
   */
  seal: phaseMessage,
  /**
   * Make all owners remove the tombstones and old metadata found by the phase `list`. The reply counts the copies that
   * were changed.
   */
  collect: stepMessage,
  /** Announces the end of the round. The round succeeded if `waitedFor`, the members that blocked it, is empty. */
  end: { body: record({ activity: text(256), waitedFor: list(hexId(16), LIMITS.members) }) },
};

export type CollectorProtocol = ProtocolOf<typeof COLLECTOR_MESSAGES> & {
  /** Start a round of tombstone collection, if this node leads the rounds. Sent by the collector's own timer. */
  tick: [Record<never, never>, void];
  /** Have the replica store flush the listed keys. Sent by the collector's own timer. */
  flush: [Record<never, never>, void];
  describe: [Record<never, never>, CollectionStatus];
};
