/**
 * Entity tags, and the conditions `If-Match` and `If-None-Match` (RFC 9110, section 13.1).
 *
 * A conditional write is atomic. It reads the key, checks the conditions, and makes a compare-and-set with the context
 * of that read. If another write intervened, the compare-and-set writes nothing and returns the new values. If the
 * conditions also hold for the new values, as `If-Match: *` may, the write is retried.
 *
 * A condition is reported as failed only after the key's leader has confirmed the values. A read is not enough, because
 * an earlier write that failed in doubt could still take effect after it.
 */

import { SETTLE } from "../../actors/dynamo/atomic/change_layout.ts";
import type { SiblingValue } from "../../actors/dynamo/object/object.ts";
import type { Kv } from "../../actors/kv/kv.ts";
import type { KvClient, KvWriteOptions } from "../../actors/kv/kv_request.ts";
import { definiteFailure, type GetOutcome } from "../../actors/messages/coordinator_protocol.ts";
import type { Failure } from "../../actors/dynamo/quorum/failure.ts";
import type { User } from "../../actors/admin_rules/users.ts";
import type { Clock } from "../../storage/env/environment.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { failed, type HttpAnswer, type HttpRequest, refusal, tagOf } from "./http_message.ts";
import type { MemoryReservation } from "../../actors/runtime/memory_budget.ts";
import { sizeOfOutcome } from "../../actors/kv/kv_request.ts";

/** `*`, or entity tags with their quotes. A weak tag begins with `W/`. */
type EntityTags = "*" | readonly string[];

/** The conditions of a request. A field is undefined if the request lacks the header. */
export interface Preconditions {
  readonly ifMatch: EntityTags | undefined;
  readonly ifNoneMatch: EntityTags | undefined;
}

/** A write with conditions. A `value` of null deletes the key. */
export interface ConditionalWrite
  extends Preconditions, Pick<KvWriteOptions, "ttlMs" | "contentType" | "timeoutMs"> {
  readonly user: User | null;
  readonly key: Uint8Array;
  readonly value: Uint8Array | null;
}

/** The result of a conditional write. */
export type ConditionalOutcome =
  | {
    readonly ok: true;
    readonly isWritten: true;
    /** The entity tag of the new value; null after a delete. */
    readonly tag: string | null;
    readonly context: Uint8Array;
  }
  | {
    readonly ok: true;
    readonly isWritten: false;
    /** The values that did not meet the conditions. */
    readonly values: readonly SiblingValue[];
  }
  | Failure;

const TAG = /(?:W\/)?"(?!\*")[^"]*"/g;
/** The end of the tag of a collection's stored bytes. */
const STORED_FORM = '-stored"';
const ABSENT: GetOutcome = { ok: true, values: [], context: new Uint8Array(0) };
const TOO_BUSY = definiteFailure(
  "overloaded",
  "timed out because of competing writes to the key; try again",
);

/**
 * Returns the entity tag of a key with these values; null if there are none. The tag changes with every write, because
 * a new version has a later timestamp than the versions that it replaces. The causal context is not suitable as a tag,
 * because it can change without a write.
 */
export function entityTagOf(values: readonly SiblingValue[]): string | null {
  if (values.length === 0) return null;
  const parts = values.map(({ writtenMs, crc32c, value, expiresMs = "", contentType = "" }) =>
    `${writtenMs} ${crc32c} ${value.length} ${expiresMs} ${contentType}`
  );
  return tagOf(parts.sort().join("\n")); // a rewrite by the leader may change the order of siblings
}

/**
 * Returns the tag of a collection's stored bytes, given the tag of the key, which its readable form carries. Two forms
 * must not share a strong tag (RFC 9110, section 8.8.1), or a resumed download could join parts of both.
 */
export function storedFormTagOf(tag: string): string {
  return `${tag.slice(0, -1)}${STORED_FORM}`;
}

/** Returns conditions on the key's version, in which the tags of both forms of a collection mean the same. */
export function forEitherForm({ ifMatch, ifNoneMatch }: Preconditions): Preconditions {
  const ofKey = (tags: EntityTags | undefined) =>
    typeof tags === "object" ? tags.map((tag) => tag.replace(STORED_FORM, '"')) : tags;
  return { ifMatch: ofKey(ifMatch), ifNoneMatch: ofKey(ifNoneMatch) };
}

/**
 * Parses the conditional headers of a request.
 *
 * @throws {HttpError} if one is malformed, because ignoring it could let an unwanted write through
 */
export function parsePreconditions(headers: HttpRequest["headers"]): Preconditions {
  return { ifMatch: parseTags(headers, "if-match"), ifNoneMatch: parseTags(headers, "if-none-match") };
}

function parseTags(headers: HttpRequest["headers"], name: string): EntityTags | undefined {
  const text = headers[name];
  if (text === undefined || text === "*") return text;
  // A tag may contain commas, and a list may have empty elements.
  const elements = text.replace(TAG, '"').split(",").map((element) => element.trim()).filter((element) =>
    element !== ""
  );
  const tags = text.match(TAG);
  if (tags?.length === elements.length && elements.every((element) => element === '"')) return tags;
  throw refusal("bad-request", `${name}: expected * without quotes, or entity tags with their double quotes`);
}

/** Whether `If-Match` holds for a key with this tag, or is absent. A weak tag never matches. */
export function meetsIfMatch({ ifMatch }: Preconditions, tag: string | null): boolean {
  if (ifMatch === undefined) return true;
  if (tag === null) return false;
  return ifMatch === "*" || ifMatch.includes(tag);
}

/** Whether `If-None-Match` holds for a key with this tag, or is absent. A weak tag matches like a strong one. */
export function meetsIfNoneMatch({ ifNoneMatch }: Preconditions, tag: string | null): boolean {
  if (ifNoneMatch === undefined || tag === null) return true;
  return ifNoneMatch !== "*" && !ifNoneMatch.includes(tag) && !ifNoneMatch.includes(`W/${tag}`);
}

/**
 * Returns the 412 response for a key whose `values` do not meet the conditions. It does not show the values, so it has
 * no context, and no entity tag for siblings: a write with either would destroy values that the client has never seen.
 */
export function conditionFailed(values: readonly SiblingValue[]): HttpAnswer {
  return failed({ code: "condition-failed", message: describeValues(values), definite: true });
}

function describeValues(values: readonly SiblingValue[]): string {
  if (values.length === 0) return "the key has no value";
  if (values.length === 1) return `the key has a value with the entity tag ${entityTagOf(values)}`;
  return `the key has ${values.length} values (siblings); read them, and write the merged value with their context`;
}

/**
 * Writes or deletes a key if the conditions hold. Even if the outcome is in doubt, the write is applied at most once.
 */
export async function writeIfMet(
  kv: Pick<Kv, "ask">,
  clock: Pick<Clock, "now">,
  write: ConditionalWrite,
  hold: MemoryReservation,
  from?: KvClient,
): Promise<ConditionalOutcome> {
  const { user, key, value, ttlMs, contentType, timeoutMs = LIMITS.defaultDeadlineMs } = write;
  const deadline = clock.now() + timeoutMs;
  const requestBytes = hold.sizeBytes;
  const typed = contentType === undefined ? {} : { contentType };
  const change = { kind: "compareAndSet", value, ...typed, ...(ttlMs !== undefined && { ttlMs }) } as const;
  // Only an absent key meets `If-None-Match: *`, and the compare-and-set checks that without a read.
  let found = write.ifNoneMatch === "*" && write.ifMatch === undefined
    ? ABSENT
    : await kv.ask(user, { kind: "linearizable-get", key, timeoutMs }, hold, from);
  for (let isSettled = false; found.ok; isSettled = true) {
    const { values, context } = found;
    const tag = entityTagOf(values);
    const isMet = meetsIfMatch(write, tag) && meetsIfNoneMatch(write, tag);
    if (!isMet && isSettled) return { ok: true, isWritten: false, values };
    const leftMs = deadline - clock.now();
    if (leftMs <= 0) return TOO_BUSY;
    const outcome = await kv.ask(
      user,
      {
        kind: "change",
        key,
        change: isMet ? { ...change, context } : SETTLE,
        timeoutMs: leftMs,
      },
      hold,
      from,
    );
    hold.resize(requestBytes + sizeOfOutcome(outcome));
    if (!isMet && !outcome.ok) return { ...outcome, definite: true };
    if (isMet && outcome.ok && outcome.isWritten) {
      const { writtenMs = 0, nowMs, context } = outcome;
      const expiry = ttlMs === undefined ? {} : { expiresMs: nowMs! + ttlMs };
      const written = value === null
        ? []
        : [{ value, crc32c: crc32c(value), writtenMs, ...expiry, ...typed }];
      return { ok: true, isWritten: true, tag: entityTagOf(written), context };
    }
    found = outcome;
  }
  return found;
}
