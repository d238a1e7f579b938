/**
 * A model of a store that is obviously correct, used to test that the checkers raise no false alarms. It keeps a single
 * copy of each key, and each call takes effect at one instant between its start and its end. Each write creates a
 * version, and a context is the set of versions that a reader has seen.
 *
 * The model also imitates the anomalies that clients of a correct cluster may observe. A call may fail, or its outcome
 * may be unknown. A write with an unknown outcome may take effect during the call, later, or never. A retried write may
 * create a second version after its first one was replaced. A `loose` store uses quorums of one, and may return stale
 * values. A `lossy` store may lose writes that only one replica acknowledged.
 */

import type { ClientOperation } from "../history.ts";
import type { Evidence } from "../evidence.ts";
import { correctEnding } from "./scenario.ts";

/** One call for the model store to execute, with its timing and its outcome. */
export interface ScriptedCall {
  /** Identifies the client that makes the call. */
  readonly client: number;
  readonly kind: "get" | "put" | "del";
  /** Selects the key: 0 stands for `key0`, and so on. */
  readonly key: number;
  /** Whether a write uses the context of its client's last read of the key. */
  readonly informed: boolean;
  /** How long the client waits before the call. */
  readonly pauseMs: number;
  /** How long the call takes. */
  readonly lastsMs: number;
  /** When the call takes effect, as a fraction of its duration. */
  readonly effect: number;
  /** What becomes of the call. For a read, this only decides whether it succeeds. */
  readonly fate: "ok" | "is tried twice" | "failed" | "happens" | "does not happen" | "happens later";
  /** The call's quorum: R for a read, or W for a write. */
  readonly quorum: number;
  /** For a read from a `loose` store: how far out of date the returned state is. */
  readonly staleMs: number;
}

/** The ways in which the model store weakens its guarantees. */
export interface Temper {
  /** Whether all calls use a quorum of one (R = W = 1), so that reads may return stale values. */
  readonly loose: boolean;
  /** Whether writes that only one replica acknowledged may be lost. */
  readonly lossy: boolean;
}

/** The state of one key. */
export interface SingleCopyState {
  /**
   * The current siblings by version number, with null for a tombstone. A version's number is the id of its write. If a
   * retry creates a second version, its number is that id plus 0.5.
   */
  readonly live: ReadonlyMap<number, string | null>;
  /** The numbers of all versions ever created for the key, including those that were replaced. */
  readonly seen: ReadonlySet<number>;
}

/** Applies a write to the state of a key. A test can replace it to plant a bug. */
export type Apply = (
  copy: SingleCopyState,
  version: number,
  value: string | null,
  context: ReadonlySet<number>,
) => SingleCopyState;

/** A write replaces the versions that its context covers, and no others. */
export const applyWrite: Apply = ({ live, seen }, version, value, context) => ({
  live: new Map([...[...live].filter(([other]) => !context.has(other)), [version, value]]),
  seen: new Set([...seen, version]),
});

/** A mutable operation, whose fields are filled in while the script runs. */
type Draft = { -readonly [Name in keyof ClientOperation]: ClientOperation[Name] };

interface Scheduled {
  readonly operation: Draft;
  /** The read whose context the write uses. */
  readonly cause: Draft | null;
  /** The times at which the call takes effect, in order. */
  readonly effectsMs: readonly number[];
  /** For a read: how far out of date the returned state is. */
  readonly staleMs: number;
}

const N = 3;
const TIMEOUT_MS = 1_000;
/** How long after its end a write of unknown outcome may still happen. */
const LATER_MS = 500;
const FINAL_READS = 2;
const EMPTY: SingleCopyState = { live: new Map(), seen: new Set() };
const NOTHING: ReadonlySet<number> = new Set();

/** Runs a script on the model store, followed by final reads of every key, and returns the input for the checkers. */
export function play(script: readonly ScriptedCall[], temper: Temper, apply: Apply = applyWrite): Evidence {
  const scheduled = schedule(script, temper);
  const states = new Map<string, (readonly [fromMs: number, copy: SingleCopyState])[]>();
  const contexts = new Map<Draft, ReadonlySet<number>>();
  const at = (key: string, ms: number) => states.get(key)?.findLast(([fromMs]) => fromMs <= ms)?.[1] ?? EMPTY;
  const effects = scheduled.flatMap((scheduled) =>
    scheduled.effectsMs.map((effectMs) => ({ ...scheduled, effectMs }))
  );
  for (const { operation, cause, effectMs, staleMs } of effects.sort((a, b) => a.effectMs - b.effectMs)) {
    const { id, kind, key, value } = operation;
    const copy = at(key, effectMs - staleMs);
    if (kind === "get") {
      contexts.set(operation, copy.seen);
      operation.values = [...copy.live.values()].filter((live) => live !== null);
    } else if (!copy.live.has(id)) {
      const version = copy.seen.has(id) ? id + 0.5 : id;
      if (version !== id) operation.isTwice = true;
      const next = apply(copy, version, value, cause === null ? NOTHING : contexts.get(cause)!);
      states.set(key, [...states.get(key) ?? [], [effectMs, next]]);
    }
  }
  const operations = scheduled.map(({ operation }) => operation);
  const keys = new Set(operations.map(({ key }) => key));
  const held = new Map([...keys].map((key) => [key, [...at(key, Infinity).live.values()]]));
  return { n: N, losses: temper.lossy, starts: N, operations, ending: correctEnding(N, N, held) };
}

/** Determines the times and outcomes of all calls. `play` later fills in the values that the reads return. */
function schedule(script: readonly ScriptedCall[], temper: Temper): Scheduled[] {
  const scheduled: Scheduled[] = [];
  const freeMs = new Map<number, number>();
  const lastRead = new Map<string, Draft>();
  let overMs = 0;
  for (const [index, call] of script.entries()) {
    const startMs = (freeMs.get(call.client) ?? 0) + call.pauseMs;
    const operation = draftOf(call, startMs, `v${index}`, temper);
    const { client, key, endMs } = operation;
    const effectsMs = effectsOf(call, operation, temper);
    freeMs.set(call.client, endMs);
    overMs = Math.max(overMs, endMs, ...effectsMs);
    const isRead = call.kind === "get";
    const cause = call.informed && !isRead ? lastRead.get(`${client}/${key}`) ?? null : null;
    if (isRead && operation.outcome === "ok") lastRead.set(`${client}/${key}`, operation);
    scheduled.push({ operation, cause, effectsMs, staleMs: isRead && temper.loose ? call.staleMs : 0 });
  }
  for (const key of new Set(script.map(({ key }) => key))) {
    for (let read = 1; read <= FINAL_READS; read++) {
      const call = { ...FINAL_CALL, key };
      const operation = { ...draftOf(call, overMs += 10, "", temper), quorum: N, isFinal: true };
      scheduled.push({ operation, cause: null, effectsMs: [overMs + 1], staleMs: 0 });
    }
  }
  scheduled.sort((a, b) => a.operation.startMs - b.operation.startMs);
  for (const [id, { operation }] of scheduled.entries()) operation.id = id;
  for (const { operation, cause } of scheduled) operation.context = cause?.id ?? null;
  return scheduled;
}

const FINAL_CALL: ScriptedCall = {
  client: -1,
  kind: "get",
  key: 0,
  informed: false,
  pauseMs: 0,
  lastsMs: 5,
  effect: 0,
  fate: "ok",
  quorum: N,
  staleMs: 0,
};

function draftOf(
  { client, kind, key, lastsMs, fate, quorum }: ScriptedCall,
  startMs: number,
  value: string,
  { loose }: Temper,
): Draft {
  const inDoubt = kind === "get" ? "failed" : "unknown";
  return {
    id: 0,
    client: `c${client}`,
    kind,
    key: `key${key}`,
    value: kind === "put" ? value : null,
    context: null,
    asked: 0,
    quorum: loose ? 1 : quorum,
    timeoutMs: TIMEOUT_MS,
    startMs,
    endMs: startMs + lastsMs,
    outcome: fate === "is tried twice" ? "ok" : fate === "ok" || fate === "failed" ? fate : inDoubt,
    values: [],
    error: null,
    isFinal: false,
  };
}

/** The times at which a call takes effect. */
function effectsOf(
  { kind, lastsMs, effect, fate }: ScriptedCall,
  operation: Draft,
  { lossy }: Temper,
): number[] {
  const { startMs, endMs, outcome, quorum } = operation;
  const inTimeMs = startMs + effect * lastsMs;
  if (kind === "get") return outcome === "ok" ? [inTimeMs] : [];
  const isForgotten = lossy && quorum === 1 && effect < 0.5;
  if (isForgotten || fate === "failed" || fate === "does not happen") return [];
  if (fate === "is tried twice") return [inTimeMs, endMs];
  return [fate === "happens later" ? endMs + effect * LATER_MS : inTimeMs];
}
