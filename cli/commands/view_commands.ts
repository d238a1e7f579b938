import { printable } from "../../storage/util/printable.ts";
import type { Explanation, ReplicaExplanation } from "../../actors/admin_rules/explain_answer.ts";
import type { ClusterState, MemberState, RingView } from "../../actors/messages/operator_protocol.ts";
import type { HealthReport } from "../../actors/admin_rules/health_report.ts";
import type { NodeId } from "../../actors/dynamo/object/ids.ts";
import { OVERVIEW_FRESH_MS, OVERVIEW_MEMBERS } from "../../actors/messages/overview.ts";
import type { Client } from "../../net/client/client.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { command, type Context, JSON_FLAG, show, WHERE } from "../common/command.ts";
import { optional, withDefault } from "../common/flags.ts";
import * as kind from "../common/kinds.ts";
import { connectTo } from "../common/node_client.ts";
import { letterOfMember } from "../common/member_letter.ts";
import { bar, brief, duration, type Paint, size, table } from "../common/paint.ts";
import { exitCodeOf, HEALTH_EXIT, showHealth } from "./health.ts";

export const clusterState = command({
  name: "cluster-state",
  summary: "Show the cluster's members, their versions and which of them are alive, as one node sees it",
  details: HEALTH_EXIT,
  examples: ["cluster-state -p 3001", "cluster-state --json"],
  flags: { ...WHERE, ...JSON_FLAG },
  async run(flags, context) {
    await using client = await connectTo(flags, context);
    const [seen, health] = await Promise.all([client.admin("clusterState", {}), client.admin("health", {})]);
    const versions = await askVersions(client, seen.members.length, context);
    const members = seen.members.map((member) => ({ ...member, version: versions.get(member.id) ?? null }));
    show(flags, context, { ...seen, members, health }, showClusterState);
    return exitCodeOf(health);
  },
});

/** Returns the release that each member has just reported. Members that are down or silent are left out. */
async function askVersions(
  client: Pick<Client, "admin">,
  memberCount: number,
  context: Context,
): Promise<Map<NodeId, string>> {
  // Each new overview asks the next few members, and remembers the earlier reports.
  for (let asked = OVERVIEW_MEMBERS; asked < memberCount; asked += OVERVIEW_MEMBERS) {
    await client.admin("overview", {});
    await sleep((await context.environment()).clock, OVERVIEW_FRESH_MS + 50);
  }
  const { members } = await client.admin("overview", {});
  const versions = new Map<NodeId, string>();
  for (const { id, summary, overdueMs } of members) {
    if (summary !== null && overdueMs === undefined) versions.set(id, summary.version);
  }
  return versions;
}

/** What `cluster-state` shows. The version of a member that does not answer is null. */
export interface ShownClusterState extends ClusterState {
  readonly members: readonly (MemberState & { readonly version: string | null })[];
  readonly health: HealthReport;
}

export function showClusterState(state: ShownClusterState, paint: Paint): string {
  const rows = state.members.map((member) => [
    liveness(member.liveness, paint) + (member.isStaged ? ", staged" : "") +
    (member.replaces === undefined ? "" : `, replaces ${brief(member.replaces)}`),
    brief(member.id),
    member.address,
    member.zone,
    member.version ?? "",
    String(member.owns),
    String(member.incarnation),
    member.silentMs === 0 ? "" : duration(member.silentMs),
  ]);
  const headings = ["", "node", "address", "zone", "version", ">partitions", ">incarnation", "last heard"];
  const health = showHealth(state.health, paint);
  return `${health}\n${clusterInWords(state, paint)}\n\n${table(paint, headings, rows)}`;
}

function clusterInWords({ cluster, members, quorum, ring }: ClusterState, paint: Paint): string {
  const alive = members.filter((member) => member.liveness === "alive").length;
  const colour = alive === members.length ? paint.green : paint.yellow;
  const { n, r, w, sloppy } = quorum;
  return `${paint.bold(cluster)}  ${colour(`${alive} of ${members.length} alive`)}  ` +
    `N ${n} R ${r} W ${w}${sloppy ? "" : " strict"}  ring epoch ${ring.epoch}`;
}

function liveness(liveness: MemberState["liveness"], paint: Paint): string {
  if (liveness === "alive") return paint.green("● alive");
  return liveness === "suspect" ? paint.yellow("◐ suspect") : paint.red("○ down");
}

export const ring = command({
  name: "ring",
  summary: "Draw the ring: which node comes first for each partition, and each node's share",
  examples: ["ring -p 3001", "ring --json"],
  flags: { ...WHERE, ...JSON_FLAG },
  async run(flags, context) {
    await using client = await connectTo(flags, context);
    const view = await client.admin("ring", {});
    show(flags, context, view, (view, paint) => showRing(view, paint, context.terminal.columns));
  },
});

/** Show each partition as the letter of its first owner. Each line begins with the number of its first partition. */
export function showRing(view: RingView, paint: Paint, columns: number): string {
  const { members, owners } = view;
  const perLine = columns >= 72 ? 64 : 32;
  const digits = String(Math.max(0, owners.length - 1)).length;
  const lines: string[] = [];
  for (let first = 0; first < owners.length; first += perLine) {
    const cells = owners.slice(first, first + perLine).map((list) =>
      list.length === 0 ? paint.red("!") : paint.nth(list[0]!, letterOfMember(members[list[0]!]!))
    );
    lines.push(`${paint.dim(String(first).padStart(digits))} ${cells.join("")}`);
  }
  const firsts = count(members.length, owners.map((list) => list.slice(0, 1)));
  const replicas = count(members.length, owners);
  const max = Math.max(1, ...replicas);
  const rows = members.map((member, index) => [
    paint.nth(index, letterOfMember(member)),
    brief(member.id),
    member.address,
    member.zone,
    String(member.weight),
    String(firsts[index]),
    String(replicas[index]),
    member.isStaged ? "staged" : paint.nth(index, bar(replicas[index]! / max, 16)),
  ]);
  const headings = ["", "node", "address", "zone", ">weight", ">first", ">replicas", ""];
  const heading = `ring epoch ${view.epoch}: ${owners.length} partitions, ${members.length} members`;
  return `${paint.bold(heading)}\n\n${lines.join("\n")}\n\n${table(paint, headings, rows)}`;
}

function count(members: number, lists: readonly (readonly number[])[]): number[] {
  const counts = new Array<number>(members).fill(0);
  for (const index of lists.flat()) counts[index]! += 1;
  return counts;
}

export const explain = command({
  name: "explain",
  summary: "Show a key's partition and preference list, and each replica's response",
  examples: ["explain foo", "explain -p 3001 -k foo"],
  words: ["KEY"],
  wordFlags: ["key"],
  flags: {
    ...WHERE,
    key: optional(kind.text("KEY"), "The key", "k"),
    timeout: withDefault(kind.integer(1, 59_000, "MS"), 1000, "Milliseconds to wait for each replica"),
    ...JSON_FLAG,
  },
  async run(flags, context, [key = flags.key!]) {
    const request = { key: new TextEncoder().encode(key), timeoutMs: flags.timeout };
    await using client = await connectTo(flags, context);
    // The node waits up to `--timeout` for the replicas. So wait a little longer than that for the node's answer.
    const explanation = await client.admin("explain", request, { timeoutMs: flags.timeout + 1000 });
    show(flags, context, explanation, (explanation, paint) => showExplanation(key, explanation, paint));
  },
});

export function showExplanation(key: string, explanation: Explanation, paint: Paint): string {
  const rows = explanation.replicas.map((replica, index) => [
    String(index + 1),
    brief(replica.node),
    replica.address,
    liveness(replica.liveness, paint),
    answered(replica.answer, paint),
    replica.version.join(" "),
    replica.siblings.map(({ dot, sizeBytes, tombstone }) =>
      `${dot} ${tombstone ? "tombstone" : size(sizeBytes)}`
    ).join(", "),
  ]);
  const headings = ["", "node", "address", "", "answer", "version", "siblings"];
  const { partition, epoch } = explanation;
  const heading = `${
    paint.bold(printable(JSON.stringify(key)))
  }  partition ${partition}  ring epoch ${epoch}`;
  const holds = explanation.replicas.flatMap(({ address, heldBy }) =>
    heldBy === undefined ? [] : [
      `${address}: held by a transaction of node ${
        brief(heldBy.coordinator)
      }, whose ledger is in partition ${heldBy.ledger}\n`,
    ]
  );
  return [`${heading}\n`, table(paint, headings, rows), ...holds.length > 0 ? [holds.join("")] : []].join(
    "\n",
  );
}

function answered(answer: ReplicaExplanation["answer"], paint: Paint): string {
  if (answer === "found" || answer === "missing") return answer;
  if (answer === "incomplete") return paint.yellow("incomplete");
  return answer === "silent" || answer === "unreadable" ? paint.red(answer) : paint.yellow(answer);
}
