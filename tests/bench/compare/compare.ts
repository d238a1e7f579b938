/**
 * `deno task bench compare`: the CPU time of this checkout as a share of another's, exact to a few percent.
 *
 * A shared machine changes its speed from second to second, so rounds of several seconds differ by a quarter. Here each
 * checkout keeps a warm cluster, the clusters take turns of a tenth of a second, and only the turns of one round are
 * compared with each other. `tests/bench/README.md` has the details.
 */

import { fileURLToPath, pathToFileURL } from "node:url";
import { booleanFlag, optional, type Values, withDefault } from "../../../cli/common/flags.ts";
import * as kind from "../../../cli/common/kinds.ts";
import { ROOT } from "../../real_processes/helpers/harness.ts";
import { print, printTable, progress, say } from "../bench_cluster.ts";
import { Contest, type Contestant, type SelectedRow, selectRows } from "../calls/contest.ts";
import { SIZES, type Sizes } from "../calls/rows.ts";
import { type DenamoSystem, isIdleRow, PORTS, startDenamo, type TimedPort } from "../calls/systems.ts";
import { awaitIdle } from "../turns.ts";
import { refuse } from "../ycsb/ycsb.ts";
import { compareTurns, PARTS } from "./report.ts";
import { YCSB_ROWS, YcsbDriver } from "./ycsb_rows.ts";

export const COMPARE_FLAGS = {
  checkouts: optional(kind.list(kind.name("DIRECTORY")), "The other versions; ratios refer to the first"),
  rows: withDefault(
    kind.text("PATTERN"),
    "ycsb redis a",
    "The rows that match this regular expression: those of bench calls, and 'ycsb redis a' to 'ycsb native f'",
  ),
  nodes: withDefault(kind.list(kind.integer(1, 9)), [3], "The sizes of the clusters"),
  rounds: withDefault(kind.integer(PARTS, 100_000), 200, "How many measured turns each checkout takes"),
  seconds: withDefault(kind.number(0.001, 60), 0.1, "How long a call is repeated in each turn"),
  "warm-up": withDefault(kind.number(0, 3_600), 40, "How many seconds each checkout runs a row beforehand"),
  large: booleanFlag("Run the rows of bench calls at their larger size"),
  "value-bytes": withDefault(kind.integer(1, 1 << 20), 1_000, "The size of a value in the rows of YCSB"),
};
type Options = Values<typeof COMPARE_FLAGS>;

/** The checkouts also warm up in turns, so that none has been idle for long when the measurement begins. */
const WARM_UP_TURN_S = 2;

/** Returns 1 if a call of this checkout has failed. */
export async function benchCompare(options: Options): Promise<number> {
  if (Deno.build.os !== "linux") return refuse("bench compare needs Linux");
  if (options.checkouts === undefined) return refuse("name the other version with --checkouts DIRECTORY");
  const pattern = new RegExp(options.rows);
  const rows = selectRows({ ...PORTS, ycsb: YCSB_ROWS }, pattern);
  if (rows.length === 0) return refuse(`no row matches ${pattern}`);
  const sizes = SIZES[options.large ? 1 : 0]!;
  const roots = [...options.checkouts.map((path) => pathToFileURL(`${Deno.realPathSync(path)}/`)), ROOT];
  let hasFailed = false;
  for (const nodes of options.nodes) {
    await using stack = new AsyncDisposableStack();
    const systems: DenamoSystem[] = [];
    for (const root of roots) {
      say(`starting ${fileURLToPath(root)}`);
      systems.push(await startDenamo(stack, nodes, root));
    }
    for (const system of systems) await system.fill(sizes);
    await Promise.all(systems.map(awaitIdle));
    for (const row of rows) {
      const contestants = systems.map((system, at): Contestant => ({
        name: options.checkouts![at] ?? "this one",
        system,
        driver: row.port === "ycsb"
          ? new YcsbDriver(system, options["value-bytes"])
          : system.driverOf(row.port, row.name)!,
        costs: [],
      }));
      await measureRow(contestants, row, sizes, options);
      print(`\n${row.label}, in a cluster of ${nodes}`);
      printTable(compareTurns(contestants));
      hasFailed ||= contestants.at(-1)!.costs === null;
    }
  }
  return Number(hasFailed);
}

async function measureRow(
  contestants: readonly Contestant[],
  { port, name, label }: SelectedRow<TimedPort | "ycsb">,
  sizes: Sizes,
  { rounds, seconds, "warm-up": warmUpS }: Options,
): Promise<void> {
  const contest = new Contest(contestants, port !== "ycsb" && isIdleRow(port, name));
  await contest.forEach(({ driver }) => driver.begin(name, sizes));
  // A turn of a row with `reset` is a single call, however long it may last, so the clock ends the warm-up.
  const warmAt = performance.now() + 1_000 * warmUpS * contestants.length;
  say(`${label}: warming up`);
  while (performance.now() < warmAt && contestants.some(({ costs }) => costs !== null)) {
    await contest.warmUp(Math.min(warmUpS, WARM_UP_TURN_S));
  }
  for (let round = 1; round <= rounds; round++) {
    progress.show(round / rounds, `${label}: round ${round} of ${rounds}`);
    await contest.playRound(round, seconds);
  }
  await contest.end();
}
