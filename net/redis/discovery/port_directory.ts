/**
 * What this node knows about the Redis ports of the other members. Two ports exchange announcements (their address and
 * state) in one round trip. They do so when a client asks, or waits for a new master (`sentinel.ts`). In Cluster mode,
 * they also do so when they disagree about the slot map, or when a member's port is unknown (`slot_map.ts`).
 */

import type { NodeId } from "../../../actors/dynamo/object/ids.ts";
import type { NodeContext } from "../../../actors/messages/directory.ts";
import type { PeerView } from "../../../actors/calls/peer_view.ts";
import type {
  ClientIdentity,
  PortAnnouncement,
  RedisPortProtocol,
} from "../../../actors/messages/redis_port_protocol.ts";
import { AskError } from "../../../actors/runtime/messages.ts";
import { formatAddress, parseAddress } from "../../../storage/env/address.ts";
import type { Endpoint } from "../../../storage/env/environment.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { murmur3 } from "../../../storage/util/murmur3.ts";

/** How long a client waits for the members' announcements. One that arrives later is still used for the next client. */
const WAIT_MS = 300;
const ANSWER_TIMEOUT_MS = 2_000;
/** How long the members' announcements are cached before a client's request triggers a refresh. */
const FRESH_MS = 1_000;

export interface PortAddress extends Endpoint {
  readonly node: NodeId;
}

/** The Redis port of a living node. */
export type RedisPort = PortAddress & Omit<PortAnnouncement, "address">;

export interface PortDirectoryOptions {
  readonly peers: Pick<PeerView, "answers" | "leaderPriorityOf">;
  readonly own: () => RedisPort;
  /** Returns the other members. */
  readonly others: () => readonly NodeId[];
}

export class PortDirectory {
  #lastRefresh = { at: -Infinity, canServe: false, done: Promise.resolve() };
  readonly #ports = new Map<NodeId, RedisPort>();
  /**
   * Each member's last announcement in which it was a sentinel that could serve. Kept even after the member goes down.
   */
  readonly #lastServing = new Map<NodeId, { readonly port: RedisPort; readonly at: number }>();

  constructor(readonly context: NodeContext<RedisPortProtocol>, readonly options: PortDirectoryOptions) {}

  /**
   * Exchanges announcements with all members. A recent exchange is reused, unless this node has started or stopped
   * serving since then: the other sentinels must know that it is serving before it gives its own address to a client.
   */
  refresh(): Promise<void> {
    const now = this.context.environment.clock.now();
    const { canServe } = this.options.own();
    const isFresh = now - this.#lastRefresh.at <= FRESH_MS && canServe === this.#lastRefresh.canServe;
    if (!isFresh) this.#lastRefresh = { at: now, canServe, done: this.ask() };
    return this.#lastRefresh.done;
  }

  /**
   * Returns this port, followed by the known ports of the members that are responsive, are not stopping, and
   * have the same `resp.cluster` setting.
   */
  living(): readonly RedisPort[] {
    const { peers, others } = this.options;
    const own = this.options.own();
    const isUsable = ({ node, mapDigest }: RedisPort) =>
      peers.answers(node) && peers.leaderPriorityOf(node).demotionReason !== "stopping" &&
      (mapDigest === null) === (own.mapDigest === null);
    return [own, ...others().flatMap((node) => this.#ports.get(node) ?? []).filter(isUsable)];
  }

  /** Returns the other sentinels that have announced at any point since `time` that they are serving. */
  servedSince(time: number): RedisPort[] {
    return [...this.#lastServing.values()].filter(({ at }) => at >= time).map(({ port }) => port);
  }

  /** Returns the members whose Redis port is unknown, which includes those that have no Redis port. */
  unknown(): NodeId[] {
    return this.options.others().filter((node) => !this.#ports.has(node));
  }

  announcement(): PortAnnouncement {
    const own = this.options.own();
    return { address: formatAddress(own), canServe: own.canServe, mapDigest: own.mapDigest };
  }

  onAnnounced(node: NodeId, { address, ...state }: PortAnnouncement): void {
    const port = { node, ...parseAddress(address)!, ...state };
    this.#ports.set(node, port);
    if (!port.canServe || port.mapDigest !== null) return;
    this.#lastServing.set(node, { port, at: this.context.environment.clock.now() });
  }

  /** Exchanges announcements with these members. */
  async ask(nodes = this.options.others()): Promise<void> {
    const late = Promise.withResolvers<void>();
    const timer = this.context.environment.clock.after(WAIT_MS, late.resolve);
    await Promise.race([late.promise, Promise.all(nodes.map((node) => this.#exchange(node)))]);
    timer.cancel();
  }

  /** Returns how many connections of a client a member has; 0 if the member does not answer. */
  async countConnections(node: NodeId, client: ClientIdentity): Promise<number> {
    const member = this.context.ref({ node, actor: "redis_port" });
    try {
      const { count } = await member.ask("countConnections", client, { timeoutMs: ANSWER_TIMEOUT_MS });
      return count;
    } catch (error) {
      if (error instanceof AskError) return 0;
      throw error;
    }
  }

  async #exchange(node: NodeId): Promise<void> {
    if (!this.options.peers.answers(node)) {
      this.#ports.delete(node);
      return;
    }
    const member = this.context.ref({ node, actor: "redis_port" });
    const before = this.#ports.get(node);
    try {
      this.onAnnounced(
        node,
        await member.ask("announce", this.announcement(), { timeoutMs: ANSWER_TIMEOUT_MS }),
      );
    } catch (error) {
      if (!(error instanceof AskError)) throw error;
      // Forget the member's port, unless the member has restarted and announced itself in the meantime.
      if (this.#ports.get(node) === before) this.#ports.delete(node);
    }
  }
}

/**
 * Chooses a port for `subject` by rendezvous hashing. The choice changes only if the chosen port is removed, or if a
 * newly added port wins.
 */
export function rendezvous(subject: string, ports: readonly RedisPort[]): RedisPort {
  const scores = ports.map(({ node }) => murmur3(encodeUtf8(`${subject} ${node}`)));
  return ports[scores.indexOf(Math.max(...scores))]!;
}
