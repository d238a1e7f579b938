/**
 * The cluster as the coordinator of this node sees it: the ring, how to send messages to the nodes, and which nodes
 * can be expected to answer.
 *
 * The gossiper reports members that are down, but only after some seconds. A request cannot wait that long. A node
 * that has answered nothing for a second after it was asked counts as lost. It is then probed regularly, to see
 * whether it is back. A node is only busy, and not silent, while large messages are flowing to it or from it.
 */

import type { HintStoreProtocol } from "../messages/handoff_protocol.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { ReplicaStoreProtocol, VersionRequest } from "../messages/store_protocol.ts";
import type { ReplicaRead, ReplicaWrite } from "../messages/key_requests.ts";
import { partitionOf, type Ring } from "../dynamo/ring/ring.ts";
import type { Ref } from "../runtime/messages.ts";
import type { CoordinatorOptions } from "./coordinator.ts";
import { Latencies } from "./latencies.ts";
import { PreferenceList } from "../dynamo/ring/preference_list.ts";
import type { Liveness } from "../dynamo/gossip/rumour.ts";
import type { CoordinatorProtocol, PutRequest } from "../messages/coordinator_protocol.ts";
import { LOST_MS } from "./resend.ts";
import type { NodeContext } from "../messages/directory.ts";

/** An answer is late if it takes this many times as long as usual. */
const TIMEOUT_PER_LATENCY = 4;
/** The weight of a new measurement in the average response time of a node. */
const WEIGHT = 1 / 8;
/** The shortest time between two probes of the same node. */
const PROBE_MS = 200;
/** A node that has received a large message needs time to store it. Its silence counts only after this time. */
const STORING_MS = 2_000;
/** The key that a probe reads. Any key works, because only the fact that the node answers matters. */
const ANY_KEY = Uint8Array.of(0);

/** The coordinator's record of one node: references to its actors, and when it last answered. */
interface PeerEntry {
  readonly store: Ref<ReplicaStoreProtocol>;
  readonly hints: Ref<HintStoreProtocol>;
  readonly coordinator: Ref<CoordinatorProtocol>;
  /** When the node last answered any message. */
  answeredAt: number;
  /** When a part of a large message last got through, to the node or from it. */
  busyAt: number;
  /** How long the node usually takes to answer a request: a moving average. */
  usualMs: number;
  probedAt: number;
  /** When the connection to the node last broke. */
  brokenAt: number;
}

export class PeerTable {
  readonly self: NodeId;
  /** The newest ring. Only `setRing` changes it. */
  ring!: Ring;
  /** The nodes that count as lost, because they were asked and did not answer: see {@link PeerTable.isLost}. */
  readonly lost: Set<NodeId> = new Set();
  readonly latencies: Latencies = new Latencies();
  /** Counters for the node's status report (`CoordinatorStatus`). */
  readonly counts = { forwarded: 0, failovers: 0, readRepairs: 0, repairsLeft: 0, hinted: 0, sloppyPuts: 0 };
  /** The owners and stand-ins of each partition. An entry is computed when it is first used. */
  #preferenceLists: (PreferenceList | undefined)[] = [];
  readonly #peers = new Map<NodeId, PeerEntry>();
  /** The nodes that the gossiper believes to be down. */
  readonly #down = new Set<NodeId>();
  /** Grows with each read, so that successive reads begin with different replicas. */
  #turn = 0;

  /** @param isHeldUp whether this process was just suspended or busy, so that answers may still be waiting unread */
  constructor(
    { node }: CoordinatorOptions,
    readonly context: NodeContext<CoordinatorProtocol>,
    ring: Ring,
    readonly isHeldUp: () => boolean,
  ) {
    this.self = node;
    this.setRing(ring);
  }

  /** The current time in monotonic milliseconds. */
  now(): number {
    return this.context.environment.clock.now();
  }

  // --- the ring ----------------------------------------------------------------------------------------------

  /** Replaces the ring, and forgets everything about nodes that are not in it. */
  setRing(ring: Ring): void {
    this.ring = ring;
    this.#preferenceLists = new Array(ring.partitions);
    const members = new Set(ring.members.map(({ id }) => id));
    for (const known of [this.#peers, this.#down, this.lost, this.latencies.measured]) {
      for (const node of known.keys()) if (!members.has(node)) known.delete(node);
    }
  }

  /** The partition of a key and its owners, in the newest ring. */
  preferenceListOf(key: Uint8Array): PreferenceList {
    const partition = partitionOf(key, this.ring.partitions);
    return this.#preferenceLists[partition] ??= new PreferenceList(this.ring, partition, this.self);
  }

  /** The replicas in the order in which the next read asks them. Successive reads begin with different replicas. */
  inTurn({ orders }: PreferenceList): readonly NodeId[] {
    const order = orders[this.#turn % orders.length]!;
    this.#turn = (this.#turn + 1) % 0x1_0000;
    return order;
  }

  /** The address of a node, for traces. */
  nameOf(node: NodeId): string {
    return this.ring.members.find(({ id }) => id === node)?.address ?? node;
  }

  // --- sending messages --------------------------------------------------------------------------------------
  // The methods that return a boolean return false if the message was certainly not sent.

  read(node: NodeId, read: ReplicaRead): boolean {
    return this.#peer(node).store.tell("read", read) === "sent";
  }

  /** Asks a node for the hints that it holds for a key. */
  readHints(node: NodeId, read: ReplicaRead): boolean {
    return this.#peer(node).hints.tell("read", read) === "sent";
  }

  /** Sends a replica an object to store. */
  write(node: NodeId, write: ReplicaWrite): boolean {
    return this.#peer(node).store.tell("write", write) === "sent";
  }

  /** Sends a node an object to keep as a hint for `target`. */
  keepHint(node: NodeId, target: NodeId, write: ReplicaWrite): boolean {
    const isSent = this.#peer(node).hints.tell("keep", { ...write, target }) === "sent";
    if (isSent) this.counts.hinted++;
    return isSent;
  }

  /** Asks this node's replica store to create a version. If `target` is set, the hint store creates it as a hint. */
  create(createVersion: VersionRequest, target: NodeId | null): boolean {
    const { store, hints } = this.#peer(this.self);
    if (target === null) return store.tell("createVersion", createVersion) === "sent";
    const isSent = hints.tell("createVersion", { ...createVersion, target }) === "sent";
    if (isSent) this.counts.hinted++;
    return isSent;
  }

  forward(node: NodeId, request: PutRequest): boolean {
    const isSent = this.#peer(node).coordinator.tell("put", request) === "sent";
    if (isSent) this.counts.forwarded++;
    return isSent;
  }

  sendRing(node: NodeId): void {
    this.context.ref("ring_manager").tell("sendRing", { node });
  }

  #peer(node: NodeId): PeerEntry {
    let peer = this.#peers.get(node);
    if (peer === undefined) {
      peer = {
        store: this.context.ref({ node, actor: "replica_store" }),
        hints: this.context.ref({ node, actor: "hint_store" }),
        coordinator: this.context.ref({ node, actor: "coordinator" }),
        answeredAt: -Infinity,
        busyAt: -Infinity,
        usualMs: 0,
        probedAt: -Infinity,
        brokenAt: -Infinity,
      };
      this.#peers.set(node, peer);
    }
    return peer;
  }

  // --- which nodes can be expected to answer -----------------------------------------------------------------

  /** Whether all members can probably be reached. */
  get areAllThere(): boolean {
    return this.#down.size + this.lost.size === 0;
  }

  isDown(node: NodeId): boolean {
    return this.#down.has(node);
  }

  /** How many members can probably be reached: all except those that the gossiper believes to be down. */
  get reachable(): number {
    return this.ring.members.filter(({ id }) => !this.#down.has(id)).length;
  }

  /** Called when the gossiper's view of a node has changed. The node may be missing in `ring` if it is new. */
  onLiveness(node: NodeId, liveness: Liveness): void {
    if (liveness === "down" && node !== this.self) this.#down.add(node);
    else if (this.#down.delete(node)) this.lost.delete(node);
  }

  /**
   * Whether a node counts as lost: it has answered nothing for `timeoutMs` since it was asked. The node stays lost
   * until its next answer. A request with a large value has a much longer timeout. It does not rely on the verdict of
   * other requests, because large values can keep a node from answering for a second.
   */
  isLost(node: NodeId, askedAt: number, timeoutMs: number = LOST_MS): boolean {
    if (this.lost.has(node) && (timeoutMs < 2 * LOST_MS || this.#down.has(node))) return true;
    if (node === this.self) return false;
    const silentMs = this.silentMs(node, askedAt);
    // Ping a silent node. If only this request was lost, the node answers the ping, and so does not count as failed.
    if (silentMs >= PROBE_MS) this.probe(node);
    if (silentMs >= timeoutMs) this.lost.add(node);
    return silentMs >= timeoutMs;
  }

  /** How long a node has answered nothing: the time since its last answer, or since `askedAt` if that was later. */
  silentMs(node: NodeId, askedAt: number): number {
    if (this.isHeldUp()) return 0;
    const { answeredAt, busyAt } = this.#peer(node);
    return this.now() - Math.max(askedAt, answeredAt, busyAt + STORING_MS);
  }

  /** Called when a part of a large message has got through (`isBusy`), or when the connection has broken. */
  onBusy(node: NodeId, isBusy: boolean): void {
    if (!isBusy && !this.#peers.has(node)) return;
    this.#peer(node).busyAt = isBusy ? this.now() : -Infinity;
    if (isBusy) this.lost.delete(node);
    else this.#peer(node).brokenAt = this.now();
  }

  /** Why a message to this node could not be sent: the queue to a busy node is full, or there is no connection. */
  whyUnsent(node: NodeId): "overloaded" | "unavailable" {
    return this.now() - this.#peer(node).busyAt < LOST_MS ? "overloaded" : "unavailable";
  }

  /** Called when a node has answered. `begunAt` is the time when the answered request began; null if it is unknown. */
  onAnswer(node: NodeId, begunAt: number | null): void {
    const peer = this.#peer(node);
    peer.answeredAt = this.now();
    if (begunAt !== null) peer.usualMs += (peer.answeredAt - begunAt - peer.usualMs) * WEIGHT;
    if (this.lost.size > 0) this.lost.delete(node);
  }

  /**
   * How long to wait for these nodes before a request is retried or sent to other nodes. The wait is a multiple of the
   * fastest node's usual response time, but at most half of the failure timeout `LOST_MS`.
   */
  timeoutMs(nodes: readonly NodeId[]): number {
    let usualMs = Infinity;
    for (const node of nodes) if (node !== this.self) usualMs = Math.min(usualMs, this.#peer(node).usualMs);
    return usualMs === Infinity ? 0 : Math.min(LOST_MS / 2, TIMEOUT_PER_LATENCY * usualMs);
  }

  /** Sends a node a small read, to see whether it answers. */
  probe(node: NodeId): void {
    const now = this.now();
    const peer = this.#peer(node);
    if (now < peer.probedAt + PROBE_MS) return;
    peer.probedAt = now;
    this.ping(node, 0);
  }

  /** Sends a node a small read whose answer has the number `correlationId`. */
  ping(node: NodeId, correlationId: number): boolean {
    const { partition, epoch } = this.preferenceListOf(ANY_KEY);
    const question = { key: ANY_KEY, partition, epoch, from: this.self, correlationId, withoutValues: true };
    return this.read(node, { ...question, deadline: this.now() + LOST_MS });
  }

  /**
   * Whether a node has answered anything since `sinceMs`, and its connection has not broken afterwards. A part of a
   * large message counts as an answer, because the node's other answers may wait behind it for many seconds.
   */
  hasAnswered(node: NodeId, sinceMs: number): boolean {
    const { answeredAt, busyAt, brokenAt } = this.#peer(node);
    const heardAt = Math.max(answeredAt, busyAt);
    return heardAt >= sinceMs && heardAt > brokenAt;
  }

  /** The unresponsive nodes to ping. Nodes that are down need no ping, because the gossiper reports their return. */
  toProbe(): readonly NodeId[] {
    return [...this.lost].filter((node) => !this.#down.has(node));
  }
}
