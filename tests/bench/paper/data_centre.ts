/** The loss and the return of a simulated data centre, as a client in another one sees them. */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { onStage, type Stage, statusOf } from "../../scenarios/helpers/stage.ts";
import { forEach } from "../verified_load.ts";
import { type ExperimentResult, formatFigure, markdownTable } from "./page.ts";
import { curvesOf, record, startLoad, totalsOf, WINDOW_S } from "./recording.ts";

const LAYOUT = { nodes: 9, zones: ["a", "b", "c"], roundTripMs: { a: { b: 10, c: 30 }, b: { c: 30 } } };
/** The rate of each kind of call. */
const PER_SECOND = 50;
const LOST_AT_S = 10, BACK_AT_S = 30, END_AT_S = 50;
/** The hints are counted this long before a window ends, so that the answers arrive within it. */
const STATUS_MS = 200;

export async function dataCentre(): Promise<ExperimentResult> {
  let result!: ExperimentResult;
  await onStage(
    { ...LAYOUT, node: { partitions: 64, storage: { engine: "memory" } } },
    async (stage) => void (result = await loseZone(stage)),
  );
  return result;
}

async function loseZone(stage: Stage): Promise<ExperimentResult> {
  const { cluster, world, sleep } = stage;
  const { clock } = world.environment("load");
  const client = await cluster.connect({ zone: "a" });
  const acknowledged: number[] = [];
  const loads = {
    get: startLoad(clock, PER_SECOND, (n) => client.get(`key:${Math.floor(n / 2)}`)),
    set: startLoad(clock, PER_SECOND, (n) => client.set(`key:${n}`, `${n}`).then(() => acknowledged.push(n))),
    increment: startLoad(clock, PER_SECOND, (n) => client.increment(`counter:${n % 1_000}`)),
  };
  await sleep(10_000); // warm-up
  const hints: number[] = [];
  const { xs, events, windows } = await record(clock, loads, END_AT_S, async (mark) => {
    clock.after(1000 * LOST_AT_S, () => {
      mark("b is cut off");
      cluster.cutOff("b");
    });
    clock.after(1000 * BACK_AT_S, () => {
      mark("b returns");
      cluster.reconnect("b");
    });
    const startedAt = clock.now();
    for (let endS = WINDOW_S; endS <= END_AT_S; endS += WINDOW_S) {
      await sleep(startedAt + 1000 * endS - STATUS_MS - clock.now());
      const statuses = await Promise.all(cluster.nodes.map((_, index) => statusOf(stage, index)));
      hints.push(statuses.reduce((sum, status) => sum + status.hints.count, 0));
    }
  });
  // The zone is cut off again, so that only its own copies can answer.
  const returned = await cluster.connect({ zone: "b" });
  cluster.cutOff("b");
  await forEach(acknowledged, 16, async (n) => {
    assertEquals((await returned.get(`key:${n}`, { r: 1, sloppy: false })).text(), `${n}`);
  });
  const { nodes, roundTripMs: { a: { b, c } } } = LAYOUT;
  return {
    chart: {
      title: "The loss and return of a data centre",
      source: "Simulated",
      setup:
        `${nodes} nodes in the zones a, b and c; the client is in a; a round trip takes ${b} ms to b and ${c} ms to c`,
      kind: "time",
      xs,
      events,
      panels: [
        { title: "mean latency, ms", isLogarithmic: true, series: curvesOf(windows, "meanMs") },
        {
          title: `failed calls, of ${PER_SECOND * WINDOW_S} for each point`,
          series: curvesOf(windows, "failed"),
        },
        { title: "hints that wait for their owner", series: { hints } },
      ],
    },
    findings: [
      markdownTable(Object.entries(windows).map(([call, all]) => ({ call, ...totalsOf(all) }))),
      `At the end, zone b alone returned the values of all ${
        formatFigure(acknowledged.length)
      } acknowledged sets.`,
    ],
  };
}
