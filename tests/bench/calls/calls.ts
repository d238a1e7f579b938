/** `deno task bench calls`: the CPU time of everything that users call. `tests/bench/README.md` has the method. */

import { booleanFlag, type Values, withDefault } from "../../../cli/common/flags.ts";
import * as kind from "../../../cli/common/kinds.ts";
import { isInstalled, ROOT } from "../../real_processes/helpers/harness.ts";
import { print, printTable, say } from "../bench_cluster.ts";
import { median } from "../rounds.ts";
import { awaitIdle } from "../turns.ts";
import { refuse } from "../ycsb/ycsb.ts";
import { Contest, type Contestant, type SelectedRow, selectRows } from "./contest.ts";
import { type Costs, type RowResult, tabulate } from "./report.ts";
import { type RowDriver, SIZES, type Sizes } from "./rows.ts";
import {
  isIdleRow,
  PORTS,
  startDenamo,
  startKv,
  startRedisServer,
  type System,
  type TimedPort,
} from "./systems.ts";

export const CALLS_FLAGS = {
  rows: withDefault(
    kind.text("PATTERN"),
    ".",
    "Only the rows that match this regular expression, as in 'native set'",
  ),
  nodes: withDefault(kind.list(kind.integer(1, 9)), [1, 3], "The sizes of the clusters"),
  seconds: withDefault(kind.number(0.001, 60), 0.1, "How long a call is repeated in each turn"),
  rounds: withDefault(kind.integer(1, 100), 1, "How often everything is measured; the medians are shown"),
  profile: booleanFlag("Where a single node spends its time in each row, at the larger size"),
};
type Options = Values<typeof CALLS_FLAGS>;

/** At the first size, an unmeasured turn that is this many times as long lets V8 compile the code. */
const WARM_UP_FACTOR = 3;

/** Returns 1 if a call of this checkout has failed. */
export async function benchCalls(options: Options): Promise<number> {
  if (Deno.build.os !== "linux") return refuse("bench calls needs Linux");
  const pattern = new RegExp(options.rows);
  const rows = selectRows(PORTS, pattern);
  if (rows.length === 0) return refuse(`no row matches ${pattern}`);
  const results: RowResult[] = [];
  for (const nodes of options.nodes) results.push(...await measureCluster(nodes, rows, options));
  printTable(tabulate(results));
  return Number(results.some(({ costs }) => costs.some(({ own }) => own === undefined)));
}

async function measureCluster(
  nodes: number,
  rows: readonly SelectedRow<TimedPort>[],
  options: Options,
): Promise<RowResult[]> {
  await using stack = new AsyncDisposableStack();
  const own = await startDenamo(stack, nodes, ROOT);
  const systems: [keyof Costs, System][] = [["own", own]];
  const ports = new Set(rows.map(({ port }) => port));
  if (ports.has("native")) systems.push(["rival", startKv(stack)]);
  if (ports.has("redis") && isInstalled("redis-server")) {
    systems.push(["rival", await startRedisServer(stack)]);
  }
  const results: RowResult[] = rows.map(({ label }) => ({ label, nodes, costs: [] }));
  for (const sizes of SIZES) {
    for (const [, system] of systems) await system.fill(sizes);
    await Promise.all(systems.map(([, system]) => awaitIdle(system)));
    for (const [at, row] of rows.entries()) {
      say(`${row.label}, with ${sizes.keys} keys in a cluster of ${nodes}`);
      const contestants = systems.flatMap(([role, system]): Contestant[] => {
        const driver = system.driverOf(row.port, row.name);
        return driver === null ? [] : [{ name: role, system, driver, costs: [] }];
      });
      const isProfiled = options.profile && nodes === 1 && sizes === SIZES.at(-1);
      const profile = async (driver: RowDriver) => {
        await driver.reset();
        await own.startProfile();
        await driver.run(1_000 * options.seconds * options.rounds);
        print(`\n${row.label}\n${await own.stopProfile()}`);
      };
      results[at]!.costs.push(
        await measureRow(contestants, row, sizes, options, isProfiled ? profile : null),
      );
    }
  }
  return results;
}

/** @param profile takes one more turn for this checkout, after the measured ones */
async function measureRow(
  contestants: readonly Contestant[],
  { port, name }: SelectedRow<TimedPort>,
  sizes: Sizes,
  { seconds, rounds }: Options,
  profile: ((driver: RowDriver) => Promise<void>) | null,
): Promise<Costs> {
  const contest = new Contest(contestants, isIdleRow(port, name));
  await contest.forEach(({ driver }) => driver.begin(name, sizes));
  // Each command runs in a new process, so it has nothing to warm up.
  if (sizes === SIZES[0] && port !== "cli") await contest.warmUp(WARM_UP_FACTOR * seconds);
  for (let round = 1; round <= rounds; round++) await contest.playRound(round, seconds);
  if (profile !== null) await contest.forEach(({ driver }) => profile(driver), contestants.slice(0, 1));
  await contest.end();
  return Object.fromEntries(
    contestants.flatMap(({ name, costs }) => costs ? [[name, median(costs.map(({ cpuMs }) => cpuMs))]] : []),
  );
}
