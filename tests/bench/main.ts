/**
 * `deno task bench`: measures the requests per second and the latency of a cluster of three processes on this
 * machine, and the time of each layer. `tests/README.md` lists the other measurements.
 */

import { LIMITS } from "../../storage/util/limits.ts";
import { defaulted, type Flags, optional, parseFlags, toggled, type Values } from "../../cli/common/flags.ts";
import * as kind from "../../cli/common/kinds.ts";
import { eachLine } from "../../cli/common/local_node.ts";
import { paint, table } from "../../cli/common/paint.ts";
import { RealTerminal } from "../../cli/common/terminal.ts";
import { Fleet } from "../outside/fleet.ts";
import { atMost, say } from "./bench_cluster.ts";
import { collectionCosts, leaderboardRates } from "./collections.ts";
import { Dataset } from "./dataset.ts";
import { steady } from "./endurance.ts";
import { increments } from "./increments.ts";
import { joinManyPartitions, joinUnderLoad } from "./joins.ts";
import { type Layer, timeLayers } from "./layers.ts";
import { compare, type Compared, type FloorScenario, runFloor } from "./floor.ts";
import { benchLarge, LARGE_FLAGS } from "./large/large.ts";
import { largeValues } from "./large_values.ts";
import type { LoadPlan, Scenario, ScenarioResult, Target } from "./load.ts";
import { benchOverload, OVERLOAD_FLAGS } from "./overload/overload.ts";
import { benchPaper } from "./paper/paper.ts";
import { hottest } from "./profile.ts";
import { scanCosts } from "./scans.ts";
import { benchStorage } from "./storage/main.ts";
import { benchTail, TAIL_ROWS } from "./tail.ts";
import { benchTrees } from "./trees.ts";
import { benchCounts, COUNTS_FLAGS } from "./ycsb/counts.ts";
import { benchYcsb, YCSB_FLAGS } from "./ycsb/ycsb.ts";

const FLAGS = {
  seconds: defaulted(kind.number(0.001, 1e6), 3, "How long each scenario is measured"),
  connections: defaulted(kind.list(kind.integer(1, 4096)), [1, 16, 64], "Connections, spread over the nodes"),
  pipeline: defaulted(kind.list(kind.integer(1, 1024)), [1, 16], "Requests under way on each connection"),
  operations: defaulted(
    kind.list(kind.choice("put", "get", "update", "set")),
    ["put", "get", "update", "set"],
    "put makes a key, get reads one, update reads one and writes it back, set overwrites one",
  ),
  keys: defaulted(kind.integer(1, 10_000_000), 100_000, "Keys written beforehand"),
  "value-bytes": defaulted(kind.integer(0, 8 << 20), 100, "Size of a value"),
  sync: defaulted(kind.sync, "always", "When a write counts as durable"),
  only: optional(kind.choice("cluster", "layers"), "Measure one half only"),
  encrypted: toggled("Also measure a second cluster, whose connections are encrypted, in turn"),
  floor: optional(kind.name("FILE"), "A program to run in turn with the cluster: see tests/bench/floor.ts"),
  rounds: defaulted(kind.integer(1, 100), 1, "How often everything is measured; the medians are shown"),
  profile: toggled("Where the first node spent its time, function by function"),
  json: toggled("Print JSON"),
};

/** `deno task bench floor` is the usual measurement with other defaults. */
const FLOOR_FLAGS: typeof FLAGS = {
  ...FLAGS,
  connections: { ...FLAGS.connections, absent: { value: [64] } },
  operations: { ...FLAGS.operations, absent: { value: ["put", "get", "set"] } },
  rounds: { ...FLAGS.rounds, absent: { value: 3 } },
  only: { ...FLAGS.only, absent: { value: "cluster" } },
  floor: { ...FLAGS.floor, absent: { value: new URL("./floor_store.ts", import.meta.url).href } },
};

/** A dataset needs more keys than writes can be under way. */
const KEYS = kind.integer(2_000, 100_000_000);
const VALUE_BYTES = kind.integer(1, 1 << 20);

const JOIN_FLAGS = {
  only: optional(
    kind.choice("load", "partitions"),
    "Measure only the join under load, or that of many partitions",
  ),
  keys: defaulted(KEYS, 2_000_000, "Keys of the join under load"),
  "value-bytes": defaulted(VALUE_BYTES, 500, "Size of their values"),
  seconds: defaulted(kind.number(0.1, 1e6), 30, "How long each load before the join is measured"),
  cooldown: defaulted(kind.integer(0, 1e6), 180, "How many seconds the disk space is watched after the join"),
  partitions: defaulted(
    kind.integer(4, LIMITS.partitions),
    LIMITS.partitions,
    "Partitions of the second join",
  ),
};

const STEADY_FLAGS = {
  keys: defaulted(KEYS, 500_000, "Keys that are overwritten"),
  "value-bytes": defaulted(VALUE_BYTES, 500, "Size of a value"),
  minutes: defaulted(kind.number(0.01, 1_440), 20, "How long it runs after the fill"),
  rate: optional(kind.integer(1, 1e6), "Writes per second; without it, as many as possible"),
};

const TAIL_FLAGS = {
  keys: defaulted(KEYS, 1_000_000, "Keys written beforehand"),
  memory: defaulted(kind.integer(0, 1e6), 400, "MiB of memory for each node; 0 leaves the node's default"),
  seconds: defaulted(kind.number(0.1, 1e6), 12, "How long a row lasts, unless its neighbour needs longer"),
  rows: defaulted(
    kind.list(kind.choice(...TAIL_ROWS)),
    [...TAIL_ROWS],
    `Rows besides the calm one: ${TAIL_ROWS}`,
  ),
};

const OTHER_FLAGS = {
  rounds: defaulted(kind.integer(1, 100), 3, "increment: how often each side is measured"),
  seconds: optional(
    kind.integer(1, 1e6),
    "increment: how long each part runs (10); values: the limit of a call (60)",
  ),
  case: optional(kind.choice("expiry", "listing", "tombstones", "page"), "scans: measure only this case"),
  checkout: optional(kind.name("DIRECTORY"), "increment: another version of denamo, to be measured in turn"),
  profile: optional(
    kind.name("ROW"),
    "redis: measure only this row at 10,000 members, and profile the nodes",
  ),
};

/** The measurements that have a name, as in `deno task bench redis`. */
const OTHERS: Readonly<Record<string, (flags: Values<typeof OTHER_FLAGS>) => Promise<void>>> = {
  redis: ({ profile }) => collectionCosts(profile),
  increment: ({ rounds, seconds = 10, checkout }) => increments(rounds, seconds, checkout),
  leaderboard: leaderboardRates,
  scans: (flags) => scanCosts(flags.case),
  values: ({ seconds = 60 }) => largeValues(seconds),
};

/** By pipeline, how many times the CPU time of the floor a request may cost. */
const FLOOR_GOALS: Readonly<Record<number, number>> = { 1: 2, 16: 3 };

/** The keys of each round begin this much higher. No round writes as many keys. */
const KEYS_PER_ROUND = 5_000_000;

const terminal = new RealTerminal();
/** The secret of the cluster whose connections are encrypted. It protects nothing. */
const SECRET = "only for measurements, not a real secret".replaceAll(" ", "-");

if (import.meta.main) {
  const [what, ...args] = Deno.args;
  if (what === "storage") Deno.exit(await benchStorage(args, terminal));
  if (what === "trees") Deno.exit(await benchTrees(args, terminal));
  if (what === "paper") Deno.exit(await benchPaper(args));
  if (what === "floor") Deno.exit(await main(flagsIn(args, FLOOR_FLAGS)));
  if (what === "large") Deno.exit(await large(flagsIn(args, LARGE_FLAGS)));
  if (what === "join") Deno.exit(await benchJoin(flagsIn(args, JOIN_FLAGS)));
  if (what === "steady") Deno.exit(await benchSteady(flagsIn(args, STEADY_FLAGS)));
  if (what === "overload") Deno.exit(await overload(flagsIn(args, OVERLOAD_FLAGS)));
  if (what === "ycsb") Deno.exit(await ycsb(flagsIn(args, YCSB_FLAGS)));
  if (what === "counts") Deno.exit(await counts(flagsIn(args, COUNTS_FLAGS)));
  if (what === "tail") Deno.exit(await tail(flagsIn(args, TAIL_FLAGS)));
  if (what !== undefined && Object.hasOwn(OTHERS, what)) Deno.exit(await other(what, args));
  Deno.exit(await main(flagsIn(Deno.args, FLAGS)));
}

async function large(flags: Values<typeof LARGE_FLAGS> | null): Promise<number> {
  return flags === null ? 2 : await benchLarge(flags);
}

async function benchJoin(flags: Values<typeof JOIN_FLAGS> | null): Promise<number> {
  if (flags === null) return 2;
  const { only, keys, "value-bytes": valueBytes, seconds, cooldown, partitions } = flags;
  if (only !== "partitions") await joinUnderLoad(new Dataset(keys, valueBytes), seconds, cooldown);
  if (only !== "load") await joinManyPartitions(partitions);
  return 0;
}

async function benchSteady(flags: Values<typeof STEADY_FLAGS> | null): Promise<number> {
  if (flags === null) return 2;
  await steady(new Dataset(flags.keys, flags["value-bytes"]), flags.minutes, flags.rate);
  return 0;
}

async function tail(flags: Values<typeof TAIL_FLAGS> | null): Promise<number> {
  if (flags === null) return 2;
  await benchTail(flags);
  return 0;
}

async function overload(flags: Values<typeof OVERLOAD_FLAGS> | null): Promise<number> {
  if (flags === null) return 2;
  await benchOverload(flags);
  return 0;
}

async function ycsb(flags: Values<typeof YCSB_FLAGS> | null): Promise<number> {
  return flags === null ? 2 : await benchYcsb(flags);
}

async function counts(flags: Values<typeof COUNTS_FLAGS> | null): Promise<number> {
  return flags === null ? 2 : await benchCounts(flags);
}

async function other(name: string, args: string[]): Promise<number> {
  const flags = flagsIn(args, OTHER_FLAGS);
  if (flags !== null) await OTHERS[name]!(flags);
  return flags === null ? 2 : 0;
}

/** Parses the flags. If they are wrong, prints the problem and all flags, and returns null. */
function flagsIn<F extends Flags>(args: string[], known: F): Values<F> | null {
  const parsed = parseFlags(args, known);
  if (parsed.ok) return parsed.values;
  terminal.err(`bench: ${parsed.problem}\n`);
  for (const [name, { help }] of Object.entries(known)) terminal.err(`  --${name}: ${help}\n`);
  return null;
}

async function main(flags: Values<typeof FLAGS> | null): Promise<number> {
  if (flags === null) return 2;
  const directory = Deno.makeTempDirSync({ prefix: "denamo-bench-" });
  try {
    const layers = flags.only === "cluster" ? [] : await timeLayers(
      flags["value-bytes"],
      directory,
      (layer) => terminal.err(`timing layer: ${layer}\n`),
    );
    const measured = flags.only === "layers" ? [] : await measureCluster(flags, directory);
    if (flags.json) {
      terminal.out(`${JSON.stringify({ deno: Deno.version.deno, cluster: measured, layers })}\n`);
    } else {terminal.out(
        [clusterTable(measured), layerTable(layers)].filter((text) => text !== "").join("\n"),
      );}
    return 0;
  } finally {
    Deno.removeSync(directory, { recursive: true });
  }
}

async function measureCluster(flags: Values<typeof FLAGS>, directory: string): Promise<Compared[]> {
  const secretPath = `${directory}/secret`;
  Deno.writeTextFileSync(secretPath, SECRET, { mode: 0o600 });
  await using stack = new AsyncDisposableStack();
  const targets: Target[] = [];
  const start = async (secrets: string[], profiled: number[]) => {
    say("starting 3 nodes");
    const secretFlags = secrets.length > 0 ? ["--secret-path", secretPath] : [];
    const nodeFlags = ["--storage-sync", String(flags.sync), ...secretFlags];
    const fleet = stack.use(
      await Fleet.start({ flags: nodeFlags, connect: { secrets }, profiled, onLog: say }),
    );
    targets.push({ addresses: fleet.addresses(), secrets });
    return fleet;
  };
  if (flags.encrypted) await start([], []);
  const fleet = await start(flags.encrypted ? [SECRET] : [], flags.profile ? [0] : []);
  const scenarios: Scenario[] = flags.operations.flatMap((operation) =>
    flags.pipeline.flatMap((pipeline) =>
      flags.connections.map((connections) => ({ operation, connections, pipeline }))
    )
  );
  const { keys, seconds, "value-bytes": valueBytes } = flags;
  const rounds: ScenarioResult[][] = [];
  const floors: FloorScenario[][] = [];
  for (let round = 1; round <= flags.rounds; round++) {
    terminal.err(`round ${round} of ${flags.rounds}: writing ${keys} keys\n`);
    rounds.push(
      await runLoad({ targets, keys, firstKey: round * KEYS_PER_ROUND, valueBytes, seconds, scenarios }),
    );
    if (flags.floor === undefined) continue;
    terminal.err(`running ${flags.floor}\n`);
    const asked = {
      seconds,
      connections: flags.connections,
      pipeline: flags.pipeline,
      "value-bytes": valueBytes,
    };
    const floorFlags = Object.entries(asked).flatMap(([name, value]) => [`--${name}`, String(value)]);
    floors.push(await runFloor(flags.floor, floorFlags));
  }
  if (flags.profile) {
    await fleet.stop(0);
    say(`\n${hottest(fleet.profileDirectory(0))}`);
  }
  return compare(rounds, floors);
}

/** Run the load in a process of its own. Each line that it prints is the result of one scenario. */
async function runLoad(plan: LoadPlan): Promise<ScenarioResult[]> {
  const program = new URL("./load.ts", import.meta.url).href;
  const process = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--no-prompt", "--allow-net", program, JSON.stringify(plan)],
    stdout: "piped",
  }).spawn();
  const measured: ScenarioResult[] = [];
  await eachLine(process.stdout, (line) => {
    const scenario: ScenarioResult = JSON.parse(line);
    measured.push(scenario);
    const { operation, connections, pipeline, perSecond, isEncrypted } = scenario;
    const how = isEncrypted ? ", encrypted" : "";
    terminal.err(`${operation}: ${connections} connections${how}, ${pipeline} each: ${perSecond}/s\n`);
  });
  const { success } = await process.status;
  if (!success) throw new Error("the load process failed; see above");
  return measured;
}

function clusterTable(measured: readonly Compared[]): string {
  if (measured.length === 0) return "";
  const headings = [
    "",
    ">connections",
    ">pipeline",
    ">per second",
    ">cpu us",
    ...measured[0]!.floorCpuUs === undefined ? [] : [">floor", ">ratio", ">to its put", "goal of the ratio"],
    ">p50 ms",
    ">p99 ms",
    ">p99.9 ms",
    "failed",
  ];
  const rows = measured.map((
    { operation, isEncrypted, connections, pipeline, perSecond, ...more },
    index,
  ) => [
    isEncrypted ? `encrypted, x ${(perSecond / measured[index - 1]!.perSecond).toFixed(2)}` : operation,
    String(connections),
    String(pipeline),
    perSecond.toLocaleString("en"),
    more.cpuUs.toFixed(1),
    ...more.floorCpuUs === undefined ? [] : [
      more.floorCpuUs.toFixed(1),
      (more.cpuUs / more.floorCpuUs).toFixed(2),
      more.floorPutCpuUs === undefined ? "" : (more.cpuUs / more.floorPutCpuUs).toFixed(2),
      atMost(more.cpuUs / more.floorCpuUs, FLOOR_GOALS[pipeline]),
    ],
    ...[more.p50, more.p99, more.p999].map((ms) => ms.toFixed(2)),
    Object.entries(more.failed).map(([code, count]) => `${count} ${code}`).join(", "),
  ]);
  return table(paint(terminal.coloured), headings, rows);
}

function layerTable(layers: readonly Layer[]): string {
  if (layers.length === 0) return "";
  const rows = layers.map(({ layer, step, ns }) => [layer, step, (ns / 1000).toFixed(ns < 100_000 ? 3 : 0)]);
  return table(paint(terminal.coloured), ["layer", "", ">us each"], rows);
}
