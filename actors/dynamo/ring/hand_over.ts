/**
 * Removes members from a ring that is waiting for a rebalance, moving only the copies that those members held. The
 * normal assignment (`claim.ts`) would give every partition N owners, which could overfill the few machines that remain
 * after a recovery.
 */

import { machineOf } from "./machines.ts";
import { withMembers } from "./moves.ts";
import { type Member, type Ring, unstaged } from "./ring.ts";

/**
 * Returns a ring with only the `staying` members. Each copy that a removed member held goes to another member on the
 * same machine if possible. Otherwise it goes to a machine with no copy of that partition, preferably in a zone with no
 * copy. If there is no such machine, the partition loses an owner.
 */
export function handOver(
  ring: Ring,
  staying: readonly Member[],
  addressOf: (member: Member) => string,
): Ring {
  const { members } = ring;
  const machines = members.map((member) => machineOf(addressOf(member)));
  const zones = members.map(({ zone }) => zone);
  const stays = members.map((member) => staying.includes(member));
  const candidates = unstaged(staying).map((member) => members.indexOf(member));
  const counts = members.map(() => 0);
  for (const owner of ring.owners.flat()) counts[owner]!++;
  const loadOf = (index: number) => (counts[index]! + 1) / members[index]!.weight;

  const chooseSuccessor = (removed: number, owners: readonly number[]) => {
    const onSameMachine = candidates.filter((at) =>
      machines[at] === machines[removed] && !owners.includes(at)
    );
    const onFreeMachine = candidates.filter((at) =>
      owners.every((owner) => machines[owner] !== machines[at])
    );
    const inFreeZone = onFreeMachine.filter((at) => owners.every((owner) => zones[owner] !== zones[at]));
    const best = [onSameMachine, inFreeZone, onFreeMachine].find(({ length }) => length > 0);
    return best?.reduce((a, b) => loadOf(b) < loadOf(a) ? b : a);
  };
  const owners = ring.owners.map((before) => {
    const after = before.filter((owner) => stays[owner]);
    for (const removed of before.filter((owner) => !stays[owner])) {
      const successor = chooseSuccessor(removed, after);
      if (successor === undefined) continue;
      after.push(successor);
      counts[successor]!++;
    }
    return after;
  });
  return withMembers({ ...ring, owners }, staying);
}
