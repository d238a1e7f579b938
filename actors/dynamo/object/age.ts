/** The rule that says which of two concurrent values is the younger one. */

import type { Sibling, SiblingValue } from "./object.ts";

/** When the value of a sibling was written. A later change of only the expiry time does not count as a write. */
export function writeTimeOf({ writtenAtMs, wallMs }: Pick<Sibling, "writtenAtMs" | "wallMs">): number {
  return writtenAtMs ?? wallMs;
}

/** A stored sibling, or a value as a reader gets it. */
type Dated =
  | Pick<Sibling, "writtenAtMs" | "wallMs" | "expiresMs">
  | Pick<SiblingValue, "writtenMs" | "expiresMs">;

/**
 * Orders two values from the oldest to the youngest, for `sort`: the result is positive if `a` is younger. The value
 * that was written later is younger. Of two values from the same millisecond, the one that expires later is younger.
 *
 * Only a counter passes `counterOrder`, which ranks between these two rules (`tally.ts`). The result is 0 if nothing
 * tells the values apart. The caller then decides by the order of the versions, which is the same on all replicas.
 */
export function compareAges(a: Dated, b: Dated, counterOrder = 0): number {
  const aExpiresMs = a.expiresMs ?? Infinity, bExpiresMs = b.expiresMs ?? Infinity;
  return timeOf(a) - timeOf(b) || counterOrder || (aExpiresMs === bExpiresMs ? 0 : aExpiresMs - bExpiresMs);
}

function timeOf(value: Dated): number {
  return "writtenMs" in value ? value.writtenMs : writeTimeOf(value);
}
