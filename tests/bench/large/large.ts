/** `deno task bench large`: measures nodes that have more data than memory. `tests/bench/README.md` has the method. */

import { existsSync, readdirSync, statfsSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { pathToFileURL } from "node:url";
import { booleanFlag, optional, type Values, withDefault } from "../../../cli/common/flags.ts";
import * as kind from "../../../cli/common/kinds.ts";
import { isInstalled, ROOT } from "../../real_processes/helpers/harness.ts";
import { buildSlowDisk, canSlowDisk, type SlowDisk } from "../../real_processes/helpers/slow_disk.ts";
import { print, say } from "../bench_cluster.ts";
import { takeTurns } from "../rounds.ts";
import { awaitIdle, describeDisturbance, type Disturbance, Turns } from "../turns.ts";
import { type DataPlan, Documents } from "./documents.ts";
import { KeptTables } from "./kept_tables.ts";
import { countKeys, loadLevelPlan, type TableShape } from "./level_plan.ts";
import { makeWorkDirectory, SmallPageCache } from "./machine.ts";
import { outage, outageWithFullList } from "./outage.ts";
import * as scenes from "./scenes.ts";
import { figure, LargeStage } from "./stage.ts";
import { Kvrocks, LargeCluster, type LargeSubject, MEMBERS } from "./subjects.ts";

/** A scene with several turns yields between them, and leaves its store running but idle. */
type Scene<S extends LargeSubject> = (stage: LargeStage<S>) => Promise<void> | AsyncGenerator<void>;
type Scenes<S extends LargeSubject> = Readonly<Record<string, Scene<S>>>;

const KVROCKS_SCENES: Scenes<LargeSubject> = { reads: scenes.reads, overwrite: scenes.overwrite };
/** The scenes run in this order. The last ones may leave a cluster that does not serve, if they are cut off. */
const SCENES: Scenes<LargeCluster> = {
  "start": scenes.start,
  "reads": scenes.reads,
  "outage": outage,
  "outage-full-list": outageWithFullList,
  "compaction": scenes.compaction,
  "overwrite": scenes.overwriteInCycles,
  "compression": scenes.compression,
  "expiry": scenes.expiry,
  "power-cut": (stage) => scenes.powerCut(stage, MEMBERS),
  "power-cut-one-down": (stage) => scenes.powerCut(stage, MEMBERS.slice(0, -1)),
  "join": scenes.join,
};
const NAMES = Object.keys(SCENES);

export const LARGE_FLAGS = {
  gigabytes: withDefault(kind.number(0.005, 100), 1, "The size of the data on each node's disk"),
  shrink: withDefault(kind.integer(1, 32), 1, "Divides the sizes of memtables, tables and levels"),
  uncompressed: booleanFlag("Generates the tables without compression, as for incompressible values"),
  keep: optional(
    kind.name("DIRECTORY"),
    "Keeps the tables there for later runs; the nodes share them as hard links",
  ),
  subjects: withDefault(
    kind.list(kind.name("SUBJECT")),
    ["denamo"],
    "What is compared: denamo, kvrocks, or the directory of another checkout",
  ),
  scenes: withDefault(kind.list(kind.choice(...NAMES)), NAMES, `Some of ${NAMES}`),
  expiring: withDefault(kind.number(0, 1), 0.5, "The share of the values that have a time to live"),
  latency: withDefault(kind.number(0, 1_000), 0.5, "Milliseconds for each read that misses the page cache"),
  cached: withDefault(
    kind.number(0, 1),
    0.05,
    "The share of the data that the page cache may hold; 1: no limit",
  ),
  seconds: withDefault(kind.number(0.1, 1e5), 10, "How long a load is measured; overwrites take longer"),
  limit: withDefault(kind.number(1, 1e6), 600, "The seconds after which a scene is cut off"),
  missed: withDefault(
    kind.integer(1_000, 1e7),
    30_000,
    "outage, outage-full-list: the overwrites that the stopped node misses",
  ),
  moving: optional(kind.number(1, 1e6), "join: the seconds after which the join is abandoned"),
  background: optional(kind.integer(1, 1e6), "join: the MiB a second of `denamo background --limit`"),
  profile: booleanFlag("After each scene, where the first and the new node spent their time"),
};
type LargeFlags = Values<typeof LARGE_FLAGS>;

/** The room for logs and compactions, as a factor on the size of the data. */
const HEADROOM = 1.2;
/** The room for all that nodes with shared tables write, as a factor on the size of one node's data. */
const LINKED_HEADROOM = 0.4;
/** The type that statfs(2) reports for a file system in memory. */
const TMPFS_MAGIC = 0x01021994;
/** The values begin to expire this long after the fill, so only in the scene that sets the clocks ahead. */
const LIFETIME_MS = 24 * 3_600_000;

/** The disk as it is. Even without a latency, the library of a slow disk costs CPU time and reads bytes twice. */
const PLAIN_DISK: SlowDisk = {
  variables: {},
  delayed: () => ({ inPlace: 0, onOtherThreads: 0 }),
  [Symbol.dispose]() {},
};

/** Returns the exit code: 2 if the benchmark cannot run here, and 1 if a scene has failed. */
export async function benchLarge(flags: LargeFlags): Promise<number> {
  if (!canSlowDisk()) return refuse("this benchmark needs Linux and the C compiler cc");
  const directory = makeWorkDirectory();
  const shape = { shrink: flags.shrink, isCompressed: !flags.uncompressed };
  const kept = flags.keep === undefined ? null : new KeptTables(flags.keep);
  const wanted = {
    keys: countKeys(await loadLevelPlan(ROOT, shape), 1e9 * flags.gigabytes),
    expiringShare: flags.expiring,
    firstExpiryMs: Date.now() + LIFETIME_MS,
  };
  const problem = findProblem(flags, directory, kept) ??
    (kept && findKeptProblem(kept, directory, wanted, shape));
  if (problem !== null) return refuse(problem);
  using disk = flags.latency === 0 ? PLAIN_DISK : await buildSlowDisk(flags.latency, "uncached");
  await using stack = new AsyncDisposableStack();
  let failures = 0;
  const plan = kept?.contents?.data ?? wanted;
  const run = { flags, plan, directory, disk, stack, onFailure: () => failures++ };
  const players: Player[] = [];
  for (const name of flags.subjects) {
    const root = name === "denamo" ? ROOT : pathToFileURL(`${name}/`);
    const player = name === "kvrocks"
      ? await prepare(name, new Kvrocks(disk), KVROCKS_SCENES, run)
      : await prepare(name, new LargeCluster(root, disk, flags.profile, shape, kept), SCENES, run);
    players.push(player);
  }
  print(`A read of the disk waits ${flags.latency} ms. Costs are those of all nodes together.`);
  using turns = new Turns(players.map(({ subject }) => subject));
  const disturbances: Disturbance[] = [];
  for (const title of NAMES.filter((title) => flags.scenes.includes(title))) {
    await takeTurns(players.map(({ subject, play }) => {
      const scene = play(title);
      const next = async () => {
        const turn = await turns.take(subject, () => scene.next());
        disturbances.push(turn);
        return turn;
      };
      return { next };
    }));
  }
  print(`\n${describeDisturbance(disturbances)}`);
  return failures > 0 ? 1 : 0;
}

function refuse(problem: string): number {
  say(`bench: ${problem}`);
  return 2;
}

function findProblem(
  { subjects, scenes, gigabytes }: LargeFlags,
  directory: string,
  kept: KeptTables | null,
): string | null {
  for (const name of subjects) {
    if (name === "kvrocks") {
      if (!scenes.some((scene) => scene in KVROCKS_SCENES)) {
        return `Kvrocks plays only ${Object.keys(KVROCKS_SCENES)}`;
      }
      if (!isInstalled(name)) return "the program kvrocks is not in the PATH; conda-forge has it";
    } else if (name !== "denamo" && !existsSync(`${name}/cli/main.ts`)) {
      return `${name} is neither denamo, nor kvrocks, nor the directory of a checkout`;
    }
  }
  const nodes = MEMBERS.length + Number(scenes.includes("join"));
  const copies = subjects.reduce((sum, name) => sum + (name === "kvrocks" ? 1 : nodes), 0);
  const keptCopies = kept?.contents === null ? 1 : 0;
  const neededGb = gigabytes * (kept === null ? HEADROOM * copies : keptCopies + LINKED_HEADROOM);
  const { bavail, bsize, type } = statfsSync(directory);
  const freeGb = bavail * bsize / 1e9;
  const advice = "set TMPDIR to another one";
  if (type === TMPFS_MAGIC) return `the temporary directory is in memory; ${advice}`;
  if (freeGb >= neededGb) return null;
  return `the temporary directory has ${figure(freeGb)} GB free, and needs ${
    figure(neededGb)
  }; ${advice}, or lower --gigabytes`;
}

function findKeptProblem(
  kept: KeptTables,
  directory: string,
  wanted: DataPlan,
  shape: TableShape,
): string | null {
  if (Deno.statSync(kept.directory).dev !== Deno.statSync(directory).dev) {
    return `hard links need ${kept.directory} and the temporary directory on one file system; set TMPDIR`;
  }
  const { contents } = kept;
  if (contents === null) {
    const isEmpty = readdirSync(kept.directory).length === 0;
    return isEmpty
      ? null
      : `${kept.directory} has files, but no complete tables; empty it, or choose another one`;
  }
  const { firstExpiryMs, expiringShare } = contents.data;
  if (!isDeepStrictEqual([contents.data, contents.shape], [{ ...wanted, firstExpiryMs }, shape])) {
    return `the tables in ${kept.directory} have other --gigabytes, --shrink, --uncompressed or --expiring`;
  }
  const hasExpired = expiringShare > 0 && firstExpiryMs <= Date.now();
  return hasExpired ? `the values in ${kept.directory} have begun to expire; empty it` : null;
}

/** What the subjects of a run share. */
interface LargeRun {
  readonly flags: LargeFlags;
  readonly plan: DataPlan;
  readonly directory: string;
  readonly disk: SlowDisk;
  /** Removes the stores at the end. */
  readonly stack: AsyncDisposableStack;
  onFailure(): void;
}

/** A filled store. */
interface Player {
  readonly subject: LargeSubject;
  /** Plays a scene with the store, and yields between its turns. */
  play(title: string): AsyncGenerator<void>;
}

/** Fills a store. */
async function prepare<S extends LargeSubject>(
  name: string,
  subject: S,
  known: Scenes<S>,
  { flags, plan, directory, disk, stack, onFailure }: LargeRun,
): Promise<Player> {
  stack.use(subject);
  const cachedBytes = flags.cached === 1 ? Infinity : flags.cached * 1e9 * flags.gigabytes;
  const cache = stack.use(new SmallPageCache(directory, cachedBytes, () => subject.pids));
  const data = new Documents(plan);
  say(`${name}: writing ${data}`);
  const startedAt = performance.now();
  await subject.fill(data.plan);
  cache.flush();
  const tookS = (performance.now() - startedAt) / 1000;
  print(
    `\n${name}: ${data}, ${figure(subject.sizeBytes / 1e9)} GB on a node's disk, written in ${
      figure(tookS)
    } s.`,
  );

  const maxBytesPerS = flags.background === undefined ? null : flags.background * 2 ** 20;
  const parts = {
    data,
    disk,
    cache,
    seconds: flags.seconds,
    limitS: flags.limit,
    maxBytesPerS,
    missedWrites: flags.missed,
    movingS: flags.moving ?? Infinity,
  };
  async function* play(title: string) {
    const scene = known[title];
    if (scene === undefined) return;
    print(`\n${name}: ${title}`);
    await cache.reset();
    try {
      await using stage = new LargeStage(subject, parts);
      for await (const _ of await scene(stage) ?? []) {
        await awaitIdle(subject);
        yield;
        print(`\n${name}: ${title}`);
      }
    } catch (error) {
      // The fill was expensive, so the other scenes still run.
      print(`  The scene has failed: ${Deno.inspect(error)}`);
      onFailure();
    }
    await subject.stop();
  }
  return { subject, play };
}
