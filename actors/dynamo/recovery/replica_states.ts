/**
 * Says what a replica store may do with its copy of a partition.
 *
 * A healthy copy allows every operation. A copy can be in several of the other states at once, and then allows only the
 * operations that all of them allow. The store also checks that it owns the partition, which is not part of this table.
 */

/** Something that a store does with its copy of a partition. */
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
  /** The copy counts, but must still merge the other copies: it is `staying` or `provisional` (`incomplete.ts`). */
  unmerged: ["read", "write", "send", "merge"],
  /** The copy may lack acknowledged writes (`incomplete.ts`). */
  incomplete: ["write", "send", "merge"],
  /** The members vote on a join without data (`paxos.ts`). The store creates no versions: `version_creator.ts`. */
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

/** Knows the states of a store's copies. */
export interface CopyStates {
  isIn(state: CopyState, partition: number): boolean;
}

function findForbidding(operation: CopyOperation): readonly CopyState[] {
  const rows = Object.entries(ALLOWED) as [CopyState, CopyOperation[]][];
  return rows.filter(([, allowed]) => !allowed.includes(operation)).map(([state]) => state);
}

/** The columns of the table, so that a request looks only at the states that concern it. */
const FORBIDDING: Record<CopyOperation, readonly CopyState[]> = {
  read: findForbidding("read"),
  write: findForbidding("write"),
  send: findForbidding("send"),
  merge: findForbidding("merge"),
  collect: findForbidding("collect"),
};

/** Whether every state of the copy of a partition allows the operation. */
export function allows(copies: CopyStates, operation: CopyOperation, partition: number): boolean {
  for (const state of FORBIDDING[operation]) if (copies.isIn(state, partition)) return false;
  return true;
}
