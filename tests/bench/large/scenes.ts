/** The scenes of `deno task bench large`. Each begins with a stopped store. */

import { statfsSync } from "node:fs";
import { partitionOf } from "../../../actors/dynamo/ring/ring.ts";
import type { Streams } from "../../../cli/bench/streams.ts";
import { walDirectory } from "../../../storage/lsm/lsm_tree.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { tearLog, until } from "../../real_processes/helpers/harness.ts";
import { atMost, measured, print } from "../bench_cluster.ts";
import { median } from "../rounds.ts";
import { forEach, IN_FLIGHT, nativePort, VerifiedLoad } from "../verified_load.ts";
import { CompactionCycles } from "./cycles.ts";
import { EXPIRING_PER_S } from "./documents.ts";
import { measureCompression, PARTITIONS } from "./fill.ts";
import { costsOf } from "./machine.ts";
import { figure, type LargeStage, type PeriodCosts, printCosts } from "./stage.ts";
import { type LargeSubject, MEMBERS, NEW_NODE } from "./subjects.ts";

const HOT_KEYS = 1_000;
const READ_TURNS = 3;
const PROBES_IN_FLIGHT = 16;
/** A start should take at most so many seconds, and read at most so many percent of a node's data. */
const START_GOALS = { seconds: 30, percent: 5 };
/** A join takes turns without calls and with so many native calls a second, half of them writes. */
const CALLS_BESIDE_JOIN_PER_S = 300;
/** A join fails the scene if the disk has less room. With shared tables, all of the new node's data may not fit. */
const MIN_FREE_BYTES = 3e9;
/** The logs then have about 10 MB to replay. */
const WRITES_BEFORE_CUT = 10_000;
/** So many keys are verified after a power cut or a join. */
const CHECKED_KEYS = 1_000;

type Calls = Awaited<ReturnType<typeof measured>>;

function describeCalls({ perSecond, p50Ms, p99Ms, failed }: Calls): string {
  return `${figure(perSecond)}/s, p50 ${figure(p50Ms)} ms, p99 ${figure(p99Ms)} ms, ${failed} failed`;
}

/** Measures a running load, and prints its figures. Returns its calls per second; 0 if the scene was cut off before. */
async function report(stage: LargeStage<LargeSubject>, name: string, load: Streams, seconds: number) {
  if (stage.isCutOff) {
    print(`  ${name}: cut off`);
    return 0;
  }
  const meter = stage.meter();
  const calls = await measured(load, stage.wait(seconds));
  print(`  ${name}, ${calls.seconds} s: ${describeCalls(calls)}`);
  printCosts("call", calls.succeeded, meter());
  return calls.perSecond;
}

/** Waits until so many calls have succeeded, but at most twice as long as a measurement. Returns their number. */
async function warmUp(stage: LargeStage<LargeSubject>, load: Streams, calls: number): Promise<number> {
  let succeeded = 0;
  for (let waitedS = 0; succeeded < calls && waitedS < 2 * stage.parts.seconds; waitedS++) {
    succeeded += (await measured(load, stage.wait(1))).succeeded;
  }
  return succeeded;
}

/** Prints how long a start took, and what the nodes have read. `left` partitions have not reached the `goal`. */
function reportStart({ subject }: LargeStage, goal: string, left: number, costs: PeriodCosts): void {
  const { seconds } = costs;
  const mostBytes = Math.max(...subject.pids.map((pid) => costsOf([pid]).readBytes));
  const percent = 100 * mostBytes / subject.sizeBytes;
  const read = `  A node read up to ${figure(mostBytes / 1e6)} MB, or ${figure(percent)} % of its data`;
  if (left > 0) {
    print(
      `  Cut off after ${figure(seconds)} s: ${left} of ${PARTITIONS} partitions were not ${goal}.\n${read}.`,
    );
  } else {
    print(
      `  All partitions were ${goal} after ${figure(seconds)} s (${atMost(seconds, START_GOALS.seconds)}).`,
    );
    print(`${read} (${atMost(percent, START_GOALS.percent)}).`);
  }
  printCosts("node", subject.pids.length, costs);
}

/** Waits until anti-entropy has compared all partitions. Returns how many are left. */
function awaitComparison(stage: LargeStage): Promise<number> {
  const countLeft = async () => Math.max(...(await stage.statuses()).map(({ repair }) => repair.unknown));
  return stage.countDown("partitions to compare", countLeft);
}

/** A clean start beside a light load, until anti-entropy has compared all partitions. */
export async function start(stage: LargeStage): Promise<void> {
  const meter = stage.meter();
  await stage.subject.boot(MEMBERS);
  print(`  The ports were open after ${figure(meter().seconds)} s.`);
  const load = await stage.startLightLoad();
  const compared = awaitComparison(stage);
  const calls = await measured(load, compared);
  reportStart(stage, "compared", await compared, meter());
  print(`  Calls meanwhile: ${describeCalls(calls)}`);
}

/** `GET`s of hot keys and of all keys, and the latency of one hot key beside the latter. Yields between its turns. */
export async function* reads(stage: LargeStage<LargeSubject>): AsyncGenerator<void> {
  const { seconds } = stage.parts;
  await stage.subject.start();
  // A node closes its Redis connections after a suspension, so each turn opens new ones.
  const connect = () => ({ callers: stage.redisCallers(IN_FLIGHT), probers: stage.redisCallers(30) });
  let { callers, probers } = connect();
  const probe = async (name: string, period: Promise<unknown>) => {
    if (stage.isCutOff) return;
    const load = stage.startLoad("get, uniform", { callers: probers, keys: 1, perSecond: 50 });
    print(`  One hot key, ${name}: ${describeCalls(await measured(load, period))}`);
    await load.stop();
  };
  const warming = stage.startLoad("get, uniform", { callers });
  await stage.wait(2 * seconds); // the code is compiled, and indexes and filters are loaded
  await warming.stop();
  print("  Warmed up.");

  const rates = [];
  while (rates.length < READ_TURNS) {
    yield;
    ({ callers, probers } = connect());
    const hot = stage.startLoad("get, uniform", { callers, keys: HOT_KEYS });
    await warmUp(stage, hot, 10 * HOT_KEYS);
    await report(stage, `GET, ${figure(HOT_KEYS)} hot keys`, hot, seconds / 2);
    await hot.stop();
    const cold = stage.startLoad("get, uniform", { callers });
    const rate = report(stage, "GET, all keys", cold, seconds);
    await probe("beside them", rate);
    await cold.stop();
    rates.push(await rate);
  }
  if (rates.includes(0)) return;

  yield;
  ({ callers, probers } = connect());
  await probe("alone", stage.wait(seconds / 2));
  const half = stage.startLoad("get, uniform", { callers, perSecond: median(rates) / 2 });
  await probe("beside them", report(stage, "GET, all keys at half their median rate", half, seconds));
  await half.stop();

  // The page cache holds more of a small store than of a large one. Only this figure is comparable between them.
  yield;
  const { cache } = stage.parts;
  await cache.empty();
  const uncached = stage.startLoad("get, uniform", connect());
  await cache.keepEmpty(report(stage, "GET, all keys, with an empty page cache", uncached, 2 * seconds));
}

/** `SET`s of random keys for a fixed time. */
export async function overwrite(stage: LargeStage<LargeSubject>): Promise<void> {
  await stage.subject.start();
  const load = stage.startLoad("set, uniform", { callers: stage.redisCallers(IN_FLIGHT) });
  await stage.wait(stage.parts.seconds); // warm-up
  await report(stage, "SET", load, 6 * stage.parts.seconds);
  print(`  A node now has ${figure(stage.subject.sizeBytes / 1e9)} GB.`);
}

/** `SET`s of random keys for whole cycles of compaction, so that the writes pay for all the work that they cause. */
export async function overwriteInCycles(stage: LargeStage): Promise<void> {
  await stage.subject.start();
  const cycles = new CompactionCycles(stage);
  await cycles.awaitIdle();
  const load = stage.startLoad("set, uniform", { callers: stage.redisCallers(IN_FLIGHT) });
  const whole = stage.meter();
  let writes = (await measured(load, cycles.awaitNext())).succeeded;
  const meter = stage.meter();
  for (let cycle = 1; meter().seconds < 6 * stage.parts.seconds && !stage.isCutOff; cycle++) {
    const beforeBytes = cycles.debtBytes;
    const calls = await measured(load, cycles.awaitNext());
    writes += calls.succeeded;
    print(`  SET, cycle ${cycle}, ${calls.seconds} s: ${describeCalls(calls)}`);
    print(
      `    compaction debt: ${figure(beforeBytes / 1e6)} MB before, ${
        figure(cycles.debtBytes / 1e6)
      } MB after`,
    );
  }
  // The debt may grow for many cycles before it slows the writes. So the costs include paying it off.
  await load.stop();
  await cycles.awaitIdle();
  print(
    stage.isCutOff
      ? "  Cut off, so the costs lack some compaction:"
      : "  With all compaction that the writes have caused:",
  );
  printCosts("call", writes, whole());
  print(`  A node now has ${figure(stage.subject.sizeBytes / 1e9)} GB.`);
}

/** The latency of a light load of cold reads and synced writes, without and during a compaction of all levels. */
export async function compaction(stage: LargeStage): Promise<void> {
  await stage.subject.start();
  const cycles = new CompactionCycles(stage);
  const callers = Array(100).fill(nativePort(await stage.connect()));
  const probe = async (name: string, period: Promise<unknown>) => {
    const loads = (["get, uniform", "set, uniform"] as const).map((mix) =>
      stage.startLoad(mix, { callers, perSecond: 50 })
    );
    const meter = stage.meter();
    const [gets, sets] = await Promise.all(loads.map((load) => measured(load, period)));
    print(`  ${name}, ${gets!.seconds} s${stage.isCutOff ? ", cut off" : ""}:`);
    print(`    get: ${describeCalls(gets!)}\n    set: ${describeCalls(sets!)}`);
    printCosts("node", MEMBERS.length, meter());
    await Promise.all(loads.map((load) => load.stop()));
  };
  const warming = stage.startLoad("mixed", { callers });
  await stage.wait(stage.parts.seconds); // the code is compiled, and indexes and filters are loaded
  await warming.stop();
  await cycles.begin();
  await probe("During the compaction", cycles.awaitIdle());
  if (!stage.isCutOff) await probe("After it", stage.wait(stage.parts.seconds));
}

/** The speed at which the tables of a compressed level are written. */
export async function compression({ subject, parts }: LargeStage): Promise<void> {
  const results = await measureCompression(subject.root, Math.min(100_000, parts.data.keys));
  for (const { values, plainBytes, storedBytes, cpuS } of results) {
    const size = `${figure(100 * storedBytes / plainBytes)} % of their size`;
    print(`  ${values} values: ${figure(plainBytes / 1e6 / cpuS)} MB per second of CPU time, to ${size}`);
  }
}

/** The nodes start with their clocks at the time at which the values begin to expire. No client calls. */
export async function expiry(stage: LargeStage): Promise<void> {
  const { data, seconds } = stage.parts;
  const { keys, expiringShare, firstExpiryMs } = data.plan;
  const clockAheadMs = firstExpiryMs - Date.now();
  const countDeleted = async () => {
    const { known, collected } = (await stage.statuses())[0]!.store.tombstones;
    return known + collected;
  };
  await stage.subject.boot(MEMBERS, { clockAheadMs });
  await stage.wait(seconds);
  const [before, meter] = [await countDeleted(), stage.meter()];
  await stage.wait(2 * seconds);
  const [deleted, costs] = [await countDeleted(), meter()];
  const passedS = (Date.now() + clockAheadMs - firstExpiryMs) / 1000;
  const due = Math.min(keys * expiringShare, EXPIRING_PER_S * passedS);
  print(
    `  In ${figure(passedS)} s about ${figure(due)} values expired, and ${figure(deleted)} were deleted.`,
  );
  if (deleted > before) printCosts("deleted value", deleted - before, costs);
  await stage.subject.stop();
  data.latestMs = Date.now() + clockAheadMs;
}

/** All nodes are killed amid writes, and the first two get a torn tail. The `returning` ones start again. */
export async function powerCut(stage: LargeStage, returning: readonly number[]): Promise<void> {
  const { subject, parts: { data, cache } } = stage;
  await subject.start();
  const writer = await stage.connect();
  const writes = stage.startLoad("set, uniform", { callers: Array(IN_FLIGHT).fill(nativePort(writer)) });
  print(`  The power was cut after ${figure(await warmUp(stage, writes, WRITES_BEFORE_CUT))} writes.`);
  await Promise.all([...MEMBERS.map((place) => subject.fleet.kill(place)), writes.stop(), writer.close()]);
  for (const place of [0, 1]) tearLog(walDirectory(subject.store(place)));
  await cache.empty();

  /** One key of each partition that has not been read yet. */
  const unread = new Map<number, string>();
  for (let number = 0; unread.size < PARTITIONS; number++) {
    unread.set(partitionOf(encodeUtf8(data.key(number)), PARTITIONS), data.key(number));
  }
  const meter = stage.meter();
  await subject.boot(returning);
  print(`  The ports were open after ${figure(meter().seconds)} s.`);
  const client = await stage.connect();
  const left = await stage.countDown("partitions that cannot be read", async () => {
    // A round ends at its first failure, because a flood of reads would slow the recovery that it measures.
    let hasFailed = false;
    await forEach([...unread.keys()].sort((a, b) => a - b), PROBES_IN_FLIGHT, async (partition) => {
      if (hasFailed) return;
      await client.get(unread.get(partition)!, { sloppy: false })
        .then(() => unread.delete(partition), () => hasFailed = true);
    });
    return unread.size;
  });
  reportStart(stage, "readable", left, meter());
  if (left === 0) await new VerifiedLoad(data, nativePort(client)).verify(CHECKED_KEYS);
}

/** A fourth node joins. Turns with and without calls alternate, so that both see all stages of the join. */
export async function join(stage: LargeStage): Promise<void> {
  const { subject, parts: { data, seconds, maxBytesPerS, movingS } } = stage;
  const { fleet } = subject;
  await subject.boot(MEMBERS);
  if (await awaitComparison(stage) > 0) {
    return print("  Cut off before the nodes had compared their partitions.");
  }
  const callers = Array(CALLS_BESIDE_JOIN_PER_S).fill(nativePort(await stage.connect()));
  const startCalls = () => stage.startLoad("mixed", { callers, perSecond: CALLS_BESIDE_JOIN_PER_S });
  const before = startCalls();
  await subject.boot([NEW_NODE]);
  for (const place of fleet.places) {
    await (await fleet.door(place)).admin("background", { set: { maxBytesPerS, isPaused: false } });
  }
  await stage.wait(seconds); // the code is compiled
  await report(stage, "Calls before the join", before, seconds);
  await before.stop();

  const whole = stage.meter();
  await fleet.join(NEW_NODE);
  const loaded = {
    name: `Beside ${CALLS_BESIDE_JOIN_PER_S} calls a second`,
    megabytes: 0,
    seconds: 0,
    cpuS: 0,
  };
  const idle = { ...loaded, name: "Without calls" };
  let moved = { left: PARTITIONS, megabytes: 0 };
  for (let turn = 0; moved.left > 0 && whole().seconds < movingS && !stage.isCutOff; turn++) {
    const total = turn % 2 === 0 ? loaded : idle;
    const load = total === loaded ? startCalls() : null;
    const meter = stage.meter();
    const moving = watchJoin(stage, Math.min(3 * seconds, movingS / 2, movingS - whole().seconds));
    const calls = load === null ? "none" : describeCalls(await measured(load, moving));
    const megabytes = (await moving).megabytes - moved.megabytes;
    const costs = meter();
    moved = await moving;
    await load?.stop();
    total.megabytes += megabytes;
    total.seconds += costs.seconds;
    total.cpuS += costs.cpuS;
    print(`  ${figure(megabytes / costs.seconds)} MB/s for ${figure(costs.seconds)} s; calls: ${calls}`);
  }
  if (moved.left > 0) print(`  Stopped with ${moved.left} partitions left.`);
  for (const { name, megabytes, seconds, cpuS } of [loaded, idle].filter(({ seconds }) => seconds > 0)) {
    print(
      `  ${name}, the new node got ${figure(megabytes)} MB in ${figure(seconds)} s: ` +
        `${figure(megabytes / seconds)} MB/s. All nodes used ${
          figure(1000 * cpuS / megabytes)
        } s of CPU time per GB.`,
    );
  }
  printCosts("MB", moved.megabytes, whole());
  await new VerifiedLoad(data, callers[0]).verify(CHECKED_KEYS);
}

/** Waits for some seconds, or until the join is complete. Returns the partitions left, and all that was fetched. */
async function watchJoin(stage: LargeStage, seconds: number): Promise<{ left: number; megabytes: number }> {
  const { fleet } = stage.subject;
  const endsAt = performance.now() + 1000 * seconds;
  while (true) {
    const { bavail, bsize } = statfsSync(fleet.directory(NEW_NODE));
    if (bavail * bsize < MIN_FREE_BYTES) throw new Error("the disk is almost full; lower --moving");
    const { members, moves, copies } = await until("the new node's status", () => fleet.status(NEW_NODE));
    const moving = moves === null ? 0 : Math.max(1, moves.copying + moves.settling);
    const left = members === 1 ? PARTITIONS : moving;
    const isOver = left === 0 || performance.now() >= endsAt || stage.isCutOff;
    if (isOver) return { left, megabytes: copies.fetchedBytes / 1e6 };
    await stage.wait(0.5);
  }
}
