/** Finds the problems of a node, and the commands that help. Each function looks for one kind of problem. */

import type { Liveness } from "../dynamo/gossip/rumour.ts";
import type { HintTarget } from "../messages/handoff_protocol.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { majority } from "../dynamo/ring/paxos.ts";
import { isGone, isStaying, receiversOf } from "../dynamo/ring/moves.ts";
import { effectiveQuorum, type Member, ownersOf, type Ring, underReplicated } from "../dynamo/ring/ring.ts";
import type { DiskSpace } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { shellWord } from "../../storage/util/shell_word.ts";
import { are, counted, follow, replaceAt, restoreVotes, resume, run, runOn, startAgain } from "./advice.ts";
import type { CertificateStatus, MemberSettings } from "../messages/operator_protocol.ts";
import { adviseReplacement, restartCommand, type ServerFlags, startFurtherNode } from "./server_command.ts";
import { settingsProblems } from "./settings_problems.ts";
import { type Finding, type Help, type Problem, type ProblemCode, worstFirst } from "../messages/verdict.ts";

/** How this node reaches a member. `unreachable`: gossip says that it is alive, but there is no connection to it. */
export type Reachability = Liveness | "unreachable";

export interface HealthFacts {
  readonly node: NodeId;
  readonly address: string;
  readonly directory: string;
  /** The settings of this node that differ from the defaults. */
  readonly flags: ServerFlags;
  readonly ring: Ring;
  readonly quorum: { readonly r: number; readonly w: number; readonly sloppy: boolean };
  readonly reach: ReadonlyMap<NodeId, Reachability>;
  /** The members that refuse this node, because they do not reach it at its new address. */
  readonly notReachedBy: ReadonlySet<NodeId>;
  readonly isStopping: boolean;
  /** The seeds through which this node tries to join a cluster, and their last refusal; null if it is not joining. */
  readonly asks: { readonly seeds: readonly string[]; readonly refusal: HandshakeRefusal | null } | null;
  readonly writesBlocked: boolean;
  /** Whether other members have confirmed that this node's data is not an old copy. If not, reads ignore this node. */
  readonly isConfirmed: boolean;
  /** Whether the data directory was moved or restored, and some members have not accepted this node since then. */
  readonly isMoved: boolean;
  /** Whether this node may have forgotten how it voted on a membership change, for example after a restore. */
  readonly hasLostVote: boolean;
  /** The problems that other members report. Contains only members that were asked and have answered. */
  readonly reports: ReadonlyMap<NodeId, readonly Problem[]>;
  /** The settings of this node, and of the members that were asked and have answered. */
  readonly settings: ReadonlyMap<NodeId, MemberSettings>;
  /** Why writes to the replica store, or to the node's other files, fail: a full disk or an earlier I/O error. */
  readonly refusing: { readonly store: string | null; readonly others: string | null };
  readonly space: DiskSpace | null;
  /** The size of the replica store on the disk. */
  readonly storeBytes: number;
  readonly certificates: readonly CertificateStatus[];
  /** This machine's time, in milliseconds since 1970. */
  readonly wallMs: number;
  readonly damagedFiles: number;
  readonly incomplete: ReadonlySet<number>;
  readonly hints: readonly HintTarget[];
  readonly clockAheadMs: number | null;
  readonly seeds: readonly string[];
  readonly isPaused: boolean;
  /** The number of recent requests that were answered, and the number that failed for each error code. */
  readonly requests: { readonly answered: number; readonly failed: Readonly<Record<string, number>> };
}

export interface HandshakeRefusal {
  readonly by: string;
  readonly code: string;
  readonly message: string;
}

/** Clock skew is reported only from this size on. Smaller skew is normal on machines without a time server. */
const CLOCK_MS = 5_000;
/** A broken connection is reported only after this time, because most nodes reconnect sooner. */
const RECONNECT_MS = 5_000;
const VOTE_MS = 5_000;
/** Undelivered hints for a live member are reported as a problem after this time. */
const HINTS_MS = 60_000;
/** Failed requests are reported only if there were at least 10 recent requests, and at least 1 in 10 has failed. */
const FEW_REQUESTS = 10;
/** A disk is reported if less than this share of it is free. */
const LOW_SHARE = 0.15;
/** A large disk that mostly holds other files is not reported while it has this much room, and the store can double. */
const AMPLE_BYTES = 5 * 2 ** 30;
const DAY_MS = 86_400_000;
/** A certificate is reported this long before it expires. Tools that renew certificates usually act at 30 days. */
const CERTIFICATE_MS = 28 * DAY_MS;
const DISK_PROBLEMS: readonly ProblemCode[] = ["disk-full", "poisoned"];
const NO_VOTE = "has no vote on membership changes, because its data directory may have lost an earlier vote";

export function findProblems(facts: HealthFacts): Finding[] {
  const found = [
    stopping(facts),
    notAdmitted(facts),
    notReached(facts),
    noQuorum(facts),
    requestsFail(facts),
    writesHeldUp(facts),
    ...refusals(facts),
    diskLow(facts),
    certificateExpires(facts),
    unconfirmed(facts),
    ...members(facts),
    noMajority(facts),
    changeWaits(facts),
    damaged(facts),
    incomplete(facts),
    ...hints(facts),
    noVotingMajority(facts),
    noVote(facts),
    ...othersWithoutVote(facts),
    ...settingsProblems(facts),
    clockOff(facts),
    paused(facts),
    tooFewMembers(facts),
  ].filter((one) => one !== null);
  return worstFirst(found);
}

function failing(code: ProblemCode, message: string, help: readonly Help[]): Finding {
  return { code, member: null, severity: "failing", message, help };
}

function degraded(code: ProblemCode, message: string, help: readonly Help[]): Finding {
  return { code, member: null, severity: "degraded", message, help };
}

// --- requests fail ---------------------------------------------------------------------------------------------

function stopping(facts: HealthFacts): Finding | null {
  const { isStopping, ring, node } = facts;
  if (!isStopping) return null;
  const other = ring.members.find(({ id }) => id !== node && judgeReachability(facts, id) === "alive");
  const help = other === undefined ? [] : [run("health", other.address, "ask another member meanwhile")];
  return failing("stopping", "this node is stopping: it takes no new requests", help);
}

function notAdmitted(facts: HealthFacts): Finding | null {
  const { asks, address, directory } = facts;
  if (asks === null) return null;
  const { seeds, refusal } = asks;
  const [seed = ""] = refusal === null ? seeds : [refusal.by];
  if (refusal?.code === "address-taken") {
    const message =
      `this node refuses writes: it is not in the cluster at ${seed}, but its address ${address} belongs to a ` +
      "member there";
    const purpose = "wrong directory? stop this node, and start it with the right one as DIR";
    const restart = runOn(address, restartCommand(facts, seed, { "storage-path": "DIR" }), purpose);
    const lost = "data lost? wait until that member counts as down (about 10 s), then take its place";
    const takeOver = replaceAt(address, address, seed, lost);
    return failing("not-let-in", message, [restart, takeOver]);
  }
  const why = refusal === null ? `no answer from ${seeds.join(", ")}` : `${refusal.by}: ${refusal.message}`;
  const message =
    `this node has not joined the cluster yet; it keeps trying, and refuses writes until then (${why})`;
  // If a setting differs from the cluster's, the refusal ends with the command-line flag to use. Extract that flag.
  const [, flag, value] = refusal?.code === "mismatch" ? / --([\w-]+) (.+)$/.exec(refusal.message) ?? [] : [];
  const again = `stop this node, remove ${directory} (it has no keys), and start the node again with`;
  const help = flag === undefined
    ? run("health", seed, "see whether that node is well")
    : runOn(address, restartCommand(facts, seed, { [flag]: value! }), again);
  return failing("not-let-in", message, [help]);
}

function notReached({ ring, address, notReachedBy }: HealthFacts): Finding | null {
  const refusers = ring.members.filter(({ id }) => notReachedBy.has(id)).map((member) => member.address);
  if (refusers.length === 0) return null;
  const message = `this node's new address ${address} is not reached by ${refusers.join(", ")}: ` +
    "start the node with a --host and an --advertise at which all members reach it";
  const help = [run("health", address, `try the address on the machine of ${refusers[0]}`)];
  return (2 * refusers.length >= ring.members.length ? failing : degraded)("not-reached", message, help);
}

/** Finds partitions for which requests fail, because too few replicas can serve them. */
function noQuorum(facts: HealthFacts): Finding | null {
  const { ring, node, quorum, refusing, writesBlocked, isConfirmed, asks } = facts;
  if (asks !== null) return null;
  const { r, w } = effectiveQuorum(ring, ring.n, quorum.r, quorum.w);
  const isThere = ({ id }: Member) => judgeReachability(facts, id) === "alive";
  const takes = (member: Member) =>
    isThere(member) && (member.id !== node || refusing.store === null && !writesBlocked && isConfirmed);
  if (facts.incomplete.size === 0 && ring.members.every(takes)) return null;
  const standIns = new Set(ring.members.filter((member) => isThere(member) && isStaying(ring, member.id)));
  const [reads, writes] = [new Set<number>(), new Set<number>()];
  for (let partition = 0; partition < ring.partitions; partition++) {
    const { owners, others } = ownersOf(ring, partition);
    const isRead = (member: Member) =>
      isThere(member) && (member.id !== node || isConfirmed && !facts.incomplete.has(partition));
    if (owners.filter(isRead).length < Math.min(r, owners.length)) reads.add(partition);
    // While a partition moves, acknowledgements of stand-ins do not count towards W: see `write_quorum.ts`.
    const mayStandIn = quorum.sloppy && others.length === 0;
    const spare = mayStandIn ? standIns.size - owners.filter((member) => standIns.has(member)).length : 0;
    const isWritten = (list: readonly Member[]) =>
      list.filter(takes).length + spare >= Math.min(w, list.length);
    if (!isWritten(owners) || others.length > 0 && !isWritten(others)) writes.add(partition);
  }
  if (reads.size + writes.size === 0) return null;
  const lost = new Set([...reads, ...writes]).size;
  const some = `${lost} of ${ring.partitions} partitions cannot be`;
  const which = lost === ring.partitions ? "no key can be" : some;
  const what = reads.size === 0 ? "written" : writes.size === 0 ? "read" : "read or written";
  const away = ring.members.filter((member) => !isThere(member) && !isGone(ring, member.id));
  const help = away.map(({ address }) => startAgain(address, address));
  const ownHelp = refusals(facts).flatMap((refusal) => refusal.help);
  return failing("no-quorum", `${which} ${what}: too few replicas can serve`, [...help, ...ownHelp]);
}

/** Reports failed requests whose cause the other checks do not find, for example full disks of two other members. */
function requestsFail({ requests: { answered, failed }, address }: HealthFacts): Finding | null {
  const codes = Object.keys(failed).filter((code) => failed[code]! > 0);
  const failures = codes.reduce((sum, code) => sum + failed[code]!, 0);
  const all = answered + failures;
  if (all < FEW_REQUESTS || failures * FEW_REQUESTS < all) return null;
  const message = `${failures} of the last ${all} requests failed (${codes.join(", ")})`;
  const help = [run("cluster-state", address, "see the state of each member")];
  const severity = failures * 2 >= all ? "failing" : "degraded";
  return { code: "requests-fail", member: null, severity, message, help };
}

function writesHeldUp({ writesBlocked, asks, address }: HealthFacts): Finding | null {
  if (!writesBlocked || asks !== null) return null;
  const help = [run("cluster-state", address, "see which member is down")];
  const message = "writes wait for a vote on a membership change, and the vote waits for a member";
  return { ...failing("writes-held-up", message, help), graceMs: VOTE_MS };
}

// --- this node needs attention ---------------------------------------------------------------------------------

/** Reports why this node's disk takes no writes. A problem of both the store and the journal is reported once. */
function refusals({ refusing: { store, others }, directory, address }: HealthFacts): Finding[] {
  const found: Finding[] = [];
  for (const [what, why] of [["the store", store], ["this node's journal", others]] as const) {
    if (why === null) continue;
    const code = why.startsWith("full") ? "disk-full" : "poisoned";
    if (found.some((one) => one.code === code)) continue;
    const restart = "restart this node; if it happens again, stop it and check its data";
    const help = code === "disk-full"
      ? runOn(address, `df -h ${shellWord(directory)}`, "make room; no restart is needed")
      : runOn(address, `denamo storage verify ${shellWord(directory)}`, restart);
    found.push(degraded(code, `${what} takes no writes (${why})`, [help]));
  }
  return found;
}

function diskLow(facts: HealthFacts): Finding | null {
  const { space, storeBytes, directory, address } = facts;
  if (space === null || refusals(facts).some(({ code }) => code === "disk-full")) return null;
  const { freeBytes, totalBytes } = space;
  if (freeBytes >= Math.min(LOW_SHARE * totalBytes, Math.max(AMPLE_BYTES, storeBytes))) return null;
  const free = `${Math.floor(freeBytes / 2 ** 20)} MiB (${Math.floor(100 * freeBytes / totalBytes)} %)`;
  const help = runOn(
    address,
    `df -h ${shellWord(directory)}`,
    "make room, or add a node, before writes are refused",
  );
  return degraded("disk-low", `the disk is almost full: ${free} are free`, [help]);
}

/** Reports the certificate that expires first, if it does so soon. */
function certificateExpires({ certificates, wallMs, address }: HealthFacts): Finding | null {
  const [first] = certificates.toSorted((a, b) => a.expiresMs - b.expiresMs);
  if (first === undefined || first.expiresMs - wallMs > CERTIFICATE_MS) return null;
  const { setting, subject, expiresMs } = first;
  const days = Math.floor((expiresMs - wallMs) / DAY_MS);
  const when = days < 0
    ? "has expired"
    : `expires in ${days === 0 ? "less than a day" : counted(days, "day")}`;
  const purpose =
    `replace the certificate in the file of ${setting}; no restart is needed; then check it with`;
  const message = `the certificate "${subject}" in ${setting} ${when}`;
  return degraded("certificate-expires", message, [run("health", address, purpose)]);
}

function unconfirmed(facts: HealthFacts): Finding | null {
  const { isConfirmed, isMoved, ring, node, asks } = facts;
  const others = ring.members.filter(({ id }) => id !== node);
  if (isConfirmed || asks !== null || others.length === 0) return null;
  const silent = others.filter(({ id }) => !isGone(ring, id) && judgeReachability(facts, id) !== "alive");
  const awaited = silent.length > 0 ? silent : others;
  const help = awaited.map(({ address }) => run("health", address, `see whether ${address} answers`));
  if (isMoved) {
    const who = silent.length === 0
      ? ""
      : `; no answer from ${silent.map(({ address }) => address).join(", ")}`;
    const message =
      "this node's directory was moved or restored: the node does not vote or count for reads " +
      `until all other members have confirmed it${who}`;
    return degraded("unconfirmed", message, help);
  }
  const message = "this node's answers do not count yet: other members must confirm that its data is current";
  return { ...degraded("unconfirmed", message, help), graceMs: RECONNECT_MS };
}

function damaged({ damagedFiles, address }: HealthFacts): Finding | null {
  if (damagedFiles === 0) return null;
  const files = counted(damagedFiles, "file");
  const message = `${files} of the store ${are(damagedFiles)} damaged, and being rebuilt`;
  return degraded("damaged", message, [follow(address)]);
}

function incomplete({ incomplete: { size }, isPaused, address }: HealthFacts): Finding | null {
  if (size === 0) return null;
  const partitions = counted(size, "partition");
  const message = `${partitions} may lack writes, and ${are(size)} fetched from the other owners`;
  return degraded("incomplete", message, [isPaused ? resume(address) : follow(address)]);
}

function noVote(facts: HealthFacts): Finding | null {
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

function clockOff({ clockAheadMs, address }: HealthFacts): Finding | null {
  if (clockAheadMs === null || Math.abs(clockAheadMs) < CLOCK_MS) return null;
  const seconds = Math.round(Math.abs(clockAheadMs) / 1000);
  const way = clockAheadMs > 0 ? "ahead of" : "behind";
  const help = [runOn(address, "timedatectl set-ntp true", "let the system set the clock")];
  return degraded("clock-off", `this machine's clock is ${seconds} s ${way} the other members' clocks`, help);
}

function paused({ isPaused, address }: HealthFacts): Finding | null {
  if (!isPaused) return null;
  const message = "background work is paused: nothing is repaired or copied";
  return degraded("paused", message, [resume(address)]);
}

// --- the cluster needs attention -------------------------------------------------------------------------------

function members(facts: HealthFacts): Finding[] {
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

/** Returns whether a member can be reached. A member that gossip has not mentioned yet counts as alive. */
function judgeReachability({ node, reach }: HealthFacts, id: NodeId): Reachability {
  return id === node ? "alive" : reach.get(id) ?? "alive";
}

function reached(facts: HealthFacts): number {
  return facts.ring.members.filter(({ id }) => judgeReachability(facts, id) === "alive").length;
}

function hasMajority(facts: HealthFacts): boolean {
  return 2 * reached(facts) > facts.ring.members.length;
}

function noMajority(facts: HealthFacts): Finding | null {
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

function noVotingMajority(facts: HealthFacts): Finding | null {
  if (!needsRestoredVotes(facts)) return null;
  const { ring: { members }, address } = facts;
  const lost = members.filter(({ id }) => hasLostVote(facts, id)).length;
  const message = `the membership cannot change: ${lost} of ${members.length} members ${
    lost === 1 ? "has" : "have"
  } no vote`;
  return { ...degraded("no-voting-majority", message, [restoreVotes(address)]), forMs: 0 };
}

function othersWithoutVote(facts: HealthFacts): Finding[] {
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

function changeWaits(facts: HealthFacts): Finding | null {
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

function hints(facts: HealthFacts): Finding[] {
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

function tooFewMembers(facts: HealthFacts): Finding | null {
  const { ring, asks, seeds } = facts;
  if (!underReplicated(ring) || asks !== null) return null;
  const { members, n } = ring;
  const copies = members.length === 1 ? "1 copy of each key is" : `${members.length} copies of each key are`;
  const message = `only ${copies} kept instead of ${n}: the cluster has ${counted(members.length, "member")}`;
  return degraded("under-replicated", message, [startFurtherNode(facts, seeds, true, "add a node").help]);
}
