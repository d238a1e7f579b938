/**
 * The slow requests of a node, each with its command, key and user.
 *
 * One expensive request delays hundreds of others, which often take longer than the culprit itself. A single list of
 * the longest durations would show only those victims. Each cause therefore has its own list, so that a request that
 * merely waited never displaces one that did expensive work.
 *
 * A Redis command is observed up to three times: as a traced call, as a synchronous step, and as a whole. These
 * observations form one entry.
 */

import type { Environment } from "../../storage/env/environment.ts";
import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { decodeCalls } from "../calls/executor.ts";
import { clientKeyOf } from "../dynamo/object/stored_key.ts";
import type { MemberTop } from "../messages/top_protocol.ts";
import { firstKeyOf, type KvOutcome, type KvRequest, sizeOfOutcome, sizeOfPart } from "./kv_request.ts";

/**
 * Why a request was slow. `blocking`: its synchronous work blocked this node's event loop. `large`: it transferred many
 * bytes. `waiting`: any other reason.
 */
export type SlowCause = "blocking" | "large" | "waiting";

/** A synchronous step that blocks the event loop for at least this long is recorded as slow. */
export const SLOW_STEP_MS = 10;
/** A request that takes at least this long in total is recorded as slow. */
export const SLOW_REQUEST_MS = 50;
/** A blocking or large request that takes at least this long is also written to the node's log. */
const LOGGED_MS = 100;
/** A request counts as large if it and its reply together have at least this size. */
const LARGE_BYTES = 256 * 1024;
/** How many requests are remembered for each cause, and for how long. */
const MAX_ENTRIES = 10, MEMORY_MS = 600_000;
/** How many traced calls wait for the end of their Redis command. A further call displaces the oldest. */
const MAX_TRACES = 32;
/** An entry truncates a longer key, and omits further command names. */
const MAX_KEY_BYTES = 128, MAX_COMMANDS = 8;

/**
 * The fields that identify a request. Values and other arguments are left out, because they might contain a password.
 */
export interface RequestNames {
  readonly command: string;
  readonly key: Uint8Array | undefined;
  readonly user: string | undefined;
  /** The trace context, if the request was traced. */
  readonly trace?: Uint8Array | undefined;
}

export interface SlowEntry {
  /** The sequence number of this entry on this node. */
  readonly number: number;
  readonly cause: SlowCause;
  readonly durationMs: number;
  /** When the request completed, on the monotonic clock. */
  readonly endedAt: number;
  /** What identifies the request. The key is escaped to printable ASCII, with other bytes written as `\xNN`. */
  readonly names: { readonly command: string; readonly key?: string; readonly user?: string };
  readonly trace: Uint8Array | undefined;
}

export class SlowLog {
  /** One list for each cause, sorted with the slowest request first. */
  readonly #lists: Record<SlowCause, SlowEntry[]> = { blocking: [], large: [], waiting: [] };
  /** The latest traced calls of Redis commands, oldest first. */
  readonly #traces: Pick<SlowEntry, "endedAt" | "names" | "trace">[] = [];
  /** For a blocking step, the duration and the trace of the slow command that it was a part of. */
  readonly #commands = new WeakMap<SlowEntry, Pick<SlowEntry, "durationMs" | "trace">>();
  #count = 0;

  /**
   * Pass the machine's real clock: the actors' clock does not advance during a synchronous step, so it cannot time one.
   */
  constructor(readonly environment: Pick<Environment, "clock" | "log">) {}

  /**
   * Records a request that has just completed. On a busy node all requests are slow, so `describe` is called only for
   * the few that are listed or logged.
   */
  add(cause: SlowCause, durationMs: number, describe: () => RequestNames): void {
    const endedAt = this.environment.clock.now();
    const list = this.#lists[cause];
    const isLogged = cause !== "waiting" && durationMs >= LOGGED_MS;
    const isOutranked = list.length === MAX_ENTRIES &&
      list.every((entry) => entry.durationMs >= durationMs && isRecent(entry, endedAt));
    if (isOutranked && !isLogged) return;
    const { trace, ...request } = describe();
    const names = namesOf(request);
    // Omit the exact duration, so that repeated lines are identical and the log can collapse them into a count.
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

  /** Remembers a traced call of `Kv` that belongs to a Redis command, in case the command turns out to be slow. */
  addTrace(request: KvRequest, user: string | undefined, trace: Uint8Array): void {
    const names = namesOf({ command: request.kind, key: keyOf(request), user });
    this.#traces.push({ endedAt: this.environment.clock.now(), names, trace });
    if (this.#traces.length > MAX_TRACES) this.#traces.shift();
  }

  /** Records a slow Redis command that has just completed, together with its traced call and its blocking step. */
  addCommand(cause: SlowCause, durationMs: number, describe: () => RequestNames): void {
    const startedAt = this.environment.clock.now() - durationMs;
    const isDuring = ({ endedAt }: Pick<SlowEntry, "endedAt">) => endedAt >= startedAt;
    const hasParts = this.#lists.blocking.some(isDuring) || this.#traces.some(isDuring);
    if (!hasParts) return this.add(cause, durationMs, describe);
    const request = describe();
    const { command, key, user } = namesOf(request);
    const isPart = (part: Pick<SlowEntry, "endedAt" | "names">) =>
      isDuring(part) && part.names.key === key && part.names.user === user;
    const index = this.#traces.findIndex(isPart);
    const trace = index < 0 ? undefined : this.#traces.splice(index, 1)[0]!.trace;
    const step = this.#lists.blocking.find((entry) =>
      isPart(entry) && !this.#commands.has(entry) && entry.names.command.split(", ").includes(command)
    );
    if (step === undefined) this.add(cause, durationMs, () => ({ ...request, trace }));
    else this.#commands.set(step, { durationMs, trace });
  }

  /** Runs a synchronous step, and records it if it is slow, even if it throws. */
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

  /** Returns the recent entries: first the blocking requests, then the large ones, then the rest. */
  entries(): SlowEntry[] {
    const now = this.environment.clock.now();
    return Object.values(this.#lists).flat().filter((entry) => isRecent(entry, now))
      .map((entry) => ({ ...entry, ...this.#commands.get(entry) }));
  }

  /** Returns the entries for `denamo top`. Omits fast requests that were recorded only because they were traced. */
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

/** Returns the distinct names in a batch of Redis commands, such as `RPUSH, SORT`. The batch may be in encoded form. */
export function commandNames(calls: readonly (readonly Uint8Array[])[] | Uint8Array): string {
  const all = calls instanceof Uint8Array ? decodeCalls(calls) ?? [] : calls;
  return [...new Set(all.map(([name]) => name && name.length <= 32 ? decodeLatin1(name).toLowerCase() : ""))]
    .slice(0, MAX_COMMANDS).join(", ").toUpperCase();
}

export function commandOf(request: KvRequest): string {
  if (request.kind !== "change") {
    return "value" in request && request.value === null ? "delete" : request.kind;
  }
  const { change } = request;
  if (change.kind === "overwrite") return change.value === null ? "linearizable-delete" : "linearizable-set";
  return change.kind === "commands" ? commandNames(change.calls) : change.kind;
}

function namesOf({ command, key, user }: RequestNames): SlowEntry["names"] {
  return { command, ...key && { key: printable(key) }, ...user && { user } };
}

function keyOf(request: KvRequest): Uint8Array {
  return "prefix" in request ? request.prefix : clientKeyOf(firstKeyOf(request) ?? new Uint8Array(0));
}

function valueBytesOf(request: KvRequest, outcome: KvOutcome): number {
  if (request.kind === "transaction") {
    return request.parts.reduce((sum, part) => sum + sizeOfPart(part), sizeOfOutcome(outcome));
  }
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
