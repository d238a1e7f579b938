/** Members of a ring, for experiments that need no running nodes. */

import type { Member } from "../../../actors/dynamo/ring/ring.ts";

/** Makes a member. Members with higher indexes have higher ids. */
export function memberOf(index: number, zone = ""): Member {
  return { id: index.toString(16).padStart(32, "0"), address: `node${index + 1}:3001`, zone, weight: 1 };
}

/** A share as a percentage: `20 %`. */
export function percent(share: number): string {
  return `${Math.round(share * 100)} %`;
}
