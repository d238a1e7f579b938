/** The functions of the product that the retry model drives. A test plants a bug by replacing one of them. */

import { merge } from "../../actors/dynamo/object/merge.ts";
import { createVersion } from "../../actors/dynamo/object/object.ts";

/** The real functions. The last three are single conditions in larger ones, so they are repeated here. */
export const PRODUCT = {
  merge,
  createVersion,
  /** Whether a store refuses an attempt because its lease has ended (`version_creator.ts`). */
  isLate: (nowMs: number, createBy: number): boolean => nowMs >= createBy,
  /** Returns the answer that a sender accepts, from the answers to its attempts (`quorum/attempts.ts`). */
  answerOf: <T>(answers: readonly (T | undefined)[]): T | undefined => answers.at(-1),
  /** Whether the result of an update says `sloppy` (`retrier.ts`). */
  saysSloppy: (isReadSloppy: boolean, isWriteSloppy: boolean): boolean => isReadSloppy || isWriteSloppy,
};

/** The real functions, or a copy of them with a planted bug. */
export type Product = typeof PRODUCT;
