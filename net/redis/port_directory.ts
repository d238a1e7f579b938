/**
 * What this node knows about the Redis ports of the members. Two ports exchange their announcements in one round trip.
 * They do so only if a client asks or waits for a new master (`sentinel.ts`), or if they disagree about the slots
 * (`slot_map.ts`).
 */

import type { NodeId } from "../../actors/dynamo/object/ids.ts";
import type { NodeContext } from "../../actors/messages/directory.ts";
import type { PeerView } from "../../actors/calls/peer_view.ts";
import type { PortAnnouncement, RedisPortProtocol } from "../../actors/messages/redis_port_protocol.ts";
import { AskError } from "../../actors/runtime/messages.ts";
import { formatAddress, parseAddress } from "../../storage/env/address.ts";
import type { Endpoint } from "../../storage/env/environment.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { murmur3 } from "../../storage/util/murmur3.ts";

/** How long a client waits for the announcements of the members. A later one still counts for the next client. */
const WAIT_MS = 300;
const ANSWER_TIMEOUT_MS = 2_000;
/** How long the announcements are reused for further clients. */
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
  /** Each member's last announcement as a sentinel that can serve. It is kept when the member is gone. */
  readonly #lastServing = new Map<NodeId, { readonly port: RedisPort; readonly at: number }>();

  constructor(readonly context: NodeContext<RedisPortProtocol>, readonly options: PortDirectoryOptions) {}

  /**
   * Asks all members, unless that was done a moment ago. If this node has begun or ceased to serve since then, it asks
   * again, because the other sentinels must know that it serves before it names itself to a client.
   */
  refresh(): Promise<void> {
    const now = this.context.environment.clock.now();
    const { canServe } = this.options.own();
    const isFresh = now - this.#lastRefresh.at <= FRESH_MS && canServe === this.#lastRefresh.canServe;
    if (!isFresh) this.#lastRefresh = { at: now, canServe, done: this.ask() };
    return this.#lastRefresh.done;
  }

  /** Returns this port, and then those of the living members that agree with it on `resp.cluster`. */
  living(): readonly RedisPort[] {
    const { peers, others } = this.options;
    const own = this.options.own();
    const isUsable = ({ node, mapDigest }: RedisPort) =>
      peers.answers(node) && peers.leaderPriorityOf(node).demotionReason !== "stopping" &&
      (mapDigest === null) === (own.mapDigest === null);
    return [own, ...others().flatMap((node) => this.#ports.get(node) ?? []).filter(isUsable)];
  }

  /** Returns the other sentinels that have announced since `time` that they serve, however briefly they did. */
  servedSince(time: number): RedisPort[] {
    return [...this.#lastServing.values()].filter(({ at }) => at >= time).map(({ port }) => port);
  }

  /** Returns the members whose port is not known. They may have none. */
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
      // A member that has restarted may have announced itself meanwhile.
      if (this.#ports.get(node) === before) this.#ports.delete(node);
    }
  }
}

/**
 * Chooses a port for `subject` by a rendezvous hash. The choice changes only if the chosen port goes, or in favour of a
 * new one.
 */
export function rendezvous(subject: string, ports: readonly RedisPort[]): RedisPort {
  const scores = ports.map(({ node }) => murmur3(encodeUtf8(`${subject} ${node}`)));
  return ports[scores.indexOf(Math.max(...scores))]!;
}
