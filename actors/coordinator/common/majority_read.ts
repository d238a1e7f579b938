/** What a client's linearizable read and a leader's read have in common. */

import { areEqual, type MajorityReading, timelyQuorum } from "../../dynamo/atomic/reading.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import type { Term } from "../../dynamo/object/winner.ts";
import type { ReadAnswer } from "../../dynamo/quorum/answers.ts";
import type { KeyRead } from "./key_read.ts";

const NOBODY: readonly NodeId[] = [];
const SILENT: ReadAnswer = { ok: false, code: "unavailable" };

/**
 * Returns what a read records for an answer that does not count toward the majority. An answer with an object is
 * replaced by a failure, so that the object is not merged.
 */
export function uncounted(answer: ReadAnswer): ReadAnswer {
  return "object" in answer ? SILENT : answer;
}

/**
 * Summarizes a read that has reached a majority. `term` is the highest term that the answers have reported.
 *
 * @param hopedFor replicas that have not answered, but are counted as if they had stored the same object before
 *   learning of any later term
 */
export function summarizeRead(
  { quorum, preferenceList: { replicas, others, ring } }: KeyRead,
  term: Term,
  hopedFor = NOBODY,
): MajorityReading & { ok: true } {
  let answersOfOthers = 0;
  for (const id of others) {
    if (quorum.hasMerged(id) || hopedFor.includes(id)) answersOfOthers++;
  }
  const isEqual = areEqual(quorum.isUnanimous, others.length, answersOfOthers);
  const needsLateCopy = quorum.timely + hopedFor.length < timelyQuorum(replicas.length, ring.n);
  return { ok: true, object: quorum.response(), gcRound: quorum.gcRound, term, isEqual, needsLateCopy };
}
