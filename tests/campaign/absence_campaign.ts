/**
 * One node of a cluster is away for a while, and returns. Then it loses its disk, and an empty node replaces it
 * under the same address. The nodes are real processes, and are under load all the time.
 */

import type { NodeStatus } from "../../actors/messages/operator_protocol.ts";
import { counted, duration, size } from "../../cli/common/paint.ts";
import type { Terminal } from "../../cli/common/terminal.ts";
import { until } from "../real_processes/helpers/harness.ts";
import { Customers } from "./customers.ts";
import { Fleet, type NodeNumber } from "../real_processes/helpers/fleet.ts";
import { Ledger } from "./ledger.ts";
import { problemsOf, type RealRun } from "./real_run.ts";
import { Watch } from "./watch.ts";

const CLIENTS_PER_NODE = 4;

/** Options of a run. */
export interface AbsenceRun extends RealRun {
  /** Number of nodes. The last one goes away. */
  readonly nodes: number;
  /** How long the node is away. */
  readonly secondsAway: number;
}

/** What the steps of a run share. */
interface Stage {
  readonly run: AbsenceRun;
  readonly fleet: Fleet;
  readonly customers: Customers;
  readonly watch: Watch;
  /** Replicas of a key. */
  readonly n: number;
  /** The node that goes away. It is not the node that the others have joined. */
  readonly victim: NodeNumber;
}

/** Run the campaign once. Returns what is wrong, one line each. */
export async function absenceRun(run: AbsenceRun, terminal: Terminal): Promise<string[]> {
  const ledger = new Ledger(run.keys, run.valueBytes);
  await using fleet = await Fleet.start({ nodes: run.nodes, flags: run.flags, isSecured: true });
  await using customers = new Customers(ledger, run.perSecond, fleet.security.login);
  const watch = new Watch(fleet, customers, terminal, run.everyMs);
  const { quorum: { n } } = await (await fleet.door(0)).admin("clusterState", {});
  const stage = { run, fleet, customers, watch, n, victim: run.nodes - 1 };
  await customers.writeAll(fleet.runningAddresses, (share) => watch.show(share, "keys are written"));
  watch.say(`${counted(run.keys, "key")} of ${counted(run.valueBytes, "byte")} written`);
  await open(stage);
  await watch.calm(run, "all are there");
  const problems = await absence(stage);
  await settle(stage, "after the absence");
  await open(stage);
  await replacement(stage);
  await watch.calm(run, "all are there again");
  await settle(stage, "after the replacement");
  watch.say(
    `${customers.done} requests, ${customers.failed} failed; tried again: ${customers.retriesInWords}`,
  );
  return [...problems, ...problemsOf(customers)];
}

/** Kill a node, wait for a while, and start it again. The hints that were kept for it must be delivered. */
async function absence({ run, fleet, watch, n, victim }: Stage): Promise<string[]> {
  watch.say(`kill -9 of ${fleet.address(victim)}`);
  await fleet.kill(victim);
  await watch.calm(run, "one is away", run.secondsAway * 1000);
  const kept = await total(fleet, ({ hints }) => hints.count);
  watch.say(
    run.nodes > n
      ? `${counted(kept, "hint")} kept for it; it starts again`
      : "there is no fallback where all are replicas: what it missed comes by the hash trees; it starts again",
  );
  await fleet.boot(victim);
  const isBack = (all: readonly NodeStatus[]) =>
    all.every(({ hints, alive }) => hints.count === 0 && alive === run.nodes);
  await watch.until("hints to flow back", isBack, run.limitMs);
  const delivered = await total(fleet, ({ hints }) => hints.delivered);
  watch.say(`it is back; ${counted(delivered, "hint")} delivered, none left`);
  return kept > 0 || run.nodes <= n ? [] : ["nobody kept a hint for the one that was away"];
}

/** Kill the node, remove its files, and let an empty node replace it. */
async function replacement({ run, fleet, watch, victim }: Stage): Promise<void> {
  watch.say(`kill -9 of ${fleet.address(victim)}, whose disk is lost, too; an empty node takes its place`);
  await fleet.kill(victim);
  fleet.wipe(victim);
  await fleet.boot(victim);
  const startedAt = performance.now();
  const known = ["--known-cluster-node", fleet.address(0)];
  await fleet.command(victim, ["replace", fleet.address(victim), ...known]);
  await watch.until("the new node to be filled", (all) => all.every(isAtRest), run.limitMs);
  const took = duration(performance.now() - startedAt);
  const { copies, store: { engine } } = await until("its status", () => fleet.status(victim));
  const holds = `${counted(engine.keys, "key")}, ${size(engine.liveBytes)}`;
  watch.say(`filled in ${took}: it holds ${holds}; ${size(copies.fetchedBytes)} were fetched`);
}

/** Start the clients of every node. */
async function open({ fleet, customers, run }: Stage): Promise<void> {
  const addresses = fleet.runningAddresses;
  for (const [i, address] of addresses.entries()) {
    const others = [...addresses.slice(i + 1), ...addresses.slice(0, i)];
    await customers.come([address, ...others], CLIENTS_PER_NODE, run.nodes * CLIENTS_PER_NODE);
  }
}

/** Stop the clients, wait until all replicas are complete and agree, and read every key. */
async function settle({ run, fleet, customers, watch, n, victim }: Stage, when: string): Promise<void> {
  await customers.stop();
  const agreed = async (all: readonly NodeStatus[]) => all.every(isComplete) && await agree(fleet, n);
  await watch.until("all trees to agree", agreed, run.limitMs);
  watch.say(`${when} all trees agree: ${await said(fleet)}`);
  const read = (share: number) => watch.show(share, "every key is read");
  await customers.readAll(fleet.runningAddresses, read);
  await customers.readAll([fleet.address(victim)], read, n);
  watch.say(`every key was read with the usual R, and with R = ${n}`);
}

/** Whether nothing moves, no partition is incomplete, and all members are alive. */
function isAtRest({ state, moves, store, members, alive }: NodeStatus): boolean {
  return state === "serving" && moves === null && store.incomplete === 0 && alive === members;
}

/** Whether the node is also known to agree with the other replicas, and keeps no hints. */
function isComplete(status: NodeStatus): boolean {
  return isAtRest(status) && status.repair.unknown === 0 && status.hints.count === 0;
}

/** Whether the `n` owners of every partition have the same content. */
async function agree(fleet: Fleet, n: number): Promise<boolean> {
  const views = await Promise.all(fleet.places.map((place) => fleet.partitions(place)));
  const all = views.flatMap((view) => view?.partitions ?? []);
  return Map.groupBy(all, ({ partition }) => partition).values().every((owned) =>
    owned.length === n && owned[0]!.digest !== null &&
    owned.every(({ digest }) => digest === owned[0]!.digest)
  );
}

async function said(fleet: Fleet): Promise<string> {
  const all = await Promise.all(fleet.places.map((place) => fleet.status(place)));
  return all.map((status) => {
    const { partitions, unknown } = status?.repair ?? { partitions: 0, unknown: 0 };
    return `${status?.state}, ${partitions - unknown} of ${partitions} partitions known to be whole`;
  }).join("; ");
}

async function total(fleet: Fleet, of: (status: NodeStatus) => number): Promise<number> {
  const all = await Promise.all(
    fleet.places.map((place) => until("a status", () => fleet.status(place))),
  );
  return all.reduce((sum, status) => sum + of(status), 0);
}
