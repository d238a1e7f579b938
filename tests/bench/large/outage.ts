/**
 * The scene `outage` of `deno task bench large`: one of three nodes is stopped, as for an upgrade, misses overwrites,
 * and catches up on an otherwise idle cluster. This happens twice: with room for all hints, and with full hints.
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
/** The limits for catching up with room for all hints, and with full hints. */
const HINTED_GOALS = { seconds: 30, kilobytesPerWrite: 100 };
const FULL_GOALS = { megabytesPerWrite: 2.2, repairsPerKey: 1.2 };
/**
 * In the second outage, a node's hints are full at this size. Filling the real limit would take half a gigabyte of
 * writes, and their delivery and compaction would hide the cost of the writes that have left no hint.
 */
const SMALL_HINTS_BYTES = 128 * 1024;
/** How long the idle cluster is measured, to show how much of the costs is unrelated background work. */
const IDLE_S = 3;

/** What it took for the absent node to catch up. */
interface CatchUp {
  /** The time from its start until it no longer reported `catching-up`, and all nodes had compared all partitions. */
  readonly seconds: number;
  /** The costs until all hints were delivered, too. */
  readonly costs: PeriodCosts;
  /** The hints that waited for the node. */
  readonly hints: number;
  /** The keys that anti-entropy has repaired, summed over the nodes. */
  readonly repairs: number;
}

export async function outage(stage: LargeStage): Promise<void> {
  await withRoomForHints(stage);
  await stage.subject.stop();
  await withFullHints(stage);
}

async function withRoomForHints(stage: LargeStage): Promise<void> {
  const missed = chooseKeys(stage);
  const half = Math.floor(missed.length / 2);
  print(`  ${figure(missed.length)} missed overwrites, with room for their hints:`);
  await stage.subject.start();
  await settle(stage);
  await overwrite(stage, chooseKeys(stage, 2 / 3)); // the code is compiled, and indexes and filters are loaded
  const allUp = await overwrite(stage, chooseKeys(stage, 1 / 2));
  await stopOne(stage);
  await overwrite(stage, missed.slice(half)); // the code for hints is compiled
  const oneDown = await overwrite(stage, missed.slice(0, half));
  printCosts(`write with all nodes up, at ${figure(half / allUp.seconds)}/s`, half, allUp);
  printCosts(`write with one node down, at ${figure(half / oneDown.seconds)}/s`, half, oneDown);
  const ratio = oneDown.cpuS / allUp.cpuS;
  print(`    With one node down, a write costs ${figure(ratio)} times the CPU time (${atMost(ratio, 1)}).`);

  const { seconds, costs, repairs } = await catchUp(stage);
  const kilobytes = costs.readBytes / 1000 / missed.length;
  printCosts("missed write", missed.length, costs);
  print(`    Caught up after ${figure(seconds)} s (${atMost(seconds, HINTED_GOALS.seconds)}).`);
  print(
    `    ${figure(kilobytes)} kB read per missed write (${
      atMost(kilobytes, HINTED_GOALS.kilobytesPerWrite)
    }).`,
  );
  print(`    ${figure(repairs / missed.length)} repairs per key.`);
  await verifyAlone(stage, missed);
}

async function withFullHints(stage: LargeStage): Promise<void> {
  const missed = chooseKeys(stage);
  print(`  ${figure(missed.length)} missed overwrites, of which the first fill the hints:`);
  await stage.subject.boot(MEMBERS, { hintTargetBytes: SMALL_HINTS_BYTES });
  await stopOne(stage);
  await overwrite(stage, missed);
  if ((await stage.statuses()).some(({ hints }) => hints.bytes > SMALL_HINTS_BYTES)) {
    throw new Error("the nodes have ignored the lower limit for their hints");
  }

  const { seconds, costs, hints, repairs } = await catchUp(stage);
  const further = missed.length - hints;
  const megabytes = costs.readBytes / 1e6 / further;
  const perKey = repairs / further;
  printCosts("further missed write", further, costs);
  print(`    Caught up after ${figure(seconds)} s.`);
  print(
    `    ${figure(megabytes)} MB read per further missed write (${
      atMost(megabytes, FULL_GOALS.megabytesPerWrite)
    }).`,
  );
  print(`    ${figure(perKey)} repairs per key (${atMost(perKey, FULL_GOALS.repairsPerKey)}).`);
  await verifyAlone(stage, missed);
}

/** Returns the numbers of distinct random keys: this share of the missed writes, which cover at most half the store. */
function chooseKeys({ parts: { data, missedWrites } }: LargeStage, share = 1): number[] {
  const count = Math.floor(share * Math.min(missedWrites, data.keys / 2));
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
  await awaitAll(stage, "the delivery of their hints", ({ hints }) => hints.count === 0);
  const costs = meter();

  const after = await stage.statuses();
  const growth = (of: (status: NodeStatus) => number) => sum(after, of) - sum(before, of);
  const hints = sum(before, ({ hints }) => hints.count);
  const delivered = growth(({ hints }) => hints.delivered);
  const repairs = growth(({ repair }) => repair.keysRepaired);
  print(`    The ports were open after ${figure(openS)} s.`);
  print(
    `    In ${figure(costs.seconds)} s the nodes read ${figure(costs.readBytes / 1e9)} GB, ` +
      `used ${figure(costs.cpuS)} s of CPU time, delivered ${figure(delivered)} of ${figure(hints)} hints, ` +
      `and reported ${figure(repairs)} repairs.`,
  );
  return { seconds, costs, hints, repairs };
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
    if (!accepts(found.text())) stale++;
  });
  if (stale > 0) throw new Error(`the node that has returned lacks ${stale} of the missed writes`);
  print("    On its own, the node returns every value that it had missed.");
}
