/**
 * Tests one node that receives rumours and passes some of them on. `membership_test.ts` tests whole clusters.
 *
 * @module
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { Membership } from "./membership.ts";
import { type Gossip, MAX_RUMOURS, type Rumour } from "./rumour.ts";

const ROUND_MS = 500;
const DIGEST = { epoch: 1, checksum: 7 };

const id = (i: number) => i.toString(16).padStart(32, "0");
const boot = (i: number) => i.toString(16).padStart(16, "0");

/** Creates what node `self` knows of the members 0 to `size` - 1. The boot id of the node is 5. */
function membership(self: number, size: number, startNumber = 1): Membership {
  const options = { self: id(self), startNumber, boot: boot(5), random: new SimulatedRandom("1"), fanout: 2 };
  const view = new Membership({ ...options, intervalMs: ROUND_MS }, DIGEST, 0);
  view.setRing(DIGEST, range(0, size - 1).map(id), 0);
  return view;
}

function range(from: number, to: number): number[] {
  return Array.from({ length: to - from + 1 }, (_, i) => from + i);
}

function rumour(i: number, more: Partial<Rumour> = {}): Rumour {
  return {
    node: id(i),
    startNumber: 1,
    boot: boot(1),
    incarnation: 0,
    heartbeat: 1,
    liveness: "alive",
    ...more,
  };
}

function saying(...rumours: Rumour[]): Gossip {
  return { digest: DIGEST, isAnswer: true, rumours };
}

/** Rumours that members `from` to `to` are alive, each with this heartbeat. */
function heard(from: number, to: number, heartbeat: number): Gossip {
  return saying(...range(from, to).map((i) => rumour(i, { heartbeat })));
}

/** Node 0 in a cluster of 200, after it has heard of the members 1 to 180. */
function amongMany(): Membership {
  const view = membership(0, 200);
  for (const from of [1, 61, 121]) view.onGossip(id(1), heard(from, from + 59, 1), 1);
  return view;
}

const members = ({ rumours }: Gossip) => rumours.map(({ node }) => Number(`0x${node}`));

Deno.test("membership: a long pause of this node itself does not count as silence of the other members", () => {
  const view = membership(1, 3);
  const silence = (nowMs: number) => view.describe(nowMs).map(({ silentMs }) => silentMs);
  assertEquals(silence(400), [0, 400, 400]);
  view.onGossip(id(0), saying(rumour(0)), 700);
  assertEquals(silence(900), [0, 200, 900]);
  assertEquals(silence(1_650), [0, 950, 1_650], "a gap of one and a half rounds is not a pause");
  assertEquals(silence(2_401), [0, 1_450, 2_150]);
  view.setRing(DIGEST, [0, 1, 2, 3].map(id), 2_501);
  assertEquals(silence(2_501), [0, 1_550, 2_250, 0], "a new member is silent from now on");
});

Deno.test("membership: when a new ring arrives, the node keeps what it knows about the members that remain", () => {
  const view = membership(1, 4);
  view.onGossip(
    id(0),
    saying(rumour(0, { startNumber: 3 }), rumour(2, { liveness: "suspect" }), rumour(9)),
    1,
  );
  const known = () => view.describe(1).map(({ node, startNumber }) => [Number(`0x${node}`), startNumber]);
  assertEquals(known(), [[1, 1], [0, 3], [2, 1], [3, 0]]);
  assertEquals([0, 1, 2, 9].map((i) => view.liveness(id(i))), ["alive", "alive", "suspect", null]);
  view.setRing(DIGEST, [0, 1].map(id), 1);
  assertEquals(known(), [[1, 1], [0, 3]]);
  assertEquals(members(view.greet(id(0))), [1, 0]);
  view.setRing({ epoch: 2, checksum: 8 }, [1].map(id), 1);
  assertEquals([known(), view.greet(id(0)).digest.epoch], [[[1, 1]], 2]);
});

Deno.test("membership: a node outside the ring also gets an answer, so that it can learn the ring", () => {
  const view = membership(0, 3);
  const { answer, changes } = view.onGossip(id(7), { ...saying(rumour(7)), isAnswer: false }, 1);
  assertEquals([answer?.isAnswer, answer?.digest, changes], [true, DIGEST, []]);
  assertEquals(view.liveness(id(7)), null);
});

/** Runs rounds with news of the members `beating`. Returns the changes, each as `round member liveness`. */
function run(view: Membership, rounds: number[], ...beating: number[]): string[] {
  return rounds.flatMap((round) => {
    const nowMs = round * ROUND_MS;
    view.onGossip(id(9), saying(...beating.map((i) => rumour(i, { heartbeat: round }))), nowMs);
    return view.tick(nowMs).changes.map(({ node, liveness }) =>
      `${round} ${Number(`0x${node}`)} ${liveness}`
    );
  });
}

Deno.test("membership: a silent member becomes suspect after five gossip rounds, and down after 24 more", () => {
  const view = membership(0, 4);
  assertEquals(run(view, range(1, 50), 1, 2, 3), []);
  assertEquals(run(view, range(51, 60), 3), ["55 1 suspect", "55 2 suspect"]);
  // A later suspicion by another member does not delay the time at which the suspect member counts as down.
  view.onGossip(id(3), saying(rumour(2, { heartbeat: 51, liveness: "suspect" })), 60 * ROUND_MS);
  assertEquals(run(view, range(61, 100), 3), ["79 1 down", "79 2 down"]);
  const back = view.onGossip(id(1), saying(rumour(1, { heartbeat: 52 })), 100 * ROUND_MS);
  assertEquals(back.changes, [{ node: id(1), liveness: "alive" }]);
});

Deno.test("membership: if a member returns from an outage and goes silent again, it is suspected as quickly as before the outage", () => {
  for (const [absence, startNumber] of [[40, 1], [15, 2]] as const) {
    const view = membership(0, 2);
    run(view, range(1, 50), 1);
    run(view, range(51, 50 + absence));
    view.onGossip(id(1), saying(rumour(1, { startNumber, heartbeat: 100 })), (50 + absence) * ROUND_MS);
    const again = range(51 + absence, 60 + absence);
    assertEquals(
      run(view, again),
      [`${55 + absence} 1 suspect`],
      `away for ${absence} rounds, then start ${startNumber}`,
    );
  }
});

Deno.test("membership: a member is not suspected while it sends other messages, even without any gossip about it", () => {
  const view = membership(0, 2);
  run(view, range(1, 50), 1);
  for (const round of range(51, 70)) {
    assertEquals(view.tick(round * ROUND_MS, () => 4 * ROUND_MS).changes, []);
  }
  assertEquals(view.tick(71 * ROUND_MS, () => 4 * ROUND_MS + 1).changes, [{
    node: id(1),
    liveness: "suspect",
  }]);
});

Deno.test("membership: only a new heartbeat, a refutation or a restart counts as a sign that a member is alive", () => {
  const known = { startNumber: 2, boot: boot(5), incarnation: 1, heartbeat: 10 };
  const cases: [more: Partial<Rumour>, isNews: boolean][] = [
    [{ heartbeat: 11 }, true],
    [{ incarnation: 2, heartbeat: 1 }, true],
    [{ boot: boot(6), incarnation: 0, heartbeat: 1 }, true],
    [{ startNumber: 3, boot: boot(1), incarnation: 0, heartbeat: 1 }, true],
    [{ liveness: "suspect" }, false],
    [{ heartbeat: 9 }, false],
    [{ startNumber: 1, heartbeat: 99 }, false],
  ];
  for (const [more, isNews] of cases) {
    const view = membership(0, 2);
    view.onGossip(id(1), saying(rumour(1, known)), 100);
    view.onGossip(id(1), saying(rumour(1, { ...known, ...more })), 400);
    assertEquals(view.describe(400)[1]!.silentMs, isNews ? 0 : 300, JSON.stringify(more));
  }
});

Deno.test("membership: a node that hears that it is suspected raises its incarnation", () => {
  const view = membership(0, 2);
  const after = (more: Partial<Rumour>) => {
    view.onGossip(id(1), saying(rumour(0, { boot: boot(5), ...more })), 1);
    return view.describe(1)[0]!.incarnation;
  };
  assertEquals(after({}), 0);
  assertEquals(after({ liveness: "suspect" }), 1);
  assertEquals(after({ liveness: "down", incarnation: 3 }), 4);
  assertEquals(after({ liveness: "suspect" }), 4, "that suspicion is refuted already");
  view.outlive(1);
  assertEquals(after({}), 4, "the start number is not higher");
  view.outlive(2);
  assertEquals(after({}), 0);
});

Deno.test("membership: a node stops taking part in gossip if a second running process uses its id", () => {
  const view = membership(0, 2, 3);
  const hear = (startNumber: number) =>
    view.onGossip(id(1), saying(rumour(0, { startNumber, boot: boot(8) })), 1);
  hear(2);
  assertEquals(view.laterStart, null, "the other start is older than this one");
  for (const startNumber of [3, 4]) {
    const copy = membership(0, 2, 3);
    copy.onGossip(id(1), saying(rumour(0, { startNumber, boot: boot(8) })), 1);
    assertEquals(copy.laterStart, { startNumber, bootId: boot(8) });
  }
  hear(4);
  hear(4);
  assertEquals(view.isDuplicate, false, "the same start number again proves nothing");
  view.outlive(5);
  hear(4);
  assertEquals([view.laterStart, view.isDuplicate], [null, false], "starts that are older now are ignored");
  hear(6);
  assertEquals(view.isDuplicate, true);
  assertEquals(view.tick(ROUND_MS), { sends: [], changes: [] });
  assertEquals(view.onGossip(id(1), { ...saying(rumour(1)), isAnswer: false }, 1).answer, null);
});

Deno.test("membership: a message contains the newest rumours, and none about members that are still unknown", () => {
  assertEquals(members(membership(0, 200).greet(id(1))), [0]);
  const view = amongMany();
  view.onGossip(id(1), heard(1, 63, 2), 2);
  assertEquals(members(view.greet(id(1))), [0, ...range(1, 63).reverse()]);
});

Deno.test("membership: in a small cluster, each message reports on every member, even on members that have long been silent", () => {
  const view = membership(0, 4);
  view.onGossip(id(1), heard(1, 3, 1), 1);
  for (const heartbeat of range(2, 700)) view.onGossip(id(3), heard(3, 3, heartbeat), 1);
  assertEquals(members(view.greet(id(1))).sort(), [0, 1, 2, 3]);
});

Deno.test("membership: restarts, refutations and suspicions have priority over newer heartbeats in a message", () => {
  for (const more of [{ startNumber: 2 }, { incarnation: 1 }, { liveness: "suspect" }] as const) {
    const view = amongMany();
    view.onGossip(id(1), saying(rumour(150, more), rumour(151, more)), 1);
    view.onGossip(id(1), heard(1, 63, 2), 2);
    assertEquals(members(view.greet(id(1))).slice(0, 4), [0, 151, 150, 63], JSON.stringify(more));
  }
});

Deno.test("membership: new suspicions fill at most half of a message, and heartbeats fill the rest", () => {
  const view = amongMany();
  view.onGossip(id(1), saying(...range(1, 60).map((i) => rumour(i, { liveness: "suspect" }))), 1);
  view.onGossip(id(1), saying(rumour(1, { liveness: "down" })), 1);
  view.onGossip(id(1), heard(100, 163, 2), 2);
  const expected = [0, 1, ...range(30, 60).reverse(), ...range(133, 163).reverse()];
  assertEquals(members(view.greet(id(199))), expected);
});

Deno.test("membership: with 200 members, a suspicion is sent 24 times, and after that only to the suspected member", () => {
  const view = amongMany();
  const suspicion = rumour(150, { liveness: "suspect" });
  view.onGossip(id(1), saying(suspicion), 1);
  view.onGossip(id(1), heard(1, 63, 2), 2);
  const tells = (gossip: Gossip, member = 150) => members(gossip).includes(member);
  // Answers that leave out the change, because the receiver knows it, do not count as repetitions.
  for (let i = 0; i < 30; i++) {
    const { answer } = view.onGossip(id(2), { ...saying(suspicion), isAnswer: false }, 3);
    assert(!tells(answer!));
  }
  assertEquals(range(1, 100).filter(() => tells(view.greet(id(1)))).length, 24);
  assert(tells(view.greet(id(150))), "so that it can refute the suspicion");
  assert(!tells(view.greet(id(151)), 151), "member 151 is not suspected");
});

Deno.test("membership: a gossip reply first corrects the sender's outdated rumours, and omits what the sender already knows", () => {
  const view = membership(0, 200);
  view.onGossip(id(1), heard(1, 60, 5), 1);
  const answerTo = (question: Gossip) => view.onGossip(id(2), { ...question, isAnswer: false }, 2).answer!;
  assertEquals(members(answerTo(heard(2, 50, 5))).sort((a, b) => a - b), [0, 1, ...range(51, 60)]);
  assertEquals(members(answerTo(heard(2, 3, 4))).slice(0, 4), [0, 2, 3, 60]);
});

Deno.test("membership: an answer never has more than 64 rumours, even if it could correct more", () => {
  const view = membership(0, 200);
  view.onGossip(id(1), heard(1, MAX_RUMOURS, 5), 1);
  const { answer } = view.onGossip(id(1), { ...heard(1, MAX_RUMOURS, 4), isAnswer: false }, 2);
  assertEquals(members(answer!), range(0, MAX_RUMOURS - 1));
});

Deno.test("membership: if a member refutes a suspicion and is suspected again, the timeout for declaring it down starts again", () => {
  const view = membership(0, 3);
  const suspected = (incarnation: number) =>
    rumour(1, { incarnation, heartbeat: incarnation, liveness: "suspect" });
  const downAt = (rounds: number[]) => {
    const changed = rounds.flatMap((round) => {
      view.onGossip(id(2), saying(rumour(2, { heartbeat: round })), round * ROUND_MS);
      const { changes } = view.tick(round * ROUND_MS);
      return changes.some(({ node, liveness }) => node === id(1) && liveness === "down") ? [round] : [];
    });
    return changed[0] ?? null;
  };
  view.onGossip(id(2), saying(suspected(1)), 0);
  assertEquals(downAt(range(1, 15)), null);
  view.onGossip(id(2), saying(suspected(2)), 15 * ROUND_MS); // this node did not hear the refutation in between
  assertEquals(downAt(range(16, 60)), 15 + 23);
});

Deno.test("membership: a restarted member keeps its distance while it is starting, and is told that distance", () => {
  const view = membership(0, 3);
  view.onGossip(id(1), saying(rumour(1, { distanceMs: 90 })), 1);
  const starting = rumour(1, { startNumber: 2, demotionReason: "starting" });
  const { answer } = view.onGossip(id(1), { ...saying(starting), isAnswer: false }, 2);
  assertEquals(view.leaderPriorityOf(id(1)).distanceMs, 90);
  assertEquals(answer!.rumours.find(({ node }) => node === id(1)), { ...starting, distanceMs: 90 });
  view.onGossip(id(1), saying(rumour(1, { startNumber: 2, heartbeat: 2 })), 3);
  assertEquals(view.leaderPriorityOf(id(1)).distanceMs, undefined);
});
