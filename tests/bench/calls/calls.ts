/** `deno task bench calls`: the CPU time of everything that users call. `tests/bench/README.md` has the method. */

import { pathToFileURL } from "node:url";
import { booleanFlag, optional, type Values, withDefault } from "../../../cli/common/flags.ts";
import * as kind from "../../../cli/common/kinds.ts";
import { isInstalled, ROOT } from "../../real_processes/helpers/harness.ts";
import { print, printTable, say } from "../bench_cluster.ts";
import { median, turnsOf } from "../rounds.ts";
import { awaitIdle, startCpuMeter } from "../turns.ts";
import { refuse } from "../ycsb/ycsb.ts";
import { type Costs, type RowResult, tabulate } from "./report.ts";
import { type RowDriver, rowOf, type Rows, SIZES, type Sizes } from "./rows.ts";
import { PORTS, startDenamo, startKv, startRedisServer, type System, type TimedPort } from "./systems.ts";

export const CALLS_FLAGS = {
  rows: withDefault(
    kind.text("PATTERN"),
    ".",
    "Only the rows that match this regular expression, as in 'native set'",
  ),
  nodes: withDefault(kind.list(kind.integer(1, 9)), [1, 3], "The sizes of the clusters"),
  seconds: withDefault(kind.number(0.001, 60), 0.1, "How long a call is repeated in each turn"),
  rounds: withDefault(kind.integer(1, 100), 1, "How often everything is measured; the medians are shown"),
  checkout: optional(kind.name("DIRECTORY"), "Also compare with another version"),
  profile: booleanFlag("Where a single node spends its time in each row, at the larger size"),
};
type Options = Values<typeof CALLS_FLAGS>;

/** At the first size, an unmeasured turn that is this many times as long lets V8 compile the code. */
const WARM_UP_FACTOR = 3;

interface Selected {
  readonly port: TimedPort;
  readonly name: string;
  readonly label: string;
}

/** One system in one row. */
interface Contestant {
  readonly role: keyof Costs;
  readonly system: System;
  readonly driver: RowDriver;
  /** The CPU time per call in each round. Null once a step has failed. */
  costsMs: number[] | null;
}

/** Returns 1 if a call of this checkout has failed. */
export async function benchCalls(options: Options): Promise<number> {
  if (Deno.build.os !== "linux") return refuse("bench calls needs Linux");
  const pattern = new RegExp(options.rows);
  const rows = (Object.keys(PORTS) as TimedPort[])
    .flatMap((port) => Object.keys(PORTS[port]).map((name) => ({ port, name, label: `${port} ${name}` })))
    .filter(({ label }) => pattern.test(label));
  if (rows.length === 0) return refuse(`no row matches ${pattern}`);
  const results: RowResult[] = [];
  for (const nodes of options.nodes) results.push(...await measureCluster(nodes, rows, options));
  printTable(tabulate(results, options.checkout !== undefined));
  return Number(results.some(({ costs }) => costs.some(({ own }) => own === undefined)));
}

async function measureCluster(
  nodes: number,
  rows: readonly Selected[],
  options: Options,
): Promise<RowResult[]> {
  await using stack = new AsyncDisposableStack();
  const own = await startDenamo(stack, nodes, ROOT);
  const systems: [keyof Costs, System][] = [["own", own]];
  if (options.checkout !== undefined) {
    const root = pathToFileURL(`${Deno.realPathSync(options.checkout)}/`);
    systems.push(["checkout", await startDenamo(stack, nodes, root)]);
  }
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
        return driver === null ? [] : [{ role, system, driver, costsMs: [] }];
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
  { port, name }: Selected,
  sizes: Sizes,
  { seconds, rounds }: Options,
  profile: ((driver: RowDriver) => Promise<void>) | null,
): Promise<Costs> {
  const { isIdle } = rowOf(PORTS[port] as Rows<never>, name);
  const forAll = async (order: readonly Contestant[], step: (contestant: Contestant) => Promise<unknown>) => {
    if (isIdle) await Promise.all(order.map((contestant) => attempt(contestant, step)));
    else for (const contestant of order) await attempt(contestant, step);
  };
  await forAll(contestants, ({ driver }) => driver.begin(name, sizes));
  // Each command runs in a new process, so it has nothing to warm up.
  if (sizes === SIZES[0] && port !== "cli") {
    await forAll(contestants, (contestant) => takeTurn(contestant, WARM_UP_FACTOR * seconds));
  }
  for (let round = 1; round <= rounds; round++) {
    await forAll(turnsOf(contestants, round), async (contestant) => {
      contestant.costsMs!.push(await takeTurn(contestant, seconds));
    });
  }
  if (profile !== null) await attempt(contestants[0]!, ({ driver }) => profile(driver));
  for (const { driver } of contestants) await driver.end();
  return Object.fromEntries(
    contestants.flatMap(({ role, costsMs }) => costsMs ? [[role, median(costsMs)]] : []),
  );
}

/** Runs a step. A failure takes the system out of this row only, because an older checkout may lack the call. */
async function attempt(
  contestant: Contestant,
  step: (contestant: Contestant) => Promise<unknown>,
): Promise<void> {
  if (contestant.costsMs === null) return;
  try {
    await step(contestant);
  } catch (error) {
    contestant.costsMs = null;
    say(`  ${contestant.role} has failed: ${error}`);
  }
}

/** Returns the CPU time per call, in milliseconds. */
async function takeTurn({ system, driver }: Contestant, seconds: number): Promise<number> {
  await driver.reset();
  const readCpuMs = startCpuMeter(system);
  const calls = await driver.run(1_000 * seconds);
  return readCpuMs() / calls;
}
