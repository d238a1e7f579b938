/**
 * Reads and writes plans as JSON files, so that a failure can be replayed. Because a file may have been edited by hand,
 * every field is validated, and the error names the first invalid one.
 */

import {
  exact,
  flag,
  integer,
  list,
  oneOf,
  optional,
  type Schema,
  schema,
  SchemaError,
  text,
} from "../../../storage/util/schema.ts";
import { type Fault, faultSchema } from "../../../storage/env/simulated/faults.ts";
import { ENGINES } from "../../../storage/engine/engines.ts";
import { counted } from "../../../cli/common/paint.ts";
import { ATOMIC_VERBS, REDIS_FORMS } from "../checkers/history.ts";
import { KEY_TYPES } from "./key_types.ts";
import { READER_NAMES } from "./audits.ts";
import { KIND_NAMES } from "./kinds.ts";
import { callsOf, keysUsedBy, type Plan } from "./plan.ts";

/** The largest number of machines in a plan. */
export const MAX_NODES = 16;
const MAX_CALLS = 100_000;
/**
 * The largest time or duration that a plan may contain. There must be a limit, because `Cluster.run` limits the
 * simulated time of a whole history, including its final checks.
 */
const MAX_MS = 300_000;

/** The longest time to live that a plan may contain: one day, which is far longer than any history. */
const MAX_TTL_MS = 24 * 3_600_000;

const ms = integer(0, MAX_MS);
const limit = optional(integer(1, 1 << 30));

const name = text(100);

const part = exact({
  key: integer(0, 999),
  isChecked: optional(flag),
  write: optional(oneOf("set", "delete", "increment")),
  ttlMs: optional(integer(1, MAX_TTL_MS)),
});

const plan = exact({
  seed: integer(0),
  kind: optional(oneOf(...KIND_NAMES)),
  nodes: integer(1, MAX_NODES),
  members: integer(1, MAX_NODES),
  hosts: optional(list(name, MAX_NODES)),
  zones: optional(list(name, MAX_NODES)),
  roundTripsMs: optional(list(ms, 3)),
  engine: optional(oneOf(...ENGINES)),
  partitions: optional(integer(1, 256)),
  pageKeys: optional(integer(1, 1_000)),
  reads: optional(exact({ ms: integer(1, 1_000), missPercent: integer(1, 100) })),
  limits: optional(
    exact({
      largeWriteBytes: limit,
      largeReadBytes: limit,
      shortStepWork: limit,
      requestsBytes: limit,
      admittedCalls: limit,
      backlogMs: limit,
    }),
  ),
  isWatched: optional(flag),
  hasPast: optional(flag),
  backupsAtMs: optional(list(integer(0), 100)),
  audits: optional(list(exact({ atMs: integer(0), readers: list(oneOf(...READER_NAMES), 100) }), 100)),
  quorum: exact({ n: integer(1, 16), r: integer(1, 16), w: integer(1, 16) }),
  sloppy: optional(flag),
  hintBytes: optional(integer(0, 1 << 30)),
  missedKeysBytes: optional(integer(0, 1 << 30)),
  keys: integer(1, 1_000),
  types: optional(list(oneOf(...KEY_TYPES), 1_000)),
  isTagged: optional(flag),
  isSpread: optional(flag),
  timeoutMs: integer(1, MAX_MS),
  clients: list(
    list(
      exact({
        atMs: ms,
        kind: oneOf("get", "put", "del", "add", "list", "expire", "atomic", "transaction"),
        parts: optional(list(part, 1_000)),
        isFunction: optional(flag),
        via: optional(oneOf(...REDIS_FORMS)),
        isPipelined: optional(flag),
        verb: optional(oneOf(...ATOMIC_VERBS)),
        deletes: optional(flag),
        query: optional(
          exact({ prefix: name, from: optional(name), to: optional(name), reverse: optional(flag), limit }),
        ),
        continues: optional(flag),
        key: integer(0, 999),
        informed: flag,
        quorum: integer(0, 16),
        sizeBytes: integer(0, 8 << 20),
        sloppy: optional(flag),
        ttlMs: optional(integer(1, MAX_TTL_MS)),
        isCrossed: optional(flag),
        badContext: optional(oneOf("foreign", "damaged")),
        abortMs: optional(ms),
        closes: optional(flag),
        giveUpMs: optional(ms),
        resends: optional(flag),
        takesBack: optional(flag),
      }),
      MAX_CALLS,
    ),
    1_000,
  ),
  replaces: optional(flag),
  faults: faultsOf(MAX_NODES),
  forMs: ms,
});

/** Returns the schema for the faults of a cluster with this many machines. */
function faultsOf(machines: number): Schema<readonly Fault[]> {
  return list(faultSchema(machines, ms), MAX_CALLS);
}

/** Serializes a plan as the JSON text of its file. */
export function writePlan(plan: Plan): string {
  return `${JSON.stringify(plan, null, 2)}\n`;
}

/**
 * Read a plan from the text of its file.
 *
 * @throws {Error} if the plan is not valid; the message says why
 */
export function readPlan(text: string): Plan {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw new Error(`it is not JSON: ${(error as Error).message}`);
  }
  try {
    // Supply defaults for the fields that old plan files lack.
    const read = { engine: "memory" as const, sloppy: false, hintBytes: 0, ...schema(plan, value) };
    if (read.members > read.nodes) throw new Error(`members: ${read.members} of ${read.nodes} nodes`);
    const { n, r, w } = read.quorum;
    if (r > n || w > n) throw new Error(`quorum: R ${r} and W ${w} of N ${n}`);
    if (read.types && read.types.length !== read.keys) {
      throw new Error(`types: ${read.types.length} for ${read.keys} keys`);
    }
    for (const field of ["hosts", "zones"] as const) {
      const count = read[field]?.length ?? read.nodes;
      if (count < read.nodes) throw new Error(`${field}: ${count} for ${read.nodes} nodes`);
    }
    if (read.zones && read.roundTripsMs) throw new Error("zones: roundTripsMs gives each node its zone");
    faultsOf(read.nodes)(read.faults, "faults");
    for (const calls of read.clients) {
      const key = calls.flatMap(keysUsedBy).find((key) => key >= read.keys);
      if (calls.some(({ kind, verb }) => kind === "atomic" && (!verb || !read.types))) {
        throw new Error("an atomic call needs a verb, and a plan with types");
      }
      if (calls.some(({ kind, parts }) => kind === "transaction" && (!parts?.length || !read.types))) {
        throw new Error("a transaction needs parts, and a plan with types");
      }
      if (calls.some(({ via, parts }) => via === "WATCH" && !parts?.some(({ isChecked }) => isChecked))) {
        throw new Error("a transaction via WATCH needs a checked part");
      }
      if (key !== undefined) throw new Error(`key ${key} of ${read.keys} keys`);
    }
    return { ...read, clients: read.clients.map(byTime), faults: byTime(read.faults) };
  } catch (error) {
    if (error instanceof SchemaError) throw new Error(`it is no plan: ${error.message}`);
    throw error;
  }
}

/** Sort by time, because a plan that was edited by hand may have another order. */
function byTime<T extends { readonly atMs: number }>(some: readonly T[]): T[] {
  return some.toSorted((a, b) => a.atMs - b.atMs);
}

/** Returns a readable summary of a plan, a few lines long. */
export function describePlan(plan: Plan): string {
  const { kind = "mixed", nodes, members, engine, keys, timeoutMs, clients, faults, forMs } = plan;
  const { n, r, w } = plan.quorum;
  const kinds = [...Map.groupBy(faults, ({ kind }) => kind)].map(([kind, some]) => `${kind} ${some.length}`);
  return [
    `seed ${plan.seed}${kind === "mixed" ? "" : `, ${kind}`}: ${counted(nodes, "node")}, ` +
    `${members} of them members at first; N ${n}, R ${r}, W ${w}; ${engine}${plan.hasPast ? "; a past" : ""}`,
    ...plan.hosts ? [`  hosts ${plan.hosts.join(" ")}; zones ${plan.zones?.join(" ") ?? "none"}`] : [],
    `  ${counted(clients.length, "client")}, ${counted(callsOf(plan), "call")} of ${counted(keys, "key")}, ` +
    `${timeoutMs} ms for each; ${forMs} ms in all`,
    `  ${counted(faults.length, "fault")}${kinds.length > 0 ? `: ${kinds.join(", ")}` : ""}`,
  ].join("\n");
}
