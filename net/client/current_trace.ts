import { parseTraceparent } from "../../actors/runtime/tracing.ts";
import type { ConnectOptions } from "./client_options.ts";

/**
 * Asks the application for its current `traceparent`. Returns undefined if its function throws or returns an invalid
 * value, because a problem with tracing must not fail the application's reads and writes.
 */
export function currentTrace(getTrace: ConnectOptions["trace"]): string | undefined {
  try {
    const trace = getTrace?.();
    return typeof trace === "string" && parseTraceparent(trace) !== null ? trace : undefined;
  } catch {
    return undefined;
  }
}
