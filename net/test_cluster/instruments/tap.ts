/**
 * Decodes the captured traffic between simulated machines into protocol messages.
 *
 * A packet (`unit` in the code) is the data of one `write` call. So one message may take many packets, and
 * one packet may hold many messages. If this module read only what the receiver got, it would have to stop at
 * the first lost packet. But a lost packet is usually a whole message, and the receiver continues reading. So
 * the packets are read as the sender wrote them, including lost ones, which also shows the lost messages.
 *
 * The module uses the frame reader and the message layouts of the nodes. If they cannot read a stream, the rest of
 * it is shown as a number of bytes.
 */

import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { CapturedPacket } from "../../../storage/env/simulated/links.ts";
import { type Frame, HEADER_BYTES, PREFIX_BYTES, TRACE_BYTES, WireError } from "../../wire/frames/frame.ts";
import { FrameReader } from "../../wire/frames/frame_reader.ts";
import { ADMIN, ADMIN_REPLY, CONTROL, CONTROL_REPLY } from "../../wire/messages/control.ts";
import { ABOUT, HELLO, PING, PONG, REFUSED, WELCOME } from "../../wire/messages/handshake_messages.ts";
import { type Message, readMessage } from "../../wire/messages/message.ts";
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
} from "../../wire/messages/replicas.ts";
import {
  CHANGE,
  CHANGED,
  DONE,
  FAILED,
  GET,
  GOT,
  LISTED,
  NOTICE,
  PUT,
  RENEW,
  RENEWED,
} from "../../wire/messages/key_messages.ts";
import { TRANSACT, TRANSACTED } from "../../wire/messages/transaction_messages.ts";

/** What happened to a message in transit. */
export type MessageFate =
  /** The message arrived in order. */
  | "arrived"
  /** The message is still in transit, or its receiver no longer exists. */
  | "under way"
  /** The message was dropped. */
  | "lost"
  /** The message arrived out of order. */
  | "stray"
  /** The message is a duplicate. */
  | "again";

/** One decoded message or connection event. Times are in simulated milliseconds, without any node's clock skew. */
export interface Spoken {
  /**
   * The name of the message in `PROTOCOL.md`, or an event: `connect`, `accept`, `refuse`, `end` or `reset`. `bytes`
   * if the message cannot be read.
   */
  readonly message: string;
  /** A human-readable summary of the content. */
  readonly text: string;
  /** The key that the message is about; for a response, the key of its request. Null if there is none. */
  readonly key: string | null;
  /** The number of the connection. */
  readonly connection: number;
  /** The sending machine. */
  readonly from: string;
  /** The receiving machine. */
  readonly to: string;
  /** The size on the wire, in bytes. */
  readonly sizeBytes: number;
  /** When it was sent. */
  readonly sentMs: number;
  /** When its last part arrived; null if it has not arrived. */
  readonly arrivedMs: number | null;
  /** What happened to the message in transit. */
  readonly fate: MessageFate;
  /** Whether a network partition delayed the message. */
  readonly held: boolean;
}

/** The fields extracted from a decoded message. */
interface Said {
  readonly text?: string;
  readonly key?: string;
  /**
   * Pairs responses with requests. A request is remembered under `asks` and its request number, and a response looks it
   * up by `answers` and the same number.
   */
  readonly asks?: string;
  readonly answers?: string;
  /** The minor protocol version that the connection uses after this message. */
  readonly minor?: number;
}

/** The name of a message, and the function that reads its frame. */
interface Reading {
  readonly name: string;
  readonly read: (frame: Frame) => Said;
}

/** Values longer than this many bytes are truncated for display. */
const SHOWN = 24;

function formatValue(value: Uint8Array): string {
  const text = decodeUtf8(value.subarray(0, SHOWN));
  return value.length <= SHOWN ? text : `${text}… (${value.length} bytes)`;
}

function reading<T>(message: Message<T>, say: (body: T, number: number) => Said): [number, Reading] {
  const read = (frame: Frame) => say(readMessage(message, frame), frame.number);
  return [message.number, { name: message.name, read }];
}

/** The decoder for each message type, by type number. */
export const READINGS: ReadonlyMap<number, Reading> = new Map([
  reading(HELLO, (hello) => ({ text: hello.nodeInfo ? "as a peer" : "as a client" })),
  reading(WELCOME, ({ version: { major, minor } }) => ({ text: `to ${major}.${minor}`, minor })),
  reading(REFUSED, ({ code }) => ({ text: code })),
  reading(PING, () => ({})),
  reading(PONG, () => ({})),
  reading(ABOUT, ({ refusing, members }) => ({ text: refusing ?? `${members.length} members` })),
  reading(GET, ({ key, r }) => ({ key: decodeUtf8(key), text: r ? `R ${r}` : "", asks: "request" })),
  reading(PUT, (put) => ({
    key: decodeUtf8(put.key),
    text: [
      put.value ? `= ${formatValue(put.value)}` : "(delete)",
      ...(put.w ? [`W ${put.w}`] : []),
      ...(put.forwarded ? ["forwarded"] : []),
      ...(put.kind === "put" ? [] : [put.kind]),
      ...(put.attempt ? [`attempt ${put.attempt}`] : []),
    ].join(", "),
    asks: "request",
  })),
  reading(GOT, ({ values }) => ({
    text: `[${values.map(({ value }) => formatValue(value)).join(", ")}]`,
    answers: "request",
  })),
  reading(DONE, () => ({ answers: "request" })),
  reading(FAILED, ({ code, definite, answered, needed }) => ({
    text: `${code}${answered === undefined ? "" : ` (${answered} of ${needed})`}${
      definite ? "" : ", in doubt"
    }`,
    answers: "request",
  })),
  reading(CHANGE, ({ key, change }) => ({ key: decodeUtf8(key), text: change.kind, asks: "request" })),
  reading(CHANGED, ({ isWritten }) => ({ text: isWritten ? "written" : "not written", answers: "request" })),
  reading(NOTICE, ({ key }) => ({ key: decodeUtf8(key) })),
  reading(RENEW, ({ length }) => ({ text: `${length} watches` })),
  reading(RENEWED, ({ isUnchanged }) => ({ text: `${isUnchanged.filter(Boolean).length} unchanged` })),
  reading(LISTED, ({ entries }) => ({ text: `${entries.length} entries` })),
  reading(
    TRANSACT,
    ({ parts }) => ({ text: parts.map(({ key }) => decodeUtf8(key)).join(", "), asks: "request" }),
  ),
  reading(
    TRANSACTED,
    ({ isCommitted }) => ({ text: isCommitted ? "committed" : "not committed", answers: "request" }),
  ),
  reading(READ, ({ key }) => ({ key: decodeUtf8(key), asks: "read" })),
  reading(READ_ANSWER, (answer) => ({
    text: answer.ok ? (answer.object ? "found" : "missing") : answer.code,
    answers: "read",
  })),
  reading(WRITE, ({ key }, correlationId) => ({
    key: decodeUtf8(key),
    ...(correlationId === 0 ? { text: "(repair)" } : { asks: "write" }),
  })),
  reading(WRITE_ANSWER, (answer) => ({ text: answer.ok ? "ok" : answer.code, answers: "write" })),
  reading(
    KEEP,
    ({ key, target }) => ({ key: decodeUtf8(key), text: `for ${target.slice(0, 8)}`, asks: "write" }),
  ),
  reading(READ_HINT, ({ key }) => ({ key: decodeUtf8(key), asks: "read" })),
  reading(STORED, ({ length }) => ({ text: `${length} writes` })),
  reading(PROBE, () => ({})),
  reading(PROBED, () => ({})),
  reading(APPLY, ({ key, change }) => ({ key: decodeUtf8(key), text: change.kind, asks: "request" })),
  reading(APPLIED, (outcome) => ({
    text: outcome.ok ? (outcome.isWritten ? "written" : "not written") : `declined: ${outcome.declined}`,
    answers: "request",
  })),
  reading(
    CONTROL,
    ({ to, kind }, number) => ({ text: `${to}.${kind}`, ...(number > 0 && { asks: "control" }) }),
  ),
  reading(CONTROL_REPLY, ({ failure }) => ({ text: failure ?? "", answers: "control" })),
  reading(ADMIN, ({ kind }) => ({ text: kind, asks: "admin" })),
  reading(ADMIN_REPLY, (reply) => ({ text: reply.ok ? "" : reply.code, answers: "admin" })),
]);

/** A message decoded from its frame, before its delivery details are added. */
type Named = Pick<Spoken, "message" | "text" | "key" | "sizeBytes">;

/** Remembers requests, because a response does not say which key it is about. */
class Questions {
  readonly #asked = new Map<string, Said>();

  /** Adds the request's key to a response. If the request has no key, adds the request's text instead. */
  complete(said: Said, number: number, from: string, to: string): Said {
    const { asks, answers } = said;
    if (asks !== undefined) this.#asked.set(`${asks} ${from} ${to} ${number}`, said);
    const question = answers === undefined
      ? undefined
      : this.#asked.get(`${answers} ${to} ${from} ${number}`);
    if (question?.key !== undefined) return { ...said, key: question.key };
    return question?.text === undefined ? said : { text: `${question.text} ${said.text}`.trim() };
  }
}

/** One direction of one connection. */
class Stream {
  readonly #reader = new FrameReader(LIMITS.frameBytes, LIMITS.messageBytes);
  readonly #name: (frame: Frame) => Named;
  /** The packets of a message that is not complete yet. */
  #pending: CapturedPacket[] = [];
  #broken = false;

  constructor(name: (frame: Frame) => Named) {
    this.#name = name;
  }

  /** Consumes a packet, and returns the messages that it completes. */
  read(unit: CapturedPacket): Spoken[] {
    if (this.#broken) return [spokenOf(bytesOf([unit]), [unit])];
    const spoken: Spoken[] = [];
    this.#pending.push(unit);
    try {
      for (let at = 0; at < unit.bytes.length;) {
        const space = this.#reader.space();
        const chunk = unit.bytes.subarray(at, at + space.length);
        space.set(chunk);
        this.#reader.fed(chunk.length);
        at += chunk.length;
        for (let frame = this.#reader.next(); frame !== null; frame = this.#reader.next()) {
          spoken.push(spokenOf(this.#name(frame), this.#pending));
          this.#pending = [unit];
        }
      }
      if (this.#reader.waitingBytes === 0) this.#pending = [];
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      this.#broken = true;
      spoken.push(...this.rest());
    }
    return spoken;
  }

  /** Returns the leftover packets that never formed a complete message, as a `bytes` entry. */
  rest(): Spoken[] {
    const pending = this.#pending.splice(0);
    return pending.length === 0 ? [] : [spokenOf(bytesOf(pending), pending)];
  }
}

function bytesOf(units: readonly CapturedPacket[]): Named {
  const sizeBytes = units.reduce((sum, { bytes }) => sum + bytes.length, 0);
  return { message: "bytes", text: "", key: null, sizeBytes };
}

function fateOf(units: readonly CapturedPacket[], arrivedMs: number): MessageFate {
  const has = (what: CapturedPacket["what"]) => units.some((unit) => unit.what === what);
  if (has("lost")) return "lost";
  if (arrivedMs === Infinity) return "under way";
  if (has("stray")) return "stray";
  if (has("again")) return "again";
  return "arrived";
}

/** Combines a decoded message with the delivery details of the packets that carried it. */
function spokenOf(named: Named, units: readonly CapturedPacket[]): Spoken {
  const [{ connection, from, to, sentMs }] = units as [CapturedPacket];
  const arrivedMs = Math.max(...units.map((unit) => unit.arrivedMs));
  const fate = fateOf(units, arrivedMs);
  return {
    ...named,
    ...{ connection, from, to, sentMs },
    arrivedMs: arrivedMs === Infinity ? null : arrivedMs,
    fate,
    held: units.some(({ held }) => held),
  };
}

/** Renames connection events for display, because `welcome` is also the name of a protocol message. */
const EVENT_NAMES: Readonly<Record<string, string>> = { welcome: "accept" };

/** Decodes the packets captured in a simulation one by one, in the order in which they are sent. */
export class Tap {
  readonly #questions = new Questions();
  readonly #streams = new Map<string, Stream>();
  readonly #minors = new Map<number, number>();
  #last: readonly Spoken[] = [];

  constructor(readonly readings: ReadonlyMap<number, Reading> = READINGS) {}

  /** Consumes a packet, and returns the messages that it completes, with their delivery status so far. */
  read(unit: CapturedPacket): readonly Spoken[] {
    if (unit.bytes.length === 0) {
      const message = EVENT_NAMES[unit.what] ?? unit.what;
      return [spokenOf({ message, text: `#${unit.connection}`, key: null, sizeBytes: 0 }, [unit])];
    }
    // A duplicate packet comes right after its original and has the same content, so it is not decoded again.
    if (unit.what !== "again") {
      this.#last = this.#streamOf(unit).read(unit);
      return this.#last;
    }
    return (this.#last.length > 0 ? this.#last : [bytesOf([unit])]).map((named) => spokenOf(named, [unit]));
  }

  /** Returns the leftover packets that never formed a complete message, as `bytes` entries. */
  rest(): Spoken[] {
    return [...this.#streams.values()].flatMap((stream) => stream.rest());
  }

  #streamOf({ connection, from, to }: CapturedPacket): Stream {
    const name = (frame: Frame): Named => {
      const sizeBytes = PREFIX_BYTES + HEADER_BYTES + (frame.trace ? TRACE_BYTES : 0) + frame.left;
      const found = this.readings.get(frame.message);
      if (!found) throw new WireError("unexpected-message", `number ${frame.message}`);
      const { number } = frame;
      frame.minor = this.#minors.get(connection) ?? 0;
      const said = found.read(frame);
      if (said.minor !== undefined) this.#minors.set(connection, said.minor);
      const { text = "", key = null } = this.#questions.complete(said, number, from, to);
      return { message: found.name, text, key, sizeBytes };
    };
    const id = `${connection} ${from} ${to}`;
    const stream = this.#streams.get(id) ?? new Stream(name);
    this.#streams.set(id, stream);
    return stream;
  }
}

/** Decodes captured packets into messages, ordered by send time. Tests can supply their own decoders in `readings`. */
export function spokenIn(
  seen: readonly CapturedPacket[],
  readings: ReadonlyMap<number, Reading> = READINGS,
): Spoken[] {
  const tap = new Tap(readings);
  return [...seen.flatMap((unit) => tap.read(unit)), ...tap.rest()].sort((a, b) => a.sentMs - b.sentMs);
}
