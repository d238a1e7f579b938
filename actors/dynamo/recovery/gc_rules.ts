/** The decisions and delays of tombstone collection. `actors/repair/tombstone_collector.ts` explains its phases. */

import { equalBytes } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { NodeId } from "../object/ids.ts";
import type { Ring } from "../ring/ring.ts";

/** The pause between two rounds of tombstone collection. It varies at random by up to a quarter. */
export const GC_EVERY_MS = 60_000;

/**
 * How long the leader of tombstone collection waits after it announces a round, so that all earlier requests and their
 * retries time out. Afterwards, stores refuse objects from before the round. The leader also waits half this time
 * before the announcement.
 */
export const GC_WAIT_MS = 2 * LIMITS.deadlineMs + 2 * LIMITS.peerSilentMs;

/** The leader ends the `list` phase after this time, so that a round has a bounded length. */
export const MAX_LIST_MS = 180_000;
/**
 * The leader ends the `collect` phase after this time. The limit is higher than for the `list` phase, because removing
 * a key costs more than listing it.
 */
export const MAX_COLLECT_MS = 300_000;

/** A member's report at the start of a round of tombstone collection. */
export type GcReport = {
  /** The epoch of the member's ring. */
  readonly epoch: number;
  /** Whether the member can collect tombstones: it knows the latest ring and collection round, and lacks no data. */
  readonly isHealthy: boolean;
  readonly announced: number;
  /** The random id of the member's store, which changes whenever the store starts or loses data. */
  readonly runId: string;
  /** The random id of the list of candidate keys that the member has started for this round. */
  readonly listId: string;
};

/** An owner's response for a list of keys: the hash of each key's object, and optionally its obsolete metadata. */
interface OwnerHashes<History> {
  readonly ok: boolean;
  readonly hashes: readonly (Uint8Array | null)[];
  readonly histories?: readonly (History | null)[] | undefined;
}

/** The member with the lowest id leads tombstone collection. Returns null during a membership change. */
export function chooseLeader(ring: Ring): NodeId | null {
  return ring.change === null ? ring.members[0]!.id : null;
}

/** The number of the next round of tombstone collection: higher than every round number in the members' reports. */
export function nextRound(reports: Iterable<GcReport>): number {
  return 1 + Math.max(0, ...Array.from(reports, ({ announced }) => announced));
}

/**
 * Returns the members that block a collection round, because they did not respond, are not healthy, or have a different
 * ring epoch.
 */
export function findBlockers(ring: Ring, reports: ReadonlyMap<NodeId, GcReport>): NodeId[] {
  return ring.members.map(({ id }) => id).filter((id) => {
    const report = reports.get(id);
    return report === undefined || !report.isHealthy || report.epoch !== ring.epoch;
  });
}

/**
 * Returns the keys for which all owners have stored identical objects; none if an owner did not answer. Each key comes
 * with the obsolete metadata (`actors/dynamo/object/pruning.ts`) that the first owner has reported for it.
 */
export function selectAgreedKeys<History>(
  keys: readonly Uint8Array[],
  owners: readonly OwnerHashes<History>[],
): { key: Uint8Array; hash: Uint8Array; history?: History }[] {
  return keys.flatMap((key, at) => {
    const [first, ...others] = owners.map(({ ok, hashes }) => ok ? hashes[at] ?? null : null);
    if (first === undefined || first === null) return [];
    if (!others.every((hash) => hash !== null && equalBytes(hash, first))) return [];
    const history = owners[0]!.histories?.[at];
    return [{ key, hash: first, ...(history && { history }) }];
  });
}
