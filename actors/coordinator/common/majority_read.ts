/** What a client's linearizable read and a leader's read have in common. */

import { areEqual, type MajorityReading, timelyQuorum } from "../../dynamo/atomic/reading.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import type { Term } from "../../dynamo/object/winner.ts";
import type { ReadAnswer } from "../../dynamo/quorum/answers.ts";
import type { KeyRead } from "./key_read.ts";

const NOBODY: readonly NodeId[] = [];
const SILENT: ReadAnswer = { ok: false, code: "unavailable" };

/** What a read records in place of an answer that does not count. The object of such an answer is not merged. */
export function uncounted(answer: ReadAnswer): ReadAnswer {
  return "object" in answer ? SILENT : answer;
}

/**
 * Summarizes a read that has its majority. `term` is the highest term that the answers have named.
 *
 * @param hopedFor replicas that have not answered, and are counted as if they had a timely copy of the same object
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
