/**
 * Planted bugs in the Paxos votes that choose the next ring, in membership changes, and in failure detection.
 *
 * @module
 */

import { type Acceptor, createAcceptor, isSameCluster } from "../../../actors/dynamo/ring/paxos.ts";
import { Membership } from "../../../actors/dynamo/gossip/membership.ts";
import type { Gossip } from "../../../actors/dynamo/gossip/rumour.ts";
import type { NodeId } from "../../../actors/dynamo/object/ids.ts";
import { mayDrop } from "../../../actors/dynamo/ring/ownership.ts";
import type { Bug } from "./bug.ts";
import { fault, inRounds, inTurn, onEveryKey, type WrittenPlan } from "./script.ts";
import { ALL_WRITE, ONE_COPY, readLater } from "./timetable.ts";
import { forgetOtherOwners } from "./quorums.ts";
import * as ownershipModule from "../../../actors/dynamo/ring/ownership.ts";
import * as candidacyModule from "../../../actors/admin/candidacy.ts";
import * as paxos from "../../../actors/dynamo/ring/paxos.ts";
import * as rumourModule from "../../../actors/dynamo/gossip/rumour.ts";
import * as membershipModule from "../../../actors/dynamo/gossip/membership.ts";
import * as backfillModule from "../../../actors/repair/backfill.ts";
import { substitute, substituteIn } from "../../../storage/util/testing/substitute.ts";

/**
 * Buggy failure detection that ignores all gossip about a node unless it considers that node alive. So a suspected node
 * can never refute the suspicion.
 */
class Grudge extends Membership {
  override onGossip(from: NodeId, gossip: Gossip, nowMs: number): ReturnType<Membership["onGossip"]> {
    const rumours = gossip.rumours.filter(({ node }) => this.liveness(node) === "alive");
    return super.onGossip(from, { ...gossip, rumours }, nowMs);
  }
}

/** Returns the state of a Paxos acceptor that has forgotten which ballot it promised and which ring it accepted. */
function forgotten(acceptor: Acceptor): Acceptor {
  return { ...acceptor, promised: null, accepted: null };
}

/** One member joins and another leaves. Meanwhile a client writes new keys, and a second reads each a second later. */
const CHANGING: WrittenPlan = {
  ...{ nodes: 4, members: 3, quorum: ONE_COPY },
  clients: inRounds({ rounds: 60, everyMs: 100 }, [["put"]], [["get", 1_000]]),
  faults: [fault("join", 3, 1_500, 1), fault("leave", 0, 3_000, 1)],
};

/**
 * Members 0 and 2 each propose their own departure at almost the same time. They cannot reach each other, and their
 * disks are slow, so the two other members receive both Paxos prepare messages before either proposed ring. Each
 * proposer first waits in vain for the other's disk usage report, so the faults must outlast that wait.
 */
const RIVALS: WrittenPlan = {
  ...{ nodes: 4, clients: onEveryKey([["put"]]) },
  faults: [
    fault("ring-partition", "all", 1_000, 6_000),
    ...[0, 2].flatMap((
      node,
    ) => [fault("slow-disk", node, 1_000, 4_000, 80), fault("leave", node, 1_000 + 5 * node, 1)]),
  ],
};

/** Makes the later of two Paxos ballots with the same round number the higher one. Normally a random id decides. */
function orderBallots(): void {
  let count = 0;
  substitute(paxos, ({ ballotAbove }) => ({
    ballotAbove: (...given) => ({ ...ballotAbove(...given), proposal: `${++count}`.padStart(32, "0") }),
  }));
}

/** Node 3 is down while node 0 leaves. It returns with the outdated ring, and at once proposes to leave as well. */
const OUTDATED: WrittenPlan = {
  ...{ nodes: 4, clients: onEveryKey([["put"]]) },
  faults: [fault("kill", 3, 900, 2_000), fault("leave", 0, 1_000, 1), fault("leave", 3, 2_900, 1)],
};

/** Two of the three owners lose their stores at the same time. Later only these two answer reads. */
const TWO_WIPED: WrittenPlan = {
  ...{ quorum: ALL_WRITE, clients: readLater(6_500) },
  faults: [fault("wipe", 0, 1_000, 50), fault("wipe", 1, 1_000, 50), fault("kill", 2, 6_000, 2_000)],
};

/** A buggy `mayDrop`, which lets an old owner delete a partition while the new owners are still copying it. */
const dropsEarly: typeof mayDrop = (ring, partition, node) =>
  mayDrop(ring, partition, node) ||
  (ring.change?.moves ?? []).some((move) =>
    move.partition === partition && move.phase === "copying" &&
    !move.others.some((index) => ring.members[index]!.id === node)
  );

/** Plants a bug in all replica stores: they delete a moving partition before its new owners have copied it. */
export function dropEarly(): void {
  substituteIn("replica_store/partitions.ts", ownershipModule, { mayDrop: dropsEarly });
}

/** Bugs in agreeing on the ring, in moving partitions between nodes, and in gossip. */
export const RING_BUGS: readonly Bug[] = [
  {
    name: "an empty node founds a cluster while its seeds are silent",
    breaks: "a second cluster serves without the data: names are taken twice, and counters begin again",
    plan: {
      clients: onEveryKey([["put"]]),
      faults: [
        fault("kill", 1, 900, 3_000),
        fault("kill", 2, 900, 3_000),
        fault("empty-restart", 0, 1_000, 5_000),
      ],
    },
    plant: () => substitute(candidacyModule, () => ({ isFirstStart: () => true })),
  },
  {
    name: "an older ring is accepted",
    breaks:
      "a node uses the ring that it received last, not the newest (riak_core merged rings by the second)",
    plan: OUTDATED,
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
    plant: () => substitute(backfillModule, () => ({ chooseSources: (_, losses) => losses.map(() => []) })),
  },
  {
    name: "a backfill copies from only one of the other owners",
    breaks: "if that owner has lost its data too, both count as complete and reads miss acknowledged writes",
    plan: TWO_WIPED,
    isUnmended: true,
    plant: () =>
      substitute(backfillModule, (original) => ({
        chooseSources: (...of) => original.chooseSources(...of).map((owners) => owners.slice(0, 1)),
      })),
  },
  {
    name: "a put asks only the old owners of a partition that moves",
    breaks: "the new owners lack the writes that were made after the copy",
    plan: CHANGING,
    plant: forgetOtherOwners,
  },
  {
    name: "an old owner drops its copy when the move begins",
    breaks: "it still serves reads and is copied from, but has no data",
    plan: CHANGING,
    plant: dropEarly,
  },
  {
    name: "a member forgets its votes: what it has promised and accepted",
    breaks: "two rings are chosen for one epoch",
    plan: RIVALS,
    plant: () =>
      substitute(paxos, (original) => ({
        onPrepare: (acceptor, ...of) => ({ ...original.onPrepare(forgotten(acceptor), ...of), acceptor }),
        onAccept: (acceptor, ...of) => original.onAccept(forgotten(acceptor), ...of),
      })),
  },
  {
    name: "a member accepts a ring in a lower ballot than it has promised",
    breaks: "two operators who ask for a change at the same time are both told that it was made",
    plan: RIVALS,
    plant() {
      orderBallots();
      substitute(paxos, (original) => ({
        onAccept: (acceptor, ...of) => original.onAccept({ ...acceptor, promised: null }, ...of),
      }));
    },
  },
  {
    name: "a suspicion is never taken back",
    breaks: "the other nodes never consider a returned node alive again",
    plan: { clients: [], faults: inTurn("two-way-partition", 5_000) },
    plant: () => substitute(membershipModule, () => ({ Membership: Grudge })),
  },
];
