/**
 * Sends messages to the other members. This node opens one connection to each member, and sends everything on it. The
 * messages of a member arrive at the listener, on the connection that the member has opened.
 *
 * A connection is opened when something is first sent to a member, and is then kept. If it breaks, it is opened again
 * after a delay. The delay doubles with each failure and is partly random, so that a node that returns is not contacted
 * by all others at the same moment. While a connection is being opened, messages wait. During the delay, messages are
 * refused, so that a coordinator switches to another replica at once instead of waiting for its deadline. No message is
 * sent twice: messages on a connection that breaks are lost, and this actor publishes `peerLost`.
 *
 * A joining node refuses connections until it has saved the cluster's ring. If it is the second member, writes normally
 * fail without it. So its connection counts as still being opened, for at most `SECOND_MEMBER_GRACE_MS`.
 *
 * This node connects to a member at its last known address (`actors/dynamo/gossip/addresses.ts`). Another member may
 * have taken over that address. If this node dials member A and member B answers, it saves the address as B's. While B
 * is connected there, this node does not dial A at that address.
 *
 * A member that has left the cluster may still have client requests in flight. So for a while, it still gets answers
 * over the open connection.
 */

import type { NodeId } from "../../actors/dynamo/object/ids.ts";
import type { Member, Ring } from "../../actors/dynamo/ring/ring.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { SECOND_MEMBER_GRACE_MS } from "../../actors/calls/timeouts.ts";
import { periodic } from "../../actors/runtime/periodic.ts";
import type { Envelope, Transport } from "../../actors/runtime/messages.ts";
import type { ControlCodec } from "../wire/control_codec.ts";
import { EnvelopeCodec } from "../wire/wire_codec.ts";
import { Peer, type PeerOptions } from "./peer.ts";
import { PeerOutput } from "./peer_output.ts";
import type { PeersProtocol, PeerStatus } from "../../actors/messages/network_protocol.ts";
import type { NodeActor, NodeContext } from "../../actors/messages/directory.ts";

export interface PeersOptions extends PeerOptions {
  /** The memory for the messages that wait to be sent, to all members together. */
  readonly outputBytes: number;
  /** Turns control messages into frames and back. The listener uses the same codec. */
  readonly control: ControlCodec;
  /** Called at every start of the actor, with the transport that the actor system uses from now on. */
  readonly setTransport: (transport: Transport) => void;
  /** Returns the ring. Called only when the actor starts: later changes arrive as `ring` messages. */
  readonly currentRing: () => Ring;
  /** Returns the current address of a member. Default: its address in the ring. */
  readonly addressOf?: (member: Member) => string;
}

export function peers(options: PeersOptions): NodeActor<PeersProtocol> {
  return {
    name: "peers",
    start(context) {
      const all = new Peers(context, options);
      all.learn(options.currentRing());
      options.setTransport(all);
      context.onStop(() => all.close());
      return {
        ring: ({ ring }) => all.learn(ring),
        heard: ({ node }) => all.onHeard(node),
        describe: () => all.describe(),
        drain: () => ({ waiting: all.drain() }),
        tick: periodic(context, "tick", () => all.ping(), () => LIMITS.pingMs),
      };
    },
  };
}

class Peers implements Transport {
  readonly #codec: EnvelopeCodec;
  readonly #output: PeerOutput;
  readonly #members = new Map<NodeId, Member>();
  readonly #peers = new Map<NodeId, Peer>();
  /** The members that are gone for good, and that the current membership change removes. */
  #replaced: readonly NodeId[] = [];
  #isAlone = false;
  /** Until this time, the cluster's second member may still be saving the ring that admits it. */
  #joiningUntil = -Infinity;

  constructor(readonly context: NodeContext<PeersProtocol>, readonly options: PeersOptions) {
    const { clock } = context.environment;
    this.#codec = new EnvelopeCodec(options.control, options.nodeInfo.nodeId, () => clock.now());
    this.#output = new PeerOutput(options.outputBytes, this.#peers);
  }

  send(envelope: Envelope): boolean {
    const node = envelope.to.node;
    const peer = this.#peers.get(node) ?? this.#meet(node);
    return peer !== undefined && peer.send(envelope);
  }

  learn({ members, change, removed }: Ring): void {
    if (this.#isAlone && members.length === 2) {
      this.#joiningUntil = this.context.environment.clock.now() + SECOND_MEMBER_GRACE_MS;
    }
    this.#isAlone = members.length === 1;
    this.#members.clear();
    for (const member of members) {
      if (member.id !== this.options.nodeInfo.nodeId) this.#members.set(member.id, member);
    }
    this.#replaced = change?.leaving.filter((id) => change.gone.includes(id)) ?? [];
    for (const [node, peer] of this.#peers) {
      const isMember = this.#members.has(node);
      if (isMember && !this.#replaced.includes(node)) continue;
      const isTaken = this.#isTaken(node, peer.address);
      if (isMember && !isTaken) continue;
      if (removed.includes(node) && !isTaken) peer.part(() => this.#peers.delete(node));
      else {
        this.#peers.delete(node);
        peer.close();
      }
    }
  }

  /** Returns the address of a node. Null if the node is not a member, or another member uses its address. */
  #placeOf(node: NodeId): string | null {
    const member = this.#members.get(node);
    if (member === undefined) return null;
    const address = this.#addressOf(member);
    return this.#isTaken(node, address) ? null : address;
  }

  #addressOf(member: Member): string {
    return this.options.addressOf?.(member) ?? member.address;
  }

  /**
   * Whether `address` now belongs to this node, or to a member other than `node`. This happens if `node` has stopped,
   * and another member was started at its address. A connection to that address would reach the wrong member.
   */
  #isTaken(node: NodeId, address: string): boolean {
    if (address === this.options.nodeInfo.address) return true;
    const mayStay = this.#members.has(node) && !this.#replaced.includes(node);
    return this.#members.values().some((other) =>
      other.id !== node && this.#addressOf(other) === address &&
      (!mayStay || this.#peers.get(other.id)?.isConnectedAt(address) === true)
    );
  }

  onHeard(node: NodeId): void {
    (this.#peers.get(node) ?? this.#meet(node))?.onHeard();
  }

  ping(): void {
    for (const peer of this.#peers.values()) peer.ping();
  }

  drain(): number {
    return [...this.#peers.values()].filter((peer) => !peer.drain()).length;
  }

  describe(): readonly PeerStatus[] {
    return [...this.#peers.values()].map((peer) => peer.status());
  }

  close(): void {
    for (const peer of this.#peers.values()) peer.close();
    this.#peers.clear();
    this.#members.clear();
  }

  #meet(node: NodeId): Peer | undefined {
    if (this.#placeOf(node) === null) return undefined;
    const peer = new Peer(
      node,
      () => this.#placeOf(node),
      this.context,
      this.options,
      this.#codec,
      this.#output,
      this.#members.size === 1 ? this.#joiningUntil : -Infinity,
    );
    this.#peers.set(node, peer);
    peer.dial();
    return peer;
  }
}
