/** The functions of the product that the models drive. A test plants a bug by replacing one of them. */

import { shownValues, youngest } from "../../actors/dynamo/object/conflicts.ts";
import { merge } from "../../actors/dynamo/object/merge.ts";
import { createVersion } from "../../actors/dynamo/object/object.ts";
import { confirmExpiry } from "../../actors/repair/expirer.ts";

/** The real functions. The last two are single conditions inside actors, so they are repeated here. */
export const PRODUCT = {
  merge,
  createVersion,
  shownValues,
  youngest,
  expirerContextOf: confirmExpiry,
  /** Whether a store refuses an attempt because its lease has ended (`version_creator.ts`). */
  isLate: (nowMs: number, createBy: number): boolean => nowMs >= createBy,
  /** Returns the answer that a sender accepts, from the answers to its attempts (`put_request.ts`, `calls.ts`). */
  answerOf: <T>(answers: readonly (T | undefined)[]): T | undefined => answers.at(-1),
};

/** The real functions, or a copy of them with a planted bug. */
export type Product = typeof PRODUCT;
