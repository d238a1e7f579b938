import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { onStage, others, statusOf } from "../../scenarios/helpers/stage.ts";
import { judgeSteady } from "./report.ts";
import { phaseBetween, phaseOf, type RoundPhase } from "./samples.ts";

/** Judges half an hour of load, in which all quantities follow `valueAt`. Returns the last word of each verdict. */
function judge(valueAt: (atS: number) => number, endS: number): string {
  const samples = Array.from({ length: endS }, (_, at) => {
    const values = [0, valueAt(at + 1)];
    const rest = { seconds: 1, phase: "waiting", cpuMs: 0, round: 1, problems: [], p99Ms: null } as const;
    return { atS: at + 1, keys: values, tombstones: values, diskMib: values, residentMib: values, ...rest };
  });
  const verdicts = judgeSteady({
    rate: 1,
    capacity: null,
    loadS: 1_800,
    samples,
    latencies: {},
    failures: {},
  });
  return verdicts.slice(0, 4).map((line) => line.split(" ").at(-1)).join(" ");
}

Deno.test("a sawtooth levels off, growth on one node does not, and an interrupted run is not judged", () => {
  assertEquals(judge((atS) => atS < 2_200 ? 200 + atS % 270 : 0, 2_200), "met met met met");
  assertEquals(judge((atS) => 200 + atS % 270 + atS / 4, 2_700), "missed missed missed missed");
  assertEquals(judge(() => 1, 1_000), "judge judge judge judge");
});

Deno.test("the benchmark recognises the phases of a round in the status of the nodes", () =>
  onStage({ nodes: 3, internals: { tuning: { gcEveryMs: 8_000, gcWaitMs: 2_000 } } }, async (stage) => {
    const client = await stage.cluster.connect();
    await client.set("key", "value");
    await client.delete("key");
    const seen = new Set<RoundPhase>();
    let before: RoundPhase = "between rounds";
    await stage.until(async () => {
      const nodes = await Promise.all(others(3).map((index) => statusOf(stage, index)));
      const phase = phaseOf(nodes.map(({ collection }) => collection.activity));
      const hasCollected = nodes[0]!.store.tombstones.collected > 0;
      seen.add(phaseBetween(before, phase, hasCollected));
      before = phase;
      return hasCollected && phase === "between rounds";
    });
    assertEquals([...seen], ["between rounds", "listing", "waiting", "collecting"]);
  }));
