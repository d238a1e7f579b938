/** The connection of one peer. Each message goes to the actor to which it is addressed, with the peer as its sender. */

import type { Log } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { Envelope, TellResult } from "../../actors/runtime/messages.ts";
import { SchemaError } from "../../storage/util/schema.ts";
import type { Channel } from "../wire/channel.ts";
import type { EnvelopeCodec } from "../wire/wire_codec.ts";
import type { Frame } from "../wire/frames/frame.ts";
import { PING, PONG } from "../wire/messages/handshake_messages.ts";
import type { NodeInfo } from "../../actors/dynamo/gossip/node_info.ts";
import { readMessage } from "../wire/messages/message.ts";
import type { ListenerOptions } from "./listener_options.ts";
import { checkPeerMessage } from "./peer_checks.ts";
import type { ActorName, ReplyAddress } from "../../actors/messages/directory.ts";

/** The names of the actors that store data. Coordinators on other nodes send them requests. */
const STORES: ReadonlySet<string> = new Set<ActorName>(["replica_store", "hint_store"]);

export class PeerSession {
  /** Whether the last periodic check found that the peer is no longer a member. The next check disconnects it. */
  isParting = false;
  /** The address of the peer's coordinator. */
  readonly #peer: ReplyAddress;
  #complained = false;
  #isMember = false;

  constructor(
    readonly channel: Channel,
    readonly nodeInfo: NodeInfo,
    readonly codec: EnvelopeCodec,
    readonly options: ListenerOptions,
    readonly log: Log,
  ) {
    this.#peer = { node: nodeInfo.nodeId, actor: "coordinator" };
  }

  onFrame(frame: Frame): void {
    if (frame.message === PING.number) {
      readMessage(PING, frame);
      this.channel.send(PONG, { number: frame.number }, null);
      return;
    }
    const envelope = this.#decode(frame);
    if (!envelope || !this.#mayReach(envelope)) return;
    const result = this.options.deliver(envelope);
    if (result !== "sent") this.#bounce(envelope, result);
  }

  /** If too many bytes wait to be sent to the peer, returns a promise that resolves when they are sent; else null. */
  pause(): Promise<void> | null {
    return this.channel.queuedBytes < LIMITS.clientOutputBytes ? null : this.channel.flushed();
  }

  /**
   * Decodes a message. Returns null if no actor accepts it, if its fields are inconsistent, or if it is a
   * reply that is no longer awaited. Such a message is dropped without disconnecting the peer.
   */
  #decode(frame: Frame): Envelope | null {
    let reason: string | null;
    try {
      const envelope = this.codec.decode(frame, this.#peer);
      reason = envelope && checkPeerMessage(envelope, this.nodeInfo.partitions);
      if (reason === null) return envelope;
    } catch (error) {
      if (!(error instanceof SchemaError)) throw error;
      reason = error.message;
    }
    if (!this.#complained) this.log.warn("a peer's message was dropped", { peer: this.#peer.node, reason });
    this.#complained = true;
    return null;
  }

  /**
   * Whether the peer may send this message. A peer that is not in this node's ring may send messages only to the ring
   * manager, to report a newer ring; see `validatePeer`.
   */
  #mayReach({ to, kind }: Envelope): boolean {
    this.#isMember ||= this.options.nodeInfo.isMember(this.#peer.node);
    return this.#isMember || (to.actor === "ring_manager" && kind !== "");
  }

  /**
   * If an actor did not accept a peer's request, send the peer a failure, so that its coordinator does not wait until
   * the deadline.
   */
  #bounce({ to, kind, body }: Envelope, result: TellResult): void {
    const code = result === "overloaded" ? "overloaded" : "unavailable";
    const correlationId = (body as { readonly correlationId?: number } | null)?.correlationId;
    const reply = (kind: string, fields: object) =>
      this.options.send({ to: this.#peer, from: to, kind, body: { correlationId, ...fields } });
    if (to.actor === "coordinator" && (kind === "put" || kind === "apply")) {
      const message = `node ${to.node}: ${result}`;
      reply("answer", { outcome: { ok: false, code, definite: true, message } });
    } else if (STORES.has(to.actor) && kind === "read") {
      reply("replicaRead", { replica: to.node, answer: { ok: false, code } });
    } else if (STORES.has(to.actor) && (kind === "write" || kind === "keep") && correlationId !== 0) {
      reply("replicaWrote", { replica: to.node, answer: { ok: false, code, definite: true } });
    }
  }
}
