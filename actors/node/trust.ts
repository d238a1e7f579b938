/**
 * Decides how far a node may rely on its data directory. The node's journal saves these decisions.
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
 * Only the other members know whether a directory is an older copy (`starts.ts`): see {@link Trust.isConfirmed}.
 */

import type { Damage } from "../../storage/engine.ts";
import { putId } from "../objects/layout.ts";
import type { NodeId } from "../objects/ids.ts";
import { type CollectionOptions, NO_ROUNDS, type RoundsReport } from "../replica_store/collection_rounds.ts";
import type { Ring } from "../ring_manager/ring.ts";
import { array, bytesOf, u16 } from "../runtime/binary.ts";
import { readWhole } from "../runtime/byte_reader.ts";
import { putU64, toHex, u64At } from "../runtime/bytes.ts";
import type { Log } from "../runtime/environment.ts";
import type { ProcessStart } from "../gossiper/facts.ts";
import type { Fact, NodeJournal } from "./node_journal.ts";

export interface SavedTrust {
  /** Whether the node remembers every vote that it has given. */
  readonly mayVote: boolean;
  /** Which acknowledged writes may be missing. `last`: only the last ones before a crash. */
  readonly missing: "nothing" | "last" | "any";
  /** Whether the saved round numbers of tombstone collection are certainly up to date. */
  readonly knowsCollected: boolean;
  readonly outdated: readonly number[] | "all";
}

export const NO_TRUST: SavedTrust = {
  mayVote: false,
  missing: "any",
  knowsCollected: false,
  outdated: "all",
};

/** The names of the values in the journal. They are on disk, so they never change; see `storage/FORMAT.md`. */
const ABSTAINS = "abstains";
const INCOMPLETE = "not-whole";
const UNSURE = "unsure";
const OUTDATED = "suspects";
const WAS_COMPLETE = "was-whole";
const COLLECTION = "collection";
const NO = new Uint8Array(0);
const YES = Uint8Array.of(1);
const MISSING = { nothing: NO, last: Uint8Array.of(2), any: YES } as const;
/** The outdated partitions. `YES` is not a valid list, and stands for all partitions. */
const partitionList = array(null, u16);

export function savedTrust(journal: Pick<NodeJournal, "get">): SavedTrust {
  const [lost, outdated] = [journal.get(INCOMPLETE) ?? NO, journal.get(OUTDATED) ?? NO];
  return {
    mayVote: !isSet(journal, ABSTAINS),
    missing: lost.length === 0 ? "nothing" : lost[0] === MISSING.last[0] ? "last" : "any",
    knowsCollected: !isSet(journal, UNSURE),
    outdated: readWhole(outdated, partitionList.read) ?? "all",
  };
}

function isSet(journal: Pick<NodeJournal, "get">, name: string): boolean {
  return (journal.get(name) ?? NO).length > 0;
}

export function trustFacts({ mayVote, missing, knowsCollected, outdated }: Partial<SavedTrust>): Fact[] {
  const facts: Fact[] = [];
  if (mayVote !== undefined) facts.push([ABSTAINS, mayVote ? NO : YES]);
  if (missing !== undefined) facts.push([INCOMPLETE, MISSING[missing]]);
  if (knowsCollected !== undefined) facts.push([UNSURE, knowsCollected ? NO : YES]);
  if (outdated === "all") facts.push([OUTDATED, YES]);
  else if (outdated !== undefined) facts.push([OUTDATED, bytesOf(partitionList, outdated)]);
  return facts;
}

/** Returns journal values for a backup. They mark it as possibly outdated, and say whether the node lacked writes. */
export function backupFacts(journal: Pick<NodeJournal, "get">): Fact[] {
  return [[WAS_COMPLETE, savedTrust(journal).missing === "nothing" ? YES : NO], ...trustFacts(NO_TRUST)];
}

/** Returns the journal values for a backup that is restored as a new cluster, in which no member has newer data. */
export function newClusterFacts(journal: Pick<NodeJournal, "get">, clusterId: string): Fact[] {
  const isComplete = isSet(journal, WAS_COMPLETE);
  return [
    ...trustFacts({ mayVote: true, ...(isComplete && { missing: "nothing", outdated: [] }) }),
    ...roundFacts(clusterId, { ...NO_ROUNDS, isSure: true }),
  ];
}

/** Returns the saved round numbers of tombstone collection. `certainty` tells how far the node can rely on them. */
export function savedRounds(
  journal: Pick<NodeJournal, "get">,
  { clusterId, members }: Ring,
): Pick<CollectionOptions, "known" | "certainty"> {
  const { knowsCollected } = savedTrust(journal);
  const bytes = journal.get(COLLECTION);
  if (bytes === null || toHex(bytes.subarray(0, 16)) !== clusterId) {
    const isNew = members.length > 1;
    return { known: NO_ROUNDS, certainty: !knowsCollected ? "doubted" : isNew ? "new" : "sure" };
  }
  const known = { announced: u64At(bytes, 16), closed: u64At(bytes, 24), sealed: u64At(bytes, 32) };
  return { known, certainty: knowsCollected ? "sure" : "doubted" };
}

export function roundFacts(clusterId: string, { announced, closed, sealed, isSure }: RoundsReport): Fact[] {
  const bytes = new Uint8Array(40);
  putId(bytes, 0, clusterId);
  putU64(bytes, putU64(bytes, putU64(bytes, 16, announced), closed), sealed);
  return [[COLLECTION, bytes], ...trustFacts({ knowsCollected: isSure })];
}

export interface StoreFacts {
  /** Whether something in the store is damaged, or was cut off by a crash. */
  readonly isDamaged: boolean;
  readonly wasIncomplete: boolean;
  readonly hadStore: boolean;
  readonly isTheSame: boolean;
}

export function mayHaveLost({ isDamaged, wasIncomplete, hadStore, isTheSame }: StoreFacts): boolean {
  return isDamaged || wasIncomplete || (hadStore && !isTheSame);
}

export interface OpenedStore extends Pick<StoreFacts, "hadStore" | "isTheSame"> {
  readonly damage: readonly Damage[];
  readonly partitions: readonly number[];
}

/** Decide which writes a store may lack, and which partitions may be outdated. */
export function trustInStore(
  saved: Pick<SavedTrust, "missing" | "outdated">,
  { damage, partitions, hadStore, isTheSame }: OpenedStore,
  core: { readonly mayHaveLost: typeof mayHaveLost } = { mayHaveLost },
): { readonly missing: SavedTrust["missing"]; readonly outdated: readonly number[] } {
  // A truncated record at the end of the log counts as damage too. It may be an unacknowledged write, but it may also
  // be an acknowledged write that was damaged. So the node fetches missing writes from the other owners.
  const isDamaged = damage.some(({ kind }) => kind !== "rebuilt");
  const wasIncomplete = saved.missing !== "nothing";
  const isLossy = core.mayHaveLost({ isDamaged, wasIncomplete, hadStore, isTheSame });
  const isCorrupt = damage.some(({ kind }) => kind === "corrupt") || hadStore && !isTheSame;
  const known = new Set(isCorrupt || saved.outdated === "all" ? partitions : saved.outdated);
  return {
    missing: !isLossy ? "nothing" : isCorrupt || saved.missing === "any" ? "any" : "last",
    outdated: partitions.filter((partition) => known.has(partition)),
  };
}

/** Decides how far a running node may rely on its data directory. This also depends on the reports of other members. */
export class Trust {
  readonly #wasAlone: boolean;
  /** The members that have confirmed in a handshake that this node's data directory is not an older copy. */
  readonly #confirmedBy = new Set<NodeId>();
  /** The boot ids of this node's earlier runs that other members reported, and that are being added to the journal. */
  readonly #learning = new Set<string>();
  /** Whether the data directory is an older copy: a member remembers a run of this node that the journal lacks. */
  #isOlderCopy = false;

  constructor(readonly journal: NodeJournal, readonly ring: () => Ring, readonly log: Log) {
    this.#wasAlone = ring().members.length === 1;
    this.#settle();
  }

  get mayVote(): boolean {
    return !this.#isOlderCopy && !this.journal.isCopy && savedTrust(this.journal).mayVote;
  }

  /**
   * Whether other members have confirmed that this data directory is not an older copy. One member is enough, unless
   * the directory was moved or restored: then all members must confirm it.
   */
  get isConfirmed(): boolean {
    if (!this.journal.isCopy) return this.#wasAlone || this.#confirmedBy.size > 0;
    const { identity } = this.journal;
    return this.ring().members.every(({ id }) => id === identity || this.#confirmedBy.has(id));
  }

  get isUnconfirmedCopy(): boolean {
    return this.journal.isCopy && !this.isConfirmed;
  }

  onAccepted(member: NodeId): void {
    this.#confirmedBy.add(member);
    this.#settle();
  }

  /** Whether the journal lists this earlier run of the node, or is about to. A run is identified by its boot id. */
  knows({ startNumber, bootId }: ProcessStart): boolean {
    if (this.#learning.has(bootId)) return true;
    return this.journal.pastBootIds.includes(bootId) && this.journal.startNumber > startNumber;
  }

  /** Called when a member remembers a start of this node that the journal lacks: the data directory is an old copy. */
  async onForgotten(start: ProcessStart): Promise<void> {
    if (!this.journal.hasOutlived(start.startNumber)) this.#isOlderCopy = true;
    this.#learning.add(start.bootId);
    await this.journal.outlive(start).finally(() => this.#learning.delete(start.bootId));
  }

  /** Lets the node vote again. `actors/operator/restore_votes.ts` explains when this is safe. */
  async restoreVote(): Promise<void> {
    await this.save({ mayVote: true });
    this.#isOlderCopy = false;
  }

  save(change: Partial<SavedTrust>): Promise<void> {
    return this.journal.setAll(trustFacts(change));
  }

  /** If all members have confirmed that a moved or restored directory is up to date, saves this in the journal. */
  #settle(): void {
    if (!this.journal.isCopy || !this.isConfirmed) return;
    // If saving fails, it is retried after the next successful handshake with a member.
    this.journal.settle().catch((error) => {
      this.log.warn("cannot mark a moved directory as current", { error });
    });
  }
}
