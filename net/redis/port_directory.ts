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
import { cached } from "../../actors/runtime/periodic.ts";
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
  /** Asks all members, unless that was done a moment ago. */
  readonly refresh: () => Promise<void>;
  readonly #ports = new Map<NodeId, RedisPort>();

  constructor(readonly context: NodeContext<RedisPortProtocol>, readonly options: PortDirectoryOptions) {
    this.refresh = cached(context.environment.clock, FRESH_MS, () => this.ask());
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

  /** Returns the members whose port is not known. They may have none. */
  unknown(): NodeId[] {
    return this.options.others().filter((node) => !this.#ports.has(node));
  }

  announcement(): PortAnnouncement {
    const own = this.options.own();
    return { address: formatAddress(own), canServe: own.canServe, mapDigest: own.mapDigest };
  }

  onAnnounced(node: NodeId, { address, ...state }: PortAnnouncement): void {
    this.#ports.set(node, { node, ...parseAddress(address)!, ...state });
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
