/**
 * Planted bugs in votes on the ring, in membership changes, and in failure detection.
 *
 * @module
 */

import { type Acceptor, createAcceptor, isSameCluster } from "../../../actors/dynamo/ring/paxos.ts";
import { Membership } from "../../../actors/dynamo/gossip/membership.ts";
import type { Gossip } from "../../../actors/dynamo/gossip/rumour.ts";
import type { NodeId } from "../../../actors/dynamo/object/ids.ts";
import { mayDrop } from "../../../actors/dynamo/ring/ownership.ts";
import { type Bug, ONE_OF_TWO, SHORT_MS } from "./bug.ts";
import { changing, founded } from "./timetable.ts";
import { forgetOtherOwners } from "./quorums.ts";
import * as ownershipModule from "../../../actors/dynamo/ring/ownership.ts";
import * as paxos from "../../../actors/dynamo/ring/paxos.ts";
import * as rumourModule from "../../../actors/dynamo/gossip/rumour.ts";
import * as membershipModule from "../../../actors/dynamo/gossip/membership.ts";
import * as refillerModule from "../../../actors/repair/refiller.ts";
import { substitute, substituteIn } from "../../../storage/util/testing/substitute.ts";

/** Ignores rumours about nodes that it does not consider alive. So it never takes back a suspicion. */
class Grudge extends Membership {
  override onGossip(from: NodeId, gossip: Gossip, nowMs: number): ReturnType<Membership["onGossip"]> {
    const rumours = gossip.rumours.filter(({ node }) => this.liveness(node) === "alive");
    return super.onGossip(from, { ...gossip, rumours }, nowMs);
  }
}

/** Removes what the acceptor has promised and accepted. */
function forgotten(acceptor: Acceptor): Acceptor {
  return { ...acceptor, promised: null, accepted: null };
}

/** A member joins and another one leaves while clients write. */
const CHANGING: Bug["plan"] = { faults: ["delay"], nodes: 4, quorum: ONE_OF_TWO, adjust: changing };

/** Several operators change the members at the same time, and faults disturb the votes. */
const OPERATORS: Bug["plan"] = { kind: "operators", faults: [] };

/** Lets an old owner drop its copy while the new owners are still copying the partition. */
const dropsEarly: typeof mayDrop = (ring, partition, node) =>
  mayDrop(ring, partition, node) ||
  (ring.change?.motions ?? []).some((motion) =>
    motion.partition === partition && motion.phase === "copying" &&
    !motion.others.some((index) => ring.members[index]!.id === node)
  );

/** Plants the bug {@link dropsEarly} in all replica stores. */
export function dropEarly(): void {
  substituteIn("replica_store/partitions.ts", ownershipModule, { mayDrop: dropsEarly });
}

/** Bugs in rings and in gossip. */
export const RING_BUGS: readonly Bug[] = [
  {
    name: "an older ring is accepted",
    breaks:
      "a node uses the ring that it received last, not the newest (riak_core merged rings by the second)",
    plan: { ...OPERATORS, from: 4 },
    plant() {
      substitute(rumourModule, () => ({ isBehind: (theirs, own) => theirs.epoch > own.epoch }));
      substitute(paxos, () => ({
        learnRing: (acceptor, ring) =>
          isSameCluster(acceptor.ring, ring) && ring.epoch !== acceptor.ring.epoch
            ? createAcceptor(ring)
            : acceptor,
      }));
    },
  },
  {
    name: "a partition moves to new owners before they have copied it",
    breaks: "the new owners lack acknowledged writes (Riak, when nodes join and leave under load)",
    plan: CHANGING,
    plant: () => substitute(refillerModule, () => ({ chooseSources: (_, losses) => losses.map(() => []) })),
  },
  {
    name: "a refill copies from only one of the other owners",
    breaks: "if that owner has lost its data too, both count as complete and reads miss acknowledged writes",
    plan: { kind: "losers", from: 6 },
    isUnmended: true,
    plant: () =>
      substitute(refillerModule, (honest) => ({
        chooseSources: (...of) => honest.chooseSources(...of).map((owners) => owners.slice(0, 1)),
      })),
  },
  {
    name: "a put asks only the old owners of a partition that moves",
    breaks: "the new owners lack the writes that were made after the copy",
    plan: { ...CHANGING, from: 9 },
    plant: forgetOtherOwners,
  },
  {
    name: "an old owner drops its copy when the move begins",
    breaks: "it still serves reads and is copied from, but has no data",
    plan: { ...CHANGING, from: 6 },
    plant: dropEarly,
  },
  {
    name: "a member forgets its votes: what it has promised and accepted",
    breaks: "two rings are chosen for one epoch",
    plan: { faults: ["join"], nodes: 5, adjust: founded },
    plant: () =>
      substitute(paxos, (honest) => ({
        onPrepare: (acceptor, ...of) => ({ ...honest.onPrepare(forgotten(acceptor), ...of), acceptor }),
        onAccept: (acceptor, ...of) => honest.onAccept(forgotten(acceptor), ...of),
      })),
  },
  {
    name: "a member accepts a ring in a lower ballot than it has promised",
    breaks: "two operators who ask for a change at the same time are both told that it was made",
    plan: { ...OPERATORS, from: 9 },
    plant: () =>
      substitute(paxos, (honest) => ({
        onAccept: (acceptor, ...of) => honest.onAccept({ ...acceptor, promised: null }, ...of),
      })),
  },
  {
    name: "a suspicion is never taken back",
    breaks: "the other nodes never consider a returned node alive again",
    plan: { faults: ["two-way", "majority"], forMs: SHORT_MS, from: 4 },
    plant: () => substitute(membershipModule, () => ({ Membership: Grudge })),
  },
];
