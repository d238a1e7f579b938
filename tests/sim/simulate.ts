/**
 * Simulates one history. Clients use a simulated cluster while faults are injected. Then all faults heal, and every key
 * is read from all replicas through every node. Finally, the checkers verify what the clients observed and the final
 * state of the cluster.
 */

import { FOUNDED } from "../../actors/admin/seeds.ts";
import { CALL_HIT_BUG } from "../../actors/calls/bugs.ts";
import { DATA_LOST, lossPath } from "../../actors/node/lost_data.ts";
import { ASSERTION_FAILED } from "../../storage/util/assert.ts";
import { TWO_RINGS } from "../../actors/membership/gossiper.ts";
import { VOTED } from "../../actors/membership/rebalancer.ts";
import { findStaleLeaves } from "../../actors/replica_store/testing/saved_index.ts";
import { CRASHED } from "../../actors/runtime/cell.ts";
import { EPOCH_MS } from "../../storage/env/simulated/clock.ts";
import { FAULTS, MEMBERSHIP } from "../../storage/env/simulated/faults.ts";
import type { CapturedPacket } from "../../storage/env/simulated/links.ts";
import type { LogLine, Simulation } from "../../storage/env/simulated/simulation.ts";
import type { Client } from "../../net/client/client.ts";
import { Cluster } from "../../net/test_cluster/cluster.ts";
import { SIMULATED_PATH } from "../../net/test_cluster/machine.ts";
import { countWaits, type WaitCounts } from "./waits.ts";
import type { NodeOptions } from "../../net/server/node.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import { check, type Ending, type Evidence, lateRetries, type Violation } from "./checkers/checkers.ts";
import { Copies } from "./checkers/copies.ts";
import { Disturbances } from "./checkers/disturbances.ts";
import { Durability } from "./checkers/durability.ts";
import { clockErrorOf } from "./checkers/expired.ts";
import { noFalseReports } from "./checkers/false_reports.ts";
import { acceptLosses, CONNECT_MS, endingOf, SETTLE_MS, untilTablesAreRebuilt } from "./ending.ts";
import { type Figure, figuresOf, joinsOf } from "./report/figures.ts";
import { type ClientOperation, History } from "./checkers/history.ts";
import { countUndecided } from "./checkers/linearizable.ts";
import { withOneDown } from "./checkers/one_down.ts";
import { countUndecidedOverwritten } from "./checkers/overwrites.ts";
import { Resent } from "./checkers/resent.ts";
import { Past } from "./past.ts";
import { PARTITIONS, type Plan } from "./plans/plan.ts";
import { layoutOf, zoneOf } from "./plans/zones.ts";
import { REDIS_PORT, stringsOf } from "./redis_strings.ts";
import { type ClusterInternals, smallNodes } from "./small_nodes.ts";
import { Audits } from "./audits/audits.ts";
import { BackupSets } from "./backups/backup_sets.ts";
import { work } from "./application.ts";
import { judgeUnanswered } from "./checkers/unanswered.ts";
import { Caller } from "./workload.ts";

/** Options that are not part of a plan: observers, and planted bugs. */
export interface SimulateOptions {
  /** Internal options of the nodes, for example an engine with a planted bug. */
  readonly internals?: ClusterInternals;
  /**
   * Whether to wait for the replicas' hash trees to become equal, and to check that they do (default true). Turn it off
   * if anti-entropy is disabled, because the trees may then stay different.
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
  /** The plan that was simulated. */
  readonly plan: Plan;
  /** The calls of all clients, and the answers. */
  readonly operations: readonly ClientOperation[];
  /** Every action of the nemesis (the fault injector), with its time and the affected nodes. */
  readonly faultLog: Cluster["faultLog"];
  /** The violations that the checkers found. Empty if the history is correct. */
  readonly violations: readonly Violation[];
  /** How often each kind of fault was injected. */
  readonly injected: Readonly<Record<string, number>>;
  /** How often other events occurred, such as read repairs and restarts; see `report/figures.ts`. */
  readonly figures: Readonly<Record<Figure, number>>;
  /** How often calls had to wait for each kind of limited resource; see `waits.ts`. */
  readonly waits: Readonly<WaitCounts>;
  /** How often a delayed retry recreated a value that had already been replaced; see `lateRetries` in `checkers.ts`. */
  readonly lateRetries: number;
  /** The number of keys for which the linearizability checker gave up without a result. */
  readonly undecided: number;
  /** A hash of all events. Equal histories have the same hash. */
  readonly traceHash: number;
  /** The last events as readable text, for debugging. */
  readonly trace: readonly string[];
  /** The number of events. */
  readonly events: number;
  /** The duration in simulated milliseconds. */
  readonly simulatedMs: number;
}

/** Simulates a plan, and runs all checkers on the resulting history. */
export async function simulate(plan: Plan, options: SimulateOptions = {}): Promise<Report> {
  const { internals, node, onLog, onMessage, judgesTrees = true } = options;
  using waits = countWaits();
  using past = plan.hasPast ? new Past(plan) : null;
  const logged: Violation[] = [];
  /** The most recently opened storage engine of each node, by node index. */
  const stores = new Map<number, Engine>();
  const endsMs: number[] = [];
  const lossReports: string[] = [];
  let isHealed = false;
  let hintActors = 0;
  const backups = new BackupSets(plan);
  const audits = new Audits(plan);
  const resent = new Resent();
  const disturbances = new Disturbances();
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
      isHealed: () => isHealed,
      onCreated: (write) => {
        const atMs = world?.now() ?? 0;
        resent.onCreated(write, atMs);
        disturbances.onCreated(write, atMs, EPOCH_MS + atMs);
      },
      watch: (index, opened, directory, store) => {
        const engine = store === "data" ? copies.watch(opened, index) : opened;
        const disk = () => world?.disk(`node${index + 1}`) ?? null;
        return plan.isWatched ? durability.watch(engine, { index, directory, disk }) : engine;
      },
    }),
    onLog: (line) => {
      logged.push(...violationsIn(line));
      if (isLastStep(line)) endsMs.push(line.at);
      if (isLossReport(line)) lossReports.push(`${line.at.toFixed(1)} ${line.node}`);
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
    await Promise.all([
      workAll(plan, cluster, history, past),
      takeBackups(backups, cluster),
      runAudits(audits, cluster),
    ]);
    isHealed = true;
    await cluster.heal().catch((error: Error) => {
      violations.push({ checker: "a node does not serve after healing", detail: error.message });
    });
    await untilTablesAreRebuilt(cluster);
    await cluster.sleep(SETTLE_MS);
    if (lossReports.length > 0) await acceptLosses(cluster);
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
    operation.isDisturbed = disturbances.isDuring(operation);
    if (operation.quorum === 1) operation.safeMs = copies.safeMs(operation);
    Object.assign(operation, judgeUnanswered(operation, cluster.faultLog, plan));
  }
  const evidence = { ...evidenceOf(plan, cluster, hintActors), resent: resent.count, operations, ending };
  violations.push(...durability.violations, ...past?.violations ?? [], ...check(evidence), ...logged);
  violations.push(...noFalseReports(plan, lossReports), ...audits.violations);
  const figures = figuresOf(evidence, cluster, endsMs, past);
  const report = {
    plan,
    operations,
    faultLog: cluster.faultLog,
    violations,
    lateRetries: lateRetries(evidence),
    undecided: countUndecided(evidence) + countUndecidedOverwritten(evidence),
    injected: Object.fromEntries([...world.injected].sort(([a], [b]) => a < b ? -1 : 1)),
    waits: { ...waits.counts },
    traceHash: world.traceHash,
    trace: world.trace(),
    events: world.eventCount,
    simulatedMs: world.now(),
  };
  await cluster[Symbol.asyncDispose]();
  violations.push(...await backups.check());
  return { ...report, figures: { ...figures, ...backups.counts, ...audits.counts } };
}

/** Checks that the hash tree leaves saved in a freshly opened store match the store's records. */
async function checkSavedLeaves(index: number, store: Engine): Promise<Violation[]> {
  const stale = await findStaleLeaves(store);
  return stale.map((what) => ({ checker: "a saved leaf is stale", detail: `node${index + 1}, ${what}` }));
}

/** Applies the settings that last for the whole history: in-order delivery on Redis ports, and disk read latency. */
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
 * Returns the violation that a log line reveals, if any: an assertion failed, an actor crashed without an injected
 * fault, an empty node bootstrapped a second cluster, a call hit a bug, or one vote chose two different rings. The
 * checkers could miss these, for example because a supervisor restarts a crashed actor.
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

/**
 * Whether a log line reports a loss in a node's own directory. A node that was started on an empty directory by mistake
 * is in no cluster, so it is right to report any damage there as a loss.
 */
function isLossReport({ message, fields }: LogLine): boolean {
  return message === DATA_LOST && fields["marker"] === lossPath(SIMULATED_PATH);
}

/** Whether a log line reports the end of a membership change, which is the commit of its last ring. */
function isLastStep({ message, fields }: LogLine): boolean {
  return message === VOTED && fields["outcome"] === "committed" &&
    fields["left"] === 0;
}

/** Runs the planned calls of all clients, and then waits until the plan's duration has elapsed. */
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

function takeBackups(backups: BackupSets, cluster: Cluster): Promise<void> {
  const { plan } = backups;
  const members = () => memberAddresses(plan, cluster).map((address) => cluster.indexOf(address));
  return backups.take(cluster, () => connectToAny(cluster, [...Array(plan.members).keys()]), members);
}

function runAudits(audits: Audits, cluster: Cluster): Promise<void> {
  const { plan } = audits;
  let clients = 0;
  const connect = () => {
    const first = clients++;
    return connectToAny(
      cluster,
      Array.from({ length: plan.members }, (_, at) => (first + at) % plan.members),
    );
  };
  return audits.run({ cluster, connect, addresses: () => memberAddresses(plan, cluster) });
}

/** Connects to the first running node among `founders` and the nodes that joined later. Retries until it succeeds. */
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

/** Returns the indexes of the nodes that are members of the cluster at the end of the history. */
function membersOf(cluster: Cluster, { nodes }: Ending): number[] {
  const ids = new Set(nodes.map(({ status }) => status.node));
  return cluster.addresses.map((address) => cluster.indexOf(address)).filter((index) =>
    ids.has(cluster.node(index).id)
  );
}

/**
 * The faults under which a node answers clients with errors instead of falling silent, so that a call may fail although
 * a quorum is available. For example, a crashed actor fails its callers at once with an unknown outcome, and a node
 * that is partitioned from its peers reports that it has no quorum.
 */
const NOT_SILENT: ReadonlySet<string> = new Set([
  "actor-crash",
  "one-way-partition",
  "two-way-partition",
  ...MEMBERSHIP,
]);

/**
 * Counts the nodes that were down or slow at some time, so that a checker can tell whether a quorum was always
 * available. Returns no count if the plan has any other kind of fault.
 */
function faultyNodesOf({ faults }: Plan): Pick<Evidence, "faultyNodes"> {
  if (faults.some(({ kind }) => FAULTS[kind].on !== "one" || NOT_SILENT.has(kind))) return {};
  return { faultyNodes: new Set(faults.flatMap(({ nodes }) => nodes)).size };
}

/**
 * Returns an upper bound on how often replica stores have started: once per node, once per restart or actor crash, and
 * once more per node, because healing the faults may restart it.
 */
function startsOf({ nodes }: Plan, { restarts, faultLog }: Cluster): number {
  return nodes + restarts + faultLog.filter(({ what }) => what.endsWith(" crashes")).length + nodes;
}

/**
 * Returns an upper bound on the new writer ids (the ids in version vectors) that nodes adopt when they hand off
 * partitions: one per node, partition and membership change.
 */
function handoffWriterIds({ nodes, faults, partitions = PARTITIONS }: Plan): number {
  return faults.filter(({ kind }) => MEMBERSHIP.has(kind)).length * nodes * partitions;
}

/**
 * Returns the addresses of the running members. Nodes that never joined are left out, as they are separate clusters.
 */
function memberAddresses({ members }: Plan, cluster: Cluster): string[] {
  const joined = joinedNodes(cluster);
  return cluster.addresses.filter((address) =>
    cluster.indexOf(address) < members || joined.includes(cluster.indexOf(address))
  );
}

function joinedNodes({ faultLog }: Cluster): number[] {
  return faultLog.filter(({ what }) => what === "is a member").flatMap(({ nodes }) => nodes);
}
