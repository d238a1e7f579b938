/**
 * Describes the state of the whole cluster, from the reports of its members.
 *
 * A report is current until its member fails to send the next one, or is suspect. The report is then overdue: its
 * problems are still listed, and it carries its age, but it no longer counts in any rate or chart. The report is
 * dropped once it is stale, or its member is down.
 */

import { worstFirst } from "../admin_rules/health_report.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { PartitionTransfer } from "../dynamo/ring/plan.ts";
import type { ClusterState, MemberState } from "../messages/operator_protocol.ts";
import {
  type Flow,
  type MemberOverview,
  type NodeSummary,
  type Overview,
  OVERVIEW_MEMBERS,
  type Rates,
  type ReportedProblem,
  type Sample,
} from "../messages/overview.ts";

/** How long a member's report stays valid. This time is multiplied by ceil(number of members / `OVERVIEW_MEMBERS`). */
const STALE_MS = 20_000;
/**
 * If a cluster has more members than this, samples omit the per-member figures, because a chart cannot show
 * more lines clearly.
 */
const MAX_SAMPLED = 8;

export type KnownCluster = ClusterState & Pick<Overview, "node" | "change" | "cancelEpoch" | "emptyNode">;

interface ReceivedReport {
  readonly atMs: number;
  readonly summary: NodeSummary;
  readonly rates: Rates | null;
  /** Whether the member has failed to answer a later request for its report. */
  isOverdue: boolean;
}

export class Reports {
  readonly #askedAt = new Map<NodeId, number>();
  readonly #last = new Map<NodeId, ReceivedReport>();

  /** Chooses the members to ask for a report now: those that were asked least recently. */
  choose(members: readonly MemberState[], nowMs: number): readonly NodeId[] {
    const askedAt = (id: NodeId) => this.#askedAt.get(id) ?? -Infinity;
    const chosen = members.filter(({ liveness }) => liveness !== "down").map(({ id }) => id)
      .sort((a, b) => askedAt(a) - askedAt(b)).slice(0, OVERVIEW_MEMBERS);
    for (const id of chosen) this.#askedAt.set(id, nowMs);
    return chosen;
  }

  /** Adds a member's report, which arrived at the time `atMs` on the monotonic clock. */
  add(node: NodeId, summary: NodeSummary, atMs: number): void {
    const before = this.#last.get(node);
    const isNew = before !== undefined && before.summary.uptimeMs !== summary.uptimeMs;
    const rates = isNew ? ratesBetween(before.summary, summary) : before?.rates ?? null;
    this.#last.set(node, { atMs, summary, rates, isOverdue: false });
  }

  /** Records that a member has not answered the request for its report that was sent at `askedAtMs`. */
  miss(node: NodeId, askedAtMs: number): void {
    const report = this.#last.get(node);
    if (report !== undefined && report.atMs <= askedAtMs) report.isOverdue = true;
  }

  /** Builds the overview of the cluster from the members' reports. `nowMs` is monotonic time, `wallMs` wall time. */
  overview(known: KnownCluster, nowMs: number, wallMs: number): Overview {
    const staleMs = STALE_MS * Math.ceil(known.members.length / OVERVIEW_MEMBERS);
    const ids = new Set(known.members.map(({ id }) => id));
    for (const [id, { atMs }] of this.#last) {
      if (!ids.has(id) || nowMs - atMs > staleMs) this.#last.delete(id);
    }
    const members = known.members.map((member): MemberOverview => {
      const report = member.liveness === "down" ? undefined : this.#last.get(member.id);
      if (report === undefined) return { ...member, summary: null, rates: null };
      const { problems: _, ...summary } = report.summary;
      if (report.isOverdue || member.liveness === "suspect") {
        return { ...member, summary, rates: null, overdueMs: Math.round(nowMs - report.atMs) };
      }
      return { ...member, summary, rates: report.rates };
    });
    const problems = this.#problemsOf(members);
    const severity = problems[0]?.severity ?? "healthy";
    const change = known.change && { ...known.change, ...queuedAt(members) };
    return { ...known, change, severity, problems, members, sample: takeSample(members, wallMs) };
  }

  /** The problems of all members, the worst first. A problem that several members report is listed once. */
  #problemsOf(members: readonly MemberOverview[]): ReportedProblem[] {
    const byKind = new Map<string, ReportedProblem>();
    for (const { id, address, summary } of members) {
      for (const problem of summary === null ? [] : this.#last.get(id)!.summary.problems) {
        const { code, member, message } = problem;
        const key = member === null ? `${code} ${message}` : `${code} ${member}`;
        const same = byKind.get(key);
        const worst = same === undefined ? problem : worstFirst([same, problem])[0]!;
        const forMs = Math.max(problem.forMs, same?.forMs ?? 0);
        byKind.set(key, { ...worst, forMs, by: [...same?.by ?? [], address] });
      }
    }
    return worstFirst([...byKind.values()]);
  }
}

/**
 * Collects the nodes that are waiting to join from all members' reports, because only the seed that a node asks knows
 * about it.
 */
export function queuedAt(members: readonly Pick<MemberOverview, "summary">[]): { queued?: string[] } {
  const queued = new Set(members.flatMap(({ summary }) => summary?.queued ?? []));
  return queued.size === 0 ? {} : { queued: [...queued].sort() };
}

function ratesBetween(before: NodeSummary, now: NodeSummary): Rates {
  const isRestarted = now.uptimeMs < before.uptimeMs;
  const seconds = Math.max(1, now.uptimeMs - (isRestarted ? 0 : before.uptimeMs)) / 1_000;
  const rate = (counter: "reads" | "writes" | "failures" | "repairs" | "cpuMs") => {
    const [old, count] = [before[counter] ?? 0, now[counter] ?? 0];
    // A counter that has become smaller has started again at 0.
    return (isRestarted || count < old ? count : count - old) / seconds;
  };
  return {
    reads: rate("reads"),
    writes: rate("writes"),
    failures: rate("failures"),
    repairs: rate("repairs"),
    cpu: now.cpuMs === null ? null : rate("cpuMs") / 1_000,
  };
}

function takeSample(members: readonly MemberOverview[], atMs: number): Sample {
  const current = members.filter(({ summary, overdueMs }) => summary !== null && overdueMs === undefined);
  const counted = current.filter(({ rates }) => rates !== null).length;
  const total = {
    ...addUp(current, atMs),
    ...counted < members.length && { partial: { counted, members: members.length } },
  };
  // A member and its replacement have the same ordinal, so that one line of a chart shows both.
  const ordinalOf = ({ ordinal = 0 }: MemberOverview) => ordinal;
  if (new Set(members.map(ordinalOf)).size > MAX_SAMPLED) return total;
  const each = [...Map.groupBy(current, ordinalOf)].map(([ordinal, some]) => {
    const { reads, writes, failures, p99Ms, hints, repairs } = addUp(some, atMs);
    return [ordinal, [rounded(reads + writes + failures), p99Ms, hints, repairs]] as const;
  });
  return { ...total, members: Object.fromEntries(each) };
}

/** Rounds a number to keep the samples small: every dashboard downloads all samples when it opens. */
function rounded(value: number): number {
  return Math.round(100 * value) / 100;
}

function addUp(members: readonly MemberOverview[], atMs: number): Sample {
  const sum = (of: (member: MemberOverview) => number | undefined) =>
    rounded(members.reduce((sum, member) => sum + (of(member) ?? 0), 0));
  const latencies = members.flatMap(({ summary }) => summary?.p99Ms ?? []);
  return {
    atMs,
    reads: sum(({ rates }) => rates?.reads),
    writes: sum(({ rates }) => rates?.writes),
    failures: sum(({ rates }) => rates?.failures),
    p99Ms: latencies.length === 0 ? null : rounded(Math.max(...latencies)),
    hints: sum(({ summary }) => summary?.hints.reduce((sum, { count }) => sum + count, 0)),
    repairs: sum(({ rates }) => rates?.repairs),
  };
}

export function groupTransfers(transfers: readonly PartitionTransfer[]): Flow[] {
  const flows = Map.groupBy(transfers, ({ from, to }) => `${from} ${to}`).values();
  return flows.map((some) => ({ from: some[0]!.from, to: some[0]!.to, partitions: some.length })).toArray();
}
