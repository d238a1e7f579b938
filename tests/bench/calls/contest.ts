/** Lets several systems take short turns at one row, for `bench calls` and `bench compare`. */

import { say } from "../bench_cluster.ts";
import { turnsOf } from "../rounds.ts";
import { type Processes, startCpuMeter } from "../turns.ts";
import type { RowDriver } from "./rows.ts";

/** What one call has cost in a turn, on average. */
export interface TurnCost {
  readonly cpuMs: number;
  readonly elapsedMs: number;
}

/** One system in one row. */
export interface Contestant {
  readonly name: string;
  readonly system: Processes;
  readonly driver: RowDriver;
  /** The cost in each measured turn. Null once a step has failed. */
  costs: TurnCost[] | null;
}

export interface SelectedRow<Port extends string> {
  readonly port: Port;
  readonly name: string;
  /** The port and the name. */
  readonly label: string;
}

/** Returns the rows whose labels match a regular expression. */
export function selectRows<Port extends string>(
  ports: Readonly<Record<Port, object>>,
  pattern: RegExp,
): SelectedRow<Port>[] {
  return (Object.keys(ports) as Port[])
    .flatMap((port) => Object.keys(ports[port]).map((name) => ({ port, name, label: `${port} ${name}` })))
    .filter(({ label }) => pattern.test(label));
}

export class Contest {
  /** @param isIdle whether the row only waits, so that all systems can take their turns at once */
  constructor(readonly contestants: readonly Contestant[], readonly isIdle = false) {}

  /** Runs a step for each system. A failure takes a system out of this row only: it may just lack the call. */
  async forEach(step: (contestant: Contestant) => Promise<unknown>, order = this.contestants): Promise<void> {
    const attempt = async (contestant: Contestant) => {
      if (contestant.costs === null) return;
      try {
        await step(contestant);
      } catch (error) {
        contestant.costs = null;
        say(`  ${contestant.name} has failed: ${error}`);
      }
    };
    if (this.isIdle) await Promise.all(order.map(attempt));
    else for (const contestant of order) await attempt(contestant);
  }

  /** Gives each system one turn that is not measured. */
  warmUp(seconds: number): Promise<void> {
    return this.forEach((contestant) => takeTurn(contestant, seconds));
  }

  /** Gives each system one measured turn. The order alternates from round to round. */
  playRound(round: number, seconds: number): Promise<void> {
    const measure = async (contestant: Contestant) =>
      contestant.costs!.push(await takeTurn(contestant, seconds));
    return this.forEach(measure, turnsOf(this.contestants, round));
  }

  async end(): Promise<void> {
    for (const { driver } of this.contestants) await driver.end();
  }
}

async function takeTurn({ system, driver }: Contestant, seconds: number): Promise<TurnCost> {
  await driver.reset();
  const readCpuMs = startCpuMeter(system);
  const startedAt = performance.now();
  const calls = await driver.run(1_000 * seconds);
  const elapsedMs = performance.now() - startedAt;
  return { cpuMs: readCpuMs() / calls, elapsedMs: elapsedMs / calls };
}
