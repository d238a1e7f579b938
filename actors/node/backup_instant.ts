/**
 * Decides which backups of a set belong to one instant (`actors/admin/backup_meeting.ts`). This module is pure.
 *
 * A backup from outside the instant could bring half a transaction into the restored cluster, so it is better left out,
 * like a lost disk. That is safe only while the other backups have a majority of every partition's owners.
 */

import { majorityOf } from "../dynamo/atomic/reading.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { Member, Ring } from "../dynamo/ring/ring.ts";
import type { BackupInstant } from "../messages/backup_protocol.ts";

const TORN = "a transaction may be restored in part";
export const TORN_RISK: string = `the backups are not of one instant, so ${TORN}`;

/** What a manifest says about the instant of its backup. */
export interface PlacedBackup {
  readonly node: NodeId;
  readonly ring: Ring | null;
  /** Null if the backup was made without the other members, and undefined if its release knew no instants. */
  readonly instant?: BackupInstant | null | undefined;
}

/** Whether these members include a majority of the owners of every partition. */
function holdMajorities({ owners, members }: Ring, nodes: readonly NodeId[]): boolean {
  const isIncluded = members.map(({ id }) => nodes.includes(id));
  return owners.every((list) => list.filter((index) => isIncluded[index]).length >= majorityOf(list.length));
}

/** Returns the risks of a backup that `node` has just made. `located` has the members' current addresses. */
export function findInstantRisks(
  ring: Ring,
  located: readonly Member[],
  node: NodeId,
  { members }: BackupInstant,
): string[] {
  const absent = located.filter(({ id }) => !members.includes(id)).map(({ address }) => address);
  if (absent.length === 0) return [];
  const cause = `${absent.join(", ")} took no part in the instant of this backup set`;
  if (!holdMajorities(ring, members)) return [`${cause}, so ${TORN}`];
  const effect = members.includes(node)
    ? "must be replaced after a restore"
    : "restore --all skips this backup";
  return [`${cause}, and ${effect}`];
}

export interface InstantChoice {
  /** The instant that a restore brings back; null if there is none, or it is not among these backups. */
  readonly instant: BackupInstant | null;
  /** The members whose backups must not be restored. */
  readonly skipped: readonly NodeId[];
}

/** Chooses the backups to restore. Members that have none in `backups` are assumed to be restored on other machines. */
export function chooseInstant(backups: readonly PlacedBackup[]): InstantChoice {
  const choices = backups.flatMap(({ instant, ring }) => {
    if (!instant || ring === null) return [];
    const skipped = backups
      .filter((other) => other.instant?.id !== instant.id || !other.instant.members.includes(other.node))
      .map(({ node }) => node);
    const restored = instant.members.filter((id) => !skipped.includes(id));
    return holdMajorities(ring, restored) ? [{ instant, skipped }] : [];
  });
  choices.sort((a, b) => a.skipped.length - b.skipped.length || b.instant.at.localeCompare(a.instant.at));
  if (choices.length > 0) return choices[0]!;
  // A member that was cut off or late does not know whether the others have made a set without it.
  const known = backups.flatMap(({ node, instant }) => [node, ...instant?.members ?? []]);
  const mayBeLeftOut = ({ instant, ring }: PlacedBackup) => {
    if (!instant || ring === null) return false;
    return holdMajorities(ring, ring.members.map(({ id }) => id).filter((id) => !known.includes(id)));
  };
  return { instant: null, skipped: backups.filter(mayBeLeftOut).map(({ node }) => node) };
}
