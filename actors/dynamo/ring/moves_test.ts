import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { equalBytes } from "../../../storage/util/bytes.ts";
import {
  cancelChange,
  giveUp,
  incomingOf,
  isGone,
  isLeaving,
  isStaying,
  type MoveReport,
  nextRing,
  receiversOf,
  sourcesOf,
} from "./moves.ts";
import { type MembershipChange, plan } from "./plan.ts";
import { assertQuorumsOverlap, isColocated } from "./testing/rings.ts";
import { checkRing, createRing, fewestCopies, type Member, ownersOf, type Ring } from "./ring.ts";
import { decodeRing, encodeRing } from "./ring_codec.ts";
import * as movesModule from "./moves.ts";
import {
  removeSubstitutes,
  substitute,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";

const id = (i: number) => (i * 2654435761 >>> 0).toString(16).padStart(32, "0");

function member(i: number): Member {
  return { id: id(i), address: `10.0.0.${i}:3001`, zone: `z${i % 3}`, weight: 1 };
}

const first = createRing({ clusterId: id(0), cluster: "c", n: 3, partitions: 8, member: member(1) });

/**
 * Returns the reports of the members for which `isHeard` is true. In the reports, these members have copied everything,
 * and know the ring.
 */
function reports(ring: Ring, isHeard: (id: string) => boolean): Map<string, MoveReport> {
  const ready = new Set(Array.from({ length: ring.partitions }, (_, p) => p));
  const since = ring.change?.since ?? 1;
  return new Map(
    ring.members.filter((m) => isHeard(m.id)).map((m) =>
      [m.id, { epoch: ring.epoch, since, ready, isEmptied: true }] as const
    ),
  );
}

function finish(from: Ring): Ring {
  let ring = from;
  for (let steps = 0; ring.change !== null; steps++) {
    assert(steps < 100, "it never ends");
    ring = nextRing(ring, reports(ring, () => true)) ?? ring;
  }
  return ring;
}

function changeOf(ring: Ring, kind: number, pick: number, i: number): MembershipChange {
  const victim = ring.members[pick % ring.members.length]!.id;
  const changes: MembershipChange[] = [
    { kind: "join", member: member(i) },
    { kind: "leave", ids: [victim] },
    { kind: "replace", id: victim, member: member(i) },
    { kind: "replace", id: victim, member: member(i), isGone: true },
    { kind: "force-remove", ids: [victim] },
  ];
  return changes[kind]!;
}

const ids = (members: readonly Member[]) => members.map((member) => member.id);

/** Whether the change takes its next step if one of its conditions always counts as met. */
function isTakenWithout(
  condition: "isCopied" | "isSettled" | "isEmptied",
  ring: Ring,
  said: movesModule.MoveReports,
): boolean {
  substitute(movesModule, () => ({ [condition]: () => true }));
  const next = nextRing(ring, said);
  removeSubstitutes();
  return next !== null;
}

testWithSubstitutes(
  "ring change: every ring is valid, and read and write quorums of consecutive rings overlap",
  async () => {
    await fc.assert(
      fc.property(
        fc.array(
          fc.tuple(
            fc.nat(4),
            fc.nat(),
            fc.integer({ min: 2, max: 9 }),
            fc.iterator(fc.nat(7), { minLength: Infinity }),
          ),
          {
            maxLength: 8,
          },
        ),
        (changes) => {
          let ring = first;
          for (const [kind, pick, i, chances] of changes) {
            const planned = plan(ring, changeOf(ring, kind, pick, i));
            if (!planned.ok) continue;
            const path = [ring, planned.begun];
            for (let ends = 0; path.at(-1)!.change !== null; ends++) {
              const now = path.at(-1)!;
              assert(ends < 100, "it never ends");
              const chance = ends > 50 ? 7 : chances.next().value;
              const stepped = chance === 0
                ? cancelled(now)
                : chance === 1
                ? giveUp(now, now.members[pick % now.members.length]!.id)
                : nextRing(
                  now,
                  reports(now, (node) => !isGone(now, node) && (ends > 50 || chances.next().value! > 2)),
                ) ?? (ends > 60 ? cancelled(now) : null);
              if (stepped === null) continue;
              assertEquals(checkRing(stepped), null);
              const bytes = encodeRing(stepped);
              const decoded = decodeRing(bytes);
              assert(decoded.ok && equalBytes(encodeRing(decoded.ring), bytes));
              path.push(stepped);
            }
            for (let at = 1; at < path.length; at++) assertQuorumsOverlap(path[at - 1]!, path[at]!);
            ring = path.at(-1)!;
            // Only a cancel leaves replicas in one zone without need. A later change may keep them until a rebalance.
            const placed = ring.cancelEpoch === undefined ? ring : rebalanced(ring);
            assert(!isColocated(placed), "the plan puts replicas into one zone without need");
          }
        },
      ),
      { numRuns: 300 },
    );
  },
);

function rebalanced(ring: Ring): Ring {
  const planned = plan(ring, { kind: "rebalance", updates: [] });
  assert(planned.ok);
  return planned.next;
}

Deno.test("ring change: if a cancel leaves two copies in one zone, a join is staged, and a rebalance spreads three", () => {
  const begin = (ring: Ring, change: MembershipChange) => {
    const planned = plan(ring, change);
    assert(planned.ok);
    return planned.begun;
  };
  const two = finish(begin(first, { kind: "join", member: member(3) }));
  const copying = begin(two, { kind: "replace", id: id(1), member: member(6) });
  const settling = nextRing(copying, reports(copying, () => true))!;
  const joined = begin(finish(cancelled(settling)!), { kind: "join", member: member(4) });
  assertEquals(
    [ids(joined.members.filter(({ isStaged }) => isStaged)), isColocated(joined)],
    [[id(4)], true],
  );
  const spread = rebalanced(joined);
  assertEquals([fewestCopies(spread), isColocated(spread)], [3, false]);
});

function cancelled(ring: Ring): Ring | null {
  const outcome = cancelChange(ring);
  return outcome.ok ? outcome.next : null;
}

testWithSubstitutes(
  "ring change: the next step of a change waits until all members on which it depends have reported",
  () => {
    const three = [2, 3].reduce((ring, i) => {
      const planned = plan(ring, { kind: "join", member: member(i) });
      assert(planned.ok);
      return finish(planned.begun);
    }, first);
    const planned = plan(three, { kind: "join", member: member(4) });
    assert(planned.ok);
    const { begun } = planned;
    assertEquals(nextRing(begun, new Map()), null);
    assertEquals(nextRing(begun, reports(begun, (node) => node !== id(4))), null);
    assert(isTakenWithout("isCopied", begun, new Map()), "a planted bug takes the step too early");
    const other = new Map([[id(4), {
      epoch: begun.epoch,
      since: begun.epoch - 1,
      ready: new Set([0, 1, 2, 3, 4, 5, 6, 7]),
    }]]);
    assertEquals(nextRing(begun, other), null, "a copy for an earlier change does not count for this one");
    const flipped = nextRing(begun, reports(begun, (node) => node === id(4)))!;
    assert(flipped.change!.moves.every(({ phase }) => phase === "settling"));
    const old = new Map(
      [...reports(flipped, () => true)].map(([node, said]) => [node, { ...said, epoch: begun.epoch }]),
    );
    assertEquals(nextRing(flipped, old), null, "no member has reported the new ring yet");
    assert(isTakenWithout("isSettled", flipped, old), "a planted bug takes the step too early");
    assertEquals(finish(flipped).members.length, 4);
  },
);

Deno.test("ring change: a change copies no data from a member that is marked as lost, and does not wait for it", () => {
  const ring = [2, 3, 4].reduce((before, i) => {
    const planned = plan(before, { kind: "join", member: member(i) });
    assert(planned.ok);
    return finish(planned.begun);
  }, first);
  const planned = plan(ring, { kind: "force-remove", ids: [id(2)] });
  assert(planned.ok);
  let now = planned.begun;
  for (const { partition } of now.change!.moves) {
    assertEquals(sourcesOf(now, partition, id(9)).includes(id(2)), false);
  }
  while (now.change !== null) now = nextRing(now, reports(now, (node) => node !== id(2)))!;
  assertEquals([now.members.length, now.removed], [3, [id(2)]]);
  const leave = plan(ring, { kind: "leave", ids: [id(2)] });
  assert(leave.ok);
  const settling = nextRing(leave.begun, reports(leave.begun, () => true))!;
  assertEquals(
    nextRing(settling, reports(settling, (node) => node !== id(2))),
    null,
    "member 2 is waited for",
  );
  const given = giveUp(settling, id(2))!;
  assertEquals(nextRing(given, reports(given, (node) => node !== id(2)))?.members.length, 3);
});

testWithSubstitutes(
  "ring change: a leaving member is removed only after it knows the newest ring and has reported that it has no data or hints",
  () => {
    const ring = [2, 3, 4].reduce((before, i) => {
      const planned = plan(before, { kind: "join", member: member(i) });
      assert(planned.ok);
      return finish(planned.begun);
    }, first);
    const leave = plan(ring, { kind: "leave", ids: [id(2)] });
    assert(leave.ok);
    let now = leave.begun;
    while (now.change!.moves.length > 0) now = nextRing(now, reports(now, () => true))!;
    assertEquals([checkRing(now), now.change!.leaving, now.members.length], [null, [id(2)], 4]);
    const says = (part: Partial<MoveReport>) => {
      const all = reports(now, () => true);
      return nextRing(now, all.set(id(2), { ...all.get(id(2))!, ...part }));
    };
    assertEquals(says({ isEmptied: false }), null, "the member still has data or hints");
    assertEquals(says({ epoch: now.epoch - 1 }), null, "with an older ring, the member may still get hints");
    assertEquals(says({})?.members.length, 3);
    assert(isTakenWithout("isEmptied", now, new Map()), "a planted bug takes the step too early");
    // After a cancellation, the member stays, but without partitions. Partitions that have moved do not return.
    const stays = cancelChange(now);
    assert(stays.ok && stays.next.change === null && stays.next.members.length === 4);
    const given = giveUp(now, id(2))!;
    assertEquals(nextRing(given, new Map())?.removed, [id(2)]);
    // A leaving member without partitions is waited for, too, because it may keep hints for others.
    const again = plan(stays.next, { kind: "leave", ids: [id(2)] });
    assert(again.ok);
    assertEquals([again.begun.change?.leaving, again.transfers], [[id(2)], []]);
    const lost = plan(stays.next, { kind: "force-remove", ids: [id(2)] });
    assert(lost.ok);
    assertEquals([lost.begun.change, lost.begun.removed], [null, [id(2)]], "a lost member is not waited for");
  },
);

Deno.test("ring change: cancelling a join before any partition has moved restores the old owners", () => {
  const planned = plan(first, { kind: "join", member: member(2) });
  assert(planned.ok);
  const undone = cancelChange(planned.begun);
  assert(undone.ok);
  assertEquals([undone.next.owners, undone.next.removed, undone.next.change], [first.owners, [id(2)], null]);
});

Deno.test("ring change: a join can be cancelled after some partitions have gained a copy", () => {
  const planned = plan(first, { kind: "join", member: member(2) });
  assert(planned.ok);
  const { epoch } = planned.begun;
  const half = nextRing(planned.begun, new Map([[id(2), { epoch, since: epoch, ready: new Set([0]) }]]))!;
  const cancelled = cancelChange(half);
  assert(cancelled.ok);
  assertEquals(checkRing(cancelled.next), null);
  assertEquals(finish(cancelled.next).owners.slice(0, 2).map(({ length }) => length), [2, 1]);
});

Deno.test("ring change: before a partition loses a replica for good, all remaining owners must sync it (simulator seed 20068)", () => {
  const three = [2, 3].reduce((ring, i) => {
    const planned = plan(ring, { kind: "join", member: member(i) });
    assert(planned.ok);
    return finish(planned.begun);
  }, first);
  const planned = plan(three, { kind: "leave", ids: [id(2)] });
  assert(planned.ok);
  const { begun } = planned;
  const [move] = begun.change!.moves;
  assertEquals(incomingOf(begun, move!), []);
  assertEquals(receiversOf(begun, move!).sort(), [id(1), id(3)].sort());
  assertEquals(nextRing(begun, reports(begun, (node) => node !== id(3))), null);
});

Deno.test("ring change: a change does not wait for a member that is lost during the change (simulator seed 60093)", () => {
  const ring = [2, 3, 4].reduce((before, i) => {
    const planned = plan(before, { kind: "join", member: member(i) });
    assert(planned.ok);
    return finish(planned.begun);
  }, first);
  const planned = plan(ring, { kind: "join", member: member(5) });
  assert(planned.ok);
  const settling = nextRing(planned.begun, reports(planned.begun, () => true))!;
  const undone = cancelChange(settling);
  assert(undone.ok && undone.next.change !== null);
  const others = (node: string) => node !== id(2);
  assertEquals(nextRing(undone.next, reports(undone.next, others))?.change?.moves.length === 0, false);
  let now = giveUp(undone.next, id(2))!;
  while (now.change !== null) now = nextRing(now, reports(now, others))!;
  assertEquals(now.members.length, 5);
  assert(plan(now, { kind: "force-remove", ids: [id(2)] }).ok);
});

Deno.test("ring change: if a joining member is marked as lost halfway, the remaining owners copy the partitions that were still moving to it", () => {
  const two = plan(first, { kind: "join", member: member(2) });
  assert(two.ok);
  const three = plan(finish(two.begun), { kind: "join", member: member(3) });
  assert(three.ok);
  // Some partitions already have three owners.
  const some = new Map([[id(3), {
    epoch: three.begun.epoch,
    since: three.begun.epoch,
    ready: new Set([0, 1]),
  }]]);
  let now = nextRing(three.begun, some)!;
  now = giveUp(now, id(3))!;
  const copying = now.change!.moves.find(({ phase }) => phase === "copying")!;
  assertEquals(receiversOf(now, copying).sort(), [id(1), id(2)].sort());
  assertEquals(nextRing(now, reports(now, (node) => node === id(1))), null, "both owners need a copy");
  while (now.change !== null) now = nextRing(now, reports(now, (node) => node !== id(3)))!;
  assert(plan(now, { kind: "force-remove", ids: [id(3)] }).ok);
});

Deno.test("ring change: a partition does not move if all its new owners have failed for good, unless its old owners have failed, too", () => {
  const single = createRing({ clusterId: id(0), cluster: "c", n: 1, partitions: 8, member: member(1) });
  const planned = plan(single, { kind: "join", member: member(2) });
  assert(planned.ok);
  const now = giveUp(planned.begun, id(2))!;
  assertEquals(nextRing(now, reports(now, (node) => node !== id(2))), null);
  const undone = cancelChange(now);
  assert(undone.ok);
  assertEquals([undone.next.members.length, undone.next.owners], [1, single.owners]);
  // If the old owner is lost, too, there is nothing left to wait for.
  assert(nextRing(giveUp(now, id(1))!, new Map()) !== null);
});

/** Returns the first ring of a change in a cluster of the members 1 to 4. */
function beginWithFour(change: MembershipChange): Ring {
  const four = [2, 3, 4].reduce((ring, i) => {
    const planned = plan(ring, { kind: "join", member: member(i) });
    assert(planned.ok);
    return finish(planned.begun);
  }, first);
  const planned = plan(four, change);
  assert(planned.ok);
  return planned.begun;
}

Deno.test("ring change: if no membership change is in progress, advancing it, cancelling it or giving up on a member has no effect", () => {
  const refused = cancelChange(first);
  assertEquals([nextRing(first, reports(first, () => true)), giveUp(first, id(1))], [null, null]);
  assertEquals(refused.ok || refused.code, "no-change");
  assertEquals([isStaying(first, id(1)), isLeaving(first, id(1))], [true, false]);
});

Deno.test("ring change: isStaying() is false for joining, leaving and dead members, and isLeaving() is false for dead members", () => {
  const replacing = beginWithFour({ kind: "replace", id: id(2), member: member(5) });
  assertEquals([1, 2, 5].map((i) => isStaying(replacing, id(i))), [true, false, false]);
  assertEquals([1, 2, 5].map((i) => isLeaving(replacing, id(i))), [false, true, false]);
  const lost = beginWithFour({ kind: "force-remove", ids: [id(2)] });
  assertEquals([isStaying(lost, id(2)), isLeaving(lost, id(2))], [false, false]);
  const other = giveUp(lost, id(3))!;
  assertEquals([isStaying(other, id(3)), giveUp(other, id(3)), giveUp(other, id(77))], [false, null, null]);
});

Deno.test("ring change: a new owner copies its partition from all other owners, including outgoing ones", () => {
  const copying = beginWithFour({ kind: "join", member: member(5) });
  const { partition } = copying.change!.moves[0]!;
  const before = ids(ownersOf(copying, partition).owners);
  assertEquals(sourcesOf(copying, partition, id(5)).sort(), before.toSorted());
  assertEquals(sourcesOf(copying, partition, before[0]!).sort(), before.slice(1).sort());
  const settling = nextRing(copying, reports(copying, () => true))!;
  assertEquals(sourcesOf(settling, partition, id(5)).sort(), before.toSorted());
  const move = settling.change!.moves.find((move) => move.partition === partition)!;
  assertEquals([incomingOf(settling, move), receiversOf(settling, move)], [[], []]);
});

Deno.test("ring change: cancelling a half-done replacement keeps both nodes, or fails if they share an address", () => {
  const address = member(4).address;
  const outcomes = [member(5), { ...member(5), address }].map((member) => {
    const begun = beginWithFour({ kind: "replace", id: id(4), member, isGone: true });
    const cancelled = cancelChange(nextRing(begun, reports(begun, () => true))!);
    return cancelled.ok ? cancelled.next.members.length : cancelled.code;
  });
  assertEquals(outcomes, [5, "too-late"]);
});
