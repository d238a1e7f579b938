import { LIMITS } from "../../storage/util/limits.ts";
import type { Envelope } from "../../actors/runtime/messages.ts";
import { type Messages, type Schema, schema, SchemaError } from "../../storage/util/schema.ts";
import type { Traced } from "../../actors/runtime/tracing.ts";
import type { Frame } from "./frames/frame.ts";
import type { FrameWriter } from "./frames/frame_writer.ts";
import { CONTROL, CONTROL_REPLY } from "./messages/control.ts";
import { readMessage, traced, writeMessage } from "./messages/message.ts";

/** The schemas of all control messages, by receiving actor and message kind. */
export type ControlRegistry = { readonly [actor: string]: Messages };

/** A request that waits for its reply. `reply` is the schema against which the codec validates the reply. */
interface Asked {
  readonly reply: Schema<unknown>;
  readonly deadline: number;
}

/**
 * Turns control messages into frames and back, and validates them. It refuses every message that `registry` does not
 * list for the receiving actor. The actors `peers` and `listener` of a node share one codec, because `listener`
 * receives the replies to messages that `peers` has sent.
 */
export class ControlCodec {
  readonly #asked = new Map<string, Asked>();

  constructor(readonly registry: ControlRegistry, readonly now: () => number) {}

  /**
   * Write an envelope. Returns false if it is too large, or too many messages wait for replies. Throws a `RangeError`
   * if the message is not in `registry`, which lists the messages that may be sent to other nodes.
   */
  encode(writer: FrameWriter, envelope: Envelope): boolean {
    const { to, from, kind, body, ask, failure, deadline } = envelope;
    const number = ask === undefined ? 0 : ask + 1;
    if (kind === "") {
      const reply = { to: to.actor, from: from.actor, failure: failure ?? null, body: body ?? null };
      return writeMessage(writer, CONTROL_REPLY, { number }, reply);
    }
    const schemas = this.#find(to.actor, kind);
    if (!schemas) throw new RangeError(`the message ${to.actor}.${kind} must not be sent to another node`);
    const now = this.now();
    const remainingMs = remaining(deadline, now);
    if (ask !== undefined) {
      if (!schemas.reply) {
        throw new RangeError(
          `the message ${to.actor}.${kind} never gets a reply: send it with "tell", not "ask"`,
        );
      }
      if (this.#asked.size >= LIMITS.asks) this.#forgetLate(now);
      if (this.#asked.size >= LIMITS.asks) return false;
    }
    // The trace context travels in the frame's header, not in the body.
    const trace = (body as Traced | null)?.trace;
    const control = {
      to: to.actor,
      kind,
      from: from.actor,
      body: trace ? withoutTrace(body as Traced) : body,
    };
    const written = writeMessage(writer, CONTROL, { number, remainingMs, trace }, control);
    if (written && ask !== undefined) {
      const asked = { reply: schemas.reply!, deadline: deadline ?? now + LIMITS.deadlineMs };
      this.#asked.set(`${to.node} ${number}`, asked);
    }
    return written;
  }

  /**
   * Decodes a frame into an envelope addressed to the node `self`. Returns null for a reply that is no longer awaited.
   * Throws a `SchemaError` if the actor or kind does not exist or the body is not valid, and a `WireError` if the frame
   * contains no control message.
   */
  decode(frame: Frame, self: string): Envelope | null {
    const { number, remainingMs, sender, sentAt } = frame;
    if (frame.message === CONTROL_REPLY.number) return this.#decodeReply(frame, self, sender);
    const { to, kind, from, body } = readMessage(CONTROL, frame);
    const schemas = this.#find(to, kind);
    if (!schemas || (number > 0 && !schemas.reply)) {
      throw new SchemaError(`${to}.${kind}`, "a kind of message that this node accepts", kind);
    }
    return {
      to: { node: self, actor: to },
      from: { node: sender, actor: from },
      kind,
      body: traced(frame, schema(schemas.body, body) as object),
      ...(number > 0 ? { ask: number - 1 } : {}),
      ...(remainingMs > 0 ? { deadline: sentAt + remainingMs } : {}),
    };
  }

  #decodeReply(frame: Frame, self: string, peer: string): Envelope | null {
    const { number } = frame;
    const { to, from, failure, body } = readMessage(CONTROL_REPLY, frame);
    const asked = this.#asked.get(`${peer} ${number}`);
    if (!asked) return null;
    this.#asked.delete(`${peer} ${number}`);
    const addresses = { to: { node: self, actor: to }, from: { node: peer, actor: from } };
    if (failure !== null) return { ...addresses, kind: "", body: null, ask: number - 1, failure };
    return { ...addresses, kind: "", body: schema(asked.reply, body), ask: number - 1 };
  }

  #find(actor: string, kind: string): Messages[string] | undefined {
    const kinds = Object.hasOwn(this.registry, actor) ? this.registry[actor] : undefined;
    return kinds && Object.hasOwn(kinds, kind) ? kinds[kind] : undefined;
  }

  #forgetLate(now: number): void {
    for (const [key, { deadline }] of this.#asked) if (deadline <= now) this.#asked.delete(key);
  }
}

function withoutTrace({ trace: _, ...body }: Traced): object {
  return body;
}

/** Returns the time left until a deadline, for a frame: whole milliseconds, at least 1; 0 if there is no deadline. */
export function remaining(deadline: number | undefined, now: number): number {
  if (deadline === undefined) return 0;
  return Math.min(0xffff_ffff, Math.max(1, Math.ceil(deadline - now)));
}
