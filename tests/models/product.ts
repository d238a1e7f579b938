/** The product's functions that `retry_model.ts` calls. A test plants a bug by replacing one of them. */

import { merge } from "../../actors/dynamo/object/merge.ts";
import { createVersion } from "../../actors/dynamo/object/object.ts";

/**
 * `merge` and `createVersion` are the product's own functions. The other three are copies of single expressions that
 * the product has inside larger functions, where they cannot be imported.
 */
export const PRODUCT = {
  merge,
  createVersion,
  /** Whether a store refuses an attempt because its lease has ended (`version_creator.ts`). */
  isLate: (nowMs: number, createBy: number): boolean => nowMs >= createBy,
  /**
   * Given the responses to all attempts of a write, returns the only one that the sender may accept: the response to
   * its latest attempt (`quorum/attempts.ts`).
   */
  answerOf: <T>(answers: readonly (T | undefined)[]): T | undefined => answers.at(-1),
  /** An update reports `sloppy` if its read or its write lacked a strict quorum (`net/client/retrier.ts`). */
  saysSloppy: (isReadSloppy: boolean, isWriteSloppy: boolean): boolean => isReadSloppy || isWriteSloppy,
};

/** The real functions, or a copy of them with a planted bug. */
export type Product = typeof PRODUCT;
