/** Helpers that run `denamo` commands on the machines of a simulated cluster, as an operator would. */

import { readReports, writeReport } from "../../../actors/node/offline/survivor_reports.ts";
import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { Client } from "../../../net/client/client.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { nodeName, type Stage } from "./stage.ts";
// The command loads this module when it needs it, and a simulation cannot wait for that.
import "../../../actors/node/offline/recover.ts";

/** The address of a node, even while it does not run. */
export function addressOf(index: number): string {
  return `${nodeName(index)}.invalid:${3001 + index}`;
}

/** Runs a command line on a machine, and answers its question with `answer`. */
export async function type({ world }: Stage, index: number, line: string, answer = "yes") {
  const environment = world.environment(nodeName(index));
  const cli = new CliWorld({ environment });
  cli.ask = () => answer;
  cli.connect = (addresses) => Client.connect(addresses, { environment, discover: false });
  const code = await run(line.split(" ").slice(1), cli);
  return { code, out: cli.stdout, err: cli.stderr };
}

/** Gives each of these machines the reports of all of them. */
export async function shareReports({ world }: Stage, indexes: readonly number[]): Promise<void> {
  const disks = indexes.map((index) => world.environment(nodeName(index)).disk);
  const reports = disks.flatMap((disk) => readReports(disk, "denamo-recovery"));
  for (const disk of disks) for (const report of reports) await writeReport(disk, "denamo-recovery", report);
}

/** Runs `line` on the stopped survivors as its messages say, and starts them. Returns the plan that it has shown. */
export async function recoverAll(stage: Stage, survivors: readonly number[], line: string): Promise<string> {
  if (survivors.length > 1) {
    for (const index of survivors) {
      assertMatch((await type(stage, index, line)).err, /no report yet.*Copy the/s);
    }
    await shareReports(stage, survivors);
  }
  const plans = new Set<string>();
  for (const index of survivors) {
    const { code, err } = await type(stage, index, line);
    assertEquals(code, 0, err);
    plans.add(err);
    await stage.cluster.start(index);
  }
  assertEquals(plans.size, 1);
  return [...plans][0]!;
}
