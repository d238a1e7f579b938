/** Counts what happened in a history besides faults: siblings, repairs, restarts, and other events. */

import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import { nodeName } from "../../../net/test_cluster/instruments/indexes.ts";
import { isRead } from "../checkers/atomic_effects.ts";
import type { Evidence, NodeView } from "../checkers/checkers.ts";
import type { ClientOperation } from "../checkers/history.ts";
import { countJudgedOverwrites } from "../checkers/overwrites.ts";
import { AUDIT_FIGURES } from "../plans/audits.ts";
import type { Past } from "../past.ts";
import { resumedMoves } from "./census.ts";

/**
 * The counts of hints and of writes that fallback nodes acknowledged. They stay zero unless nodes outnumber replicas.
 */
export const HINT_FIGURES = ["hints taken", "hints delivered", "hints refused", "sloppy writes"] as const;

/** The counts of Redis commands that timed out, lost their connection or were resent. They need Redis clients. */
export const REDIS_FIGURES = ["silent nodes left", "connections lost", "sent again"] as const;

/** The counts of successful listings, of continued listings, and of writes that used a context from a listing. */
export const LIST_FIGURES = ["listings", "cursors passed on", "listed contexts"] as const;

/**
 * The counts of transactions that have committed, have read one instant, have failed a check, or ended in doubt. Then
 * those that have committed through the Redis port, have got nil from EXEC, or have succeeded in a pipeline.
 */
export const TRANSACTION_FIGURES = [
  "commits",
  "snapshot reads",
  "failed checks",
  "commits in doubt",
  "Redis commits",
  "broken watches",
  "pipelined",
] as const;

/** The counts of backup sets of one instant, and of those that were restored and checked. */
export const BACKUP_FIGURES = ["backup sets", "restored sets"] as const;

/** The events that need several nodes per machine. Each is counted at most once per history. */
export const MACHINE_FIGURES = [
  "machines added",
  "machines replaced",
  "machines leaving",
  "machines removed",
  // A "wide" membership change adds or removes two or three machines at once.
  "wide joins",
  "wide removals",
  "lost in wide change",
  "shared disks full",
] as const;

/** The events other than faults that are counted in every history. A long run fails if one of them never occurs. */
export const FIGURES = [
  "operations",
  "atomic calls",
  "atomic in doubt",
  "judged overwrites",
  ...TRANSACTION_FIGURES,
  ...BACKUP_FIGURES,
  ...AUDIT_FIGURES,
  "aborted in doubt",
  "closed in doubt",
  "taken back",
  ...REDIS_FIGURES,
  ...LIST_FIGURES,
  "failovers",
  "siblings",
  "quorum failures",
  "repairs",
  "restarts",
  "joins",
  "leaves",
  "rebalances",
  ...MACHINE_FIGURES,
  "resumed moves",
  "tombstones collected",
  "pasts",
  "markers hit",
  ...HINT_FIGURES,
] as const;

/** One of {@link FIGURES}. */
export type Figure = (typeof FIGURES)[number];

const QUORUM_FAILURES = /quorum-unmet|unavailable|timeout/;

/** Counts the events of one history. A node resets its counters when it restarts, so some counts are too low. */
export function figuresOf(
  evidence: Evidence,
  cluster: Cluster,
  endsMs: readonly number[],
  past: Past | null,
): Readonly<Record<Exclude<Figure, (typeof BACKUP_FIGURES | typeof AUDIT_FIGURES)[number]>, number>> {
  const { operations, ending: { nodes } } = evidence;
  const sum = (of: (view: NodeView) => number) => nodes.reduce((total, view) => total + of(view), 0);
  const count = (isIn: (operation: ClientOperation) => boolean) => operations.filter(isIn).length;
  const countInDoubt = (cause: RegExp) =>
    count(({ outcome, error }) => outcome === "unknown" && cause.test(error!));
  const logged = (text: string) => cluster.faultLog.filter(({ what }) => what === text);
  const ofSeveral = (text: string) => Number(logged(text).some(({ nodes }) => nodes.length > 1));
  const heirs = cluster.faultLog.flatMap(({ fault }) =>
    fault?.kind === "replace" ? fault.nodes.slice(1) : []
  );
  const hostOf = (node: number) => cluster.simulation!.network.host(nodeName(node));
  const isWide = ({ nodes }: { nodes: readonly number[] }) => new Set(nodes.map(hostOf)).size > 1;
  const faults = cluster.faultLog.flatMap(({ fault }) => fault ?? []);
  const hasWideJoin = logged("rebalances").some(isWide), hasWideLeave = logged("leaves").some(isWide);
  const losses = faults.filter(({ kind }) => kind === "replace" || kind === "force-remove");
  const hasWideLoss = losses.some((fault) => fault.kind === "force-remove" && isWide(fault));
  return {
    operations: operations.filter(({ outcome }) => outcome === "ok").length,
    "atomic calls": operations.filter(({ verb, outcome }) => verb && outcome === "ok").length,
    "atomic in doubt": operations.filter(({ verb, outcome }) => verb && outcome === "unknown").length,
    "judged overwrites": countJudgedOverwrites(evidence),
    ...countTransactions(operations),
    "aborted in doubt": countInDoubt(/^aborted/),
    "closed in doubt": countInDoubt(/^closed: the client/),
    "taken back": count(({ reaction, outcome }) => reaction === "taken back" && outcome === "ok"),
    "silent nodes left": count(({ unanswered }) => unanswered?.end === "silent"),
    "connections lost": count(({ unanswered }) => unanswered !== undefined && unanswered.end !== "silent"),
    "sent again": count(({ reaction }) => reaction === "sent again"),
    listings: count(({ kind, outcome }) => kind === "list" && outcome === "ok"),
    "cursors passed on": count(({ earlier, outcome }) => earlier !== undefined && outcome === "ok"),
    "listed contexts": count(({ context, outcome }) =>
      operations[context ?? -1]?.kind === "list" && outcome === "ok"
    ),
    failovers: sum(({ status }) => status.coordinator.failovers),
    siblings: count(({ kind, values }) => kind !== "list" && values.length > 1),
    "quorum failures": sum(({ status: { coordinator: { failures } } }) =>
      Object.entries(failures).reduce((total, [code, n]) => total + (QUORUM_FAILURES.test(code) ? n : 0), 0)
    ),
    repairs: sum(({ status }) => status.coordinator.readRepairs),
    restarts: cluster.restarts,
    "hints taken": sum(({ status }) => status.hints.taken),
    "hints delivered": sum(({ status }) => status.hints.delivered),
    "hints refused": sum(({ status }) => status.hints.refused),
    "sloppy writes": sum(({ status }) => status.coordinator.sloppyPuts),
    joins: joinsOf(cluster),
    "tombstones collected": sum(({ status }) => status.store.tombstones.collected),
    pasts: past ? 1 : 0,
    "markers hit": past?.markersHit ?? 0,
    leaves: cluster.faultLog.filter(({ what }) => what === "leaves" || what === "is removed").length,
    rebalances: cluster.faultLog.filter(({ what }) => what === "rebalances").length,
    "machines added": ofSeveral("rebalances"),
    "machines replaced": Number(
      logged("is a member").filter(({ nodes }) => heirs.includes(nodes[0]!)).length > 1,
    ),
    "machines leaving": ofSeveral("leaves"),
    "machines removed": heirs.length === 0 ? ofSeveral("is removed") : 0,
    "wide joins": Number(hasWideJoin),
    "wide removals": Number(hasWideLeave || hasWideLoss),
    "lost in wide change": Number((hasWideJoin || hasWideLeave) && losses.length > 0),
    "shared disks full": Number(faults.some(({ kind, nodes }) => kind === "no-space" && nodes.length > 1)),
    "resumed moves": resumedMoves(cluster.faultLog, endsMs),
  };
}

function countTransactions(
  operations: readonly ClientOperation[],
): Record<(typeof TRANSACTION_FIGURES)[number], number> {
  const parts = operations.filter(({ transaction, isFinal }) => transaction !== undefined && !isFinal);
  const count = (isIn: (part: ClientOperation) => boolean) =>
    new Set(parts.filter(isIn).map(({ transaction }) => transaction)).size;
  return {
    commits: count((part) => !isRead(part) && part.outcome === "ok"),
    "snapshot reads": count((part) => isRead(part) && !part.expected && part.outcome === "ok"),
    "failed checks": count(({ hasFailedCheck = false }) => hasFailedCheck),
    "commits in doubt": count((part) => !isRead(part) && part.outcome === "unknown"),
    "Redis commits": count((part) => part.via !== undefined && !isRead(part) && part.outcome === "ok"),
    "broken watches": count(({ hasBrokenWatch = false }) => hasBrokenWatch),
    pipelined: count(({ pipeline, outcome }) => pipeline !== undefined && outcome === "ok"),
  };
}

/** Returns how many nodes joined the cluster during the history. */
export function joinsOf({ faultLog }: Cluster): number {
  return faultLog.filter(({ what }) => what === "is a member").length;
}
