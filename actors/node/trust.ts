/**
 * Decides how far a node may rely on its data directory. This module is pure; `trust_keeper.ts` saves its results.
 *
 * A directory may be damaged, moved, restored from a backup, or replaced by an older copy. So the node may have
 * forgotten four things. For each of them, there is a rule that prevents harm:
 *
 * - votes on the ring: the node does not vote, until an operator lets all members vote again;
 * - acknowledged writes: its answers do not count for reads, until it has fetched the writes from the other owners;
 * - deletes whose tombstones were collected: its copies may still contain the deleted data. So the node sends nothing
 *   from a copy until the copy was compared with the other copies or fetched again;
 * - rounds of tombstone collection: the node could accept data that was deleted. So it accepts no data, until the other
 *   members have reported the numbers of their rounds.
 *
 * Only the other members know whether a directory is an older copy. They may remember a start of the node that its
 * journal lacks (`starts.ts`), or they may have finished a round of tombstone collection without it. A member that has
 * just joined, or runs on an older copy itself, knows neither. It confirms the node, until another member objects.
 *
 * {@link atStart} and {@link after} collect the {@link Evidence}, and {@link trustOf} turns it into the {@link Trust}.
 */

import type { Damage } from "../../storage/engine.ts";
import type { NodeId } from "../objects/ids.ts";

/**
 * Says how far a node may rely on its data directory, and so which actions are safe. The ring manager, the gossiper,
 * both stores and tombstone collection read this value.
 */
export interface Trust extends Pick<SavedTrust, "missing" | "outdated"> {
  /** Whether the node may vote on the next ring. */
  readonly mayVote: boolean;
  /**
   * Whether the stores may serve data. Other members must first check that the directory is not an older copy. If it
   * is one, the store must first mark its partitions as outdated.
   */
  readonly isConfirmed: boolean;
  /** Whether the node knows the latest round of tombstone collection, so that it can refuse older objects. */
  readonly knowsCollected: boolean;
  /**
   * Whether the node adopts the other members' round numbers of tombstone collection. Meanwhile `knowsCollected` is
   * false, unless the node is the only member.
   */
  readonly isLearningRounds: boolean;
  /** Whether the stores may accept objects. */
  readonly mayTake: boolean;
}

/** The part of the {@link Evidence} that must survive a restart. The journal stores it (`trust_record.ts`). */
export interface SavedTrust {
  /** Whether the node remembers every Paxos vote that it has cast on changes of the ring. */
  readonly remembersVotes: boolean;
  /** Which acknowledged writes the store may lack. `last`: only the last ones before a crash. */
  readonly missing: "nothing" | "last" | "any";
  /** The partitions that may still hold deleted values. `all` until the store has listed its partitions. */
  readonly outdated: readonly number[] | "all";
  /**
   * Whether the node knows the latest round numbers of tombstone collection. `new`: the node has just joined.
   * `doubted`: the node may have forgotten rounds.
   */
  readonly rounds: "sure" | "new" | "doubted";
}

/** The saved state of a node that has forgotten no votes, writes, deletes or rounds of tombstone collection. */
export const FULL_TRUST: SavedTrust = {
  remembersVotes: true,
  missing: "nothing",
  outdated: [],
  rounds: "sure",
};

/** The saved state of a node that may have forgotten anything: after a restore, a rollback or journal damage. */
export const NO_TRUST: SavedTrust = {
  remembersVotes: false,
  missing: "any",
  outdated: "all",
  rounds: "doubted",
};

/** What the ring says about this node. */
export interface PlaceInRing {
  /** The ids of the other members. */
  readonly others: readonly NodeId[];
  /** The members that are being removed by force, and will never answer. */
  readonly gone: readonly NodeId[];
  readonly isJoining: boolean;
}

/** The facts that show whether a node's data directory is up to date. They are collected from the node's start on. */
export interface Evidence extends SavedTrust, PlaceInRing {
  /** Whether the data directory was moved or restored. False again once all members have checked it. */
  readonly isCopy: boolean;
  /** Whether the node was the only member at its start. Then no other node can tell that its directory is outdated. */
  readonly wasAlone: boolean;
  /** Members that have accepted the node in a handshake. Unless `isCopy` is set, one is enough and only one is kept. */
  readonly acceptedBy: readonly NodeId[];
  /** Whether the node has compared its round numbers of tombstone collection with those of another member. */
  readonly hasComparedRounds: boolean;
}

/** An event that changes how far a node may rely on its data directory. */
export type TrustEvent =
  /** The ring has changed. `isOtherCluster`: the node has just entered this cluster. */
  | PlaceInRing & { readonly kind: "ring"; readonly isOtherCluster: boolean }
  /** A member has accepted this node in a handshake. */
  | { readonly kind: "accepted"; readonly member: NodeId }
  /** The node has compared its round numbers of tombstone collection with those in another member's gossip. */
  | { readonly kind: "comparedRounds" }
  /** The node has adopted the latest round numbers of tombstone collection from the other members. */
  | { readonly kind: "learnedRounds" }
  /** All members have accepted the moved or restored data directory, and the journal has saved this fact. */
  | { readonly kind: "settled" }
  /** A member remembers a start of this node that is missing in this node's journal: the directory is an older copy. */
  | { readonly kind: "forgotStart" }
  /** The other members have finished a round of tombstone collection that this node does not know. */
  | { readonly kind: "missedRound" }
  /** An operator lets the node vote on rings again. `actors/operator/restore_votes.ts` explains when this is safe. */
  | { readonly kind: "voteRestored" }
  /** The store reports which data it may lack or hold in a stale form: when it opens, and after a disk rollback. */
  | StoreTrust & { readonly kind: "storeChecked" }
  /** The store has lost records. */
  | { readonly kind: "lostWrites" }
  /** The store has fetched all missing writes from the other owners. */
  | { readonly kind: "refilled" }
  /** The store has a new list of the partitions that may be outdated. */
  | { readonly kind: "outdated"; readonly partitions: readonly number[] };

/**
 * Returns what a starting node knows about the state of its data directory. `hasRounds`: the node has saved how far
 * this cluster has come in collecting tombstones.
 */
export function atStart(
  saved: SavedTrust,
  { hasRounds, ...found }: PlaceInRing & { readonly isCopy: boolean; readonly hasRounds: boolean },
): Evidence {
  const wasAlone = found.others.length === 0;
  const rounds = saved.rounds === "sure" && !hasRounds && !wasAlone ? "new" : saved.rounds;
  return { ...saved, ...found, rounds, wasAlone, acceptedBy: [], hasComparedRounds: false };
}

/** Applies an event to what a node knows about its directory. A frequent event without news returns `known` itself. */
export function after(known: Evidence, event: TrustEvent): Evidence {
  // The directory may be an older copy. Ignore the store's reports of repairs until it has checked all its partitions.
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
      // A missed round usually reveals an older copy of the directory. But a joining node may miss one with an intact
      // directory, so it may still vote: a member may admit the node, crash, start with the old ring, and finish rounds
      // without the node (seed 9501037).
      return { ...known, ...NO_TRUST, remembersVotes: known.isJoining && trustOf(known).mayVote };
    case "voteRestored":
      return { ...known, remembersVotes: true };
    case "storeChecked":
      return { ...known, missing: event.missing, outdated: event.outdated };
    case "lostWrites":
      return { ...known, missing: "any" };
    case "refilled":
      return isStoreBehind ? known : { ...known, missing: "nothing" };
    case "outdated":
      return isStoreBehind ? known : { ...known, outdated: event.partitions };
  }
}

/** Decides from the evidence whether the node may vote on rings, serve data and accept objects. */
export function trustOf(known: Evidence): Trust {
  const { remembersVotes, isCopy, missing, outdated, rounds, others } = known;
  const isConfirmed = isChecked(known) && outdated !== "all";
  const knowsCollected = rounds === "sure" || others.length === 0;
  return {
    mayVote: remembersVotes && !isCopy,
    missing,
    outdated,
    isConfirmed,
    knowsCollected,
    isLearningRounds: rounds !== "sure",
    // A new member accepts objects at once: it has not yet promised to refuse objects of old collection rounds.
    mayTake: isConfirmed && (knowsCollected || rounds === "new"),
  };
}

/**
 * Whether the members had the chance to notice that this node's directory is an older copy. A handshake reveals a
 * forgotten start of the node, and gossip reveals a missed round of tombstone collection. One handshake is enough,
 * unless the directory was moved or restored: then all members must accept the node.
 */
export function isChecked(known: Evidence): boolean {
  const { others, gone, isCopy, wasAlone, acceptedBy, hasComparedRounds } = known;
  const asked = others.filter((id) => !gone.includes(id));
  if (asked.length === 0 || wasAlone && !isCopy) return true;
  return hasComparedRounds && (isCopy ? asked.every((id) => acceptedBy.includes(id)) : acceptedBy.length > 0);
}

/**
 * Returns the state to save for a backup that is restored into a new cluster. No member of that cluster can know more
 * than its backup does. `wasComplete`: the node had all acknowledged writes when the backup was made.
 */
export function inNewCluster(wasComplete: boolean): SavedTrust {
  return wasComplete ? FULL_TRUST : { ...NO_TRUST, remembersVotes: true, rounds: "sure" };
}

/** Which writes a store may lack, and which of its partitions may be outdated. */
export interface StoreTrust extends Pick<SavedTrust, "missing"> {
  readonly outdated: readonly number[];
}

export interface StoreFacts {
  /** Whether something in the store is damaged, or was cut off by a crash. */
  readonly isDamaged: boolean;
  readonly wasIncomplete: boolean;
  /** Whether the node's journal has saved the id of a store, which shows that the node had a store before. */
  readonly hadStore: boolean;
  /** Whether the opened store has the id that is saved in the node's journal. */
  readonly isTheSame: boolean;
}

export function mayHaveLost({ isDamaged, wasIncomplete, hadStore, isTheSame }: StoreFacts): boolean {
  return isDamaged || wasIncomplete || (hadStore && !isTheSame);
}

export interface FoundStore extends Pick<StoreFacts, "hadStore" | "isTheSame"> {
  readonly damage: readonly Damage[];
  readonly partitions: readonly number[];
}

/** Decides how far a node may rely on a store that it has just opened. */
export function trustInStore(
  before: Pick<Trust, "missing" | "outdated">,
  { damage, partitions, hadStore, isTheSame }: FoundStore,
  core: { readonly mayHaveLost: typeof mayHaveLost } = { mayHaveLost },
): StoreTrust {
  // A truncated record at the end of the log counts as damage too. It may be an unacknowledged write, but it may also
  // be an acknowledged write that was damaged. So the node fetches missing writes from the other owners.
  const isDamaged = damage.some(({ kind }) => kind !== "rebuilt");
  const wasIncomplete = before.missing !== "nothing";
  const isLossy = core.mayHaveLost({ isDamaged, wasIncomplete, hadStore, isTheSame });
  const isCorrupt = damage.some(({ kind }) => kind === "corrupt") || hadStore && !isTheSame;
  const known = new Set(isCorrupt || before.outdated === "all" ? partitions : before.outdated);
  return {
    missing: !isLossy ? "nothing" : isCorrupt || before.missing === "any" ? "any" : "last",
    outdated: partitions.filter((partition) => known.has(partition)),
  };
}
