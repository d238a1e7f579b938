/**
 * Simulated histories of a whole cluster. The same seed must always give the same history, and no history may violate
 * what the cluster promises. `deno task sim` makes more histories.
 */

import { DEFAULT_ENGINE, ENGINES } from "../../storage/engine/engines.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, assertNotEquals } from "../../storage/util/testing/assert.ts";
import { RealTerminal } from "../../cli/common/terminal.ts";
import { Cluster } from "../../net/test_cluster/cluster.ts";
import { main } from "./main.ts";
import { explainRun } from "./checkers/explain.ts";
import { planOf } from "./plans/plan.ts";
import { simulate } from "./simulate.ts";

Deno.test("without faults, every call succeeds, and the same seed gives the same history", async () => {
  const plan = planOf(1, { nodes: 5, faults: [] });
  const once = await simulate(plan);
  const again = await simulate(plan);
  assertEquals(once.violations, []);
  assertEquals(once.operations.filter(({ outcome }) => outcome !== "ok"), []);
  assertEquals(again.traceHash, once.traceHash);
  assertEquals(again.operations, once.operations);
  assertNotEquals((await simulate({ ...plan, seed: 2 })).traceHash, once.traceHash);
});

// Together, the plans of these seeds contain almost every kind of fault, as well as joins, counters and Redis strings.
for (const seed of [1, 20, 60]) {
  Deno.test(
    `seed ${seed}: the simulation gives the same events when it is repeated in another process with debug logging on`,
    async () => {
      const { traceHash } = await simulate(planOf(seed));
      const { stdout, stderr } = await new Deno.Command(Deno.execPath(), {
        args: ["task", "sim", "--seed", String(seed), "--no-shrink", "--log", "debug"],
        env: { DENO_NO_UPDATE_CHECK: "1" },
      }).output();
      const utf8 = new TextDecoder();
      assert(utf8.decode(stderr).includes(" debug "), "no node has written a debug log");
      assertMatch(utf8.decode(stdout), new RegExp(`^trace ${traceHash}\n$`, "m"));
    },
  );
}

Deno.test("a node that keeps no values on disk restarts many times, and no acknowledged write is lost", async () => {
  for (let seed = 1; seed <= 6; seed++) {
    const drawn = planOf(seed, { nodes: 4, faults: ["kill", "actor-crash", "two-way-partition", "pause"] });
    // With W = 2, a write survives the loss of only one copy. A restart loses all data here, so only node 0 restarts.
    const faults = drawn.faults.map((fault) =>
      /kill|crash/.test(fault.kind) ? { ...fault, nodes: [0] } : fault
    );
    const plan = { ...drawn, faults, quorum: { n: 3, r: 2, w: 2 } };
    const report = await simulate(plan, { node: { storage: { persist: false } } });
    assert(report.injected["kill"]! > 0);
    assertEquals(report.violations.length, 0, explainRun(report));
  }
});

Deno.test("if a machine loses power between a write and a read, the read finds the value", async () => {
  const trace = async () => {
    await using cluster = await Cluster.inProcess({ nodes: 3, seed: 7 });
    await cluster.run(async () => {
      const client = await cluster.connect();
      await client.put("foo", "bar", { w: 3 });
      cluster.kill(2, { power: true });
      assertEquals((await client.get("foo")).texts(), ["bar"]);
      await cluster.start(2);
      const explain = async () => {
        const { replicas } = await client.admin("explain", { key: encodeUtf8("foo"), timeoutMs: 1_000 });
        return replicas.map(({ answer }) => answer);
      };
      let answers = await explain();
      // Retry while the restarted node is not yet connected, or is still fetching data that the power cut may have
      // damaged.
      while (/silent|incomplete/.test(`${answers}`)) answers = await explain();
      assertEquals(answers, ["found", "found", "found"]);
    });
    return cluster.simulation!.traceHash;
  };
  assertEquals(await trace(), await trace());
});

/**
 * Runs the simulator, and asserts that it succeeds. The assertion's message lists the failing seeds, in case the output
 * is not kept.
 */
async function allIsWell(...args: string[]): Promise<void> {
  const said: string[] = [];
  const tee = {
    writeSync(bytes: Uint8Array): number {
      said.push(new TextDecoder().decode(bytes));
      return Deno.stdout.writeSync(bytes);
    },
  };
  const code = await main(args, new RealTerminal(tee, tee));
  const wrong = said.join("").split("\n").filter((line) => /^seed \d+|^FAILED|^again/.test(line));
  assertEquals([code, wrong], [0, []]);
}

// These seeds were chosen because their plans contain every kind of fault, which is rare for 20 consecutive seeds.
Deno.test("the histories of 20 known seeds, with all kinds of faults, have no violations", () =>
  allIsWell("--from", "2305", "--seeds", "20", "--no-shrink"));

// These seeds were chosen because their plans contain every kind of disk fault.
for (const engine of ENGINES.filter((name) => name !== DEFAULT_ENGINE)) {
  Deno.test(`the histories of 5 known seeds have no violations with the engine ${engine}`, () =>
    allIsWell("--from", "46", "--seeds", "5", "--engine", engine, "--no-shrink"));
}

/** How many seconds of real time to spend on new random seeds. The default of 0 skips the test; `.ci/run` sets it. */
const SECONDS = Number(Deno.env.get("SIM_SECONDS") ?? 0);

Deno.test({
  name: `the histories of new seeds have no violations, for ${SECONDS} s (set by SIM_SECONDS)`,
  ignore: SECONDS === 0,
  fn: () => allIsWell("--time", String(SECONDS)),
});
