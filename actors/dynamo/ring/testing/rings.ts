/**
 * Small rings for tests of the vote. Their members are numbered 1, 2, 3 and so on.
 *
 * @module
 */

import { assert } from "../../../../storage/util/testing/assert.ts";
import type { Assignment } from "../claim.ts";
import { type MembershipChange, plan } from "../plan.ts";
import { createRing, type Member, type Ring } from "../ring.ts";

/** Creates an id of 32 hex digits from a number. */
export function id(i: number): string {
  return i.toString(16).padStart(32, "0");
}

/** Creates member number `i`. All members are in the same zone. */
export function member(i: number): Member {
  return { id: id(i), address: `10.0.0.${i}:3001`, zone: "z", weight: 1 };
}

/** Creates a ring at epoch 1 with the members 1 to `size`. */
export function ringOf(size: number): Ring {
  let ring = createRing({ clusterId: id(0), cluster: "c", n: 2, partitions: 2, member: member(1) });
  for (let i = 2; i <= size; i++) ring = following(ring, { kind: "join", member: member(i) });
  return { ...ring, epoch: 1 };
}

/** Returns the ring at the end of a membership change. */
export function following(ring: Ring, change: MembershipChange): Ring {
  return planned(ring, change).next;
}

/** Returns the first ring of a membership change. */
export function begun(ring: Ring, change: MembershipChange): Ring {
  return planned(ring, change).begun;
}

function planned(ring: Ring, change: MembershipChange) {
  const planned = plan(ring, change);
  assert(planned.ok);
  return planned;
}

/** Returns whether replicas of a partition share a zone, although there are enough zones for all of them. */
export function isColocated({ members, owners }: Assignment): boolean {
  const zones = new Set(members.map(({ zone }) => zone)).size;
  return owners.some((list) =>
    new Set(list.map((owner) => members[owner]!.zone)).size < Math.min(list.length, zones)
  );
}
