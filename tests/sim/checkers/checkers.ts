/**
 * Checkers test the invariants of denamo: what must hold in every history, whatever went wrong in it. They judge what
 * clients were told, and the state at the end. They import no code of the product.
 *
 * The invariants:
 *
 * 1. An acknowledged write is lost only if W of the nodes that acknowledged it lose their disks. With strict quorums
 *    and R + W > N, every later read knows the write.
 * 2. Two values of a key are siblings exactly if their writes were concurrent.
 * 3. A deleted key stays deleted until somebody writes it again.
 * 4. Some time after the last fault, all owners of a partition hold the same data.
 * 5. After the last fault, all nodes agree on the ring. Each partition has N owners if there are N members.
 * 6. No damaged value is ever returned. Damage is found, reported and repaired from other replicas.
 * 7. No request lasts longer than its deadline. No queue, file or list of versions grows without limit.
 * 8. The atomic calls of a key are linearizable. Beside plain writes, they destroy no value that they have not seen.
 * 9. A failed write undoes no later overwrite, and a read changes nothing that a client can see. If only atomic
 *    calls write a key, all ports show the same value, and a value that was read as expired or deleted stays gone.
 *
 * No checker may raise a false alarm. It reports a violation only if no correct cluster could have given the
 * clients these answers. `key_history.ts` computes what follows from a history. Each checker names its assumptions.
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
  finalReadsAgree,
  listingsAreInOrder,
  quorumsAreFound,
  returned,
  siblingsAreConcurrent,
  valuesAreReal,
} from "./client_checkers.ts";
import {
  nodesAreSound,
  nothingPilesUp,
  replicasAgree,
  replicasHoldWhatIsRead,
  ringIsAgreed,
  tombstonesGo,
  treesAgree,
} from "./ending_checkers.ts";
import type { Evidence, Violation } from "./evidence.ts";
import { atomicCallsAreLinearizable } from "./linearizable.ts";

export type { Ending, Evidence, NodeView, ReplicaState, TreeState, Violation } from "./evidence.ts";

/**
 * All checkers, with the invariants that each of them checks. Checkers of what clients were told come first.
 */
export const CHECKERS: readonly {
  /** The numbers of the invariants. */
  readonly invariants: readonly number[];
  /** Returns the violations; an empty list if everything is correct. */
  readonly check: (evidence: Case) => Violation[];
}[] = [
  { invariants: [1, 8, 9], check: acknowledgedWritesAreKept },
  { invariants: [8, 9], check: atomicCallsAreLinearizable },
  { invariants: [9], check: refusalsHaveCauses },
  { invariants: [9], check: portsAgree },
  { invariants: [1, 2, 3, 9], check: siblingsAreConcurrent },
  { invariants: [2, 6], check: valuesAreReal },
  { invariants: [3], check: expiredValuesGo },
  { invariants: [6], check: badContextsAreRefused },
  { invariants: [1], check: finalReadsAgree },
  { invariants: [1], check: listingsAreInOrder },
  { invariants: [4, 6], check: everythingIsReadable },
  { invariants: [4], check: everythingIsWritable },
  { invariants: [7], check: deadlinesAreKept },
  { invariants: [], check: quorumsAreFound },
  { invariants: [4], check: replicasAgree },
  { invariants: [4], check: treesAgree },
  { invariants: [2, 4, 6], check: replicasHoldWhatIsRead },
  { invariants: [5], check: ringIsAgreed },
  { invariants: [6], check: nodesAreSound },
  { invariants: [7], check: nothingPilesUp },
  { invariants: [3, 7], check: tombstonesGo },
];

/** Run all checkers. */
export function check(evidence: Evidence): Violation[] {
  const prepared = caseOf(evidence);
  return CHECKERS.flatMap(({ check }) => check(prepared));
}

/**
 * Count the values that reads showed although they had been replaced, and that the checkers excuse. Such a value
 * was replaced before its own write had ended, and then a re-sent attempt created it again. denamo allows this
 * (`actors/dynamo/quorum/attempts.ts`), but only after a fault.
 */
export function lateRetries(evidence: Evidence): number {
  // Count the cases without describing them: a key with many siblings may have very many.
  const convicted = (strict: boolean) =>
    returned(caseOf(evidence, strict)).reduce((count: number) => count + 1, 0);
  return convicted(true) - convicted(false);
}
