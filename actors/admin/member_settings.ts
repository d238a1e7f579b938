/** The settings of a member that concern the whole cluster. Members ask each other for them, and compare them. */

import type { NodeId } from "../dynamo/object/ids.ts";
import type { Member, MemberUpdate } from "../dynamo/ring/ring.ts";
import type { MemberSettings } from "../messages/operator_protocol.ts";

/**
 * Returns the configured zone and weight of each member whose entry in `members` has a different zone or
 * weight.
 */
export function pendingUpdates(
  members: readonly Member[],
  settings: ReadonlyMap<NodeId, MemberSettings>,
): MemberUpdate[] {
  return members.flatMap((member) => {
    const { zone, weight } = settings.get(member.id) ?? member;
    return zone === member.zone && weight === member.weight ? [] : [{ id: member.id, zone, weight }];
  });
}

/** Formats a zone and a weight for use in a message. */
export function zoneAndWeight({ zone, weight }: Pick<Member, "zone" | "weight">): string {
  return `zone ${zone} and weight ${weight}`;
}
