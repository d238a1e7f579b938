/** What a client's linearizable read and a leader's read have in common. */

import { areEqual, type MajorityReading } from "../../dynamo/atomic/reading.ts";
import type { Term } from "../../dynamo/object/winner.ts";
import type { ReadAnswer } from "../../dynamo/quorum/answers.ts";
import type { KeyRead } from "./key_read.ts";

const SILENT: ReadAnswer = { ok: false, code: "unavailable" };

/** What a read records in place of an answer that does not count. The object of such an answer is not merged. */
export function uncounted(answer: ReadAnswer): ReadAnswer {
  return "object" in answer ? SILENT : answer;
}

/** Summarizes a read that has its majority. `term` is the highest term that the answers have named. */
export function summarizeRead(
  { quorum, preferenceList }: KeyRead,
  term: Term,
): MajorityReading & { ok: true } {
  const { gcRound, hasLateCopy, isUnanimous } = quorum;
  const isEqual = areEqual(isUnanimous, preferenceList.others.length > 0);
  return { ok: true, object: quorum.response(), gcRound, term, isEqual, hasLateCopy };
}
