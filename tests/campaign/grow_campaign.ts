/**
 * Adds nodes to a cluster with data, one after the other, and then removes them again. The nodes are real
 * processes, and are under load all the time. No request may fail, no write may be lost, and hardly more bytes may
 * move than necessary.
 */

import type { NodeStatus, Preview } from "../../actors/messages/operator_protocol.ts";
import { counted, duration, size } from "../../cli/common/paint.ts";
import type { Terminal } from "../../cli/common/terminal.ts";
import { Customers } from "./customers.ts";
import { Fleet, type NodeNumber } from "../real_processes/helpers/fleet.ts";
import { Ledger } from "./ledger.ts";
import { problemsOf, type RealRun } from "./real_run.ts";
import { Watch } from "./watch.ts";

const CLIENTS_PER_NODE = 4;
/** How much more than the minimum may move, as a share of the minimum. */
const MAX_OVER = 0.05;
/** This much more may always move, such as pages that were sent twice. It matters only if the minimum is small. */
const NEXT_TO_NOTHING = 64 * 1024;
/** A node that has left the cluster must end within this time. */
const EXIT_MS = 30_000;

/** Options of a run. */
export interface GrowRun extends RealRun {
  /** Number of nodes at the beginning and at the end. */
  readonly from: number;
  /** Number of nodes in between. */
  readonly to: number;
}

type Plan = Extract<Preview, { ok: true }>;

/** What the steps of a run share. */
interface Stage {
  readonly run: GrowRun;
  readonly fleet: Fleet;
  readonly customers: Customers;
  readonly watch: Watch;
}

/** Run the campaign once. Returns what is wrong, one line each. */
export async function growRun(run: GrowRun, terminal: Terminal): Promise<string[]> {
  const ledger = new Ledger(run.keys, run.valueBytes);
  await using fleet = await Fleet.start({
    nodes: run.from,
    maxNodes: run.to,
    flags: run.flags,
    isSecured: true,
  });
  await using customers = new Customers(ledger, run.perSecond, fleet.security.login);
  const watch = new Watch(fleet, customers, terminal, run.everyMs);
  const stage = { run, fleet, customers, watch };
  const startedAt = performance.now();
  await customers.writeAll(fleet.runningAddresses, (share) => watch.show(share, "keys are written"));
  const took = duration(performance.now() - startedAt);
  watch.say(`${counted(run.keys, "key")} of ${counted(run.valueBytes, "byte")} written in ${took}`);
  for (let place = 0; place < run.from; place++) await come(stage, place);
  await watch.calm(run, `${run.from} nodes`);
  const problems: string[] = [];
  for (let place = run.from; place < run.to; place++) problems.push(...await grow(stage, place));
  await watch.calm(run, `${run.to} nodes`);
  for (let place = run.to - 1; place >= run.from; place--) problems.push(...await shrink(stage, place));
  await watch.calm(run, `${run.from} nodes again`);
  await customers.stop();
  await customers.readAll(fleet.runningAddresses, (share) => watch.show(share, "every key is read"));
  watch.say(
    `every key was read back; ${customers.done} requests, ${customers.failed} failed; ` +
      `tried again: ${customers.retriesInWords}`,
  );
  return [...problems, ...problemsOf(customers)];
}

/** Start the clients of a node. */
async function come({ run, fleet, customers }: Stage, place: NodeNumber): Promise<void> {
  const addresses = [place, ...fleet.places.filter((other) => other !== place)].map((number) =>
    fleet.address(number)
  );
  await customers.come(addresses, CLIENTS_PER_NODE, run.to * CLIENTS_PER_NODE);
}

async function grow(stage: Stage, place: NodeNumber): Promise<string[]> {
  const { fleet, watch } = stage;
  await fleet.boot(place);
  const words = ["join-cluster", "--known-cluster-node", fleet.address(0)];
  const plan = await fleet.plan(place, words);
  const { owners } = await (await fleet.door(0)).admin("ring", {});
  const copies = owners.reduce((sum, list) => sum + list.length, 0);
  // In the end all members have equal shares, so the new node must receive that much.
  const minTransfers = Math.floor(copies / plan.members);
  watch.say(`${fleet.address(place)} joins: ${inWords(plan)}, at least ${minTransfers} must move`);
  const problems = countProblems(plan, minTransfers);
  const startedAt = performance.now();
  const [before, minBytes] = [await copied(fleet), await bytesOf(stage, plan)];
  await fleet.command(place, words);
  await come(stage, place);
  await over(stage, plan);
  const moved = { bytes: await copied(fleet) - before, minBytes, ms: performance.now() - startedAt };
  return [...problems, ...judge(stage, moved)];
}

async function shrink(stage: Stage, place: NodeNumber): Promise<string[]> {
  const { fleet, watch } = stage;
  const plan = await fleet.plan(place, ["leave"]);
  const { owners, members } = await (await fleet.door(place)).admin("ring", {});
  const self = members.findIndex(({ address }) => address === fleet.address(place));
  // Each partition of the leaving node needs another owner, unless too few nodes are left.
  const isScarce = plan.members < (owners[0]?.length ?? 0);
  const minTransfers = isScarce ? 0 : owners.filter((list) => list.includes(self)).length;
  watch.say(`${fleet.address(place)} leaves: ${inWords(plan)}, at least ${minTransfers} must move`);
  const problems = countProblems(plan, minTransfers);
  const startedAt = performance.now();
  const others = fleet.places.filter((other) => other !== place);
  const [before, minBytes] = [await copied(fleet, others), await bytesOf(stage, plan)];
  await fleet.command(place, ["leave", "--no-wait", "--yes"]);
  await over(stage, plan);
  const moved = {
    bytes: await copied(fleet, others) - before,
    minBytes,
    ms: performance.now() - startedAt,
  };
  problems.push(...judge(stage, moved));
  const server = fleet.servers[place]!;
  const code = await Promise.race([
    server.ended,
    new Promise<null>((resolve) => {
      const timer = setTimeout(() => resolve(null), EXIT_MS);
      server.ended.then(() => clearTimeout(timer));
    }),
  ]);
  watch.say(`${fleet.address(place)} has ended by itself: exit code ${code}; ${server.err.at(-1) ?? ""}`);
  if (code !== 0) {
    problems.push(`the leaver's exit code is ${code}, not 0: ${server.err.slice(-3).join("; ")}`);
  }
  return problems;
}

/** Watch until a change is finished. */
async function over({ run, watch }: Stage, plan: Plan): Promise<void> {
  const isRest = ({ moves, members, state }: NodeStatus) =>
    moves === null && members === plan.members && (state === "serving" || state === "under-replicated");
  const share = (all: readonly NodeStatus[]) => {
    const moves = all.find((status) => status.moves !== null)?.moves ?? null;
    return moves === null ? 1 : 1 - (moves.copying + moves.settling) / Math.max(1, plan.transfers.length);
  };
  await watch.until("partitions to move", (all) => all.every(isRest), run.limitMs, share);
}

/** Bytes that these nodes have received by copying partitions. */
async function copied(fleet: Fleet, places = fleet.places): Promise<number> {
  const all = await Promise.all(places.map((place) => fleet.status(place)));
  return all.reduce((sum, status) => sum + (status?.copies.fetchedBytes ?? 0), 0);
}

function inWords({ transfers, bytes, estimateMs, members }: Plan): string {
  return `${counted(members, "member")}, ${counted(transfers.length, "transfer")} to make, ` +
    `about ${size(bytes)}, about ${duration(estimateMs)}`;
}

function countProblems({ transfers }: Plan, minTransfers: number): string[] {
  return transfers.length === minTransfers
    ? []
    : [`${transfers.length} copies are to be made, and ${minTransfers} would do`];
}

/**
 * Estimate how many bytes a plan must move: the number of keys in the hash trees, times the mean size from the
 * engines. The engines' own number of keys is too high, because it grows when a key is overwritten.
 */
async function bytesOf({ fleet, run, watch }: Stage, { transfers }: Plan): Promise<number> {
  const keys = new Map<number, number>();
  let meanBytes = 0;
  await watch.until("trees that are known", async (all) => {
    const views = await Promise.all(fleet.places.map((place) => fleet.partitions(place)));
    const owned = views.flatMap((view) => view?.partitions ?? []);
    for (const state of owned) if (state.keys !== null) keys.set(state.partition, state.keys);
    const total = (of: (status: NodeStatus) => number) => all.reduce((sum, status) => sum + of(status), 0);
    meanBytes = total(({ store }) => store.engine.liveBytes) / total(({ store }) => store.engine.keys);
    return transfers.every(({ partition }) => keys.has(partition));
  }, run.limitMs);
  return transfers.reduce((sum, { partition }) => sum + keys.get(partition)! * meanBytes, 0);
}

/** How much was moved, and how much had to be moved. */
interface Moved {
  readonly bytes: number;
  readonly minBytes: number;
  readonly ms: number;
}

function judge({ watch }: Stage, { bytes, minBytes, ms }: Moved): string[] {
  const ratio = `${(bytes / minBytes).toFixed(3)} of the minimum`;
  watch.say(`moved ${size(bytes)} where ${size(minBytes)} had to be: ${ratio}, in ${duration(ms)}`);
  return bytes > minBytes * (1 + MAX_OVER) + NEXT_TO_NOTHING ? [`moved ${ratio}`] : [];
}
