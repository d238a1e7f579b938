/**
 * Classifies a peer that responds, by how well it does. Routing, reads, replication and `status` all use this one
 * classification. Whether a peer responds at all is a separate fact (`peer_table.ts`).
 *
 * A symptom counts only if at least two responsive members do not have it. If nearly all members have it, the cause is
 * load or this node, and avoiding one of them would not help.
 */

import type { LeaderPriority } from "../dynamo/gossip/leader_priority.ts";
import { LAGGING_MS, LATENCY_WINDOW_MS, PEER_TIMEOUT_MS } from "./timeouts.ts";

export type PeerCondition =
  | "healthy"
  /** It answers probes very late, and it or this node has announced that it is far from the other owners. */
  | "distant"
  /** It answers probes very late although it is nearby. It may be too short of CPU to announce that it is slow. */
  | "starved"
  /** It answers probes in time, but has announced that its process keeps stalling. */
  | "stalling"
  /** It answers probes in time, but has announced that its disk is slow. */
  | "slow-disk";

/** What this node has observed about a member. All times are on the monotonic clock. */
export interface PeerSignals {
  readonly latency: { readonly averageMs: number };
  readonly priority: LeaderPriority;
  readonly heardAt: number;
  readonly transferredAt: number;
  readonly oldestProbeAt: number | null;
}

/** The state of this node and of the cluster, with which a peer is compared. */
export interface Surroundings {
  /** Returns the members that respond, including this node. */
  responsive(): readonly PeerSignals[];
  /** Whether this node has announced that it is far from the other owners. */
  isDistant(): boolean;
  /** Whether stores are throttling writes. Such a load makes members announce that they are slow. */
  isThrottled(): boolean;
}

export function classifyPeer(peer: PeerSignals, surroundings: Surroundings): PeerCondition {
  const standsOut = (hasSymptom: (member: PeerSignals) => boolean) =>
    hasSymptom(peer) && surroundings.responsive().filter((member) => !hasSymptom(member)).length >= 2;
  if (standsOut(answersLate)) {
    // Between distant nodes, a few lost packets are enough to make the probes of a healthy member late.
    const isDistant = peer.priority.distanceMs !== undefined || surroundings.isDistant();
    return isDistant ? "distant" : "starved";
  }
  if (!standsOut(announcesSlowness) || surroundings.isThrottled()) return "healthy";
  return peer.priority.demotionReason === "slow" ? "stalling" : "slow-disk";
}

/** Whether a peer in this condition answers even probes very late. */
export function isLate(condition: PeerCondition): boolean {
  return condition === "distant" || condition === "starved";
}

function answersLate({ latency, oldestProbeAt, heardAt, transferredAt }: PeerSignals): boolean {
  // Probes queue behind large messages, so they say nothing during or just after a large transfer.
  if (heardAt < transferredAt + LATENCY_WINDOW_MS) return false;
  if (latency.averageMs >= LAGGING_MS) return true;
  // Also count a node whose probes stay unanswered while its other messages still arrive. A CPU-starved process may
  // answer too few probes to move the average.
  return oldestProbeAt !== null && heardAt - oldestProbeAt >= PEER_TIMEOUT_MS;
}

function announcesSlowness({ priority: { demotionReason } }: PeerSignals): boolean {
  return demotionReason === "slow" || demotionReason === "slow-disk";
}
