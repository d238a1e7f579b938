/**
 * Guarantee 5 has an exception: a Redis command that got no response may take effect late, even overwriting later
 * writes. This module computes how late, so that the checkers tolerate no more than necessary. It relies on the
 * simulator's log of injected faults, and never on what a node reports about itself.
 *
 * - A command may run until the node's deadline, which counts from the command's arrival. The client may have given up
 *   earlier, or the node may have crashed after forwarding the command. In a pipeline, the deadline counts from the
 *   command's turn.
 * - A command does not carry the time at which it was sent. It can therefore run late if it is delayed by a fault that
 *   the node cannot detect.
 * - A node must detect a long pause, and the loss of contact with a majority. A command that one of these faults
 *   delayed may not run late.
 * - A running node responds to every command that it has executed before it closes the connection.
 */

import type { FaultLogEntry } from "../../../net/test_cluster/nemesis.ts";
import { type Fault, FAULTS } from "../../../storage/env/simulated/faults.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { ClientOperation } from "./history.ts";

/** A node must detect a network partition that lasts this long, even if its clock runs at the slowest rate. */
export const NOTICED_CUT_MS = 2_500;
/** A node must detect that its process was paused for this long, even if its clock runs at the slowest rate. */
const NOTICED_PAUSE_MS = 2_500;
/** Without faults, a command reaches its node within this time. */
const TRAVEL_MS = 5;

/**
 * Decides what the checkers may assume about a Redis command that got no response. Returns `outcome: "failed"` if the
 * command certainly never runs, `lateUntilMs` if it may run late, and an empty object otherwise.
 */
export function judgeUnanswered(
  { unanswered, endMs }: Pick<ClientOperation, "unanswered" | "endMs">,
  faultLog: readonly FaultLogEntry[],
  { members }: { readonly members: number },
): Partial<Pick<ClientOperation, "outcome" | "lateUntilMs">> {
  if (unanswered === undefined) return {};
  const { node, waitedMs, end, hasServed, turns = 1 } = unanswered;
  const sentMs = endMs - waitedMs;
  const healedMs = faultLog.find(({ what }) => what === "everything heals")?.atMs ?? Infinity;
  const faults = faultLog.flatMap(({ fault, atMs }) =>
    fault ? [{ ...fault, atMs, lastsMs: Math.min(fault.lastsMs, healedMs - atMs) }] : []
  )
    .filter(({ nodes }) => nodes.length === 0 || nodes.includes(node));
  if (end === "closed" && !faults.some((fault) => fault.atMs <= endMs && mayEndPort(fault))) {
    return { outcome: "failed" };
  }
  const lasting = faults.filter(({ atMs, lastsMs }) => atMs + lastsMs > sentMs);
  const isNoticed = (fault: Fault) => {
    // A pause does not affect a process that starts during it, so a restarted node cannot be expected to detect it.
    const restarts = faults.some(({ kind, atMs, lastsMs }) =>
      (FAULTS[kind].process || kind === "rebalance") && atMs < sentMs && atMs + lastsMs >= fault.atMs
    );
    if (fault.kind === "pause") return fault.lastsMs > NOTICED_PAUSE_MS && !restarts;
    return cutsOffInput(fault) && fault.lastsMs >= NOTICED_CUT_MS && hasServed && members >= 3;
  };
  const delays = lasting.filter(({ kind, atMs }) => kind === "message-delay" && atMs <= sentMs);
  let arrivalMs = sentMs + TRAVEL_MS + Math.max(0, ...delays.map(({ amount }) => amount));
  const holds = lasting.filter(holdsInput);
  for (const { atMs, lastsMs } of holds) {
    if (atMs <= arrivalMs) arrivalMs = Math.max(arrivalMs, atMs + lastsMs);
  }
  const holdsAllTheWay = ({ atMs, lastsMs }: Fault) => atMs <= sentMs && atMs + lastsMs >= arrivalMs;
  if (holds.filter(holdsAllTheWay).some(isNoticed)) return {};
  const rates = lasting.filter(({ kind }) => kind === "clock-drift").map(({ amount }) => amount);
  return { lateUntilMs: arrivalMs + turns * LIMITS.defaultDeadlineMs / Math.min(1, ...rates) };
}

/**
 * Whether this fault may crash or stop the node's Redis listener, immediately or later, and so close its connections.
 * Killing the process does not count, because that resets the connections instead.
 */
function mayEndPort({ kind }: Fault): boolean {
  const { process, isMembership = false } = FAULTS[kind];
  return kind === "actor-crash" || kind === "stop" || isMembership ||
    process?.startsWith("restarted") === true;
}

/** Whether this fault is a network partition that blocks all traffic to the node, from both peers and clients. */
function cutsOffInput({ kind, amount, draw }: Fault): boolean {
  return amount >= 0.5 && (kind === "two-way-partition" || kind === "one-way-partition" && draw % 2 === 1);
}

/** Whether this fault may delay a command in the network, in a socket buffer, or in a connection not yet accepted. */
function holdsInput(fault: Fault): boolean {
  return cutsOffInput(fault) ||
    ["pause", "slow-node", "no-descriptor", "reset-before-accept"].includes(fault.kind);
}
