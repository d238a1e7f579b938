/**
 * Plays one history. Clients work on a simulated cluster while faults happen. Then everything heals, and every key
 * is read from all replicas, through every node. The checkers judge what clients saw, and the final state.
 */

import { FOUNDED } from "../../actors/admin/seeds.ts";
import { CALL_HIT_BUG } from "../../actors/calls/bugs.ts";
import { ASSERTION_FAILED } from "../../storage/util/assert.ts";
import { TWO_RINGS } from "../../actors/membership/gossiper.ts";
import { VOTED } from "../../actors/membership/rebalancer.ts";
import { findStaleLeaves } from "../../actors/replica_store/testing/saved_index.ts";
import { CRASHED } from "../../actors/runtime/cell.ts";
import { FAULTS, MEMBERSHIP } from "../../storage/env/simulated/faults.ts";
import type { CapturedPacket } from "../../storage/env/simulated/links.ts";
import type { LogLine, Simulation } from "../../storage/env/simulated/simulation.ts";
import type { Client } from "../../net/client/client.ts";
import { Cluster } from "../../net/test_cluster/cluster.ts";
import { countWaits, type WaitCounts } from "./waits.ts";
import type { NodeOptions } from "../../net/server/node.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import { check, type Ending, type Evidence, lateRetries, type Violation } from "./checkers/checkers.ts";
import { Copies } from "./checkers/copies.ts";
import { Durability } from "./checkers/durability.ts";
import { clockErrorOf } from "./checkers/expired.ts";
import { CONNECT_MS, endingOf, SETTLE_MS, untilTablesAreRebuilt } from "./ending.ts";
import { type Figure, figuresOf, joinsOf } from "./report/figures.ts";
import { type ClientOperation, History } from "./checkers/history.ts";
import { countUndecided } from "./checkers/linearizable.ts";
import { withOneDown } from "./checkers/one_down.ts";
import { Resent } from "./checkers/resent.ts";
import { Past } from "./past.ts";
import { PARTITIONS, type Plan } from "./plans/plan.ts";
import { layoutOf, zoneOf } from "./plans/zones.ts";
import { REDIS_PORT, stringsOf } from "./redis_strings.ts";
import { type ClusterInternals, smallNodes } from "./small_nodes.ts";
import { work } from "./application.ts";
import { judgeUnanswered } from "./checkers/unanswered.ts";
import { Caller } from "./workload.ts";

/** Options that are not part of a plan: observers, and planted bugs. */
export interface SimulateOptions {
  /** Internal options of the nodes, for example an engine with a planted bug. */
  readonly internals?: ClusterInternals;
  /**
   * Whether to wait for equal hash trees and to check them (default true). Without anti-entropy they do
   * not become equal.
   */
  readonly judgesTrees?: boolean;
  /** Options of every node. */
  readonly node?: Omit<NodeOptions, "host" | "port" | "advertise" | "seeds" | "quorum">;
  /** Receives the log lines of all nodes. */
  readonly onLog?: (line: LogLine) => void;
  /** Receives every message between machines. */
  readonly onMessage?: (message: CapturedPacket) => void;
}

/** The result of a history. */
export interface Report {
  /** The plan that was played. */
  readonly plan: Plan;
  /** The calls of all clients, and the answers. */
  readonly operations: readonly ClientOperation[];
  /** Everything that the nemesis did, with times and nodes. */
  readonly faultLog: Cluster["faultLog"];
  /** The findings of the checkers. Empty if everything is correct. */
  readonly violations: readonly Violation[];
  /** How often each kind of fault was injected. */
  readonly injected: Readonly<Record<string, number>>;
  /** Counts of other events: see `report/figures.ts`. */
  readonly figures: Readonly<Record<Figure, number>>;
  /** How often calls reached each kind of wait. */
  readonly waits: Readonly<WaitCounts>;
  /** How many values a retry created again after they had been replaced: see `lateRetries` in `checkers.ts`. */
  readonly lateRetries: number;
  /** For how many keys the search for a linearization gave up. */
  readonly undecided: number;
  /** A hash of all events. Equal histories have the same hash. */
  readonly traceHash: number;
  /** The last events, for people. */
  readonly trace: readonly string[];
  /** The number of events. */
  readonly events: number;
  /** The duration in simulated milliseconds. */
  readonly simulatedMs: number;
}

/** Play the history of a plan. */
export async function simulate(plan: Plan, options: SimulateOptions = {}): Promise<Report> {
  const { internals, node, onLog, onMessage, judgesTrees = true } = options;
  using waits = countWaits();
  using past = plan.hasPast ? new Past(plan) : null;
  const logged: Violation[] = [];
  /** The store of each node, as it was last opened. */
  const stores = new Map<number, Engine>();
  const endsMs: number[] = [];
  let hintActors = 0;
  const resent = new Resent();
  const durability = new Durability(plan.members, plan.zones && plan.hosts);
  let world: Simulation | null = null;
  const copies = new Copies(plan, () => world?.now() ?? 0);
  const cluster = await Cluster.inProcess({
    seed: plan.seed,
    nodes: plan.members,
    machines: plan.nodes,
    faults: (past ?? plan).faults,
    ...layoutOf(plan),
    node: {
      partitions: plan.partitions ?? PARTITIONS,
      storage: { engine: plan.engine },
      ...(plan.types && { resp: { port: REDIS_PORT } }),
      ...node,
      quorum: { ...plan.quorum, sloppy: plan.sloppy },
    },
    internals: smallNodes(plan, internals, {
      onStore: async (index, store) => {
        stores.set(index, store);
        logged.push(...await checkSavedLeaves(index, store));
      },
      onHintActor: () => hintActors++,
      onCreated: (write) => resent.onCreated(write, world?.now() ?? 0),
      watch: (index, opened, directory, store) => {
        const engine = store === "data" ? copies.watch(opened, index) : opened;
        const disk = () => world?.disk(`node${index + 1}`) ?? null;
        return plan.isWatched ? durability.watch(engine, { index, directory, disk }) : engine;
      },
    }),
    onLog: (line) => {
      logged.push(...violationsIn(line));
      if (isLastStep(line)) endsMs.push(line.at);
      onLog?.(line);
    },
    ...(onMessage && { onMessage }),
  });
  world = cluster.simulation!;
  const history: History = new History(
    () => world!.now(),
    (operation) => {
      if (plan.isWatched) durability.onAcknowledged(operation, history.operations);
    },
  );
  const violations: Violation[] = [];
  let ending: Ending = { nodes: [], replicas: [] };
  await cluster.run(async () => {
    if (past) await past.create(cluster);
    equip(world, plan);
    await workAll(plan, cluster, history, past);
    await cluster.heal().catch((error: Error) => {
      violations.push({ checker: "a node does not serve after healing", detail: error.message });
    });
    await untilTablesAreRebuilt(cluster);
    await cluster.sleep(SETTLE_MS);
    ending = await endingOf(plan, cluster, history, stores, judgesTrees).catch((error: Error) => {
      violations.push({ checker: "the cluster cannot be asked after healing", detail: error.message });
      return { nodes: [], replicas: [] };
    });
    if (violations.length === 0) {
      const members = membersOf(cluster, ending);
      await past?.readFinally(cluster, members[0]!);
      violations.push(...await withOneDown(plan, cluster, members));
    }
  });
  const { operations } = history;
  for (const operation of operations) {
    operation.isTwice = resent.isTwice(operation);
    if (operation.quorum === 1) operation.safeMs = copies.safeMs(operation);
    Object.assign(operation, judgeUnanswered(operation, cluster.faultLog, plan));
  }
  const evidence = { ...evidenceOf(plan, cluster, hintActors), resent: resent.count, operations, ending };
  violations.push(...durability.violations, ...past?.violations ?? [], ...check(evidence), ...logged);
  const report = {
    plan,
    operations,
    faultLog: cluster.faultLog,
    violations,
    lateRetries: lateRetries(evidence),
    undecided: countUndecided(evidence),
    injected: Object.fromEntries([...world.injected].sort(([a], [b]) => a < b ? -1 : 1)),
    figures: figuresOf(operations, cluster, ending, endsMs, past),
    waits: waits.counts,
    traceHash: world.traceHash,
    trace: world.trace(),
    events: world.eventCount,
    simulatedMs: world.now(),
  };
  await cluster[Symbol.asyncDispose]();
  return report;
}

/** Compares the saved leaves of a store that has just been opened with its records. */
async function checkSavedLeaves(index: number, store: Engine): Promise<Violation[]> {
  const stale = await findStaleLeaves(store);
  return stale.map((what) => ({ checker: "a saved leaf is stale", detail: `node${index + 1}, ${what}` }));
}

/** Gives the network and the disks the properties that last for the whole history. */
function equip(world: Simulation, { nodes, reads }: Plan): void {
  for (let index = 0; index < nodes; index++) world.network.orderedPorts.add(REDIS_PORT + index);
  if (reads === undefined) return;
  for (let number = 1; number <= nodes; number++) {
    Object.assign(world.disk(`node${number}`), { readMs: reads.ms, missRate: reads.missPercent / 100 });
  }
}

/** Returns the evidence that the checkers need besides the calls and the final state. */
function evidenceOf(
  plan: Plan,
  cluster: Cluster,
  hintActors: number,
): Omit<Evidence, "operations" | "ending"> {
  const { faults } = plan;
  return {
    n: plan.quorum.n,
    maxMembers: plan.members + joinsOf(cluster),
    losses: faults.some(({ kind }) => FAULTS[kind].loses),
    firstLossMs: cluster.faultLog.find(({ fault }) => fault && FAULTS[fault.kind].loses)?.atMs ?? Infinity,
    restores: faults.some(({ kind }) => kind === "disk-rollback"),
    sloppy: plan.sloppy,
    clockErrorMs: clockErrorOf(plan),
    wrongClocks: faults.some(({ kind }) => kind === "clock-skew" || kind === "clock-jump"),
    starts: startsOf(plan, cluster) + handoffWriterIds(plan) + hintActors,
    ...faultyNodesOf(plan),
  };
}

/**
 * The violations that a log line proves. An assertion failed, or an actor crashed without a fault: the checkers cannot
 * see this, because a supervisor restarts the actor. Or a call hit a bug, one vote chose two rings, or
 * an empty node founded a cluster.
 */
function violationsIn({ at, node, message, fields }: LogLine): Violation[] {
  const say = (checker: string, what: string) => [{ checker, detail: `${at.toFixed(1)} ${node}: ${what}` }];
  const failed = Object.values(fields).find((field) =>
    typeof field === "string" && field.includes(ASSERTION_FAILED)
  );
  if (failed !== undefined) return say(ASSERTION_FAILED, `${fields["actor"] ?? message}: ${failed}`);
  if (message === CRASHED && fields["error"] !== "a test made this actor crash") {
    return say("an actor crashed by itself", `${fields["actor"]}: ${fields["error"]}`);
  }
  if (message === FOUNDED) {
    return say("an empty node has founded a second cluster", `seeds ${fields["seeds"]}`);
  }
  if (message === CALL_HIT_BUG) return say(message, `${fields["error"]}`);
  return message === TWO_RINGS ? say(message, `epoch ${fields["epoch"]}`) : [];
}

/** Whether the line reports that the last ring of a membership change was accepted. */
function isLastStep({ message, fields }: LogLine): boolean {
  return message === VOTED && fields["outcome"] === "committed" &&
    fields["left"] === 0;
}

/** Let all clients make their calls, and wait until the plan is over. */
async function workAll(plan: Plan, cluster: Cluster, history: History, past: Past | null): Promise<void> {
  const world = cluster.simulation!;
  const { clock } = world.environment("harness");
  const startMs = world.now();
  const sleepUntil = (atMs: number) => cluster.sleep(startMs + atMs - world.now());
  const reading = past?.readDuringFaults(
    cluster,
    () => connectToAny(cluster, [...Array(plan.members).keys()]),
  );
  await Promise.all(plan.clients.map(async (calls, index) => {
    const name = `c${index}`;
    const to = Array.from({ length: plan.members }, (_, at) => (index + at) % plan.members);
    const connect = () => connectToAny(cluster, to, zoneOf(plan, index));
    const strings = stringsOf(plan, cluster, () => memberAddresses(plan, cluster), index);
    const caller = new Caller(name, await connect(), history, plan.quorum, strings);
    await work({ name, caller, plan, clock, sleepUntil, connect }, calls);
    strings?.close();
    await caller.close();
  }));
  await reading;
  await sleepUntil(plan.forMs);
}

/** Connect to the first of these nodes that runs, or to one that has joined. Try again until one does. */
async function connectToAny(cluster: Cluster, founders: readonly number[], zone?: string): Promise<Client> {
  while (true) {
    try {
      const to = [...new Set([...founders, ...joinedNodes(cluster)])];
      return await cluster.connect({ to, discover: true, ...(zone && { zone }) });
    } catch {
      await cluster.sleep(CONNECT_MS);
    }
  }
}

/** The indexes of the nodes in the first node's cluster. */
function membersOf(cluster: Cluster, { nodes }: Ending): number[] {
  const ids = new Set(nodes.map(({ status }) => status.node));
  return cluster.addresses.map((address) => cluster.indexOf(address)).filter((index) =>
    ids.has(cluster.node(index).id)
  );
}

/**
 * With these faults a node still answers clients, but with errors. After an actor has crashed, callers get an error
 * at once, and the outcome is unknown. A node that is cut off from the others reports that it finds no quorum. So a
 * call may fail although there is a quorum.
 */
const NOT_SILENT: ReadonlySet<string> = new Set([
  "actor-crash",
  "one-way-partition",
  "two-way-partition",
  ...MEMBERSHIP,
]);

/** The number of nodes that were away or slow at times. Absent if anything else went wrong. */
function faultyNodesOf({ faults }: Plan): Pick<Evidence, "faultyNodes"> {
  if (faults.some(({ kind }) => FAULTS[kind].on !== "one" || NOT_SILENT.has(kind))) return {};
  return { faultyNodes: new Set(faults.flatMap(({ nodes }) => nodes)).size };
}

/**
 * An upper limit for the starts of replica stores: one for each node, one for each restart and each crash of an
 * actor, and one more for each node, because healing may restart it.
 */
function startsOf({ nodes }: Plan, { restarts, faultLog }: Cluster): number {
  return nodes + restarts + faultLog.filter(({ what }) => what.endsWith(" crashes")).length + nodes;
}

/**
 * An upper limit for the writer ids that nodes take when they hand over partitions: one for each node, partition
 * and membership change.
 */
function handoffWriterIds({ nodes, faults, partitions = PARTITIONS }: Plan): number {
  return faults.filter(({ kind }) => MEMBERSHIP.has(kind)).length * nodes * partitions;
}

/** The addresses of the running nodes that have joined. A node that never joined has a cluster of its own. */
function memberAddresses({ members }: Plan, cluster: Cluster): string[] {
  const joined = joinedNodes(cluster);
  return cluster.addresses.filter((address) =>
    cluster.indexOf(address) < members || joined.includes(cluster.indexOf(address))
  );
}

function joinedNodes({ faultLog }: Cluster): number[] {
  return faultLog.filter(({ what }) => what === "is a member").flatMap(({ nodes }) => nodes);
}
