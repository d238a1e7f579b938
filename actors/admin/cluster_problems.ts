/** Finds the problems of the cluster as a whole: members that are away, lost votes, and changes and hints that wait. */

import type { NodeId } from "../dynamo/object/ids.ts";
import { majority } from "../dynamo/ring/paxos.ts";
import { isGone, receiversOf } from "../dynamo/ring/moves.ts";
import { ownersOf, type Ring, underReplicated } from "../dynamo/ring/ring.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { shellWord } from "../../storage/util/shell_word.ts";
import { counted, follow, replaceAt, restoreVotes, resume, run, runOn, startAgain } from "./advice.ts";
import { adviseReplacement, startFurtherNode } from "./server_command.ts";
import type { Finding, Problem, ProblemCode } from "../messages/verdict.ts";
import { degraded, type HealthFacts, judgeReachability } from "./health_facts.ts";

/** A broken connection is reported only after this time, because most nodes reconnect sooner. */
export const RECONNECT_MS = 5_000;

/** Undelivered hints for a live member are reported as a problem after this time. */
const HINTS_MS = 60_000;

const DISK_PROBLEMS: readonly ProblemCode[] = ["disk-full", "poisoned"];

const NO_VOTE = "has no vote on membership changes, because its data directory may have lost an earlier vote";

const SLOW = {
  "slow": {
    code: "member-slow",
    state: "is slow: its process is held up again and again",
    command: "vmstat 1 5",
    purpose: "see whether it lacks processor time or memory",
  },
  "slow-disk": {
    code: "disk-slow",
    state: "has a slow disk: a sync hangs, or its syncs take far too long",
    command: "iostat -x 1 5",
    purpose: "see whether the disk is overloaded or broken",
  },
} as const;

export function members(facts: HealthFacts): Finding[] {
  const { ring, address: own } = facts;
  return ring.members.flatMap((member): Finding[] => {
    const { id, address } = member;
    const way = judgeReachability(facts, id);
    if (way === "alive") return [];
    if (isGone(ring, id)) {
      const message =
        `the former member at ${address} is being replaced or removed: others copy its partitions`;
      return [{
        ...degraded("member-down", message, [facts.isPaused ? resume(own) : follow(own)]),
        member: address,
      }];
    }
    if (way === "unreachable") {
      const message = `${address} is alive, but this node cannot connect to it`;
      const help = [run("health", address, "try it from this machine")];
      return [{ ...degraded("member-unreachable", message, help), member: address, graceMs: RECONNECT_MS }];
    }
    const message = way === "down" ? `${address} is down` : `${address} does not answer`;
    const empty = adviseReplacement(facts, member);
    const replace = replaceAt(address, address, own, "then let it take its old place");
    const remove = run(`force-remove ${shellWord(address)}`, own, "if it will not come back, remove it");
    const help = [
      startAgain(address),
      ...way === "down" && canChangeMembers(facts) ? [empty, replace, remove] : [],
    ];
    return [{ ...degraded("member-down", message, help), member: address }];
  });
}

/** Names this node like any other member, so that the dashboard joins the reports of all members into one. */
export function slowMembers(facts: HealthFacts): Finding[] {
  return facts.ring.members.flatMap(({ id, address }) => {
    const reason = facts.demotionReasons.get(id);
    if (reason !== "slow" && reason !== "slow-disk" || judgeReachability(facts, id) !== "alive") {
      return [];
    }
    const { code, state, command, purpose } = SLOW[reason];
    const help = runOn(address, command, `${purpose} (restart no other member meanwhile)`);
    return [{ ...degraded(code, `${address} ${state}`, [help]), member: address }];
  });
}

function reached(facts: HealthFacts): number {
  return facts.ring.members.filter(({ id }) => judgeReachability(facts, id) === "alive").length;
}

function hasMajority(facts: HealthFacts): boolean {
  return 2 * reached(facts) > facts.ring.members.length;
}

export function noMajority(facts: HealthFacts): Finding | null {
  if (hasMajority(facts)) return null;
  const { ring, node } = facts;
  const message =
    `this node reaches ${reached(facts)} of ${ring.members.length} members: the others are down, ` +
    "or it is cut off from them";
  const purpose = "ask one of them from another machine: if it answers there, repair the network here";
  const other = ring.members.find(({ id }) => id !== node);
  const help = other === undefined ? [] : [run("health", other.address, purpose)];
  return degraded("no-majority", message, help);
}

/** Returns a problem that another member reports about itself. */
function reported({ reports }: HealthFacts, id: NodeId, code: ProblemCode): Problem | undefined {
  return reports.get(id)?.find((problem) => problem.code === code && problem.member === null);
}

function hasLostVote(facts: HealthFacts, id: NodeId): boolean {
  return id === facts.node ? facts.hasLostVote : reported(facts, id, "no-vote") !== undefined;
}

/** Whether a member can vote on a ring change now. Another live member can, unless it has reported otherwise. */
function mayVote(facts: HealthFacts, id: NodeId): boolean {
  const isWaiting = id === facts.node ? facts.isMoved : reported(facts, id, "unconfirmed") !== undefined;
  return judgeReachability(facts, id) === "alive" && !isWaiting && !hasLostVote(facts, id);
}

function canChangeMembers(facts: HealthFacts): boolean {
  return facts.ring.members.filter(({ id }) => mayVote(facts, id)).length >= majority(facts.ring);
}

/** Whether so many members have lost their right to vote (after a restore) that no ring change can get a majority. */
function needsRestoredVotes(facts: HealthFacts): boolean {
  const { members } = facts.ring;
  return members.length > 1 &&
    members.filter(({ id }) => !hasLostVote(facts, id)).length < majority(facts.ring);
}

export function noVote(facts: HealthFacts): Finding | null {
  const { hasLostVote, ring, address, node, seeds } = facts;
  const others = ring.members.filter(({ id }) => id !== node);
  if (!hasLostVote || others.length === 0) return null;
  const message = `this node ${NO_VOTE}`;
  if (needsRestoredVotes(facts)) return degraded("no-vote", message, [restoreVotes(address)]);
  const voters = others.filter(({ id }) => facts.reports.has(id) && mayVote(facts, id));
  const known = (voters[0] ?? others[0]!).address;
  const replace = (condition: string) => {
    const empty = startFurtherNode(facts, seeds, false, `${condition}start an empty node`);
    return [empty.help, replaceAt(address, empty.address, known, "then let it replace this node")];
  };
  const help = voters.length >= majority(ring) ? replace("") : [
    ...replace("if more than half of the members are up and can vote, "),
    restoreVotes(address, "if at least half of the members have no vote: "),
  ];
  return degraded("no-vote", message, help);
}

export function noVotingMajority(facts: HealthFacts): Finding | null {
  if (!needsRestoredVotes(facts)) return null;
  const { ring: { members }, address } = facts;
  const lost = members.filter(({ id }) => hasLostVote(facts, id)).length;
  const message = `the membership cannot change: ${lost} of ${members.length} members ${
    lost === 1 ? "has" : "have"
  } no vote`;
  return { ...degraded("no-voting-majority", message, [restoreVotes(address)]), forMs: 0 };
}

export function othersWithoutVote(facts: HealthFacts): Finding[] {
  const isStuck = needsRestoredVotes(facts);
  return facts.ring.members.flatMap(({ id, address }) => {
    const problem = reported(facts, id, "no-vote");
    if (problem === undefined || isGone(facts.ring, id)) return [];
    const help = isStuck ? restoreVotes(facts.address) : run("status", address, "see what helps there");
    return [{
      ...degraded("no-vote", `${address} ${NO_VOTE}`, [help]),
      member: address,
      forMs: problem.forMs,
    }];
  });
}

export function changeWaits(facts: HealthFacts): Finding | null {
  const { ring, address: own } = facts;
  if (ring.change === null) return null;
  const away = ring.members.filter(({ id }) => !isGone(ring, id) && judgeReachability(facts, id) !== "alive");
  const [first] = away;
  if (first === undefined) return null;
  const message = `a membership change waits for ${away.map(({ address }) => address).join(", ")}`;
  return degraded("change-waits", message, [
    startAgain(first.address),
    run(`force-remove ${shellWord(first.address)}`, own, "if it will not come back, continue without it"),
    run("cancel", own, "or cancel the change"),
  ]);
}

/** Returns the members for which the membership change waits, each with the problem codes that would block it. */
export function neededByChange(ring: Ring): Map<NodeId, readonly ProblemCode[]> {
  const needed = new Map<NodeId, readonly ProblemCode[]>();
  if (ring.change === null) return needed;
  const need = (id: NodeId, code: ProblemCode) => {
    if (!isGone(ring, id)) needed.set(id, [...new Set([...needed.get(id) ?? DISK_PROBLEMS, code])]);
  };
  const { motions, leaving } = ring.change;
  for (const motion of motions) {
    if (motion.phase === "copying") receiversOf(ring, motion).forEach((id) => need(id, "paused"));
    else ownersOf(ring, motion.partition).owners.forEach(({ id }) => need(id, "incomplete"));
  }
  // Once no partition has to move any more, the change waits only for the leaving member to hand over its hints.
  if (motions.length === 0 && leaving !== null) need(leaving, "paused");
  return needed;
}

/** Reports that a membership change waits for the live member at `address`, because that member has `problem`. */
export function changeWaitsFor(address: string, { code, message, forMs }: Problem): Problem {
  const help = code === "paused" ? resume(address) : run("status", address, "see what helps there");
  const waits = `a membership change waits for ${address}, which reports: ${message}`;
  return { ...degraded("change-waits", waits, [help]), member: address, forMs };
}

export function hints(facts: HealthFacts): Finding[] {
  const { ring, isPaused, address: own } = facts;
  return facts.hints.flatMap(({ node, count, bytes }): Finding[] => {
    const address = ring.members.find(({ id }) => id === node)?.address ?? node;
    const found: Finding[] = [];
    if (10 * bytes >= 9 * LIMITS.hintTargetBytes) {
      const message = `this node has hardly any room left for the writes that it keeps for ${address}`;
      found.push({ ...degraded("hints-full", message, [startAgain(address)]), member: address });
    }
    if (count > 0 && judgeReachability(facts, node) === "alive") {
      const writes = counted(count, "write");
      const message = `${writes} kept for ${address} cannot be delivered, although it is alive`;
      const help = isPaused ? resume(own) : run("status", address, "see its problems");
      found.push({ ...degraded("hints-stuck", message, [help]), member: address, graceMs: HINTS_MS });
    }
    return found;
  });
}

export function tooFewMembers(facts: HealthFacts): Finding | null {
  const { ring, asks, seeds } = facts;
  if (!underReplicated(ring) || asks !== null) return null;
  const { members, n } = ring;
  const copies = members.length === 1 ? "1 copy of each key is" : `${members.length} copies of each key are`;
  const message = `only ${copies} kept instead of ${n}: the cluster has ${counted(members.length, "member")}`;
  return degraded("under-replicated", message, [startFurtherNode(facts, seeds, true, "add a node").help]);
}
