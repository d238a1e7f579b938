/** Judges what one flipped bit has done to a store. */

import { equalBytes } from "../../storage/util/bytes.ts";
import type { FlipTarget, StoreContents, Truth } from "./flip_target.ts";

/**
 * How a flip was noticed. The first that applies counts. `refused`: the store does not open, and says why. `open`:
 * opening reported damage. `cut tail`: opening reported something less, such as the torn end of a log. `read`: a
 * value could not be read. `verify`: only verifying found it. `log`: it was only logged, and repaired. `unnoticed`:
 * nothing was reported.
 */
export type Notice = "refused" | "open" | "cut tail" | "read" | "verify" | "log" | "unnoticed";

/** All values of {@link Notice}, in the order of the report. */
export const NOTICES: readonly Notice[] = [
  "refused",
  "open",
  "cut tail",
  "read",
  "verify",
  "log",
  "unnoticed",
];

/** The result of one flip. */
export interface FlipVerdict {
  /** How it was noticed. */
  readonly notice: Notice;
  /** The mistake, in words for people; null if there is none. */
  readonly wrong: string | null;
}

/** Flip one bit of a target, open its store, and judge it. */
export async function judgeFlip(
  target: FlipTarget,
  healthyId: string | null,
  bit: number,
): Promise<FlipVerdict> {
  const bytes = target.files.get(target.path)!;
  const flipped = bytes.slice();
  flipped[bit >> 3]! ^= 1 << bit % 8;
  let seen: StoreContents;
  try {
    seen = await target.inspect(new Map([...target.files, [target.path, flipped]]), target.truth);
  } catch (error) {
    return { notice: "unnoticed", wrong: `it threw ${(error as Error).stack}` };
  }
  const notice = noticeOf(seen);
  return { notice, wrong: wrongIn(seen, target.truth, notice, healthyId) };
}

function noticeOf({ refusal, damageAtOpen, values, damage, warnings }: StoreContents): Notice {
  if (refusal) return "refused";
  if (damageAtOpen.some(({ kind }) => kind === "corrupt")) return "open";
  if (damageAtOpen.length > 0) return "cut tail";
  if ([...values.values()].some((value) => value instanceof Error)) return "read";
  if (damage.length > 0) return "verify";
  return warnings > 0 ? "log" : "unnoticed";
}

/**
 * The mistake in the values that a store shows; null if there is none. A store must never show anything that was
 * not written. A value may be missing or old only if the store has reported the loss. That is the case if opening
 * reported damage and the store has a new id, or if a tail was cut and the value was in the last write.
 */
function wrongIn(
  { refusal, id, values }: StoreContents,
  truth: Truth,
  notice: Notice,
  healthyId: string | null,
): string | null {
  if (refusal) return null;
  for (const [name, value] of values) {
    if (value instanceof Error) continue;
    const written = truth.written.get(name);
    if (!written) return `${name} was never written`;
    if (isSame(value, written.at(-1)!)) continue;
    if (!written.some((record) => isSame(value, record))) return `${name} shows what was never written`;
    const isTold = notice === "open" && id !== healthyId || notice === "cut tail" && truth.last.has(name);
    if (!isTold) return `${name} is not what it was (${notice})`;
  }
  return null;
}

function isSame(a: Uint8Array | null, b: Uint8Array | null): boolean {
  return a === null || b === null ? a === b : equalBytes(a, b);
}
