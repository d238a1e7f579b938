/**
 * Decides how far a node may rely on its data directory. This module is pure; `actors/node/trust_keeper.ts` saves its
 * results.
 *
 * A directory may be damaged, moved, restored from a backup, or replaced by an older copy. So the node may have
 * forgotten four things. For each of them, there is a rule that prevents harm:
 *
 * - votes on the ring: the node does not vote, until an operator lets all members vote again;
 * - acknowledged writes: its answers do not count for reads, until it has fetched the writes from the other owners. If
 *   a crash only tore the tail of its log, the reachable owners may be enough (`incomplete.ts`);
 * - deletes whose tombstones were collected: its copies may still contain the deleted data. So the node sends nothing
 *   from a copy until the copy was compared with the other copies or fetched again;
 * - rounds of tombstone collection: the node could accept data that was deleted. So it accepts no data, until the other
 *   members have reported the numbers of their rounds.
 *
 * Only the other members know whether a directory is an older copy. They may remember a start of the node that its
 * journal lacks (`actors/node/start_numbers.ts`), or they may have finished a round of tombstone collection without it.
 * A member that has just joined, or runs on an older copy itself, can detect neither. Such a member confirms the node,
 * and the confirmation holds until another member objects.
 *
 * {@link atStart} and {@link after} collect the {@link TrustEvidence}, and {@link decideTrust} turns it into the {@link
 * Trust}. A node may have several doubts at once:
 *
 * | doubt in the evidence   | meanwhile                                | the event that usually ends it   |
 * | ----------------------- | ---------------------------------------- | -------------------------------- |
 * | not {@link isChecked}   | the stores serve and accept nothing      | `accepted` and `comparedRounds`  |
 * | `isCopy`                | no votes; all members must accept it     | `settled`                        |
 * | not `remembersVotes`    | no votes                                 | `voteRestored`                   |
 * | `missing: "last"`       | copies start as torn, unless missing     | `backfilled`                     |
 * | `missing: "any"`        | every copy starts as lost                | `backfilled`, `partlyBackfilled` |
 * | `lost` lists partitions | these copies start as lost               | `backfilled`, `partlyBackfilled` |
 * | `outdated: "all"`       | the stores serve and accept nothing      | `storeChecked`, with a list      |
 * | `outdated` lists some   | these copies serve and accept nothing    | `outdated`, with a shorter list  |
 * | `rounds: "doubted"`     | no writes or hint reads, unless alone    | `learnedRounds`                  |
 * | `rounds: "new"`         | accepts writes; creates none as fallback | `learnedRounds`                  |
 *
 * While `outdated` is "all", backfill events are ignored. A `ring` event also satisfies {@link isChecked} if
 * the new ring has no other member whose confirmation is required.
 *
 * `incomplete.ts` explains torn and lost copies. `replica_states.ts` says which operations a copy allows.
 */

import { assert } from "../../../storage/util/assert.ts";
import type { Damage } from "../../../storage/engine/engine.ts";
import type { NodeId } from "../object/ids.ts";

/**
 * Says how far a node may rely on its data directory, and so which actions are safe. The ring manager, the gossiper,
 * both stores and tombstone collection read this value.
 */
export interface Trust extends Pick<SavedTrust, "missing" | "lost" | "outdated" | "hasDiscarded"> {
  /** Whether the node may vote on the next ring. */
  readonly mayVote: boolean;
  /**
   * Whether the stores may serve data. False until other members have checked whether the data directory is an older
   * copy. For an older copy, also false until the store has marked its partitions as outdated.
   */
  readonly isConfirmed: boolean;
  /** Whether the node knows the latest round of tombstone collection, so it can refuse objects of earlier rounds. */
  readonly knowsCollected: boolean;
  /** Whether the node must still learn from other members how many rounds of tombstone collection they have run. */
  readonly isLearningRounds: boolean;
  /** Whether the replica store and the hint store may accept writes. */
  readonly mayTake: boolean;
}

/**
 * The metadata of a data directory that must survive a restart. The node's journal stores it
 * (`actors/node/trust_record.ts`).
 */
export interface SavedTrust {
  /** Whether the node remembers every Paxos vote that it has cast on changes of the ring. */
  readonly remembersVotes: boolean;
  /** Which acknowledged writes every partition may lack. `"last"` means only the writes made just before a crash. */
  readonly missing: "nothing" | "last" | "any";
  /** The partitions that have lost records, and so may lack any write regardless of `missing`. */
  readonly lost: readonly number[];
  /** Whether the store lacks writes for certain, because it was lost or damaged (`last_copy.ts`). Default: false. */
  readonly hasDiscarded?: boolean;
  /** The partitions that may still hold deleted values. `"all"` means that every partition may. */
  readonly outdated: readonly number[] | "all";
  /**
   * Whether the node knows the latest round numbers of tombstone collection. `new`: the node has just joined.
   * `doubted`: the node may have forgotten rounds.
   */
  readonly rounds: "sure" | "new" | "doubted";
}

/** The state to save for a node whose data directory is intact and up to date. */
export const FULL_TRUST: SavedTrust = {
  remembersVotes: true,
  missing: "nothing",
  lost: [],
  outdated: [],
  rounds: "sure",
};

/** The state to save for a node whose data directory may be outdated: after a restore, a rollback or journal damage. */
export const NO_TRUST: SavedTrust = {
  remembersVotes: false,
  missing: "any",
  lost: [],
  outdated: "all",
  rounds: "doubted",
};

/** Whether any partition of the store may lack an acknowledged write. */
export function mayLackWrites({ missing, lost }: Pick<SavedTrust, "missing" | "lost">): boolean {
  return missing !== "nothing" || lost.length > 0;
}

/** The node's membership in the current ring: the other members, and whether the node is joining. */
export interface PlaceInRing {
  /** The ids of the other members. */
  readonly others: readonly NodeId[];
  /**
   * The members whose confirmation is not required: those that are marked as permanently lost and, unless this node's
   * directory was moved or restored, staged members without data.
   */
  readonly gone: readonly NodeId[];
  readonly isJoining: boolean;
}

/** The evidence on whether a node's data directory is up to date: its saved state, and the events since its start. */
export interface TrustEvidence extends SavedTrust, PlaceInRing {
  /** True if the data directory was moved or restored, until all members have checked that it is up to date. */
  readonly isCopy: boolean;
  /** Whether the node was the only member at its start. Then no other node can tell that its directory is outdated. */
  readonly wasAlone: boolean;
  /** The members that have accepted a handshake from this node. Unless `isCopy` is set, only the first is kept. */
  readonly acceptedBy: readonly NodeId[];
  /** Whether the node has checked with another member that it missed no round of tombstone collection. */
  readonly hasComparedRounds: boolean;
}

/** An event that changes how far a node may rely on its data directory. */
export type TrustEvent =
  /** The ring has changed. `isOtherCluster` is true if the node has just entered a different cluster. */
  | PlaceInRing & { readonly kind: "ring"; readonly isOtherCluster: boolean }
  /** A member has accepted this node in a handshake. */
  | { readonly kind: "accepted"; readonly member: NodeId }
  /** The node has checked another member's gossip for rounds of tombstone collection that the node has missed. */
  | { readonly kind: "comparedRounds" }
  /** The node has adopted the latest round numbers of tombstone collection from the other members. */
  | { readonly kind: "learnedRounds" }
  /** All members have accepted the moved or restored data directory, and the journal has saved this fact. */
  | { readonly kind: "settled" }
  /** The data directory is an older copy: a member remembers a run of this node that the directory has no record of. */
  | { readonly kind: "forgotStart" }
  /** The other members have finished a round of tombstone collection that this node does not know. */
  | { readonly kind: "missedRound" }
  /** An operator lets the node vote on ring changes again: see `actors/admin/restore_votes.ts`. */
  | { readonly kind: "voteRestored" }
  /** The store reports whether it may lack writes, and which of its partitions may still hold deleted values. */
  | StoreTrust & { readonly kind: "storeChecked" }
  /** The store has updated its list of the partitions that have lost records. */
  | { readonly kind: "lostWrites"; readonly partitions: readonly number[]; readonly hasDiscarded?: boolean }
  /** The store has backfilled some partitions. `partitions` lists the remaining ones that may still lack any write. */
  | { readonly kind: "partlyBackfilled"; readonly partitions: readonly number[] }
  /** The store has fetched all missing writes from the other owners. */
  | { readonly kind: "backfilled" }
  /** The store has updated its list of the partitions that may still hold deleted values. */
  | { readonly kind: "outdated"; readonly partitions: readonly number[] };

/**
 * Returns what a starting node knows about the state of its data directory. `hasRounds` is true if the node has saved
 * this cluster's progress in tombstone collection.
 */
export function atStart(
  saved: SavedTrust,
  { hasRounds, ...found }: PlaceInRing & { readonly isCopy: boolean; readonly hasRounds: boolean },
): TrustEvidence {
  const wasAlone = found.others.length === 0;
  const rounds = saved.rounds === "sure" && !hasRounds && !wasAlone ? "new" : saved.rounds;
  return { ...saved, ...found, rounds, wasAlone, acceptedBy: [], hasComparedRounds: false };
}

/** Returns the evidence, updated with an event. May return `known` itself if nothing changes. */
export function after(known: TrustEvidence, event: TrustEvent): TrustEvidence {
  // After a rollback, ignore events about backfills and outdated copies until the store has checked all its partitions.
  const isStoreBehind = known.outdated === "all";
  switch (event.kind) {
    case "ring": {
      const { others, gone, isJoining, isOtherCluster } = event;
      return { ...known, others, gone, isJoining, rounds: isOtherCluster ? "new" : known.rounds };
    }
    case "accepted": {
      const isNews = known.isCopy ? !known.acceptedBy.includes(event.member) : known.acceptedBy.length === 0;
      return isNews ? { ...known, acceptedBy: [...known.acceptedBy, event.member] } : known;
    }
    case "comparedRounds":
      return known.hasComparedRounds ? known : { ...known, hasComparedRounds: true };
    case "learnedRounds":
      return { ...known, rounds: "sure" };
    case "settled":
      return { ...known, isCopy: false };
    case "forgotStart":
      return { ...known, ...NO_TRUST };
    case "missedRound":
      // A missed round of tombstone collection usually means that the data directory is an older copy. A joining node
      // keeps its right to vote, because it can miss a round with an intact directory.
      return { ...known, ...NO_TRUST, remembersVotes: known.isJoining && decideTrust(known).mayVote };
    case "voteRestored":
      return { ...known, remembersVotes: true };
    case "storeChecked":
      return withDiscarded(
        { ...known, missing: event.missing, outdated: event.outdated },
        event.hasDiscarded,
      );
    case "lostWrites": {
      // If the saved state already covers this loss, leave it unchanged, so that the store need not wait for a disk
      // write.
      const isCovered = known.missing === "any" || known.lost.join() === event.partitions.join();
      return withDiscarded(isCovered ? known : { ...known, lost: event.partitions }, event.hasDiscarded);
    }
    case "partlyBackfilled": {
      const missing = known.missing === "any" ? "nothing" : known.missing;
      return isStoreBehind ? known : withDiscarded({ ...known, missing, lost: event.partitions });
    }
    case "backfilled":
      return isStoreBehind ? known : withDiscarded({ ...known, missing: "nothing", lost: FULL_TRUST.lost });
    case "outdated":
      return isStoreBehind ? known : { ...known, outdated: event.partitions };
  }
}

/** Sets `hasDiscarded` if the store has just discarded records, and clears it once no partition is lost any more. */
function withDiscarded(known: TrustEvidence, isNew = false): TrustEvidence {
  const { hasDiscarded: before = false, missing, lost } = known;
  const hasDiscarded = (before || isNew) && (missing === "any" || lost.length > 0);
  return hasDiscarded === before ? known : { ...known, hasDiscarded };
}

/**
 * Asserts that the node regains trust in its data directory only through the event that resolves the specific doubt.
 */
export function assertDoubtsKept(known: SavedTrust, next: SavedTrust, { kind }: TrustEvent): void {
  const regainsVote = !known.remembersVotes && next.remembersVotes;
  assert(!regainsVote || kind === "voteRestored", "a node votes again without an operator");
  const regainsRounds = known.rounds !== "sure" && next.rounds === "sure";
  assert(!regainsRounds || kind === "learnedRounds", "a node is sure of GC rounds that it has not learned");
  if (kind === "storeChecked") return;
  const regainsWrites = known.missing !== "nothing" && next.missing === "nothing";
  assert(
    !regainsWrites || kind === "backfilled" || kind === "partlyBackfilled",
    "a store counts as complete without a backfill",
  );
  assert(
    known.outdated !== "all" || next.outdated === "all",
    "an older copy is used before the store has checked it",
  );
}

/** Decides from the evidence whether the node may vote on rings, serve data and accept objects. */
export function decideTrust(known: TrustEvidence): Trust {
  const { remembersVotes, isCopy, missing, lost, outdated, rounds, others } = known;
  const isConfirmed = isChecked(known) && outdated !== "all";
  const knowsCollected = rounds === "sure" || others.length === 0;
  return {
    mayVote: remembersVotes && !isCopy,
    missing,
    lost,
    outdated,
    ...known.hasDiscarded && { hasDiscarded: true },
    isConfirmed,
    knowsCollected,
    isLearningRounds: rounds !== "sure",
    // A new member accepts writes at once, even before it knows the cluster's progress in tombstone collection.
    mayTake: isConfirmed && (knowsCollected || rounds === "new"),
  };
}

/**
 * Whether other members have checked if this node's data directory is an older copy. The check needs gossip from one
 * member, and a handshake with one member. A moved or restored directory needs a handshake with all members.
 */
export function isChecked(known: TrustEvidence): boolean {
  const { others, gone, isCopy, wasAlone, acceptedBy, hasComparedRounds } = known;
  const asked = others.filter((id) => !gone.includes(id));
  if (asked.length === 0) return true;
  if (isCopy) return hasComparedRounds && asked.every((id) => acceptedBy.includes(id));
  if (wasAlone) return true;
  return hasComparedRounds && acceptedBy.length > 0;
}

/** How far a node could rely on its store while a backup was being taken. */
export interface BackupTrust extends Pick<SavedTrust, "lost" | "outdated"> {
  /** Whether the store had all acknowledged writes, except in the `lost` partitions. */
  readonly isComplete: boolean;
}

/** Combines the node's current doubts about its data with those accumulated since the backup began. */
export function duringBackup(
  now: SavedTrust,
  before: BackupTrust = { isComplete: true, lost: [], outdated: [] },
): BackupTrust {
  return {
    isComplete: before.isComplete && now.missing === "nothing",
    lost: [...new Set([...before.lost, ...now.lost])],
    outdated: before.outdated === "all" || now.outdated === "all"
      ? "all"
      : [...new Set([...before.outdated, ...now.outdated])],
  };
}

/**
 * Returns the state to save for a node whose backup is restored into a new cluster. An incomplete copy is not marked as
 * outdated, because it may hold writes that are in no other backup.
 */
export function inNewCluster({ isComplete, lost, outdated }: BackupTrust): SavedTrust {
  return { ...FULL_TRUST, missing: isComplete ? "nothing" : "any", lost, outdated };
}

/**
 * Returns the state to save for a node that survived the loss of a majority; `survivors` is the number of such nodes.
 * The node may lack any write that another survivor has. None of its copies is marked as outdated, because each may
 * hold the last copy of a write and must not be dropped.
 */
export function asSurvivor(survivors: number): SavedTrust {
  return survivors === 1 ? FULL_TRUST : { ...FULL_TRUST, missing: "any" };
}

/** Which acknowledged writes a store may lack, and which of its partitions may still hold deleted values. */
export interface StoreTrust extends Pick<SavedTrust, "missing" | "hasDiscarded"> {
  readonly outdated: readonly number[];
}

export interface StoreEvidence {
  /** Whether something in the store is damaged, or was cut off by a crash. */
  readonly isDamaged: boolean;
  readonly wasIncomplete: boolean;
  /** Whether the node's journal has saved the id of a store, which shows that the node had a store before. */
  readonly hadStore: boolean;
  /** Whether the opened store has the id that is saved in the node's journal. */
  readonly isTheSame: boolean;
}

export function mayHaveLost({ isDamaged, wasIncomplete, hadStore, isTheSame }: StoreEvidence): boolean {
  return isDamaged || wasIncomplete || (hadStore && !isTheSame);
}

export interface FoundStore extends Pick<StoreEvidence, "hadStore" | "isTheSame"> {
  readonly damage: readonly Damage[];
  /** Whether the node had a store on disk, which is now corrupt, replaced or gone. Default: false. */
  readonly hasLostRecords?: boolean;
  readonly partitions: readonly number[];
}

/** Decides how far a node may rely on a store that it has just opened. */
export function trustInStore(
  before: Pick<Trust, "missing" | "outdated">,
  { damage, partitions, hadStore, isTheSame, hasLostRecords }: FoundStore,
): StoreTrust {
  // A truncated record at the end of the log counts as damage too, because it may have been an acknowledged write.
  const isDamaged = damage.some(({ kind }) => kind !== "rebuilt");
  const wasIncomplete = before.missing !== "nothing";
  const isLossy = mayHaveLost({ isDamaged, wasIncomplete, hadStore, isTheSame });
  const isReplaced = hadStore && !isTheSame;
  const isCorrupt = isReplaced || damage.some(({ kind }) => kind === "corrupt");
  const doubted = new Set(isCorrupt || before.outdated === "all" ? partitions : before.outdated);
  const outdated = partitions.filter((partition) => doubted.has(partition));
  if (!isLossy) return { missing: "nothing", outdated };
  if (hasLostRecords) return { missing: "any", outdated, hasDiscarded: true };
  if (isCorrupt || before.missing === "any") return { missing: "any", outdated };
  return { missing: "last", outdated };
}

/** A read-only view of how far a node may rely on its data directory. */
export interface TrustView {
  /** Says how far the node may rely on its data directory. An event updates this value before the save ends. */
  readonly now: Trust;
}

/**
 * The events that other actors report to the registrar, the actor that owns the trust state. The registrar detects the
 * other events itself.
 */
export type ReportedEvent = Extract<
  TrustEvent,
  {
    kind:
      | "accepted"
      | "voteRestored"
      | "storeChecked"
      | "lostWrites"
      | "partlyBackfilled"
      | "backfilled"
      | "outdated";
  }
>;

/** A handle through which an actor reads the node's trust state and reports events that affect it. */
export interface TrustRef extends TrustView {
  /**
   * Sends an event to the registrar, which updates `now` asynchronously. Resolves when the new state is saved, and
   * rejects if saving fails.
   */
  note(event: ReportedEvent): Promise<void>;
}

/**
 * Holds a node's trust state and persists every change to it. Only the registrar actor has access to this interface.
 */
export interface TrustKeeper extends TrustView {
  /** Updates `now` for an event, and saves the result. If saving fails, the promise rejects. */
  note(event: TrustEvent): Promise<void>;
}
