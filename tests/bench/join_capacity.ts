/** Measures how many Redis reads a cluster serves while its members change. */

import { until } from "../outside/harness.ts";
import { atMost, BenchCluster, print, printTable, rounded, say } from "./bench_cluster.ts";
import {
  buildGoClient,
  canRunGoClient,
  type GoFigures,
  redisTarget,
  sendLoad,
  writeAllKeys,
} from "./go_client.ts";
import { median } from "./rounds.ts";
import { countErrors } from "./ycsb/report.ts";
import { sayErrors } from "./ycsb/ycsb.ts";

/** The clients use the two nodes that are members all the time. */
const STAYING = [0, 1];
const REPLACED = 2;
/** During a paused change, a read may cost this multiple of its CPU time at rest. */
const MAX_COST = 1.5;

/** `deno task bench join`: prints the medians of `runs` clusters, each measured for `seconds` in each state. */
export async function capacityDuringChanges(keys: number, seconds: number, runs: number): Promise<void> {
  if (!canRunGoClient()) return print("The capacity is skipped: it needs Linux and the program go.");
  await buildGoClient();
  const results: Map<string, GoFigures>[] = [];
  for (let run = 1; run <= runs; run++) {
    say(`run ${run} of ${runs}`);
    results.push(await measureStates(keys, seconds));
  }
  print(`Redis GETs of 64 clients, on ${keys.toLocaleString("en")} keys of 1 kB.`);
  printTable(Array.from(results[0]!.keys(), (state) => {
    const samples = results.map((states) => states.get(state)!);
    const cost = median(results.map((states) => states.get(state)!.cpuUs / states.get("at rest")!.cpuUs));
    const errors = countErrors(samples);
    return {
      median: state,
      "per second": median(samples.map(rateOf)),
      "cpu us": median(samples.map(({ cpuUs }) => cpuUs)),
      "÷ at rest": rounded(cost),
      errors,
      goal: state.startsWith("paused") ? atMost(cost, MAX_COST, errors) : "",
    };
  }));
}

function rateOf({ requests, seconds }: GoFigures): number {
  return Math.round(requests / seconds);
}

/** The replacement comes first, so that both changes begin with three members. */
async function measureStates(keys: number, seconds: number): Promise<Map<string, GoFigures>> {
  await using cluster = await BenchCluster.start(3, { maxNodes: 5 });
  const { fleet } = cluster;
  const states = new Map<string, GoFigures>();
  const read = (period: { seconds?: number }) =>
    sendLoad(redisTarget(fleet, STAYING), { keys, writeShare: 0, ...period });
  const note = (state: string, figures: GoFigures) => {
    states.set(state, figures);
    say(`  ${state}: ${rateOf(figures)}/s, ${figures.cpuUs} us`);
    sayErrors(figures.errors);
  };
  const measureChange = async (name: string, begin: (place: number) => Promise<unknown>) => {
    const place = cluster.size;
    await cluster.add();
    await fleet.command(place, ["background", "--pause"]);
    await begin(place);
    const isCopying = async () => Boolean((await fleet.status(0))?.moves?.copying);
    await until(`the ${name} to begin`, isCopying);
    await read({ seconds: seconds / 2 }); // warm-up
    note(`paused ${name}`, await read({ seconds }));
    if (!await isCopying()) throw new Error(`the ${name} went on although it was paused`);
    await fleet.command(place, ["background", "--resume"]);
    await cluster.awaitMoves();
    note(`after the ${name}, each key once`, await read({}));
    note(`after the ${name}, later reads`, await read({ seconds }));
  };

  await writeAllKeys(redisTarget(fleet), keys);
  await read({ seconds: 2 * seconds }); // warm-up
  note("at rest", await read({ seconds }));
  await fleet.kill(REPLACED);
  // If the member still counted as alive, its replacement would wait for it.
  for (const place of STAYING) {
    await until("the killed node to be marked as down", async () => {
      const { members } = await (await fleet.door(place)).admin("clusterState", {});
      return members.some(({ liveness }) => liveness === "down");
    });
  }
  const replace = ["replace", fleet.address(REPLACED), "--known-cluster-node", fleet.address(0)];
  await measureChange("replacement", (place) => fleet.command(place, replace));
  await measureChange("join", (place) => fleet.join(place));
  return states;
}
