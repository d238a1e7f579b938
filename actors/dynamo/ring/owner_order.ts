/**
 * Orders the owners of each partition. The first owner usually leads the partition, and so does most of the work for
 * it.
 *
 * The naive attempt: sort the owners by a hash. That is balanced only on average: among 30 members with 256 partitions,
 * the busiest member leads 50% more partitions than the mean.
 *
 * The idea: assign the first positions in the same way as the copies, by a minimum-cost flow (`claim.ts`). Each member
 * gets a share in proportion to its number of copies, and as few positions as possible are reassigned. Such a flow
 * always exists: with k owners, giving each owner 1/k of each first position is a fractional solution, so there is an
 * integer solution within the rounded bounds.
 *
 * The second owner leads while the first is down or far away, which tends to happen to a whole zone at once. So the
 * partitions are grouped by the zone of their first owner, and the second positions in each group are assigned in the
 * same way, as evenly as the copies allow. If there are no zones, each member counts as its own zone.
 */

import { FlowNetwork } from "./min_cost_flow.ts";
import type { Member } from "./ring.ts";

/** The owners of one partition, as indexes into the members. */
export interface OwnerList {
  readonly owners: number[];
  /**
   * The owners in the previous ring, in their order. The index -1 stands for a member that has left, or is
   * staged.
   */
  readonly previous: readonly number[];
}

/**
 * Sorts the `owners` of each partition into preference order, in place. All partitions must have the same number of
 * owners.
 */
export function orderOwners(lists: readonly OwnerList[], members: readonly Member[]): void {
  const copies = members.map(() => 0);
  for (const { owners } of lists) for (const owner of owners) copies[owner]!++;
  fillPlace(0, lists, copies);
  const hasZones = members.some(({ zone }) => zone !== members[0]!.zone);
  const groups = Map.groupBy(lists, ({ owners: [first] }) => hasZones ? members[first!]!.zone : first);
  for (const group of groups.values()) fillPlace(1, group, copies);
}

/** Chooses the owner for position `place` of each list, from the owners that are not at an earlier position. */
function fillPlace(place: number, lists: readonly OwnerList[], copies: readonly number[]): void {
  const choices = lists[0]!.owners.length - place;
  if (choices < 2) return;
  const candidates = new Set(lists.flatMap(({ owners }) => owners.slice(place)));
  const allCopies = candidates.values().reduce((sum, member) => sum + copies[member]!, 0);
  const [source, sink, firstMember, firstList] = [0, 1, 2, 2 + copies.length];
  const flow = new FlowNetwork(firstList + lists.length, 4 * candidates.size + lists.length * (1 + choices));
  // Exceeding a member's share by one costs more than reassigning every position, so balance takes priority over
  // stability.
  const step = lists.length + 1;
  for (const member of candidates) {
    const share = lists.length * copies[member]! / allCopies;
    [Math.floor(share), Math.ceil(share % 1), 1, lists.length].forEach((capacity, steps) => {
      flow.arc(firstMember + member, sink, capacity, steps * step);
    });
  }
  const arcs = lists.map(({ owners, previous }, index) => {
    flow.arc(source, firstList + index, 1, 0);
    return owners.slice(place).map((member) =>
      flow.arc(firstList + index, firstMember + member, 1, previous[place] === member ? 0 : 1)
    );
  });
  flow.send(source, sink);
  lists.forEach(({ owners }, index) => {
    const chosen = place + arcs[index]!.findIndex((arc) => flow.carried(arc) === 1);
    owners.splice(place, 0, ...owners.splice(chosen, 1));
  });
}
