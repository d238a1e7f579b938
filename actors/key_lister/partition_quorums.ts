/** The decisions of a poll (`owner_poll.ts`): which owners to ask, and which of their answers count. */

import type { PeerView } from "../calls/peer_view.ts";
import { majorityOf } from "../dynamo/atomic/reading.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { type Member, preferenceList, type Ring } from "../dynamo/ring/ring.ts";
import type { ListConsistency } from "../messages/listing_protocol.ts";
import type { PartitionsPage } from "../messages/tree_protocol.ts";
import { earliest, type OwnerPage } from "./key_pages.ts";

/** An owner's reply to a request for several partitions. */
export interface OwnerAnswer {
  /** The partitions for which the reply does not count. */
  readonly refused: readonly number[];
}

/** The progress of one partition towards its quorum. */
export interface PartitionQuorum<Answer = OwnerAnswer> {
  readonly partition: number;
  /** The owners, in the order in which they are asked. */
  readonly owners: readonly NodeId[];
  readonly needed: number;
  readonly answers: Answer[];
  asked: number;
  /** How many of the requests have been answered or have failed. */
  ended: number;
  /** Whether an owner has sent objects, so that further owners need to send only hashes. */
  hasObjects: boolean;
}

/** The partitions for which one owner is asked, each with whether the owner only confirms another owner's objects. */
export type OwnerAssignment = Map<PartitionQuorum, boolean>;

/** The answers of the quorums. `next` and `end` say how far all of them have read, as in `PartitionBatches`. */
export interface PolledPages {
  /** A page from each owner in the quorum, for the partitions in which any of these owners has found something. */
  readonly pages: ReadonlyMap<number, readonly OwnerPage[]>;
  readonly next: Uint8Array | null;
  readonly end: number;
}

const EMPTY_PAGE: OwnerPage = { keys: [], next: null, hasSkipped: false, root: null };

/** Begins a quorum for each partition. `peers` sorts the owners in the order in which to ask them. */
export function quorumsOf<Answer>(
  ring: Ring,
  partitions: readonly number[],
  consistency: ListConsistency,
  { r, peers }: { readonly r: number; readonly peers: Pick<PeerView, "rank"> },
): PartitionQuorum<Answer>[] {
  // Partitions with equal owners share one preference list, so each list is ranked only once.
  const ranked = new Map<readonly Member[], readonly NodeId[]>();
  return partitions.map((partition) => {
    const members = preferenceList(ring, partition);
    const owners = ranked.get(members) ?? peers.rank(members.map(({ id }) => id));
    ranked.set(members, owners);
    const needed = quorumSize(consistency, r, owners.length);
    return { partition, owners, needed, answers: [], asked: 0, ended: 0, hasObjects: false };
  });
}

function quorumSize(consistency: ListConsistency, r: number, owners: number): number {
  switch (consistency) {
    case "plain":
      return Math.min(r, owners);
    case "majority":
      return majorityOf(owners);
    case "complete":
      return Math.max(Math.min(r, owners), majorityOf(owners));
  }
}

/**
 * Chooses the owners to ask next: a whole quorum the first time, and later one more owner for each partition that still
 * lacks its quorum. Fewer owners than a quorum are asked for hashes before one has sent objects, so every quorum
 * includes the objects. If `needsAllObjects` is set, no owner is asked for hashes.
 */
export function assignOwners(
  quorums: Iterable<PartitionQuorum>,
  needsAllObjects: boolean,
): Map<NodeId, OwnerAssignment> {
  const assignments = new Map<NodeId, OwnerAssignment>();
  for (const quorum of quorums) {
    if (isReached(quorum)) continue;
    const count = Math.min(quorum.asked === 0 ? quorum.needed : 1, quorum.owners.length - quorum.asked);
    for (let at = 0; at < count; at++) {
      const owner = quorum.owners[quorum.asked++]!;
      const assignment: OwnerAssignment = assignments.get(owner) ?? new Map();
      assignments.set(owner, assignment);
      assignment.set(quorum, !needsAllObjects && (at > 0 || quorum.hasObjects));
    }
  }
  return assignments;
}

/**
 * Counts an owner's page for each partition that still needs it. `page` is null if the owner has failed. Returns the
 * partitions for which the owner has given no answer.
 */
export function countAnswer(assignment: OwnerAssignment, page: OwnerAnswer | null): PartitionQuorum[] {
  const refused = new Set(page?.refused);
  const unanswered: PartitionQuorum[] = [];
  for (const [quorum, onlyConfirms] of assignment) {
    quorum.ended++;
    if (page === null || refused.has(quorum.partition)) unanswered.push(quorum);
    else if (!isReached(quorum)) {
      quorum.answers.push(page);
      quorum.hasObjects ||= !onlyConfirms;
    }
  }
  return unanswered;
}

export function partitionsOf(assignment: OwnerAssignment): number[] {
  return Array.from(assignment.keys(), ({ partition }) => partition);
}

export function isReached({ answers, needed }: PartitionQuorum): boolean {
  return answers.length === needed;
}

/** Whether a partition has its quorum, or waits for no further answer. */
export function isSettled(quorum: PartitionQuorum): boolean {
  return isReached(quorum) || quorum.ended === quorum.asked;
}

/** Sorts the answers by partition, up to the first partition that lacks its quorum or that an owner has not read. */
export function collectPages(
  quorums: readonly PartitionQuorum<PartitionsPage>[],
  reverse = false,
): PolledPages {
  const partsOf = new Map<PartitionsPage, ReadonlyMap<number, OwnerPage>>();
  const pages = new Map<number, readonly OwnerPage[]>();
  const pageIn = (answer: PartitionsPage, partition: number): OwnerPage => {
    if (!partsOf.has(answer)) {
      partsOf.set(answer, new Map(answer.parts.map((part) => [part.partition, part])));
    }
    return partsOf.get(answer)!.get(partition) ?? EMPTY_PAGE;
  };
  let end = Infinity;
  for (const quorum of quorums) {
    const { partition, answers } = quorum;
    if (!isReached(quorum) || answers.some((answer) => partition >= (answer.end ?? Infinity))) {
      end = partition;
      break;
    }
    const copies = answers.map((answer) => pageIn(answer, partition));
    if (copies.some((page) => page !== EMPTY_PAGE)) pages.set(partition, copies);
  }
  return { pages, end, next: earliest([...partsOf.keys()].map(({ next }) => next ?? null), reverse) };
}
