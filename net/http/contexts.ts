/**
 * The text form of causal contexts in the HTTP API.
 *
 * Over HTTP, an update is two requests, a read and a write, and the node remembers nothing between them. But the write
 * must know whether the read was sloppy: a delete would then leave the values that the read missed, and still report
 * success. So the text of a context from a sloppy read has a marker as its prefix. The marker need not be signed,
 * because a client that removes it merely deletes fewer values than it intended.
 */

import type { Kv } from "../../actors/kv/kv.ts";
import type { KvWrite } from "../../actors/kv/kv_request.ts";
import type { Failure } from "../../actors/dynamo/quorum/failure.ts";
import { definiteFailure, type GetSuccess } from "../../actors/messages/coordinator_protocol.ts";
import { fromHex, toHex } from "../../storage/util/bytes.ts";
import { refusal } from "./http_message.ts";
import type { RouteCall } from "./route.ts";

/** A causal context, and whether it originates from a sloppy read. */
export type MarkedContext = Pick<GetSuccess, "context" | "sloppy">;

/** The text for a context that covers no versions. It is not empty, because curl and proxies drop empty headers. */
const NO_VERSIONS = "00";
const SLOPPY_MARK = "sloppy-";

const MAY_MISS_VALUES = definiteFailure(
  "bad-context",
  "the context comes from a sloppy read, which may have missed values, so a delete or a strict write cannot " +
    "use it: read the key again with strict=true",
);
const DELETES_NOTHING = definiteFailure(
  "bad-context",
  `the context ${NO_VERSIONS} covers no value, so the delete would have no effect: send the context of a read ` +
    "that has found the key",
);

/** Writes a context as text, which is never empty. {@link parseContext} reads it. */
export function contextText({ context, sloppy }: MarkedContext): string {
  return (sloppy ? SLOPPY_MARK : "") + (context.length === 0 ? NO_VERSIONS : toHex(context));
}

/** @throws {HttpError} if the text is empty or damaged */
export function parseContext(text: string): MarkedContext {
  const sloppy = text.startsWith(SLOPPY_MARK);
  const digits = sloppy ? text.slice(SLOPPY_MARK.length) : text;
  // An empty context usually comes from an unset variable in the caller's script, so refuse it.
  if (digits === "") {
    throw refusal("bad-context", "the context is empty: send the context of an earlier response, or omit it");
  }
  const context = fromHex(digits === NO_VERSIONS ? "" : digits);
  if (context !== null) return { context, ...(sloppy && { sloppy }) };
  throw refusal("bad-context", "the context is damaged: it must have an even number of hex digits");
}

/**
 * Performs a plain (non-atomic) write or delete. It replaces the values that `seen` covers, or all values if `seen` is
 * null. Returns the new context as text. That context keeps the sloppy marker of `seen`, because the client still has
 * not seen the values that its read missed.
 */
export async function writePlain(
  kv: Pick<Kv, "ask">,
  { request, user }: Pick<RouteCall<Record<never, never>>, "request" | "user">,
  write: Omit<KvWrite, "kind" | "context">,
  seen: MarkedContext | null,
): Promise<{ readonly ok: true; readonly context: string; readonly sloppy?: true } | Failure> {
  const isDelete = write.value === null;
  if (seen?.sloppy && (isDelete || write.sloppy === false)) return MAY_MISS_VALUES;
  if (isDelete && seen?.context.length === 0) return DELETES_NOTHING;
  const replaced = seen === null ? { kind: "set" as const } : { kind: "put" as const, context: seen.context };
  const outcome = await kv.ask(user, { ...write, ...replaced }, undefined, request);
  if (!outcome.ok) return outcome;
  const context = contextText({ ...seen, context: outcome.context });
  return outcome.sloppy || seen?.sloppy ? { ok: true, context, sloppy: true } : { ok: true, context };
}
