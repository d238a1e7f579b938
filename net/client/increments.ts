/** Converts the amounts and sums of increments between JavaScript numbers and the decimal text that nodes use. */

import type { PartChange } from "../../actors/dynamo/atomic/change_layout.ts";
import { DenamoError } from "./errors.ts";
import { refuse } from "./read_options.ts";

/** Returns the change that adds `amount`. Throws unless it is a finite number. */
export function incrementOf(amount: number, ttlMs: number | undefined): PartChange & { kind: "increment" } {
  if (!Number.isFinite(amount)) {
    refuse(`increment needs a finite number, not ${typeof amount === "number" ? amount : typeof amount}`);
  }
  return { kind: "increment", amount: `${amount}`, isWhole: false, ...(ttlMs !== undefined && { ttlMs }) };
}

/** Returns a sum as a number. Throws rather than round, which could give two callers the same result. */
export function parseSum(sum: string): number {
  if (Math.abs(Number(sum)) <= Number.MAX_SAFE_INTEGER) return Number(sum);
  const message = `the sum is now ${sum}, which a JavaScript number cannot hold exactly; read it as text`;
  throw new DenamoError({ ok: false, code: "inexact-sum", message, definite: false });
}
