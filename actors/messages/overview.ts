/** The replies to `summary` and `overview`: one member's report, and the state of the whole cluster. */

import type { HintTarget } from "./handoff_protocol.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { ClusterState, MemberState, MovesView } from "./operator_protocol.ts";
import type { Help, Problem, ProblemCode, Severity } from "../admin_rules/health_report.ts";
import {
  hexId,
  type Infer,
  list,
  nullable,
  oneOf,
  optional,
  real,
  record,
  type Same,
  type Schema,
  text,
} from "../../storage/util/schema.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** An overview asks at most this many members for a report. In a larger cluster, they take turns. */
export const OVERVIEW_MEMBERS = 10;
/** A summary or overview is cached for this long, because many members or users may ask for it at once. */
export const OVERVIEW_FRESH_MS = 900;

/** The maximum number of distinct command names that a node counts per reason. Further names are counted as `other`. */
export const MAX_INCOMPATIBILITIES = 32;
const INCOMPATIBILITY_REASONS = [
  "unsupported",
  "several-keys",
  "script-command",
  "forbidden",
  "not-isolated",
] as const;

/** A possible Redis compatibility issue: a rejected command, or one that ran without isolation. */
export type Incompatibility = {
  /** Why the command was refused. `not-isolated` is the exception: such a write or transaction was run, not refused. */
  readonly reason: "unsupported" | "several-keys" | "script-command" | "forbidden" | "not-isolated";
  /** The name of the command, or the names in a transaction: `DEL+SET` if it ran, `MULTI DECR+INCR` if not. */
  readonly command: string;
  /** How often this has happened since the node started. */
  readonly count: number;
};

/** A node's report about itself. When an actor of the node restarts, its counters reset to 0. */
export type NodeSummary = {
  /** The node's uptime when it made this report. Rates use this time, not the arrival time, which may be delayed. */
  readonly uptimeMs: number;
  /** The release of denamo that the node runs. */
  readonly version: string;
  readonly problems: readonly Problem[];
  /** The numbers of successful reads, successful writes and failed requests of this node's clients. */
  readonly reads: number;
  readonly writes: number;
  readonly failures: number;
  /** The 99th percentile latency of recent requests; null if there were too few requests. */
  readonly p99Ms: number | null;
  /** The number of stale replicas of keys that read repair and anti-entropy have updated. */
  readonly repairs: number;
  /** The time since anti-entropy last confirmed that all partitions match their other replicas; null if unknown. */
  readonly oldestComparedMs: number | null;
  readonly dashboard: string | null;
  readonly keys: number;
  readonly diskBytes: number;
  /** The free space and (in `totalBytes`) the capacity of the data directory's disk; null if unknown. */
  readonly freeBytes: number | null;
  readonly totalBytes: number | null;
  readonly hints: readonly HintTarget[];
  /** The addresses of the nodes that are queued to join through this member; absent if there are none. */
  readonly queued?: readonly string[];
  readonly incompatibilities: readonly Incompatibility[];
  /** The process's total CPU time and (in `residentBytes`) its memory use; null for a simulated node. */
  readonly cpuMs: number | null;
  readonly residentBytes: number | null;
};

const figure = real(0, Number.MAX_VALUE);
/** A text for people, such as the description of a problem. It may list the addresses of all members. */
const words = text(512 * 1024);

/** A problem that a member reports. `code` may be any text, because newer releases may have new codes. */
const problem = record({
  code: text(64) as Schema<ProblemCode>,
  member: nullable(words),
  severity: oneOf("degraded", "failing"),
  message: words,
  forMs: figure,
  help: list(record({ purpose: words, command: words }), LIMITS.members),
});

const report = record({
  uptimeMs: figure,
  version: text(LIMITS.nameBytes),
  problems: list(problem, 4 * LIMITS.members),
  reads: figure,
  writes: figure,
  failures: figure,
  p99Ms: nullable(figure),
  repairs: figure,
  oldestComparedMs: nullable(figure),
  dashboard: nullable(text(LIMITS.nameBytes)),
  keys: figure,
  diskBytes: figure,
  freeBytes: nullable(figure),
  totalBytes: nullable(figure),
  hints: list(record({ node: hexId(16), count: figure, bytes: figure }), LIMITS.members),
  queued: optional(list(words, LIMITS.members)),
  incompatibilities: list(
    record({ reason: oneOf(...INCOMPATIBILITY_REASONS), command: words, count: figure }),
    INCOMPATIBILITY_REASONS.length * MAX_INCOMPATIBILITIES,
  ),
  cpuMs: nullable(figure),
  residentBytes: nullable(figure),
});

/** Validates the report of another member. This line compiles only if `report` has the same fields as `NodeSummary`. */
export const summarySchema: Schema<NodeSummary> & Same<NodeSummary, Infer<typeof report>> = report;

/** A problem, and the addresses of the members that report it. */
export type ReportedProblem = Problem & { readonly by: readonly string[] };

/** One member's throughput per second. A request is counted only at the node to which the client sent it. */
export type Rates = {
  readonly reads: number;
  readonly writes: number;
  readonly failures: number;
  readonly repairs: number;
  /** How many CPU cores the member uses, for example 0.5; null if it is unknown. */
  readonly cpu: number | null;
};

/** A member in an {@link Overview}. */
export type MemberOverview = MemberState & {
  /** The member's last report; null if there is none, if it is too old, or if the member is down. */
  readonly summary: Omit<NodeSummary, "problems"> | null;
  /** Null before the member's second report, and while its next report is overdue. */
  readonly rates: Rates | null;
  /** The age of `summary`. Present only if the next report is overdue, because the member has stopped answering. */
  readonly overdueMs?: number;
};

/** Partitions that move to the member `to`. `from` is the member that gives them up, if there is one. */
export type Flow = { readonly from: NodeId | null; readonly to: NodeId; readonly partitions: number };

/** Measurements of the whole cluster at one moment, such as its requests per second. */
export type Sample = {
  /** When the metrics were collected, by the wall clock, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  readonly reads: number;
  readonly writes: number;
  readonly failures: number;
  readonly p99Ms: number | null;
  /** The number of hints: writes that are kept for members that are down. */
  readonly hints: number;
  readonly repairs: number;
  /** How many members the rates cover. Absent if they cover all members. */
  readonly partial?: { readonly counted: number; readonly members: number };
  /** The metrics of each member that has reported, by its ordinal. Absent if there are more than 8 members. */
  readonly members?: Readonly<
    Record<number, readonly [requests: number, p99Ms: number | null, hints: number, repairs: number]>
  >;
};

/** The state of the cluster at one moment. */
export type Overview = Omit<ClusterState, "members"> & {
  readonly node: NodeId;
  readonly severity: Severity;
  readonly problems: readonly ReportedProblem[];
  readonly members: readonly MemberOverview[];
  readonly change: (MovesView & { readonly flows: readonly Flow[] }) | null;
  /** The epoch in which a membership change was last cancelled; absent if none was. */
  readonly cancelEpoch?: number;
  readonly sample: Sample;
  /** How to start an empty node that can then join or replace a member, and the address that it will have. */
  readonly emptyNode: { readonly address: string; readonly help: Help };
};

/**
 * Returns the message of a problem. It begins with the members that report the problem, unless the problem
 * names a specific member, or all members that have sent a report include it.
 */
export function messageOf({ message, member, by }: ReportedProblem, { members }: Overview): string {
  const reporters = members.filter(({ summary }) => summary !== null).length;
  if (member !== null || by.length === reporters) return message;
  return `${by.slice(0, 3).join(", ")}${by.length > 3 ? ", …" : ""}: ${message}`;
}
