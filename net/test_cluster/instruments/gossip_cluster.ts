/**
 * Simulates many nodes that only gossip. All decisions are made by the real gossiper's pure functions, with separate
 * state for each node. This module replaces the actor around those functions, and performs the same steps in the same
 * order: it starts a round when it is due, answers messages, and sends the ring to nodes that have an older one. The
 * simulated network delays and loses messages.
 *
 * Messages are passed on as objects. Encoding and decoding them would take four times as long and change nothing. The
 * option `codec` turns encoding on, and a test shows that the result is the same.
 */

import { decodeGossip, encodeGossip, gossipBytes } from "../../../actors/dynamo/gossip/gossip_codec.ts";
import {
  type LivenessChange,
  Membership,
  untilNextRoundMs,
} from "../../../actors/dynamo/gossip/membership.ts";
import type { Gossip, Rumour } from "../../../actors/dynamo/gossip/rumour.ts";
import type { RingDigest } from "../../../actors/dynamo/ring/ring_codec.ts";
import { Events } from "../../../storage/env/simulated/events.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { isBehind } from "../../../actors/dynamo/gossip/rumour.ts";

/** The interval between a node's gossip rounds. This and {@link FANOUT} match the defaults of real nodes. */
export const INTERVAL_MS = 500;
/** How many live or suspect members a node gossips to in each round. */
export const FANOUT = 2;
/** The shortest and the longest delay of a message. */
const DELAY_MS = [1, 50] as const;
/** The maximum simulated time that a node needs to persist a ring that it has received. */
const SAVE_MS = 10;

/** Options of a {@link GossipCluster}. */
export interface GossipClusterOptions {
  /** The number of nodes. All are members of one ring, and all start within the first gossip interval. */
  readonly nodes: number;
  /** The seed of all random numbers. */
  readonly seed: number;
  /** The share of messages that are lost. */
  readonly loss: number;
  /** Whether messages are encoded and decoded. */
  readonly codec?: boolean;
}

/** A change in one node's view of whether a member is alive. */
export interface Opinion extends LivenessChange {
  /** The index of the node whose view changed. */
  readonly by: number;
  /** The index of the member whose liveness changed in that view. */
  readonly of: number;
  /** Whether the change came from the node's own failure detector, rather than from gossip. */
  readonly isOwn: boolean;
  /** When it happened. */
  readonly atMs: number;
}

interface Node {
  readonly id: string;
  readonly membership: Membership;
  readonly random: SimulatedRandom;
  digest: RingDigest;
  isUp: boolean;
  /** The node's latest report about itself. */
  said: Rumour | null;
  /** When the node learned its current ring. */
  learnedMs: number;
}

/** A simulated cluster of nodes that only gossip. */
export class GossipCluster {
  /** The queue of scheduled simulation events. */
  readonly events = new Events();
  /** Every change in any node's view of a member's liveness, in chronological order. */
  readonly opinions: Opinion[] = [];
  /** How many bytes of gossip the nodes have sent so far, excluding ring transfers. */
  bytes = 0;
  /** How many gossip messages the nodes have sent so far, excluding ring transfers. */
  messages = 0;
  /** How many of those messages were answers. */
  answers = 0;

  readonly #options: GossipClusterOptions;
  readonly #nodes: Node[];
  readonly #index = new Map<string, number>();
  readonly #doubters: Set<number>[];
  /** Random numbers for everything outside the nodes. */
  readonly random: SimulatedRandom;

  /** @param options the number of nodes, the seed, and others */
  constructor(options: GossipClusterOptions) {
    this.#options = options;
    const root = new SimulatedRandom(`scale/${options.seed}`);
    this.random = root.fork("world");
    const digest = { epoch: 1, checksum: 1 };
    const fixed = { startNumber: 1, fanout: FANOUT, intervalMs: INTERVAL_MS };
    this.#nodes = Array.from({ length: options.nodes }, (_, i) => {
      const random = root.fork(`node${i}`);
      const [self, boot] = [toId(i, 16), toId(i, 8)];
      const membership = new Membership({ ...fixed, self, boot, random }, digest, 0);
      this.#index.set(self, i);
      const unused = { isUp: true, said: null, learnedMs: 0 };
      return { id: self, membership, random, digest, ...unused };
    });
    this.#doubters = this.#nodes.map(() => new Set());
    const ids = this.ids;
    for (const node of this.#nodes) {
      node.membership.setRing(digest, ids, 0);
      this.#after(this.random.between(0, INTERVAL_MS), () => this.#onRound(node));
    }
  }

  /** The ids of the members, by index. */
  get ids(): string[] {
    return this.#nodes.map(({ id }) => id);
  }

  /** Milliseconds since the start. */
  get now(): number {
    return this.events.now;
  }

  /** Advance simulated time by `ms`. */
  run(ms: number): void {
    const end = this.now + ms;
    for (let at = this.events.nextAt(); at !== null && at <= end; at = this.events.nextAt()) {
      this.events.step();
    }
    this.events.now = end;
  }

  /** Advance time in tenths of a gossip interval until a condition holds. Returns false if that takes over `maxMs`. */
  until(isSo: () => boolean, maxMs: number): boolean {
    for (const end = this.now + maxMs; !isSo(); this.run(INTERVAL_MS / 10)) {
      if (this.now >= end) return false;
    }
    return true;
  }

  /** Create a new version of the ring on the node with this index, from which it spreads by gossip. */
  changeRing(index: number): void {
    const { epoch } = this.#nodes[index]!.digest;
    this.#learn(this.#nodes[index]!, { epoch: epoch + 1, checksum: epoch + 1 });
  }

  /** For each running node, when it learned its current ring; null if that ring is older than `epoch`. */
  learned(epoch: number): (number | null)[] {
    return this.#nodes.filter(({ isUp }) => isUp)
      .map(({ digest, learnedMs }) => digest.epoch >= epoch ? learnedMs : null);
  }

  /** The nodes that consider a member suspect or down. */
  doubters(of: number): ReadonlySet<number> {
    return this.#doubters[of]!;
  }

  /** Stop a node without notifying the others. */
  stop(index: number): void {
    this.#nodes[index]!.isUp = false;
  }

  /** Make the node `by` wrongly suspect the healthy node `of`. */
  misjudge(by: number, of: number): void {
    const { said, digest } = this.#nodes[of]!;
    const gossip: Gossip = { digest, isAnswer: true, rumours: [{ ...said!, liveness: "suspect" }] };
    const { changes } = this.#nodes[by]!.membership.onGossip(this.#nodes[of]!.id, gossip, this.now);
    this.#note(by, changes, true);
  }

  #after(ms: number, task: () => void): void {
    this.events.schedule(ms, null, "", task);
  }

  #onRound(node: Node): void {
    if (!node.isUp) return;
    this.#after(untilNextRoundMs(INTERVAL_MS, node.random), () => this.#onRound(node));
    const { sends, changes } = node.membership.tick(this.now);
    this.#note(this.#index.get(node.id)!, changes, true);
    for (const { to, gossip } of sends) {
      node.said = gossip.rumours[0]!;
      this.#send(node, this.#nodes[this.#index.get(to)!]!, gossip);
    }
  }

  #send(from: Node, to: Node, gossip: Gossip): void {
    const sizeBytes = gossipBytes(gossip.rumours.length);
    this.messages++;
    if (gossip.isAnswer) this.answers++;
    this.bytes += sizeBytes;
    if (this.random.chance(this.#options.loss)) return;
    const received = this.#options.codec ? decodeGossip(encodeGossip(gossip)) : gossip;
    if (received === null) return;
    this.#after(this.random.between(...DELAY_MS), () => this.#onGossip(from, to, received));
  }

  #onGossip(from: Node, to: Node, gossip: Gossip): void {
    if (!to.isUp) return;
    const { answer, changes } = to.membership.onGossip(from.id, gossip, this.now);
    if (answer !== null) this.#send(to, from, answer);
    this.#note(this.#index.get(to.id)!, changes, false);
    if (isBehind(gossip.digest, to.digest)) this.#sendRing(from, to.digest);
  }

  #sendRing(node: Node, digest: RingDigest): void {
    if (this.random.chance(this.#options.loss)) return;
    const ms = this.random.between(...DELAY_MS) + this.random.between(0, SAVE_MS);
    this.#after(ms, () => this.#learn(node, digest));
  }

  #learn(node: Node, digest: RingDigest): void {
    if (!node.isUp || digest.epoch <= node.digest.epoch) return;
    node.digest = digest;
    node.learnedMs = this.now;
    node.membership.setRing(digest, this.ids, this.now);
  }

  #note(by: number, changes: readonly LivenessChange[], isOwn: boolean): void {
    for (const { node, liveness } of changes) {
      const of = this.#index.get(node)!;
      this.opinions.push({ by, of, node, liveness, isOwn, atMs: this.now });
      if (liveness === "alive") this.#doubters[of]!.delete(by);
      else this.#doubters[of]!.add(by);
    }
  }
}

function toId(index: number, sizeBytes: number): string {
  return index.toString(16).padStart(2 * sizeBytes, "0");
}
