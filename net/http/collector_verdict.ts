/** Reads the response of a trace collector (https://opentelemetry.io/docs/specs/otlp/#otlphttp-response). */

import type { Environment } from "../../storage/env/environment.ts";

/** The statuses after which OTLP allows sending the same spans again. */
const RETRYABLE: ReadonlySet<number> = new Set([429, 502, 503, 504]);
/** A longer `Retry-After` is shortened to this, so that one wrong header cannot stop the export for days. */
const MAX_RETRY_AFTER_MS = 3_600_000;
/** The collector's explanation is cut off at this length before it is logged. */
const MAX_MESSAGE_CHARACTERS = 200;

/** What has become of a batch of spans. */
export interface CollectorVerdict {
  /** How many of the spans the collector has accepted. */
  readonly accepted: number;
  /** What went wrong, or what the collector warns about. */
  readonly why?: string;
  /** Present if the batch may be sent again: the pause that the collector asks for, or 0. */
  readonly retryAfterMs?: number;
}

/** @param wallMs the current time, because `Retry-After` may be a date */
export function readVerdict(
  { status, headers = {}, body = "" }: Awaited<ReturnType<Environment["fetch"]>>,
  spanCount: number,
  wallMs: number,
): CollectorVerdict {
  if (status >= 200 && status <= 299) return readPartialSuccess(body, spanCount);
  const failure = { accepted: 0, why: `the trace collector answered with the HTTP status ${status}` };
  if (!RETRYABLE.has(status)) return failure;
  const text = headers["retry-after"] ?? "";
  const pauseMs = /^\d+$/.test(text) ? Number(text) * 1_000 : Date.parse(text) - wallMs;
  return { ...failure, retryAfterMs: clamp(pauseMs, MAX_RETRY_AFTER_MS) };
}

function readPartialSuccess(body: string, spanCount: number): CollectorVerdict {
  try {
    const { rejectedSpans, errorMessage } = JSON.parse(body).partialSuccess;
    const rejected = clamp(Math.trunc(Number(rejectedSpans)), spanCount); // a 64-bit integer may be sent as text
    if (rejected === 0 && !errorMessage) return { accepted: spanCount };
    const message = String(errorMessage || "no reason was given").slice(0, MAX_MESSAGE_CHARACTERS);
    return {
      accepted: spanCount - rejected,
      why: `${rejected} of ${spanCount} spans were rejected: ${message}`,
    };
  } catch {
    return { accepted: spanCount }; // the body has no `partialSuccess`
  }
}

/** Limits a number to the range from 0 to `max`. NaN becomes 0. */
function clamp(value: number, max: number): number {
  return value > 0 ? Math.min(value, max) : 0;
}
