/**
 * The scenes `outage` and `outage-full-list` of `deno task bench large`: one of three nodes is stopped, as for an
 * upgrade, misses overwrites, and catches up on an otherwise idle cluster. In the first scene, the other nodes list the
 * keys that it has missed. In the second, their lists are full, so anti-entropy must search for every key.
 */

import type { NodeStatus } from "../../../actors/messages/operator_protocol.ts";
import { until } from "../../real_processes/helpers/harness.ts";
import { atMost, print, say } from "../bench_cluster.ts";
import { forEach, IN_FLIGHT } from "../verified_load.ts";
import { CompactionCycles } from "./cycles.ts";
import { figure, type LargeStage, type PeriodCosts, printCosts } from "./stage.ts";
import { MEMBERS } from "./subjects.ts";

const STAYING = MEMBERS.slice(0, -1);
const ABSENT = MEMBERS.at(-1)!;
/** The limits for catching up from the lists of missed keys. Without a search, anti-entropy repairs no keys. */
const LISTED_GOALS = { seconds: 30, kilobytesPerWrite: 100, repairs: 0 };
/** The goal for the time applies only to outages of at most this many writes. */
const SHORT_OUTAGE_WRITES = 30_000;
/** The limits for catching up by anti-entropy alone. */
const SEARCH_GOALS = { megabytesPerWrite: 2.2, repairsPerKey: 1.2 };
/** The cost of a write is measured over at most this many writes, so that a long outage needs no longer preparation. */
const SAMPLE_WRITES = 15_000;
/** How long the idle cluster is measured, to show how much of the costs is unrelated background work. */
const IDLE_S = 3;

/** What it took for the absent node to catch up. */
interface CatchUp {
  /** The time from its start until it no longer reported `catching-up`, and all nodes had compared all partitions. */
  readonly seconds: number;
  /** The costs until all listed keys and hints were delivered, too. */
  readonly costs: PeriodCosts;
  /** The keys that anti-entropy has repaired, summed over the nodes. */
  readonly repairs: number;
}

export async function outage(stage: LargeStage): Promise<void> {
  const missed = chooseKeys(stage, stage.parts.missedWrites);
  const sample = Math.min(SAMPLE_WRITES, Math.floor(missed.length / 2));
  print(`  ${figure(missed.length)} missed overwrites:`);
  await stage.subject.start();
  await settle(stage);
  // Warm up, so that the code is compiled, and indexes and filters are loaded.
  await overwrite(stage, chooseKeys(stage, 4 / 3 * sample));
  const allUp = await overwrite(stage, chooseKeys(stage, sample));
  await stopOne(stage);
  await overwrite(stage, missed.slice(0, sample)); // the code for an absent owner is compiled
  const oneDown = await overwrite(stage, missed.slice(sample, 2 * sample));
  await overwrite(stage, missed.slice(2 * sample));
  printCosts(`write with all nodes up, at ${figure(sample / allUp.seconds)}/s`, sample, allUp);
  printCosts(`write with one node down, at ${figure(sample / oneDown.seconds)}/s`, sample, oneDown);
  const ratio = oneDown.cpuS / allUp.cpuS;
  print(`    With one node down, a write costs ${figure(ratio)} times the CPU time (${atMost(ratio, 1)}).`);

  const { seconds, costs, repairs } = await catchUp(stage);
  const kilobytes = costs.readBytes / 1000 / missed.length;
  printCosts("missed write", missed.length, costs);
  const timeGoal = missed.length <= SHORT_OUTAGE_WRITES ? ` (${atMost(seconds, LISTED_GOALS.seconds)})` : "";
  print(`    Caught up after ${figure(seconds)} s${timeGoal}.`);
  print(
    `    ${figure(kilobytes)} kB read per missed write (${
      atMost(kilobytes, LISTED_GOALS.kilobytesPerWrite)
    }).`,
  );
  print(`    Anti-entropy repaired ${figure(repairs)} keys (${atMost(repairs, LISTED_GOALS.repairs)}).`);
  await verifyAlone(stage, missed);
}

export async function outageWithFullList(stage: LargeStage): Promise<void> {
  const missed = chooseKeys(stage, stage.parts.missedWrites);
  print(`  ${figure(missed.length)} missed overwrites, while the lists of missed keys are full:`);
  await stage.subject.boot(MEMBERS, { isListFull: true });
  await stopOne(stage);
  await overwrite(stage, missed);
  if (sum(await stage.statuses(), countListed) > 0) {
    throw new Error("the nodes have listed missed keys, although their lists should be full");
  }

  const { seconds, costs, repairs } = await catchUp(stage);
  const megabytes = costs.readBytes / 1e6 / missed.length;
  const perKey = repairs / missed.length;
  printCosts("missed write", missed.length, costs);
  print(`    Caught up after ${figure(seconds)} s.`);
  print(
    `    ${figure(megabytes)} MB read per missed write (${
      atMost(megabytes, SEARCH_GOALS.megabytesPerWrite)
    }).`,
  );
  print(`    ${figure(perKey)} repairs per key (${atMost(perKey, SEARCH_GOALS.repairsPerKey)}).`);
  await verifyAlone(stage, missed);
}

/** Returns the numbers of `wanted` distinct random keys, but of at most half the store. */
function chooseKeys({ parts: { data } }: LargeStage, wanted: number): number[] {
  const count = Math.floor(Math.min(wanted, data.keys / 2));
  const numbers = new Set<number>();
  while (numbers.size < count) numbers.add(Math.floor(Math.random() * data.keys));
  return [...numbers];
}

/** Overwrites these keys as fast as possible, through the Redis ports of the staying nodes. Returns the costs. */
async function overwrite(stage: LargeStage, numbers: readonly number[]): Promise<PeriodCosts> {
  const ports = STAYING.map((place) => stage.subject.fleet.redisPorts[place]!);
  const left = numbers.values();
  const meter = stage.meter();
  await Promise.all(
    stage.redisCallers(IN_FLIGHT, ports).map(async (caller) => {
      for (const number of left) {
        const { key, value, acknowledge } = stage.parts.data.beginWrite(number);
        await until(`a write of ${key}`, () => caller.set(key, value).then(() => true));
        acknowledge();
      }
    }),
  );
  return meter();
}

/** Whether anti-entropy on this node has compared all partitions within the last `ms`. */
function hasCompared({ repair }: NodeStatus, ms: number): boolean {
  return repair.unknown === 0 && (repair.oldestComparedMs ?? Infinity) <= ms;
}

/** Waits until `isDone` holds for all running nodes. @throws {Error} if the scene is cut off before */
async function awaitAll(
  stage: LargeStage,
  what: string,
  isDone: (status: NodeStatus) => boolean,
): Promise<void> {
  const countLeft = async () => (await stage.statuses()).filter((status) => !isDone(status)).length;
  const left = await stage.countDown(`nodes that wait for ${what}`, countLeft);
  if (left > 0) throw new Error(`cut off while waiting for ${what}; raise --limit`);
}

/** Waits until no node is compacting, and the replicas are equal, so that earlier writes cause no more work. */
async function settle(stage: LargeStage): Promise<void> {
  const since = performance.now();
  await new CompactionCycles(stage).awaitIdle();
  await awaitAll(stage, "anti-entropy", (status) => hasCompared(status, performance.now() - since));
}

/** Stops the absent node gracefully, and waits until the others have noticed. */
async function stopOne(stage: LargeStage): Promise<void> {
  await settle(stage);
  await stage.subject.fleet.stop(ABSENT);
  await awaitAll(stage, "the news of the stop", ({ alive }) => alive === STAYING.length);
}

/** Starts the absent node on an idle cluster, and prints what all nodes have done until it has caught up. */
async function catchUp(stage: LargeStage): Promise<CatchUp> {
  await new CompactionCycles(stage).awaitIdle();
  const idle = stage.meter();
  await stage.wait(IDLE_S);
  printCosts("idle second before the start", IDLE_S, idle());

  const before = await stage.statuses();
  const meter = stage.meter();
  const startedAt = performance.now();
  await stage.subject.boot([ABSENT]);
  const openS = meter().seconds;
  await awaitAll(stage, "the catch-up", (status) => {
    const isCatchingUp = status.health.problems.some(({ code }) => code === "catching-up");
    return !isCatchingUp && hasCompared(status, performance.now() - startedAt);
  });
  const { seconds } = meter();
  await awaitAll(stage, "their deliveries", (status) => countListed(status) + status.hints.count === 0);
  const costs = meter();

  const countRepairs = ({ repair }: NodeStatus) => repair.keysRepaired;
  const repairs = sum(await stage.statuses(), countRepairs) - sum(before, countRepairs);
  const listed = sum(before, countListed);
  const hints = sum(before, ({ hints }) => hints.count);
  print(`    ${figure(listed)} listed keys and ${figure(hints)} hints were waiting for the node.`);
  print(`    The ports were open after ${figure(openS)} s.`);
  print(
    `    In ${figure(costs.seconds)} s the nodes read ${figure(costs.readBytes / 1e9)} GB, ` +
      `used ${figure(costs.cpuS)} s of CPU time, and reported ${figure(repairs)} repairs.`,
  );
  return { seconds, costs, repairs };
}

/** The number of keys in this node's list of missed keys. */
function countListed({ repair }: NodeStatus): number {
  return repair.missedKeys.reduce((total, { count }) => total + count, 0);
}

function sum(statuses: readonly NodeStatus[], of: (status: NodeStatus) => number): number {
  return statuses.reduce((total, status) => total + of(status), 0);
}

/** Stops the staying nodes, and reads these keys from the node that has returned. @throws {Error} if one is stale */
async function verifyAlone(stage: LargeStage, numbers: readonly number[]): Promise<void> {
  const { fleet } = stage.subject;
  say("stopping the other nodes; the last one may log that it has no quorum");
  await Promise.all(STAYING.map((place) => fleet.stop(place)));
  await using client = await fleet.connect(ABSENT);
  let stale = 0;
  await forEach(numbers, IN_FLIGHT, async (number) => {
    const { key, accepts } = stage.parts.data.beginRead(number);
    const found = await client.get(key, { r: 1, sloppy: false, timeoutMs: 60_000 });
    if (!accepts(found.text(([winner]) => winner))) stale++;
  });
  if (stale > 0) throw new Error(`the node that has returned lacks ${stale} of the missed writes`);
  print("    On its own, the node returns every value that it had missed.");
}
