import type { CoordinatorProtocol, PutRequest } from "../../actors/messages/coordinator_protocol.ts";
import type { Keep, PeerProbe } from "../../actors/messages/key_requests.ts";
import type { ReplicaStoreProtocol } from "../../actors/messages/store_protocol.ts";
import type { Address, Body, Envelope, Kind } from "../../actors/runtime/messages.ts";
import { type ControlCodec, remaining } from "./control_codec.ts";
import { type Frame, WireError } from "./frames/frame.ts";
import type { FrameWriter } from "./frames/frame_writer.ts";
import { CONTROL, CONTROL_REPLY } from "./messages/control.ts";
import { readMessage, traced, writeMessage } from "./messages/message.ts";
import {
  APPLIED,
  APPLY,
  KEEP,
  PROBE,
  PROBED,
  READ,
  READ_ANSWER,
  READ_HINT,
  STORED,
  WRITE,
  WRITE_ANSWER,
} from "./messages/replicas.ts";
import { DONE, FAILED, GOT, PUT } from "./messages/key_messages.ts";
import type { ActorName, ReplyAddress } from "../../actors/messages/directory.ts";

const COORDINATOR = "coordinator";
const REPLICA_STORE = "replica_store";
const HINT_STORE = "hint_store";

/** Write the outcome of a request as a message. Returns false if the message is too large. */
export function writeOutcome(
  writer: FrameWriter,
  { correlationId, outcome }: Body<CoordinatorProtocol, "answer">,
): boolean {
  const header = { number: correlationId };
  if (!outcome.ok) return writeMessage(writer, FAILED, header, outcome);
  if ("values" in outcome) return writeMessage(writer, GOT, header, outcome);
  return writeMessage(writer, DONE, header, outcome);
}

/**
 * Turns envelopes between nodes into frames and back. Messages for reads and writes have fixed layouts;
 * {@link ControlCodec} handles all others. The sender is never read from a frame: it is the node to which the
 * connection belongs.
 */
export class EnvelopeCodec {
  /** The addresses of the actors of this node that handle reads and writes. */
  readonly #coordinator: Address<ActorName>;
  readonly #store: Address<ActorName>;
  readonly #hints: Address<ActorName>;

  constructor(readonly control: ControlCodec, self: string, readonly now: () => number) {
    this.#coordinator = { node: self, actor: COORDINATOR };
    this.#store = { node: self, actor: REPLICA_STORE };
    this.#hints = { node: self, actor: HINT_STORE };
  }

  /** Write an envelope. Returns false, and writes nothing, if it cannot be sent (for example, if it is too large). */
  encode(writer: FrameWriter, envelope: Envelope): boolean {
    const { to: { actor }, kind } = envelope;
    if (actor === COORDINATOR) return this.#encodeForCoordinator(writer, envelope);
    if ((actor === REPLICA_STORE || actor === HINT_STORE) && kind === "read") {
      const body = envelope.body as Body<ReplicaStoreProtocol, "read">;
      const remainingMs = remaining(body.deadline, this.now());
      const message = actor === REPLICA_STORE ? READ : READ_HINT;
      return writeMessage(
        writer,
        message,
        { number: body.correlationId, remainingMs, trace: body.trace },
        body,
      );
    }
    if (actor === HINT_STORE && kind === "keep") {
      const body = envelope.body as Keep;
      return writeMessage(writer, KEEP, { number: body.correlationId, trace: body.trace }, body);
    }
    if (actor === REPLICA_STORE && kind === "write") {
      const body = envelope.body as Body<ReplicaStoreProtocol, "write">;
      return writeMessage(writer, WRITE, { number: body.correlationId, trace: body.trace }, body);
    }
    if (actor === REPLICA_STORE && kind === "probe") {
      const body = envelope.body as PeerProbe;
      return writeMessage(writer, PROBE, { number: body.sentAtUs }, body);
    }
    return this.control.encode(writer, envelope);
  }

  #encodeForCoordinator(writer: FrameWriter, envelope: Envelope): boolean {
    switch (envelope.kind) {
      case "put": {
        const body = envelope.body as PutRequest;
        const { correlationId: number, deadline, trace } = body;
        const header = { number, remainingMs: remaining(deadline, this.now()), trace };
        return writeMessage(writer, PUT, header, body);
      }
      case "apply": {
        const { correlationId: number, routed } = envelope.body as Body<CoordinatorProtocol, "apply">;
        const header = { number, remainingMs: remaining(routed.deadline, this.now()), trace: routed.trace };
        return writeMessage(writer, APPLY, header, routed);
      }
      case "answer": {
        const body = envelope.body as Body<CoordinatorProtocol, "answer">;
        const { correlationId: number, outcome } = body;
        const isOfLeader = "isWritten" in outcome || "declined" in outcome;
        return isOfLeader ? writeMessage(writer, APPLIED, { number }, outcome) : writeOutcome(writer, body);
      }
      case "probed": {
        const body = envelope.body as PeerProbe;
        return writeMessage(writer, PROBED, { number: body.sentAtUs }, body);
      }
      case "replicaRead": {
        const { correlationId, answer } = envelope.body as Body<CoordinatorProtocol, "replicaRead">;
        return writeMessage(writer, READ_ANSWER, { number: correlationId }, answer);
      }
      case "stored": {
        const { correlationIds } = envelope.body as Body<CoordinatorProtocol, "stored">;
        if (correlationIds.length > 1) {
          return writeMessage(writer, STORED, { number: 0 }, correlationIds);
        }
        return correlationIds.every((number) => writeMessage(writer, WRITE_ANSWER, { number }, { ok: true }));
      }
      case "replicaWrote": {
        const { correlationId, answer } = envelope.body as Body<CoordinatorProtocol, "replicaWrote">;
        return writeMessage(writer, WRITE_ANSWER, { number: correlationId }, answer);
      }
      default:
        return this.control.encode(writer, envelope);
    }
  }

  /**
   * Decodes a frame into an envelope. `peer` is the address of the coordinator on the node that sent it. Returns null
   * for a reply that is no longer awaited. Throws a `WireError` if the frame is not valid, and a `SchemaError` if it
   * contains a control message that no actor accepts.
   */
  decode(frame: Frame, peer: ReplyAddress): Envelope | null {
    frame.sender = peer.node;
    const { number: correlationId } = frame;
    switch (frame.message) {
      case READ.number:
        return { to: this.#store, from: peer, kind: "read", body: traced(frame, readMessage(READ, frame)) };
      case WRITE.number:
        return { to: this.#store, from: peer, kind: "write", body: traced(frame, readMessage(WRITE, frame)) };
      case KEEP.number:
        return { to: this.#hints, from: peer, kind: "keep", body: traced(frame, readMessage(KEEP, frame)) };
      case READ_HINT.number: {
        const body = traced(frame, readMessage(READ_HINT, frame));
        return { to: this.#hints, from: peer, kind: "read", body };
      }
      case READ_ANSWER.number: {
        const answer = readMessage(READ_ANSWER, frame);
        return this.#toCoordinator(peer, "replicaRead", { correlationId, replica: peer.node, answer });
      }
      case WRITE_ANSWER.number: {
        const answer = readMessage(WRITE_ANSWER, frame);
        return this.#toCoordinator(peer, "replicaWrote", { correlationId, replica: peer.node, answer });
      }
      case STORED.number: {
        const correlationIds = readMessage(STORED, frame);
        return this.#toCoordinator(peer, "stored", { correlationIds, replica: peer.node });
      }
      case PUT.number: {
        const { deadline } = frame;
        const put = { ...readMessage(PUT, frame), origin: peer, correlationId, deadline };
        return this.#toCoordinator(peer, "put", traced(frame, put));
      }
      case APPLY.number: {
        const routed = traced(frame, readMessage(APPLY, frame));
        return this.#toCoordinator(peer, "apply", { routed, correlationId, origin: peer });
      }
      case APPLIED.number:
        return this.#toCoordinator(peer, "answer", { correlationId, outcome: readMessage(APPLIED, frame) });
      case PROBE.number:
        return { to: this.#store, from: peer, kind: "probe", body: readMessage(PROBE, frame) };
      case PROBED.number:
        return this.#toCoordinator(peer, "probed", readMessage(PROBED, frame));
      case DONE.number:
        return this.#toCoordinator(peer, "answer", { correlationId, outcome: readMessage(DONE, frame) });
      case GOT.number:
        return this.#toCoordinator(peer, "answer", { correlationId, outcome: readMessage(GOT, frame) });
      case FAILED.number:
        return this.#toCoordinator(peer, "answer", { correlationId, outcome: readMessage(FAILED, frame) });
      case CONTROL.number:
      case CONTROL_REPLY.number:
        return this.control.decode(frame, this.#coordinator.node);
      default:
        throw new WireError("unexpected-message", `other nodes may not send message number ${frame.message}`);
    }
  }

  #toCoordinator<K extends Kind<CoordinatorProtocol>>(
    from: Address,
    kind: K,
    body: Body<CoordinatorProtocol, K>,
  ): Envelope {
    return { to: this.#coordinator, from, kind, body };
  }
}
