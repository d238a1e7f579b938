/**
 * Sends the spans of a node to a collector of traces, such as Jaeger. The format is OTLP over HTTP, as JSON
 * (https://opentelemetry.io/docs/specs/otlp/#otlphttp). Deno has its own exporter, but it can only be switched on when
 * a process starts or when a binary is compiled.
 *
 * No request waits for the exporter. If the collector is too slow or cannot be reached, spans are dropped and counted.
 */

import type { Clock, Environment, Timer } from "../../storage/env/environment.ts";
import type { Attribute, Span, TraceExportStatus, Tracer } from "../../actors/runtime/tracing.ts";

/** The address where Jaeger and OpenTelemetry's collector take traces by default. */
export const JAEGER = "http://localhost:4318/v1/traces";

/** How long the exporter collects spans before it sends them together, in one request. */
const PERIOD_MS = 1_000;
/** The maximum number of spans that wait to be sent. Further spans are dropped. */
const MAX_WAITING = 10_000;
/** The time limits for sending spans, and for sending the last spans when the node stops. */
const TIMEOUT_MS = 5_000, LAST_TIMEOUT_MS = 1_000;

export interface TraceExportOptions {
  /** The collector's address: `http://HOST[:PORT]/PATH`, or the same with `https`. */
  readonly endpoint: string;
  readonly tracer: Tracer;
  readonly environment: Pick<Environment, "fetch" | "log">;
}

export class TraceExport {
  readonly #url: URL;
  #waiting: Span[] = [];
  /** The timer for sending the next batch of spans. Null if no spans are waiting or being sent. */
  #timer: Timer | null = null;
  #timers: Pick<Clock, "after"> | null = null;
  #exported = 0;
  #dropped = 0;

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

  /** Take no more spans, and send the waiting ones. Called when the node stops. */
  async close(): Promise<void> {
    this.options.tracer.onSpan = null;
    this.stop();
    if (this.#waiting.length > 0) await this.#send(LAST_TIMEOUT_MS);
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
    this.#timer ??= this.#timers && this.#timers.after(PERIOD_MS, () => this.#send());
  }

  async #send(timeoutMs = TIMEOUT_MS): Promise<void> {
    const spans = this.#waiting;
    this.#waiting = [];
    try {
      await this.#post(JSON.stringify(otlp(spans)), timeoutMs);
      this.#exported += spans.length;
    } catch (error) {
      this.#dropped += spans.length;
      const why = error instanceof Error ? error.message : String(error);
      const to = this.#url.origin + this.#url.pathname; // the rest of the address may contain a password
      this.options.environment.log.warn("traces cannot be sent", { to, why });
    }
    this.#timer = null;
    if (this.#waiting.length > 0) this.#plan();
  }

  async #post(body: string, timeoutMs: number): Promise<void> {
    const request = { method: "POST", headers: { "content-type": "application/json" }, body };
    const { status } = await this.options.environment.fetch(this.#url.href, request, timeoutMs);
    if (status < 200 || status > 299) {
      throw new Error(`the trace collector answered with the HTTP status ${status}`);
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
