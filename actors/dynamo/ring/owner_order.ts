/**
 * The order of a partition's owners. The first owner usually leads the partition, and so does most of its work.
 *
 * The naive attempt: sort the owners by a hash. That is even only on average: among 30 members with 256 partitions,
 * the busiest one leads half as much again as the mean.
 *
 * The idea: the first places are handed out like the copies, by a minimum-cost flow (`claim.ts`). Each member gets a
 * share in proportion to its copies, and as few places as possible change hands. Such a flow exists: with k owners, a
 * k-th of each first place for each owner is one, and rounding its bounds allows one in whole numbers.
 *
 * The second owner leads while the first is down or far away, which happens to a whole zone at once. So the second
 * places behind each zone are handed out in the same way, as evenly as the copies allow. Without zones, each member
 * counts as one.
 */

import { FlowNetwork } from "./min_cost_flow.ts";
import type { Member } from "./ring.ts";

/** The owners of one partition, as indexes into the members. */
export interface OwnerList {
  readonly owners: number[];
  /** The owners in the previous ring, in their order. A member that has left is -1. */
  readonly previous: readonly number[];
}

/** Puts the `owners` of each partition into preference order, in place. All partitions have equally many owners. */
export function orderOwners(lists: readonly OwnerList[], members: readonly Member[]): void {
  const copies = members.map(() => 0);
  for (const { owners } of lists) for (const owner of owners) copies[owner]!++;
  fillPlace(0, lists, copies);
  const hasZones = members.some(({ zone }) => zone !== members[0]!.zone);
  const groups = Map.groupBy(lists, ({ owners: [first] }) => hasZones ? members[first!]!.zone : first);
  for (const group of groups.values()) fillPlace(1, group, copies);
}

/** Chooses the owner at one place of each list, among the owners that have no earlier place. */
function fillPlace(place: number, lists: readonly OwnerList[], copies: readonly number[]): void {
  const choices = lists[0]!.owners.length - place;
  if (choices < 2) return;
  const candidates = new Set(lists.flatMap(({ owners }) => owners.slice(place)));
  const allCopies = candidates.values().reduce((sum, member) => sum + copies[member]!, 0);
  const [source, sink, firstMember, firstList] = [0, 1, 2, 2 + copies.length];
  const flow = new FlowNetwork(firstList + lists.length, 4 * candidates.size + lists.length * (1 + choices));
  // Each step above a member's share costs more than all changes of hands together.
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
