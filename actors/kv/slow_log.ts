/**
 * The slow requests of a node, each with its command, key and user.
 *
 * One expensive request delays hundreds of others, and these often take longer than it does. A list of the longest
 * durations would show only them. So each cause has a list of its own, and a request that has only waited never
 * displaces one that has worked.
 */

import type { Environment } from "../../storage/env/environment.ts";
import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { decodeCalls } from "../calls/executor.ts";
import { clientKeyOf } from "../dynamo/object/stored_key.ts";
import type { MemberTop } from "../messages/top_protocol.ts";
import type { KvOutcome, KvRequest } from "./kv_request.ts";

/** `blocking`: a step ran on this node's event loop. `large`: many bytes came or went. `waiting`: all others. */
export type SlowCause = "blocking" | "large" | "waiting";

/** A step is slow from this duration on. */
export const SLOW_STEP_MS = 10;
/** A whole request is slow from this duration on. */
export const SLOW_REQUEST_MS = 50;
/** A blocking or large request is also written to the node's log from this duration on. */
const LOGGED_MS = 100;
/** A request is large if it has this size together with its reply. */
const LARGE_BYTES = 256 * 1024;
/** How many requests are remembered for each cause, and for how long. */
const MAX_ENTRIES = 10, MEMORY_MS = 600_000;
/** An entry shows only the beginning of a key, and only the first commands of a step. */
const MAX_KEY_BYTES = 128, MAX_COMMANDS = 8;

/** The fields that identify a request. They include no value and no other argument, which might be a password. */
export interface RequestNames {
  readonly command: string;
  readonly key: Uint8Array | undefined;
  readonly user: string | undefined;
  /** The trace context, if the request was traced. */
  readonly trace?: Uint8Array | undefined;
}

export interface SlowEntry {
  /** Counts the entries of this node. */
  readonly number: number;
  readonly cause: SlowCause;
  readonly durationMs: number;
  /** The end of the request, on the monotonic clock. */
  readonly endedAt: number;
  /** The key is printable ASCII: other bytes are written as `\xNN`. */
  readonly names: { readonly command: string; readonly key?: string; readonly user?: string };
  readonly trace: Uint8Array | undefined;
}

export class SlowLog {
  /** Each list begins with its slowest request. */
  readonly #lists: Record<SlowCause, SlowEntry[]> = { blocking: [], large: [], waiting: [] };
  #count = 0;

  /** Needs the clock of the machine. The clock of the actors stands still during a step. */
  constructor(readonly environment: Pick<Environment, "clock" | "log">) {}

  /** Records a request that has just ended. On a busy node all requests are slow, so most do not get to `describe`. */
  add(cause: SlowCause, durationMs: number, describe: () => RequestNames): void {
    const endedAt = this.environment.clock.now();
    const list = this.#lists[cause];
    const isLogged = cause !== "waiting" && durationMs >= LOGGED_MS;
    const isOutranked = list.length === MAX_ENTRIES &&
      list.every((entry) => entry.durationMs >= durationMs && isRecent(entry, endedAt));
    if (isOutranked && !isLogged) return;
    const { command, key, user, trace } = describe();
    const names = { command, ...key && { key: printable(key) }, ...user && { user } };
    // The line has no duration, so that the log can count its repetitions.
    if (isLogged) this.environment.log.info(`a ${cause} request took ${LOGGED_MS} ms or more`, names);
    this.#lists[cause] = [...list, { number: ++this.#count, cause, durationMs, endedAt, names, trace }]
      .filter((entry) => isRecent(entry, endedAt))
      .sort((a, b) => b.durationMs - a.durationMs)
      .slice(0, MAX_ENTRIES);
  }

  /** Records a call of `Kv`. */
  addCall(
    durationMs: number,
    request: KvRequest,
    outcome: KvOutcome,
    user?: string,
    trace?: Uint8Array,
  ): void {
    const cause = causeBySize(valueBytesOf(request, outcome));
    this.add(cause, durationMs, () => ({ command: commandOf(request), key: keyOf(request), user, trace }));
  }

  /** Runs a step, and records it if it is slow, also if it throws. */
  timeStep<T>(step: () => T, describe: () => RequestNames): T {
    const { clock } = this.environment;
    const startedAt = clock.now();
    try {
      return step();
    } finally {
      const durationMs = clock.now() - startedAt;
      if (durationMs >= SLOW_STEP_MS) this.add("blocking", durationMs, describe);
    }
  }

  /** The blocking requests, then the large ones, then the others. */
  entries(): SlowEntry[] {
    const now = this.environment.clock.now();
    return Object.values(this.#lists).flat().filter((entry) => isRecent(entry, now));
  }

  /** The entries for `top`, without the fast requests that are listed only for their traces. */
  report(): MemberTop["slowest"] {
    const now = this.environment.clock.now();
    return this.entries().filter(({ cause, durationMs }) =>
      cause === "blocking" || durationMs >= SLOW_REQUEST_MS
    )
      .map(({ cause, durationMs, endedAt, names }) => ({
        ...names,
        command: escapeLatin1(names.command),
        ...names.user && { user: escapeLatin1(names.user) },
        cause,
        durationMs: Math.round(durationMs),
        ageMs: Math.round(now - endedAt),
      }));
  }
}

export function causeBySize(sizeBytes: number): SlowCause {
  return sizeBytes >= LARGE_BYTES ? "large" : "waiting";
}

/** Names the different commands of a step, as in `RPUSH, SORT`. Takes them encoded, too. */
export function commandNames(calls: readonly (readonly Uint8Array[])[] | Uint8Array): string {
  const all = calls instanceof Uint8Array ? decodeCalls(calls) ?? [] : calls;
  return [...new Set(all.map(([name]) => name && name.length <= 32 ? decodeLatin1(name).toLowerCase() : ""))]
    .slice(0, MAX_COMMANDS).join(", ").toUpperCase();
}

export function commandOf(request: KvRequest): string {
  if (request.kind !== "change") {
    return "value" in request && request.value === null ? "delete" : request.kind;
  }
  return request.change.kind === "commands" ? commandNames(request.change.calls) : request.change.kind;
}

function keyOf(request: KvRequest): Uint8Array {
  return "key" in request ? clientKeyOf(request.key) : request.prefix;
}

function valueBytesOf(request: KvRequest, outcome: KvOutcome): number {
  const sent = request.kind === "change" ? request.change : request;
  let sizeBytes = "value" in sent ? sent.value?.length ?? 0 : 0;
  for (const found of "entries" in outcome ? outcome.entries : [outcome]) {
    if ("values" in found) { for (const { value } of found.values) sizeBytes += value.length; }
  }
  return sizeBytes;
}

function isRecent({ endedAt }: SlowEntry, now: number): boolean {
  return endedAt > now - MEMORY_MS;
}

function printable(key: Uint8Array): string {
  const text = escapeLatin1(decodeLatin1(key.subarray(0, MAX_KEY_BYTES)));
  return key.length > MAX_KEY_BYTES ? `${text}...` : text;
}

/** Returns printable ASCII: other characters and the backslash are written as `\xNN`. */
export function escapeLatin1(text: string): string {
  return text.replace(/[^ -~]|\\/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`);
}
