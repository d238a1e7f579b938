/**
 * Traces: the steps that one request takes through the cluster, and how long each step lasts.
 *
 * Each step is recorded as a span. A request carries the id of its trace and the id of the span that sent it, in the
 * format of the W3C standard "Trace Context". So the spans of several nodes form one tree (Sigelman et al., "Dapper, a
 * Large-Scale Distributed Systems Tracing Infrastructure", 2010). Ids are made from a counter and a seed that
 * differs for each process. So tracing draws no random numbers, and a simulated cluster behaves the same with and
 * without tracing.
 */

import { concatBytes, encodeUtf8, fromHex, toHex } from "../../storage/util/bytes.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { murmur3 } from "../../storage/util/murmur3.ts";

/** Byte positions in a trace context: the trace id begins at 0, the id of the parent span at 16, the flags at 24. */
const PARENT_AT = 16, FLAGS_AT = 24;
/** The bit in the flags which says that the spans of this trace are recorded. */
const SAMPLED = 1;
const NO_PARENT = "0".repeat(16);

/** The value of an attribute of a span. */
export type Attribute = string | number | boolean | readonly string[];

/** One finished step of a request. */
export interface Span {
  /** The trace that the span belongs to: 32 hex digits, the same for all steps of one request. */
  readonly traceId: string;
  /** The id of the span: 16 hex digits. */
  readonly id: string;
  /** The id of the span that contains this one. Null for the first span of a trace. */
  readonly parentId: string | null;
  /** The name of the step, such as `read`. */
  readonly name: string;
  /** `host:port` of the node that recorded the span. */
  readonly node: string;
  /** When the span began, by the clock of `node`: milliseconds since the Unix epoch, with a fraction. */
  readonly startMs: number;
  /** How long the span lasted, in milliseconds. */
  readonly durationMs: number;
  /** Further details about the step. */
  readonly attributes: Readonly<Record<string, Attribute>>;
  /** Why the step failed; null if it succeeded. */
  readonly error: string | null;
}

/** The fields that a message has if its request is traced. */
export interface Traced {
  /** The trace context: the id of the trace, and the id of the span that sent the message. */
  readonly trace?: Uint8Array | undefined;
  /** The span in which the receiving actor handles the message. This field is not sent to other nodes. */
  readonly span?: OpenSpan | undefined;
}

/** How many spans this node sent to a trace collector, and how many it dropped. */
export interface TraceExportStatus {
  /** How many spans the trace collector accepted. */
  readonly exported: number;
  /** How many spans were dropped because the trace collector rejected them, was too slow, or could not be reached. */
  readonly dropped: number;
}

/** How many finished spans a node remembers, for `denamo get --trace` and similar commands. */
const REMEMBERED = 4_096;
/** How many traces a node may begin in one second, so that tracing never becomes its main work. */
const TRACES_PER_SECOND = 100;

/**
 * Records the spans of one node.
 *
 * @example
 * ```ts
 * import { parseTraceparent, type Traced, Tracer } from "./tracing.ts";
 * import { RealClock } from "../../storage/env/real/clock.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const tracer = new Tracer({ node: "127.0.0.1:3001", process: "1", clock: new RealClock() });
 * const received: Traced = { trace: parseTraceparent(`00-${"1".repeat(32)}-${"2".repeat(16)}-01`)! };
 * const request = tracer.follow("read", received);
 * const question: Traced = { trace: request.span!.trace };
 * tracer.follow("read the replica", question).span?.end();
 * request.span?.end();
 * assertEquals(tracer.spansOf("1".repeat(32)).map(({ name }) => name), ["read the replica", "read"]);
 * const untraced: Traced = {};
 * assertEquals(tracer.follow("read", untraced).span, undefined);
 * ```
 */
export class Tracer {
  /** Called with each span when it ends. */
  onSpan: ((span: Span) => void) | null = null;
  /** The node traces this share (from 0 to 1) of the requests that arrive without a trace context. */
  sample = 0;
  /** The name of this node in spans. */
  readonly node: string;
  readonly #clock: Clock;
  readonly #seeds: Uint32Array;
  readonly #spans: Span[] = [];
  /** The index in `#spans` where the next span is stored. */
  #next = 0;
  #ids = 0;
  /** Sampling accumulator: it grows by `sample` for each untraced request. Whenever it reaches 1, a trace is due. */
  #due = 0;
  #second = 0;
  #begun = 0;
  /** The time that the wall clock showed when the monotonic clock was at 0. */
  #wallAtZeroMs = 0;

  /** Create a tracer. `node` is the node's name in spans. `process` is a text that differs for each process. */
  constructor(options: { readonly node: string; readonly process: string; readonly clock: Clock }) {
    const { node, process, clock } = options;
    this.node = node;
    this.#clock = clock;
    const name = encodeUtf8(process);
    this.#seeds = Uint32Array.from([1, 2, 3, 4], (seed) => murmur3(name, seed));
  }

  /** Create a trace context for a request that has none. Returns undefined if the request is not to be traced. */
  begin(): Uint8Array | undefined {
    if (this.sample === 0) return undefined;
    this.#due += this.sample;
    if (this.#due < 1) return undefined;
    this.#due -= 1;
    const second = Math.floor(this.#clock.now() / 1_000);
    if (second !== this.#second) this.#begun = 0;
    this.#second = second;
    if (++this.#begun > TRACES_PER_SECOND) return undefined;
    return concatBytes(this.#newTraceId(), new Uint8Array(8), Uint8Array.of(SAMPLED));
  }

  /**
   * Begin the span in which an actor handles `message`. Returns a copy of the message with this span and a new trace
   * context. If the actor sends this trace context with further messages, their spans become children of this span. A
   * message that is not traced is returned unchanged.
   */
  follow<T extends Traced>(name: string, message: T): T {
    const { trace } = message;
    if (trace === undefined || (trace[FLAGS_AT]! & SAMPLED) === 0) return message;
    const span = this.#open(name, trace);
    return { ...message, trace: span.trace, span };
  }

  /** The spans of a trace that this node still remembers, in the order in which they ended. */
  spansOf(traceId: string): Span[] {
    const inOrder = [...this.#spans.slice(this.#next), ...this.#spans.slice(0, this.#next)];
    return inOrder.filter((span) => span.traceId === traceId);
  }

  #open(name: string, parent: Uint8Array): OpenSpan {
    const trace = concatBytes(parent.subarray(0, PARENT_AT), this.#newSpanId(), parent.subarray(FLAGS_AT));
    const beganAt = this.#clock.now();
    const startMs = this.#wallMs(beganAt);
    return new OpenSpan(trace, (attributes, error) => {
      const parentId = toHex(parent.subarray(PARENT_AT, FLAGS_AT));
      this.#record({
        traceId: traceIdOf(trace),
        id: toHex(trace.subarray(PARENT_AT, FLAGS_AT)),
        parentId: parentId === NO_PARENT ? null : parentId,
        name,
        node: this.node,
        startMs,
        durationMs: this.#clock.now() - beganAt,
        attributes,
        error,
      });
    }, (child) => this.#open(child, trace));
  }

  #record(span: Span): void {
    this.#spans[this.#next] = span;
    this.#next = (this.#next + 1) % REMEMBERED;
    this.onSpan?.(span);
  }

  /** Hashes the counter, because samplers keep or drop a trace by the bytes of its id, and expect them to be random. */
  #newTraceId(): Uint8Array {
    const unique = this.#newSpanId();
    return new Uint8Array(this.#seeds.map((seed) => murmur3(unique, seed)).buffer);
  }

  #newSpanId(): Uint8Array {
    const id = new Uint8Array(this.#seeds.slice(2).buffer);
    new DataView(id.buffer).setUint32(4, ++this.#ids);
    return id;
  }

  /**
   * Convert a monotonic time to a wall-clock time by adding the offset between the two clocks. The wall clock rounds
   * down to whole milliseconds, so the largest offset measured so far is used, unless the wall clock has jumped.
   */
  #wallMs(now: number): number {
    const wallAtZeroMs = this.#clock.wall() - now;
    const hasJumped = Math.abs(wallAtZeroMs - this.#wallAtZeroMs) > 2;
    if (hasJumped || wallAtZeroMs > this.#wallAtZeroMs) this.#wallAtZeroMs = wallAtZeroMs;
    return this.#wallAtZeroMs + now;
  }
}

type OnEnd = (attributes: Readonly<Record<string, Attribute>>, error: string | null) => void;

/** A span that has not ended. */
export class OpenSpan {
  /** The trace context to send with further messages, so that their spans become children of this span. */
  readonly trace: Uint8Array;
  readonly #onEnd: OnEnd;
  readonly #open: (name: string) => OpenSpan;
  readonly #attributes: Record<string, Attribute> = {};
  #lastChild: OpenSpan | null = null;
  #isOver = false;

  /** Create a span. Only {@link Tracer} calls this constructor. */
  constructor(trace: Uint8Array, onEnd: OnEnd, open: (name: string) => OpenSpan) {
    this.trace = trace;
    this.#onEnd = onEnd;
    this.#open = open;
  }

  /** Set attributes of the span. */
  set(attributes: Readonly<Record<string, Attribute>>): void {
    Object.assign(this.#attributes, attributes);
  }

  /** Append a line to the attribute `name`, which is a list. */
  note(name: string, line: string): void {
    this.#attributes[name] = [...this.#attributes[name] as readonly string[] | undefined ?? [], line];
  }

  /** Begin a child span that needs no `end` call of its own: it ends when this span ends. */
  beginLastChild(name: string): void {
    this.#lastChild = this.#open(name);
  }

  /** End the span. `error` says why the step failed; null if it succeeded. Further calls are ignored. */
  end(error: string | null = null): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#lastChild?.end(error);
    this.#onEnd(this.#attributes, error);
  }
}

/** Returns the id of the trace that a trace context belongs to. */
export function traceIdOf(trace: Uint8Array): string {
  return toHex(trace.subarray(0, PARENT_AT));
}

/** `VERSION-TRACE-SPAN-FLAGS`, in hex. Versions after 00 may append further fields, which are ignored. */
const TRACEPARENT =
  /^(?!ff)([0-9a-f]{2})-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;

/** Convert a W3C `traceparent` (`00-TRACE-SPAN-FLAGS`, in hex) to a trace context. Null if the text is not valid. */
export function parseTraceparent(text: string): Uint8Array | null {
  const match = TRACEPARENT.exec(text);
  if (match === null) return null;
  const [, version, traceId, spanId, flags, rest] = match;
  return version === "00" && rest !== undefined ? null : fromHex(`${traceId}${spanId}${flags}`);
}
