/** `deno task bench steady --backlog N`: one node with the smallest `memory` collects N tombstones in one tag. */

import { LIMITS } from "../../../storage/util/limits.ts";
import { Fleet } from "../../real_processes/helpers/fleet.ts";
import { atMost, mib, print, progress, say, takePeakMib } from "../bench_cluster.ts";
import { costOf, describeSample, isDrained, type SteadySample, watchFleet } from "./samples.ts";

const MEMORY_MIB = mib(LIMITS.minMemoryBytes);
const MAX_ROUNDS = 5;
const BATCH_KEYS = 2_000;
/** The benchmark gives up if expiry or one round takes longer. */
const LIMIT_S = 3_600;

export async function benchBacklog(count: number): Promise<void> {
  const runtimeFlags = [`--preload=${import.meta.resolve("./no_collection.ts")}`];
  const flags = ["--memory", `${MEMORY_MIB}`];
  await using fleet = await Fleet.start({ nodes: 1, flags, runtimeFlags, onLog: say });
  await fill(fleet, count);
  await expire(fleet, count);
  await fleet.stop(0);
  runtimeFlags.pop();
  await fleet.boot(0);
  await collect(fleet, count);
}

/** Writes keys that expire at once. Background work is paused meanwhile, so that expiry is measured alone. */
async function fill(fleet: Fleet, count: number): Promise<void> {
  const client = await fleet.door(0);
  const pause = (isPaused: boolean) => client.admin("background", { set: { isPaused, maxBytesPerS: null } });
  await pause(true);
  for (let written = 0; written < count; written += BATCH_KEYS) {
    const length = Math.min(BATCH_KEYS, count - written);
    const entries = Array.from({ length }, (_, n) => [`{shared}:${1e9 + written + n}`, "v"] as const);
    await client.setMany(entries, { ttlMs: 1_000, timeoutMs: 60_000 });
    progress.show(written / count, `${written + length} keys are written`);
  }
  print(`Writing ${count} keys: ${await describeMemory(fleet)}`);
  await pause(false);
}

async function expire(fleet: Fleet, count: number): Promise<void> {
  const due = count - (await fleet.status(0))!.store.tombstones.known;
  const samples: SteadySample[] = [];
  for await (const sample of watchFleet(fleet)) {
    samples.push(sample);
    if (sample.tombstones[0]! >= count) break;
    if (sample.atS > LIMIT_S) throw new Error(`expiry does not end: ${describeSample(sample)}`);
    progress.show(sample.tombstones[0]! / count, `expiry, ${describeSample(sample)}`);
  }
  const rate = Math.round(due / costOf(samples).seconds);
  print(
    `Expiry of ${due} keys: ${describeCost(samples)}, ${rate} per second; ${await describeMemory(fleet)}`,
  );
}

async function collect(fleet: Fleet, count: number): Promise<void> {
  let samples: SteadySample[] = [], rounds = 0;
  for await (const sample of watchFleet(fleet)) {
    if (samples.push(sample) > LIMIT_S) throw new Error(`no round ends: ${describeSample(sample)}`);
    const left = sample.tombstones[0]!;
    progress.show(1 - left / count, describeSample(sample));
    if (sample.round === rounds || sample.phase !== "between rounds") continue;
    rounds = sample.round;
    const costs = ["listing", "waiting", "collecting"].map((name) =>
      `${name} ${describeCost(samples.filter(({ phase }) => phase === name))}`
    );
    print(
      `Round ${rounds}: ${left} tombstones are left; ${costs.join(", ")}; ${await describeMemory(fleet)}`,
    );
    samples = [];
    if (isDrained(sample)) {
      return print(`Rounds for ${count} tombstones: ${rounds}, ${atMost(rounds, MAX_ROUNDS)}`);
    }
    if (rounds >= MAX_ROUNDS) return print(`No tombstone after ${MAX_ROUNDS} rounds: missed`);
  }
}

function describeCost(samples: readonly SteadySample[]): string {
  const { seconds, cpuS } = costOf(samples);
  return `${seconds} s (${cpuS} s of CPU time)`;
}

async function describeMemory(fleet: Fleet): Promise<string> {
  return `peak resident memory ${await takePeakMib(fleet)} of ${MEMORY_MIB} MiB`;
}
