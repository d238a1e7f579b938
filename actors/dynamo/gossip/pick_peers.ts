/**
 * Chooses the members that a node sends gossip to in a round.
 *
 * Random members (Dynamo, section 4.8) spread a change as fast as possible. But in a large cluster, news of a live
 * member sometimes takes ten times as long as on average. No failure detector can tell this delay from a failure. So a
 * node first chooses the member that has been silent for the longest time, and then random members.
 *
 * If the silent member does not answer, it is chosen again only a few times. Otherwise a node would always choose dead
 * members.
 */

import type { Random } from "../../../storage/env/environment.ts";
import type { FailureDetector } from "./failure_detector.ts";
import type { Rumour } from "./rumour.ts";

export interface GossipPeer {
  rumour: Rumour;
  readonly detector: FailureDetector;
  suspectMs: number;
  /** The number of future gossip messages that will still report the member's last state change. */
  retell: number;
  /** How many gossip messages this node has sent to the member since it last heard news of the member. */
  asked: number;
}

/** `longestSilent` ignores a member that has left this many gossip messages unanswered. */
const MAX_ASKED = 3;

/** Chooses `fanout` members that are alive or suspect, and sometimes also one that is down. */
export function pickPeers(
  all: Iterable<GossipPeer>,
  fanout: number,
  nowMs: number,
  random: Random,
): GossipPeer[] {
  const up: GossipPeer[] = [];
  const down: GossipPeer[] = [];
  for (const peer of all) (peer.rumour.liveness === "down" ? down : up).push(peer);
  const picked: GossipPeer[] = [];
  if (up.length > 0) picked.push(take(up, longestSilent(up, nowMs, random)));
  while (picked.length < fanout && up.length > 0) picked.push(take(up, random.integer(up.length)));
  // Sometimes gossip to a member that is down, to notice its return. The probability is the share of down members.
  if (down.length > 0 && random.next() < down.length / (down.length + up.length + picked.length)) {
    picked.push(take(down, random.integer(down.length)));
  }
  return picked;
}

/** The index of the member that has been silent longest. Ignores members that did not answer several messages. */
function longestSilent(peers: readonly GossipPeer[], nowMs: number, random: Random): number {
  // Start at a random index. Otherwise all nodes of a new cluster would choose the same member.
  const start = random.integer(peers.length);
  let [at, maxMs] = [start, -1];
  for (let i = 0; i < peers.length; i++) {
    const index = (start + i) % peers.length;
    const { asked, detector } = peers[index]!;
    const silentMs = detector.silentMs(nowMs);
    if (asked < MAX_ASKED && silentMs > maxMs) [at, maxMs] = [index, silentMs];
  }
  return at;
}

function take<T>(from: T[], index: number): T {
  const taken = from[index]!;
  const last = from.pop()!;
  if (index < from.length) from[index] = last;
  return taken;
}
