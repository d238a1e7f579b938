/**
 * Checkers verify what must hold in every history (one simulated run of a cluster), whatever faults occurred in it: the
 * five guarantees of the consistency model ({@link SENTENCES}), and the health of the cluster ({@link SOUNDNESS}). They
 * examine the responses that clients received, and the final state of the cluster. They import no production code.
 *
 * No checker may raise a false alarm: it reports a violation only if no correct cluster could have given the clients
 * these responses. `key_history.ts` computes what each read may and must return. Each checker states its assumptions.
 */

import { portsAgree, refusalsHaveCauses } from "./atomic_checkers.ts";
import { type Case, caseOf } from "./case.ts";
import {
  acknowledgedWritesAreKept,
  badContextsAreRefused,
  deadlinesAreKept,
  everythingIsReadable,
  everythingIsWritable,
  expiredValuesGo,
  failedWritesUndoNothing,
  finalReadsAgree,
  latestOverwriteWins,
  overloadIsDefinite,
  quorumsAreFound,
  readsSeeAcknowledgedWrites,
  returned,
  siblingsAreConcurrent,
  valuesAreReal,
} from "./client_checkers.ts";
import { conflictsHaveCauses } from "./conflicts.ts";
import {
  nodesAreSound,
  nothingPilesUp,
  replicasAgree,
  replicasHoldWhatIsRead,
  ringIsAgreed,
  tombstonesGo,
  transactionsLeaveNothing,
  treesAgree,
} from "./ending_checkers.ts";
import type { Evidence, Sentence, Violation } from "./evidence.ts";
import { atomicCallsAreLinearizable } from "./linearizable.ts";
import { listingsKeepToTheirQueries } from "./listings.ts";
import { changesUndoNoOverwrite, racesLeaveNoSiblings } from "./overwrites.ts";
import { transactionsAreSerializable } from "./serializable.ts";

export type { Ending, Evidence, NodeView, ReplicaState, TreeState, Violation } from "./evidence.ts";

/** A checker returns the violations that it finds in a history, or an empty list if there are none. */
type Checker = (evidence: Case) => Violation[];

/** The checkers for each of the five guarantees in `cli/docs/concepts/consistency.md`, by guarantee number. */
const SENTENCES: readonly (readonly [Sentence, readonly Checker[]])[] = [
  // An acknowledged write is on two disks. In addition, `durability.ts` inspects the simulated disks directly.
  [1, [acknowledgedWritesAreKept]],
  // Atomic calls and Redis commands are linearizable, also together with prompt `set`s and `delete`s. Together with
  // transactions, they are strictly serializable.
  [2, [
    transactionsAreSerializable,
    atomicCallsAreLinearizable,
    refusalsHaveCauses,
    conflictsHaveCauses,
    portsAgree,
    changesUndoNoOverwrite,
    racesLeaveNoSiblings,
  ]],
  // Plain (non-atomic) writes need any two machines. Among `set`s and `delete`s the last write wins, and concurrent
  // `put`s and `update`s are all kept.
  [3, [siblingsAreConcurrent, latestOverwriteWins, quorumsAreFound]],
  // A read sees every acknowledged write, unless the read or the write used a sloppy quorum. Expiry is as accurate as
  // the clocks.
  [4, [readsSeeAcknowledgedWrites, expiredValuesGo]],
  // A write that failed with an unknown outcome never undoes a write that began after that failure. For atomic calls,
  // `atomicCallsAreLinearizable` checks this guarantee.
  [5, [failedWritesUndoNothing]],
];

/**
 * The checkers of the cluster's general health. No response may be corrupted or overdue. After all faults have healed,
 * the nodes must agree and serve requests, and nothing may have grown without limit.
 */
const SOUNDNESS: readonly Checker[] = [
  valuesAreReal,
  badContextsAreRefused,
  finalReadsAgree,
  listingsKeepToTheirQueries,
  everythingIsReadable,
  everythingIsWritable,
  deadlinesAreKept,
  overloadIsDefinite,
  replicasAgree,
  treesAgree,
  replicasHoldWhatIsRead,
  ringIsAgreed,
  nodesAreSound,
  nothingPilesUp,
  tombstonesGo,
  transactionsLeaveNothing,
];

/** Runs all checkers on one history, and returns the violations that they find. */
export function check(evidence: Evidence): Violation[] {
  const prepared = caseOf(evidence);
  const run = (checkers: readonly Checker[]) => checkers.flatMap((checker) => checker(prepared));
  const broken = SENTENCES.flatMap(([sentence, checkers]) =>
    run(checkers).map((violation) => ({ sentence, ...violation }))
  );
  return [...broken, ...run(SOUNDNESS)];
}

/**
 * Counts how often a read returned an overwritten value that the checkers tolerate because of a retry. Such a value was
 * overwritten while its own write was still in flight, and a retry of that write then created it again. denamo allows
 * this (`actors/dynamo/quorum/attempts.ts`), but only after a fault.
 */
export function lateRetries(evidence: Evidence): number {
  // Count the violations without building their descriptions, because a key with many siblings may have very many.
  const countViolations = (strict: boolean) =>
    returned(caseOf(evidence, strict)).reduce((count: number) => count + 1, 0);
  return countViolations(true) - countViolations(false);
}
