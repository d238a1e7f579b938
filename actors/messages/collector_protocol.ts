/** Messages and pure decisions of tombstone collection (`actors/repair/collector.ts`). */

import type { NodeId } from "../dynamo/object/ids.ts";
import type { RoundsReport } from "../dynamo/recovery/gc_rounds.ts";
import type { Hashes, RemovableKey } from "./removal_protocol.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import { equalBytes } from "../../storage/util/bytes.ts";
import { flag, type Infer, integer, type ProtocolOf, record, text } from "../../storage/util/schema.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** A store's random id, which changes whenever the store starts or loses data. */
const runId = text(64);

/** A member's report at the start of a round of tombstone collection. `epoch` is the epoch of its ring. */
const report = record({
  epoch: integer(1),
  /** Whether the member can collect tombstones: it knows the latest ring and collection round, and lacks no data. */
  isWell: flag,
  announced: integer(0),
  runId,
  listed: integer(0),
});
export type GcReport = Infer<typeof report>;

/**
 * A request to take one step of tombstone collection. A member refuses it if its ring has changed since the collection
 * began, or if its store has restarted or lost data.
 */
const step = {
  body: record({ round: integer(1), epoch: integer(1), runId }),
  reply: record({ ok: flag }),
};
export type GcStep = Infer<typeof step.body>;

/** The part of the node's status report about tombstone collection. */
export type CollectionStatus = RoundsReport & {
  /** The member that leads the rounds of tombstone collection; null during a membership change. */
  readonly leader: NodeId | null;
  /** A text for operators: what the tombstone collection is doing, or why its last round ended. */
  readonly says: string;
  /** Members that prevent the tombstone collection, as far as this node knows. */
  readonly waitedFor: readonly NodeId[];
};

export const COLLECTOR_MESSAGES = {
  list: { body: record({ epoch: integer(1) }), reply: report },
  /** Start a round of tombstone collection. Objects that are read or created from now on carry the round's number. */
  announce: step,
  /** Make the hint store refuse objects that were read or created before this round of tombstone collection. */
  close: step,
  /** Make the replica store refuse objects that were read or created before this round of tombstone collection. */
  seal: step,
  /** Make all owners remove the tombstones and old metadata found by the step `list`. Counts the changed copies. */
  collect: { body: step.body, reply: record({ removed: integer(0) }) },
};

export type CollectorProtocol = ProtocolOf<typeof COLLECTOR_MESSAGES> & {
  /** Start a round of tombstone collection, if this node leads the rounds. Sent by the collector's own timer. */
  look: [Record<never, never>, void];
  describe: [Record<never, never>, CollectionStatus];
};

/** The member with the lowest id leads the rounds of tombstone collection. */
export function chooseLeader(ring: Ring): NodeId | null {
  return ring.change === null ? ring.members[0]!.id : null;
}

/** The number of the next round of tombstone collection: higher than every round number in the members' reports. */
export function nextRound(reports: Iterable<GcReport>): number {
  return 1 + Math.max(0, ...Array.from(reports, ({ announced }) => announced));
}

/** The decisions and delays of tombstone collection. Tests replace them to inject a bug or to run faster. */
export const COLLECTOR_CORE = {
  /** The pause between two rounds of tombstone collection. It varies at random by up to a quarter. */
  everyMs: 60_000,
  /**
   * How long the leader of tombstone collection waits after it announces a round, so that all earlier requests and
   * their retries time out. Afterwards, stores refuse objects from before the round. The leader also waits half this
   * time before the announcement.
   */
  waitMs: 2 * LIMITS.deadlineMs + 2 * LIMITS.peerSilentMs,

  /** The members that prevent a round of collection: they did not answer, cannot take part, or have another ring. */
  waitedFor: (ring: Ring, reports: ReadonlyMap<NodeId, GcReport>): NodeId[] =>
    ring.members.map(({ id }) => id).filter((id) => {
      const report = reports.get(id);
      return report === undefined || !report.isWell || report.epoch !== ring.epoch;
    }),

  /**
   * Returns the keys for which all owners have stored identical objects; none if an owner did not answer. Each key
   * comes with the obsolete metadata (`actors/dynamo/object/history.ts`) that the first owner has reported for it.
   */
  agreed: (keys: readonly Uint8Array[], owners: readonly Hashes[]): RemovableKey[] =>
    keys.flatMap((key, at) => {
      const [first, ...others] = owners.map(({ ok, hashes }) => ok ? hashes[at] ?? null : null);
      if (first === undefined || first === null) return [];
      if (!others.every((hash) => hash !== null && equalBytes(hash, first))) return [];
      const history = owners[0]!.histories?.[at];
      return [{ key, hash: first, ...(history && { history }) }];
    }),
};
