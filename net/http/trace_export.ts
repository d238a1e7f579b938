/**
 * Sends the spans of a node to a collector of traces, such as Jaeger. The format is OTLP over HTTP, as JSON
 * (https://opentelemetry.io/docs/specs/otlp/#otlphttp). Deno has its own exporter, but it can only be switched on when
 * a process starts or when a binary is compiled.
 *
 * No request waits for the exporter. If the collector cannot be reached, does not answer or asks for a retry, the spans
 * are sent again after a pause. Spans that are given up are counted as dropped.
 */

import type { Clock, Environment, Timer } from "../../storage/env/environment.ts";
import type { Attribute, Span, TraceExportStatus, Tracer } from "../../actors/runtime/tracing.ts";
import { type Backoff, backoffMs } from "../../storage/util/backoff.ts";
import { type CollectorVerdict, readVerdict } from "./collector_verdict.ts";

/** The address where Jaeger and OpenTelemetry's collector take traces by default. */
export const JAEGER = "http://localhost:4318/v1/traces";

/** How long the exporter collects spans before it sends them together, in one request. */
const PERIOD_MS = 1_000;
/** The maximum number of spans that wait to be sent. Further spans are dropped. */
const MAX_WAITING = 10_000;
/** The time limits for sending spans, and for sending the last spans when the node stops. */
const TIMEOUT_MS = 5_000, LAST_TIMEOUT_MS = 1_000;
/** The pause before a retry, if the collector does not ask for a longer one. */
const BACKOFF: Backoff = { minMs: PERIOD_MS, maxMs: 30_000 };
/** A batch is dropped after this many failures in a row, because the collector may never accept one of its size. */
const MAX_FAILURES = 5;

export interface TraceExportOptions {
  /** The collector's address: `http://HOST[:PORT]/PATH`, or the same with `https`. */
  readonly endpoint: string;
  readonly tracer: Tracer;
  readonly environment: Pick<Environment, "clock" | "fetch" | "log">;
}

export class TraceExport {
  readonly #url: URL;
  #waiting: Span[] = [];
  /** The timer for sending the next batch of spans. Null if no spans are waiting or being sent. */
  #timer: Timer | null = null;
  #timers: Pick<Clock, "after"> | null = null;
  #exported = 0;
  #dropped = 0;
  /** How often in a row a batch has failed in a way that allows a retry. */
  #failures = 0;
  /** Nothing is sent before this time, on the monotonic clock. */
  #pausedUntil = -Infinity;
  /** The end of the pause that the collector itself has asked for. Only that one also holds back the last spans. */
  #askedUntil = -Infinity;

  constructor(readonly options: TraceExportOptions) {
    this.#url = new URL(options.endpoint);
    options.tracer.onSpan = (span) => this.#take(span);
  }

  get status(): TraceExportStatus {
    return { exported: this.#exported, dropped: this.#dropped };
  }

  /** Starts exporting spans in batches, until `stop` is called. While the export is stopped, spans are queued. */
  keep(timers: Pick<Clock, "after">): void {
    this.#timers = timers;
    if (this.#waiting.length > 0) this.#plan();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#timers = null;
  }

  /** Sends the last spans when the node stops, unless the collector has asked for a pause that is not over. */
  async close(): Promise<void> {
    this.options.tracer.onSpan = null;
    this.stop();
    const maySend = this.options.environment.clock.now() >= this.#askedUntil;
    if (this.#waiting.length > 0 && maySend) await this.#send(LAST_TIMEOUT_MS);
    this.#dropped += this.#waiting.splice(0).length;
  }

  #take(span: Span): void {
    if (this.#waiting.length >= MAX_WAITING) {
      this.#dropped++;
      return;
    }
    this.#waiting.push(span);
    this.#plan();
  }

  #plan(): void {
    this.#timer ??= this.#timers &&
      this.#timers.after(Math.max(PERIOD_MS, this.#pauseMs()), () => this.#send());
  }

  #pauseMs(): number {
    return this.#pausedUntil - this.options.environment.clock.now();
  }

  async #send(timeoutMs = TIMEOUT_MS): Promise<void> {
    const { clock, log } = this.options.environment;
    const spans = this.#waiting.splice(0);
    const { accepted, why, retryAfterMs } = await this.#post(spans, timeoutMs);
    if (why !== undefined) {
      const to = this.#url.origin + this.#url.pathname; // the rest of the address may contain a password
      log.warn(accepted > 0 ? "the trace collector reports a problem" : "traces cannot be sent", { to, why });
    }
    if (retryAfterMs === undefined) this.#failures = 0;
    else {
      this.#askedUntil = clock.now() + retryAfterMs;
      this.#pausedUntil = clock.now() + Math.max(retryAfterMs, backoffMs(BACKOFF, this.#failures));
      this.#failures++;
    }
    const isRetried = this.#failures % MAX_FAILURES !== 0;
    if (isRetried) {
      this.#waiting = spans.concat(this.#waiting);
      this.#dropped += this.#waiting.splice(MAX_WAITING).length;
    } else {
      this.#exported += accepted;
      this.#dropped += spans.length - accepted;
    }
    this.#timer = null;
    if (this.#waiting.length > 0) this.#plan();
  }

  async #post(spans: readonly Span[], timeoutMs: number): Promise<CollectorVerdict> {
    const { clock, fetch } = this.options.environment;
    try {
      const body = JSON.stringify(otlp(spans));
      const request = { method: "POST", headers: { "content-type": "application/json" }, body };
      return readVerdict(await fetch(this.#url.href, request, timeoutMs), spans.length, clock.wall());
    } catch (error) {
      // OTLP asks for a retry if the connection fails, or ends without a response.
      return { accepted: 0, why: error instanceof Error ? error.message : String(error), retryAfterMs: 0 };
    }
  }
}

/** Kinds of spans in OTLP: a step within a process, and the handling of a request from outside. */
const INTERNAL = 1, SERVER = 2;
/** The names of the spans in which a node handles another node's request. They are exported with the kind `SERVER`. */
const REQUESTS: ReadonlySet<string> = new Set(["read the replica", "write the replica"]);
/** The OTLP status code of a span whose step failed. */
const ERROR = 2;

/** Encode the spans of one node as an OTLP `ExportTraceServiceRequest`. */
function otlp(spans: readonly Span[]): unknown {
  const node = spans[0]?.node ?? "";
  // Report each node as a separate service, because Jaeger labels and colours spans by service.
  const resource = {
    "service.name": `denamo ${node}`,
    "service.instance.id": node,
    "service.namespace": "denamo",
  };
  return {
    resourceSpans: [{
      resource: { attributes: encodeAttributes(resource) },
      scopeSpans: [{
        scope: { name: "denamo" },
        spans: spans.map(({ traceId, id, parentId, name, startMs, durationMs, attributes, error }) => ({
          traceId,
          spanId: id,
          ...(parentId !== null && { parentSpanId: parentId }),
          name,
          kind: "origin" in attributes || REQUESTS.has(name) ? SERVER : INTERNAL,
          startTimeUnixNano: nanoseconds(startMs),
          endTimeUnixNano: nanoseconds(startMs + durationMs),
          attributes: encodeAttributes(attributes, "denamo."),
          ...(error !== null && { status: { code: ERROR, message: error } }),
        })),
      }],
    }],
  };
}

function encodeAttributes(attributes: Readonly<Record<string, Attribute>>, prefix = ""): unknown[] {
  return Object.entries(attributes).map(([key, value]) => ({ key: prefix + key, value: encodeValue(value) }));
}

function encodeValue(value: Attribute): unknown {
  if (typeof value === "string") return { stringValue: value };
  if (typeof value === "boolean") return { boolValue: value };
  if (typeof value === "number") {
    return Number.isInteger(value) ? { intValue: String(value) } : { doubleValue: value };
  }
  return { arrayValue: { values: value.map(encodeValue) } };
}

/** Convert milliseconds to nanoseconds. The result is text, because a JavaScript number would round it. */
function nanoseconds(ms: number): string {
  return String(BigInt(Math.round(ms * 1_000)) * 1_000n);
}
