/**
 * This node's single, shared view of its peers: which of them respond, and how fast.
 *
 * The gossiper reports members that are down, but only after some seconds. A request cannot wait that long. A node that
 * has answered nothing for a second after a request counts as lost, until its next answer. An answer means bytes
 * actually received from the node; even part of a large message counts.
 *
 * Speed is measured by probes alone (`actors/calls/latency.ts`), and `actors/calls/peer_condition.ts` classifies the
 * peers that respond. `cli/docs/internals/peers.md` lists every mechanism that judges a peer.
 */

import type { Clock } from "../../../storage/env/environment.ts";
import type { Liveness } from "../../dynamo/gossip/rumour.ts";
import { type LeaderPriority, TOP_PRIORITY } from "../../dynamo/gossip/leader_priority.ts";
import type { NodeId } from "../../dynamo/object/ids.ts";
import type { Ring } from "../../dynamo/ring/ring.ts";
import { isSlower, Latency } from "../../calls/latency.ts";
import { classifyPeer, isLate, type PeerCondition, type Surroundings } from "../../calls/peer_condition.ts";
import type { PeerView } from "../../calls/peer_view.ts";
import {
  BUSY_TIMEOUT_MS,
  CUT_OFF_MS,
  FRESH_MS,
  HELD_UP_MS,
  IDLE_PROBE_MS,
  MAX_HEDGE_MS,
  MIN_HEDGE_MS,
  PEER_TIMEOUT_MS,
  PROBE_MS,
  RECOVERY_MS,
  SECOND_MEMBER_GRACE_MS,
  STORING_MS,
  WATCHFUL_PROBE_MS,
} from "../../calls/timeouts.ts";
import { CutOffs } from "./cut_offs.ts";

/** An answer is late if it takes this many times as long as usual. */
const TIMEOUT_PER_LATENCY = 4;
const MAX_PAUSES = 16;
/**
 * The maximum number of idle peers that a node with a Redis or HTTP port probes per tick. The others wait for a later
 * tick.
 */
const MAX_IDLE_PROBES = 16;

/** What this node knows about one peer. All times are on the monotonic clock. */
class PeerEntry {
  // What gossip says.
  isDown = false;
  priority = TOP_PRIORITY;

  // Whether it responds.
  /** Whether a request has found the node silent, and the node has not answered since. */
  isLost = false;
  heardAt = -Infinity;
  /** When the first probe since the node's last answer of any kind was sent; null if none was. */
  silentSince: number | null = null;
  /** When the connection to the node last broke, or a probe could not be sent; null if the node has answered since. */
  brokenAt: number | null = null;
  /** When the node last answered after a broken connection or a long silence. */
  returnedAt = -Infinity;
  /** The end of the grace period for a new member, which may still be connecting. Its silence until then is ignored. */
  excusedUntil = -Infinity;

  // How fast it responds.
  readonly latency = new Latency();
  /** Whether a request has needed the node since its last probe. */
  isInUse = false;
  probedAt = -Infinity;
  /** Approximately when the oldest unanswered probe was sent; null if the node has answered the latest probe. */
  oldestProbeAt: number | null = null;
  /** When part of a large message to or from the node was last transferred. */
  transferredAt = -Infinity;

  // Whether its store takes writes.
  acknowledgedAt = -Infinity;
  /** Since when the node's store has left writes unacknowledged; null if it has acknowledged one since. */
  stuckSince: number | null = null;
  /** When the node's store last refused a write as unavailable; null if it never has. */
  refusedAt: number | null = null;
  /** Whether a full disk was the reason for the refusal at `refusedAt`. */
  wasDiskFull = false;
  /** When the node last refused a hint because its hints were full; null if it never has. */
  hintsFullAt: number | null = null;
}

const UNKNOWN: Readonly<PeerEntry> = new PeerEntry();

/**
 * Tracks the health and latency of all peers. The table survives a restart of the coordinator. The methods of
 * {@link PeerView} do not modify it.
 */
export class PeerTable implements PeerView {
  readonly cutOffs: CutOffs = new CutOffs();
  readonly #entries = new Map<NodeId, PeerEntry>();
  /**
   * The current members. Kept separately from `#entries`, because a late answer can recreate a former member's entry.
   */
  #members: ReadonlySet<NodeId> = new Set();
  #throttledAt = -Infinity;
  #beatDueAt = Infinity;
  /** The maximum lateness of the recent ticks of the probe timer. It decays with each tick. */
  #lagMs = 0;
  /** The latest pauses of this process, oldest first. Time spent in them does not count toward a peer's timeout. */
  readonly #pauses: { readonly from: number; readonly to: number }[] = [];
  readonly #surroundings: Surroundings = {
    responsive: () => [...this.#members].filter((id) => this.answers(id)).map((id) => this.#find(id)),
    isDistant: () => this.leaderPriorityOf(this.self).distanceMs !== undefined,
    isThrottled: () => this.isThrottled(),
  };

  /**
   * @param isWatchful whether the node must detect network partitions (`cut_offs.ts`), because it has a Redis or HTTP
   *   port
   */
  constructor(readonly self: NodeId, readonly clock: Pick<Clock, "now">, readonly isWatchful = false) {}

  // --- questions ---------------------------------------------------------------------------------------------

  rank(nodes: readonly NodeId[]): readonly NodeId[] {
    // An insertion sort, because "clearly slower" is no total order. Usually nothing moves, and nothing is copied.
    let ranked = nodes;
    for (let next = 1; next < nodes.length; next++) {
      const node = nodes[next]!;
      const costMs = this.#costMs(node);
      for (let at = next; at > 0 && isSlower(this.#costMs(ranked[at - 1]!), costMs); at--) {
        ranked = ranked.toSpliced(at - 1, 2, node, ranked[at - 1]!);
      }
    }
    return ranked;
  }

  /**
   * The sort key for `rank`. Like `expectedMs`, but this node sorts first, and a node that is demoted as leader is
   * penalized.
   */
  #costMs(node: NodeId): number {
    if (node === this.self) return -Infinity;
    const { priority, refusedAt } = this.#find(node);
    const expectedMs = this.expectedMs(node);
    if (priority.demotionReason !== undefined) return Math.max(expectedMs, PEER_TIMEOUT_MS);
    // Penalize a node that recently refused writes, because its stale copies often cost a second round trip. It still
    // ranks ahead of a much more distant node.
    const hasRefusedWrites = this.#isRecent(refusedAt);
    return hasRefusedWrites ? 2 * expectedMs + MIN_HEDGE_MS : expectedMs;
  }

  #isRecent(time: number | null): boolean {
    return time !== null && this.clock.now() < time + RECOVERY_MS;
  }

  /** How long a node will probably take to answer; Infinity if it is down, unresponsive or disconnected. */
  expectedMs(node: NodeId): number {
    if (node === this.self) return 0;
    const { isDown, isLost, brokenAt, latency, silentSince } = this.#find(node);
    if (isDown || isLost || brokenAt !== null) return Infinity;
    return Math.max(latency.averageMs, silentSince === null ? 0 : this.silentMs(node, silentSince));
  }

  answers(node: NodeId): boolean {
    const { silentSince } = this.#find(node);
    return !this.isDownOrLost(node) &&
      (silentSince === null || this.silentMs(node, silentSince) < PEER_TIMEOUT_MS);
  }

  /** Whether a node is down, silent or disconnected, so that it probably misses the writes that are sent to it. */
  readonly missesWrites = (node: NodeId): boolean =>
    this.#find(node).brokenAt !== null || !this.answers(node);

  /** Whether a node has recently refused a hint or any other write, so that it will probably refuse the next hint. */
  readonly refusesHints = (node: NodeId): boolean =>
    this.#isRecent(this.#find(node).hintsFullAt) || this.#isRecent(this.#find(node).refusedAt);

  latencyMs(node: NodeId): number {
    return this.#find(node).latency.averageMs;
  }

  /** The shortest recent round trip to a node. Load hardly changes it, so it tells how far away the node is. */
  distanceMs(node: NodeId): number {
    return this.#find(node).latency.minMs;
  }

  /** Like `distanceMs`, but over a longer window. A traffic peak does not distort it, but it adapts more slowly. */
  baseMs(node: NodeId): number {
    return this.#find(node).latency.base.ms;
  }

  /** This process's recent event-loop lag. Every delay that the node measures includes such a lag. */
  lagMs(): number {
    return Math.max(this.#lagMs, this.clock.now() - this.#beatDueAt);
  }

  /** The baseline round-trip time, without queueing, to the most distant responsive member. */
  maxBaseMs(): number {
    let maxMs = 0;
    for (const { isDown, isLost, latency } of this.#entries.values()) {
      if (!isDown && !isLost) maxMs = Math.max(maxMs, latency.base.ms);
    }
    return maxMs;
  }

  /** The longest recent wait for a CPU or the network, on this node or on a member that answers. */
  queueMs(): number {
    let maxMs = this.lagMs();
    for (const [node, { brokenAt, latency, silentSince, priority }] of this.#entries) {
      if (this.isDownOrLost(node) || brokenAt !== null || isLate(this.conditionOf(node))) continue;
      const owedMs = silentSince === null ? 0 : this.clock.now() - silentSince;
      // Also use the distance that the member announces, because the measured baseline takes up to half a minute to
      // adapt to a link that has become slower.
      const baseMs = Math.max(latency.base.ms, priority.distanceMs ?? 0);
      maxMs = Math.max(maxMs, latency.recentMaxMs - baseMs, owedMs - baseMs);
    }
    return maxMs;
  }

  conditionOf(node: NodeId): PeerCondition {
    return classifyPeer(this.#find(node), this.#surroundings);
  }

  /** Whether any store has recently refused a write from this node as overloaded. */
  isThrottled(): boolean {
    return this.clock.now() - this.#throttledAt < BUSY_TIMEOUT_MS;
  }

  hedgeMs(node: NodeId): number {
    return Math.min(MAX_HEDGE_MS, Math.max(MIN_HEDGE_MS, TIMEOUT_PER_LATENCY * this.latencyMs(node)));
  }

  /** How long to wait for these nodes before a request is sent again: a multiple of the fastest one's latency. */
  resendMs(nodes: readonly NodeId[]): number {
    const latenciesMs = nodes.filter((node) => node !== this.self).map((node) => this.latencyMs(node));
    if (latenciesMs.length === 0) return 0;
    return Math.min(PEER_TIMEOUT_MS / 2, TIMEOUT_PER_LATENCY * Math.min(...latenciesMs));
  }

  readonly leaderPriorityOf = (node: NodeId): LeaderPriority => this.#find(node).priority;

  isDown(node: NodeId): boolean {
    return this.#find(node).isDown;
  }

  /** Whether a request has found the node silent, and the node has not answered since. */
  isLost(node: NodeId): boolean {
    return this.#find(node).isLost;
  }

  /** Whether a node is down according to gossip, or lost, meaning that it has stopped answering requests. */
  readonly isDownOrLost = (node: NodeId): boolean => {
    const { isDown, isLost } = this.#find(node);
    return isDown || isLost;
  };

  /**
   * Decides whether a node is lost: it has sent nothing for `timeoutMs` since it was asked. A request with a large
   * value has a much longer timeout, and ignores that other requests have marked the node as lost, because large values
   * can keep a node from answering for a second.
   */
  detectLoss(node: NodeId, askedAt: number, timeoutMs: number = PEER_TIMEOUT_MS): boolean {
    if (node === this.self) return false;
    const entry = this.#entry(node);
    if (entry.isLost && (timeoutMs < 2 * PEER_TIMEOUT_MS || entry.isDown)) return true;
    entry.isInUse = true; // have the node probed, in case only this request was lost
    const expectedAt = Math.max(askedAt, entry.transferredAt + STORING_MS, entry.excusedUntil);
    if (this.silentMs(node, expectedAt) < timeoutMs) return false;
    entry.isLost = true;
    return true;
  }

  /**
   * Whether a node has answered since shortly before `sinceMs`, and has not been found down, lost or disconnected
   * since.
   */
  wasHeardSince(node: NodeId, sinceMs: number): boolean {
    if (node === this.self) return true;
    const { isDown, isLost, heardAt, brokenAt } = this.#find(node);
    return !isDown && !isLost && brokenAt === null && heardAt >= sinceMs - FRESH_MS;
  }

  /**
   * Whether a node has answered recently, and has been continuously reachable since `sinceMs`. Otherwise it may have
   * chosen another leader in the meantime.
   */
  isSteadySince(node: NodeId, sinceMs: number): boolean {
    if (node === this.self) return true;
    return this.wasHeardSince(node, this.clock.now()) && this.#find(node).returnedAt <= sinceMs;
  }

  /** Whether a node that was probed at `probedAt` can be reached; undefined if that is not known yet. */
  probeResult(node: NodeId, probedAt: number): boolean | undefined {
    if (this.wasHeardSince(node, probedAt)) return true;
    const { isDown, brokenAt } = this.#find(node);
    const hasBrokenSince = brokenAt !== null && brokenAt >= probedAt;
    if (isDown || hasBrokenSince || this.detectLoss(node, probedAt)) return false;
    return undefined;
  }

  /** How long a node has answered nothing: the time since its last answer, or since `askedAt` if that was later. */
  silentMs(node: NodeId, askedAt: number): number {
    return this.awakeMs(Math.max(askedAt, this.#find(node).heardAt));
  }

  /** How long this process has run since `since`. Its own pauses are left out, because peers are not to blame. */
  readonly awakeMs = (since: number): number => {
    const now = this.clock.now();
    return this.#isWaking(now) ? 0 : now - since - this.#pausedMs(since);
  };

  /**
   * Called when a node has not acknowledged in time a write that was sent at `sentAt`. Returns how long the node's
   * store has gone without acknowledging any write. The time includes the waits of earlier writes, so that each write
   * does not have to discover a hung disk for itself.
   */
  measureStuckMs(node: NodeId, sentAt: number): number {
    const entry = this.#entry(node);
    entry.stuckSince ??= Math.max(sentAt, entry.acknowledgedAt);
    return this.awakeMs(entry.stuckSince);
  }

  /**
   * Whether this process is just resuming from a pause, as shown by an overdue probe timer. Answers may then still be
   * waiting unread, and some may be handled before the timer fires.
   */
  #isWaking(now: number): boolean {
    return now - this.#beatDueAt > HELD_UP_MS;
  }

  #pausedMs(since: number): number {
    return this.#pauses.reduce((sum, { from, to }) => sum + Math.max(0, to - Math.max(from, since)), 0);
  }

  /**
   * Why a message to `node` could not be sent: `node` is busy and the queue to it is full, or there is no
   * connection.
   */
  whyUnsent(node: NodeId): "overloaded" | "unavailable" {
    return this.clock.now() - this.#find(node).transferredAt < PEER_TIMEOUT_MS ? "overloaded" : "unavailable";
  }

  // --- probes ------------------------------------------------------------------------------------------------

  /** Called by the probe timer every `PROBE_MS`. Returns how many milliseconds late the timer fired. */
  onBeat(): number {
    const now = this.clock.now();
    const wasHeldUp = this.#isWaking(now);
    const lateMs = Math.max(0, now - this.#beatDueAt);
    if (wasHeldUp) {
      this.#pauses.push({ from: this.#beatDueAt, to: now });
      if (this.#pauses.length > MAX_PAUSES) this.#pauses.shift();
    }
    this.#lagMs = Math.max(lateMs, 0.75 * this.#lagMs);
    this.#beatDueAt = now + PROBE_MS;
    return lateMs;
  }

  /**
   * Returns whether a network partition has just cut this node off from the majority. Call it after `onBeat`, which
   * records this process's own pauses so that they are not blamed on peers.
   */
  detectCutOff(ring: Ring): boolean {
    if (!this.isWatchful) return false;
    const { cutOffs, cutOffs: { count } } = this;
    const isSilent = (node: NodeId) => {
      const { isDown, silentSince } = this.#find(node);
      if (isDown || cutOffs.isSilent(node)) return true;
      return silentSince !== null && this.silentMs(node, silentSince) >= CUT_OFF_MS;
    };
    const isExcused = (node: NodeId) => {
      const { heardAt, priority } = this.#find(node);
      return heardAt === -Infinity || priority.demotionReason === "stopping";
    };
    cutOffs.update(ring, new Set(this.#members.values().filter(isSilent)), isExcused, this.clock.now());
    return cutOffs.wasCutOffSince(count);
  }

  /**
   * Returns the nodes to probe in this tick: those that are in use or unresponsive, plus idle nodes in rotation. A node
   * that is down needs no probe, because the gossiper reports its return.
   */
  toProbe(): NodeId[] {
    const due: NodeId[] = [];
    const idle: NodeId[] = [];
    const idleSince = this.clock.now() - (this.isWatchful ? WATCHFUL_PROBE_MS : IDLE_PROBE_MS);
    for (const [node, { isDown, isLost, isInUse, silentSince, brokenAt, probedAt }] of this.#entries) {
      if (isDown || node === this.self || !this.#members.has(node)) continue;
      if (isInUse || isLost || silentSince !== null || brokenAt !== null) due.push(node);
      else if (probedAt <= idleSince) idle.push(node);
    }
    idle.sort((a, b) => this.#find(b).probedAt - this.#find(a).probedAt || 0);
    return [...due, ...idle.slice(this.isWatchful ? -MAX_IDLE_PROBES : -1)];
  }

  /**
   * Called when a node's answer to a plain write is overdue. The write fails over to another node before the peer
   * timeout, so the age of the oldest unanswered probe decides whether the node is lost. Otherwise every write would
   * keep trying that node first.
   */
  onMissed(node: NodeId): void {
    const { silentSince } = this.#find(node);
    if (silentSince !== null) this.detectLoss(node, silentSince);
  }

  /**
   * Called when a call has timed out. A call with a short timeout ends before it can find a silent node lost, so the
   * unanswered probes decide instead. Otherwise such calls would keep failing until gossip reports the node as down.
   */
  onTimeout(): void {
    for (const node of this.#members) this.onMissed(node);
  }

  /** Whether a recent probe to `node` is still in flight. */
  isBeingProbed(node: NodeId): boolean {
    const { silentSince, probedAt } = this.#find(node);
    return silentSince !== null && this.clock.now() < probedAt + PROBE_MS;
  }

  onProbe(node: NodeId, isSent: boolean): void {
    const entry = this.#entry(node);
    const now = this.clock.now();
    entry.isInUse = false;
    entry.silentSince ??= now;
    if (isSent) {
      entry.probedAt = now;
      entry.oldestProbeAt ??= now;
    } else if (this.whyUnsent(node) === "unavailable") entry.brokenAt = now;
  }

  /** Called when a node has answered the probe that was sent at `sentAt`. */
  onProbed(node: NodeId, sentAt: number): void {
    this.onHeard(node);
    const entry = this.#entry(node);
    const { latency, heardAt: at } = entry;
    const isLatest = entry.probedAt - sentAt < 1; // the probe carries a rounded time
    entry.oldestProbeAt = isLatest ? null : sentAt;
    if (node === this.self || sentAt > at || this.#isWaking(at) || this.#pausedMs(sentAt) > 1) return;
    latency.add(sentAt, at);
  }

  // --- other events ------------------------------------------------------------------------------------------

  /** Forgets everything about the nodes that are not among `members`. */
  setMembers(members: readonly NodeId[]): void {
    if (this.#members.size === 1 && members.length === 2) {
      for (const node of members) this.#entry(node).excusedUntil = this.clock.now() + SECOND_MEMBER_GRACE_MS;
    }
    this.#members = new Set(members).add(this.self);
    for (const node of this.#entries.keys()) if (!this.#members.has(node)) this.#entries.delete(node);
    for (const node of members) this.#entry(node);
    // With a third member, the second member's grace period ends: it has voted on that join, so it must be connected.
    if (members.length > 2) this.#entries.forEach((entry) => entry.excusedUntil = -Infinity);
  }

  onRequest(node: NodeId): void {
    this.#entry(node).isInUse = true;
  }

  onHeard(node: NodeId): void {
    const entry = this.#entry(node);
    const now = this.clock.now();
    if (entry.brokenAt !== null || now - entry.heardAt >= PEER_TIMEOUT_MS) entry.returnedAt = now;
    entry.heardAt = now;
    entry.excusedUntil = -Infinity;
    this.cutOffs.onHeard(node, entry.heardAt);
    entry.isLost = false;
    entry.brokenAt = null;
    entry.silentSince = null;
  }

  /** Called when a node has sent a part of a large message, or has acknowledged a part of one. */
  onBusy(node: NodeId): void {
    this.onHeard(node);
    this.#entry(node).transferredAt = this.clock.now();
  }

  /**
   * Called when a node's store refuses a write, for example because its disk is full. Reads then prefer other nodes:
   * its stale copies cannot be repaired, so a leader that kept asking it would have to rewrite the key on every read.
   */
  onWriteRefused(node: NodeId, isDiskFull = false): void {
    const entry = this.#entry(node);
    entry.refusedAt = this.clock.now();
    entry.wasDiskFull = isDiskFull;
  }

  /** Whether a node has recently refused a write because its disk was full. */
  isDiskFull(node: NodeId): boolean {
    const { wasDiskFull, refusedAt } = this.#find(node);
    return wasDiskFull && this.#isRecent(refusedAt);
  }

  onHintsFull(node: NodeId): void {
    this.#entry(node).hintsFullAt = this.clock.now();
  }

  onThrottled(): void {
    this.#throttledAt = this.clock.now();
  }

  /** Called when a node's store has acknowledged a write. */
  onAcknowledged(node: NodeId): void {
    this.onHeard(node);
    const entry = this.#entry(node);
    entry.acknowledgedAt = entry.heardAt;
    entry.stuckSince = null;
  }

  /** Called when the connection to a node has broken. */
  onBroken(node: NodeId): void {
    const entry = this.#entries.get(node);
    if (entry === undefined) return;
    entry.brokenAt = this.clock.now();
    entry.transferredAt = -Infinity;
    entry.excusedUntil = -Infinity;
    entry.probedAt = -Infinity;
    entry.oldestProbeAt = null;
  }

  onLiveness(node: NodeId, liveness: Liveness): void {
    const entry = this.#entry(node);
    const isDown = liveness === "down" && node !== this.self;
    if (entry.isDown && !isDown) [entry.isLost, entry.silentSince] = [false, null];
    entry.isDown = isDown;
  }

  onLeaderPriority(node: NodeId, priority: LeaderPriority): void {
    this.#entry(node).priority = priority;
  }

  #find(node: NodeId): Readonly<PeerEntry> {
    return this.#entries.get(node) ?? UNKNOWN;
  }

  #entry(node: NodeId): PeerEntry {
    let entry = this.#entries.get(node);
    if (entry === undefined) {
      entry = new PeerEntry();
      this.#entries.set(node, entry);
    }
    return entry;
  }
}
