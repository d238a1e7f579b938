/** The steps by which `shrink.ts` makes a plan smaller: leave out parts of it, or simplify the rest. */

import { counted } from "../../../cli/common/paint.ts";
import type { Fault } from "../../../storage/env/simulated/faults.ts";
import { callsOf, keysUsedBy, type Plan, type PlannedCall } from "./plan.ts";

/** The indexes of the clients that make calls. */
export function busyClients({ clients }: Plan): number[] {
  return clients.flatMap((calls, index) => calls.length > 0 ? [index] : []);
}

/**
 * Keeps only the calls of these clients. The other clients stay in the list without calls, because a client's position
 * determines which node it connects to.
 */
export function withClients(plan: Plan, busy: ReadonlySet<number>): Plan {
  return { ...plan, clients: plan.clients.map((calls, index) => busy.has(index) ? calls : []) };
}

/** Returns the plan with only the calls in `kept`. */
export function withCalls(plan: Plan, kept: ReadonlySet<PlannedCall>): Plan {
  return { ...plan, clients: plan.clients.map((calls) => calls.filter((call) => kept.has(call))) };
}

function mapCalls(plan: Plan, change: (call: PlannedCall) => PlannedCall): Plan {
  return { ...plan, clients: plan.clients.map((calls) => calls.map(change)) };
}

const ENDS = [1 / 2, 3 / 4, 7 / 8] as const;

/** Truncates a plan at `forMs`. Earlier events are unaffected, so an early failure still occurs. */
export function cutOff(plan: Plan, forMs: number): Plan {
  return {
    ...plan,
    forMs,
    clients: plan.clients.map((calls) => calls.filter(({ atMs }) => atMs <= forMs)),
    faults: plan.faults.filter(({ atMs }) => atMs <= forMs),
  };
}

/** Returns copies of the plan without its last half, quarter or eighth. */
export function earlierEnd(plan: Plan): Plan[] {
  const ends = ENDS.map((share) => Math.round(plan.forMs * share)).filter((forMs) => forMs < plan.forMs);
  return ends.map((forMs) => cutOff(plan, forMs));
}

/** Simplifications that shorten a history without removing calls or faults. Each returns candidates, simplest first. */
export const QUICKER: readonly ((plan: Plan) => Plan[])[] = [shorter, denser];

/** Simplifications other than removing calls and faults, such as fewer nodes, fewer keys or default settings. */
export const SIMPLER: readonly ((plan: Plan) => Plan[])[] = [
  fewerNodes,
  noJoins,
  noPast,
  noBackups,
  noAudits,
  plainEngine,
  usualSizes,
  usualLimits,
  fastReads,
  simplerQuorum,
  fewerKeys,
  fewerClients,
  plainerCalls,
  shorterFaults,
];

/** Returns plans with fewer nodes. The faults of removed nodes are either dropped or moved to the remaining nodes. */
function fewerNodes(plan: Plan): Plan[] {
  return Array.from({ length: plan.nodes - 1 }, (_, index) => index + 1).flatMap((nodes) => {
    const spared = (fault: Fault) => ({ ...fault, nodes: fault.nodes.filter((node) => node < nodes) });
    const passedOn = (fault: Fault) => ({
      ...fault,
      nodes: [...new Set(fault.nodes.map((node) => node % nodes))],
    });
    const rest = plan.faults.filter(({ nodes: befell }) =>
      befell.length === 0 || befell.some((n) => n < nodes)
    );
    const members = Math.min(plan.members, nodes);
    return [rest.map(spared), plan.faults.map(passedOn)].map((faults) => ({
      ...plan,
      nodes,
      members,
      faults,
    }));
  });
}

/** Returns a plan in which all nodes are members from the start, instead of joining later. */
function noJoins(plan: Plan): Plan[] {
  if (plan.members === plan.nodes) return [];
  return [{
    ...plan,
    members: plan.nodes,
    faults: plan.faults.filter(({ kind }) => kind !== "join"),
  }];
}

function noBackups({ backupsAtMs, ...rest }: Plan): Plan[] {
  return backupsAtMs ? [rest] : [];
}

function noAudits({ audits, ...rest }: Plan): Plan[] {
  return audits ? [rest] : [];
}

function noPast({ hasPast, ...rest }: Plan): Plan[] {
  return hasPast ? [rest] : [];
}

/** Returns a plan that uses the simplest storage engine, `memory`. */
function plainEngine(plan: Plan): Plan[] {
  return plan.engine === "memory" ? [] : [{ ...plan, engine: "memory" }];
}

/** Returns plans in which either the number of partitions or the size of scan pages is reset to its default. */
function usualSizes(plan: Plan): Plan[] {
  const { partitions, pageKeys, ...rest } = plan;
  return [
    ...partitions === undefined ? [] : [{ ...rest, ...(pageKeys && { pageKeys }) }],
    ...pageKeys === undefined ? [] : [{ ...rest, ...(partitions && { partitions }) }],
  ];
}

/** Returns one plan for each overridden resource limit, in which that limit is reset to its production value. */
function usualLimits(plan: Plan): Plan[] {
  const entries = Object.entries(plan.limits ?? {});
  return entries.map((_, index) => ({ ...plan, limits: Object.fromEntries(entries.toSpliced(index, 1)) }));
}

function fastReads({ reads, ...rest }: Plan): Plan[] {
  return reads === undefined ? [] : [rest];
}

const QUORUMS = [[1, 1, 1], [2, 1, 2], [2, 2, 1], [3, 2, 2]] as const;

function simplerQuorum(plan: Plan): Plan[] {
  const { n, r, w } = plan.quorum;
  const now = QUORUMS.findIndex((quorum) => quorum.join() === [n, r, w].join());
  return QUORUMS.slice(0, now < 0 ? undefined : now).map(([n, r, w]) => ({ ...plan, quorum: { n, r, w } }));
}

function fewerKeys(plan: Plan): Plan[] {
  const used = [...new Set(plan.clients.flat().flatMap(keysUsedBy))].sort((a, b) => a - b);
  if (plan.types) {
    // Keys of different types cannot be merged into one, so only remove the unused keys.
    const kept = used.length === 0 ? [0] : used;
    if (kept.length === plan.keys) return [];
    const types = kept.map((key) => plan.types![key]!);
    const renumber = <T extends { readonly key: number }>(user: T): T => ({
      ...user,
      key: kept.indexOf(user.key),
    });
    return [{
      ...mapCalls(
        plan,
        (call) => ({ ...renumber(call), ...(call.parts && { parts: call.parts.map(renumber) }) }),
      ),
      types,
      keys: kept.length,
    }];
  }
  const max = Math.min(plan.keys - 1, Math.max(1, used.length));
  return Array.from({ length: max }, (_, index) => {
    const keys = index + 1;
    return { ...mapCalls(plan, (call) => ({ ...call, key: used.indexOf(call.key) % keys })), keys };
  });
}

function fewerClients(plan: Plan): Plan[] {
  const clients = plan.clients.filter((calls) => calls.length > 0);
  return clients.length < plan.clients.length ? [{ ...plan, clients }] : [];
}

/** Returns plans that end as soon as the last call or fault has begun, or as soon as the last fault is over. */
function shorter(plan: Plan): Plan[] {
  const begun = Math.max(
    0,
    ...plan.faults.map(({ atMs }) => atMs),
    ...plan.clients.flat().map((c) => c.atMs),
  );
  const over = Math.max(begun, ...plan.faults.map(({ atMs, lastsMs }) => atMs + lastsMs));
  return [begun, over].filter((forMs) => forMs < plan.forMs).map((forMs) => ({ ...plan, forMs }));
}

/** Returns a plan in which all start times and the total duration are halved. */
function denser(plan: Plan): Plan[] {
  const sooner = <T extends { readonly atMs: number }>(event: T) => ({
    ...event,
    atMs: Math.floor(event.atMs / 2),
  });
  if (plan.forMs < 100) return [];
  const forMs = Math.floor(plan.forMs / 2);
  return [{ ...mapCalls(plan, sooner), faults: plan.faults.map(sooner), forMs }];
}

function plainerCalls(plan: Plan): Plan[] {
  const calls = plan.clients.flat();
  return [
    ...calls.some(({ sizeBytes }) => sizeBytes > 0) ? [mapCalls(plan, (c) => ({ ...c, sizeBytes: 0 }))] : [],
    ...calls.some(({ quorum }) => quorum > 0) ? [mapCalls(plan, (c) => ({ ...c, quorum: 0 }))] : [],
    ...calls.some(({ informed }) => informed) ? [mapCalls(plan, (c) => ({ ...c, informed: false }))] : [],
    ...OPTIONS.flatMap((option) => without(plan, option)),
  ];
}

const OPTIONS = [
  "sloppy",
  "ttlMs",
  "badContext",
  "closes",
  "abortMs",
  "giveUpMs",
  "resends",
  "takesBack",
] as const;

/** Returns a plan in which no call has `option`, or no plan if the option is not used anyway. */
function without(plan: Plan, option: (typeof OPTIONS)[number]): Plan[] {
  const isThere = plan.clients.flat().some((call) => call[option] !== undefined);
  return isThere ? [mapCalls(plan, ({ [option]: _, ...call }) => call as PlannedCall)] : [];
}

const SHORT_MS = 20;

function shorterFaults(plan: Plan): Plan[] {
  const withFault = (at: number, fault: Fault) => ({ ...plan, faults: plan.faults.with(at, fault) });
  return plan.faults.flatMap((fault, at) => [
    ...fault.nodes.length > 1
      ? fault.nodes.map((node) =>
        withFault(at, { ...fault, nodes: fault.nodes.filter((other) => other !== node) })
      )
      : [],
    ...fault.lastsMs > SHORT_MS ? [withFault(at, { ...fault, lastsMs: Math.floor(fault.lastsMs / 2) })] : [],
  ]);
}

/** Describe the size of a plan in a few words. */
export function sizeOf(plan: Plan): string {
  const { faults, nodes } = plan;
  return [counted(callsOf(plan), "call"), counted(faults.length, "fault"), counted(nodes, "node")].join(", ");
}
