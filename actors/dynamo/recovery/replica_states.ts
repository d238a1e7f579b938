/**
 * Defines what a replica store may do with its copy of a partition.
 *
 * A healthy copy allows every operation. A copy can be in several of the other states at once, and then allows only the
 * operations that all of them allow. The store also checks that it owns the partition, which is not part of this table.
 */

/** An operation that a store performs on its copy of a partition. */
export type CopyOperation =
  /** Give an answer that counts towards R, the number of replicas that a read needs. */
  | "read"
  /** Accept an object from a coordinator, or create a version. */
  | "write"
  /** Send objects or their hashes to another node. */
  | "send"
  /** Merge the objects that another owner sends in an exchange (anti-entropy or a backfill). */
  | "merge"
  /** Take part in tombstone collection. */
  | "collect";

/** The states in which a copy is not healthy, and the operations that each state still allows. */
const ALLOWED = {
  /**
   * The copy counts towards quorums, but must still be merged with the other owners' copies. This covers the states
   * `staying` and `provisional` in `incomplete.ts`.
   */
  unmerged: ["read", "write", "send", "merge"],
  /** The copy may lack acknowledged writes (`incomplete.ts`). */
  incomplete: ["write", "send", "merge"],
  /**
   * The members are voting on a join that moves no data (`paxos.ts`). Until the vote ends, the store creates no new
   * versions (`version_creator.ts`).
   */
  writesBlocked: ["write", "send", "merge"],
  /** A sync has failed, so the engine may return records that are not on disk. The engine itself refuses the writes. */
  poisoned: ["write", "send"],
  /** The node may have forgotten rounds of tombstone collection, so it could accept deleted values (`trust.ts`). */
  roundsUnknown: ["read", "send"],
  /** The other members have not checked yet whether the data directory is an older copy (`trust.ts`). */
  unconfirmed: [],
  /** The copy may hold values whose tombstones were collected since (`outdated.ts`). */
  outdated: [],
} satisfies Record<string, CopyOperation[]>;

/** A state in which a copy of a partition is not healthy. */
export type CopyState = keyof typeof ALLOWED;

/** Reports which states a store's partition copies are in. */
export interface CopyStates {
  isIn(state: CopyState, partition: number): boolean;
}

function findForbidding(operation: CopyOperation): readonly CopyState[] {
  const rows = Object.entries(ALLOWED) as [CopyState, CopyOperation[]][];
  return rows.filter(([, allowed]) => !allowed.includes(operation)).map(([state]) => state);
}

/** For each operation, the states that forbid it. Precomputed so that a request checks only the relevant states. */
const FORBIDDING: Record<CopyOperation, readonly CopyState[]> = {
  read: findForbidding("read"),
  write: findForbidding("write"),
  send: findForbidding("send"),
  merge: findForbidding("merge"),
  collect: findForbidding("collect"),
};

/** Whether the operation is allowed in all the states that the partition's copy is currently in. */
export function allows(copies: CopyStates, operation: CopyOperation, partition: number): boolean {
  for (const state of FORBIDDING[operation]) if (copies.isIn(state, partition)) return false;
  return true;
}
