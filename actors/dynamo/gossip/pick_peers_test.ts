import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { FailureDetector } from "./failure_detector.ts";
import { type GossipPeer, pickPeers } from "./pick_peers.ts";

const OPTIONS = { expectedMs: 500, floorMs: 2_000, threshold: 8 };

/** Creates members. `newsMs` are the times of the last news of each member. */
function peers(...newsMs: number[]): GossipPeer[] {
  return newsMs.map((ms, i) => ({
    rumour: { node: `${i}`, startNumber: 1, boot: "b", incarnation: 0, heartbeat: 0, liveness: "alive" },
    detector: new FailureDetector(OPTIONS, ms),
    suspectMs: 0,
    retell: 0,
    asked: 0,
  }));
}

/** Returns the members that are chosen in each of `count` rounds. None of them answers. */
function rounds(all: readonly GossipPeer[], count: number, fanout: number, seed = 1): string[][] {
  const random = new SimulatedRandom(`${seed}`);
  return Array.from({ length: count }, () => {
    const picked = pickPeers(all, fanout, 10_000, random);
    for (const peer of picked) peer.asked++;
    return picked.map(({ rumour }) => rumour.node);
  });
}

Deno.test("peers: gossip goes to the member that was silent longest, and moves to the next member after three unanswered messages", () => {
  assertEquals(rounds(peers(3_000, 1_000, 2_000, 4_000), 6, 1).flat(), ["1", "1", "1", "2", "2", "2"]);
});

Deno.test("peers: a member that has answered is preferred to members that have left three messages unanswered", () => {
  const all = peers(3_000, 1_000, 2_000, 4_000);
  rounds(all, 12, 1);
  all[3]!.asked = 0;
  assertEquals(rounds(all, 1, 1), [["3"]]);
});

Deno.test("peers: a gossip round picks random members in addition to the one that was silent longest, and picks no member twice", () => {
  const all = peers(...Array<number>(20).fill(1_000));
  all[7] = peers(0)[0]!;
  const picked = rounds(all, 3, 4);
  for (const nodes of picked) assertEquals(new Set(nodes).size, 4);
  assert(new Set(picked.flat()).size > 6);
  assertEquals(rounds(peers(1, 2), 1, 5)[0]!.sort(), ["0", "1"]);
  assertEquals(rounds([], 1, 2), [[]]);
});

Deno.test("peers: nodes that start together do not all send their first message to the same member", () => {
  const firsts = Array.from(
    { length: 100 },
    (_, seed) => rounds(peers(...Array(50).fill(0)), 1, 1, seed)[0]![0],
  );
  assert(new Set(firsts).size > 30);
});

Deno.test("peers: the more members are down, the more often gossip is sent to one of them", () => {
  const all = peers(...Array<number>(10).fill(0));
  const tries = (down: number) => {
    all.forEach((peer, i) => peer.rumour = { ...peer.rumour, liveness: i < down ? "down" : "alive" });
    return rounds(all, 200, 2).flat().filter((node) => Number(node) < down).length;
  };
  assert(tries(1) > 5 && tries(1) < 50);
  assert(tries(8) > tries(1));
  assertEquals(tries(10), 200);
});
