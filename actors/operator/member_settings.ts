/** The settings of a member that concern the whole cluster. Members ask each other for them, and compare them. */

import { CONFLICT_POLICIES } from "../objects/conflicts.ts";
import type { NodeId } from "../objects/ids.ts";
import type { Member, MemberUpdate } from "../ring_manager/ring.ts";
import { LIMITS } from "../runtime/limits.ts";
import { integer, oneOf, real, record, type Shaped, text } from "../runtime/shape.ts";

export const settingsShape = record({
  zone: text(LIMITS.nameBytes),
  weight: real(0, Number.MAX_VALUE),
  conflicts: oneOf(...CONFLICT_POLICIES),
  r: integer(1, LIMITS.replicas),
  w: integer(1, LIMITS.replicas),
});

/** The settings with which a member was started. `r` and `w` are the defaults of the requests that it coordinates. */
export type MemberSettings = Shaped<typeof settingsShape>;

/** Returns the configured zone and weight of each member for which `members` has another zone or weight. */
export function pendingUpdates(
  members: readonly Member[],
  settings: ReadonlyMap<NodeId, MemberSettings>,
): MemberUpdate[] {
  return members.flatMap((member) => {
    const { zone, weight } = settings.get(member.id) ?? member;
    return zone === member.zone && weight === member.weight ? [] : [{ id: member.id, zone, weight }];
  });
}

/** Describes a zone and a weight for people. */
export function zoneAndWeight({ zone, weight }: Pick<Member, "zone" | "weight">): string {
  return `zone ${zone} and weight ${weight}`;
}
