/** Nodes must log only a few lines while a problem persists, and no warning or error while a cluster forms normally. */

import { HEALTH_CHECK_MS } from "../../../actors/admin/health.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { Node } from "../../../net/server/node.ts";
import { IS_DAY } from "../../day.ts";

const HOUR_MS = 3_600_000;
/** The most lines that one node may log in the hour of the first test. */
const HANDFUL = 25;

if (!IS_DAY) {
  Deno.test("log: in an hour in which three nodes cannot join, each node logs only a few lines", async () => {
    const lines = new Map<string, string[]>();
    const world = new Simulation({
      seed: 1,
      onLog: ({ node, level, message }) => {
        if (level !== "debug") lines.set(node, [...lines.get(node) ?? [], message]);
      },
    });
    const seeds = ["m1.invalid:4001", "m2.invalid:4002"];
    const start = (machine: number, more = {}) => {
      const storage = { path: "data", reserveBytes: 0 } as const;
      const options = { partitions: 1, heartbeat: { interval: 5_000 }, storage, port: 4000 + machine, seeds };
      return world.complete(Node.start({ ...options, ...more }, world.environment(`m${machine}`)));
    };
    for (const machine of [1, 2, 3]) await start(machine);
    await world.runFor(30_000);
    world.killNode("m3");
    world.disk("m3").wipe();
    await world.runFor(300_000);
    lines.clear();
    await start(3);
    await start(4, { seeds: ["m9.invalid:4009"] });
    await start(5, { cluster: "other" });
    await world.runFor(HOUR_MS);
    assertEquals([...lines.keys()].sort(), ["m1", "m2", "m3", "m4", "m5"]);
    for (const [node, said] of lines) assert(said.length <= HANDFUL, `${node} logs ${said.length} lines`);
    const refusals = lines.get("m3")!.filter((message) => message.startsWith("refused a connection (again"));
    assert(refusals.length > 0, "no line counts the refused connections");
  });
}

Deno.test("log: nodes that find each other log no warning; a node that finds no cluster logs one", async () => {
  const warnings: string[] = [];
  const world = new Simulation({
    seed: 1,
    onLog: ({ node, level, message }) => void (level === "warn" && warnings.push(`${node} ${message}`)),
  });
  const start = (machine: number, seeds: readonly string[]) => {
    const storage = { path: "data", reserveBytes: 0 } as const;
    const options = { partitions: 1, storage, port: 4000 + machine, seeds };
    return world.complete(Node.start(options, world.environment(`m${machine}`)));
  };
  const seeds = [1, 2, 3].map((machine) => `m${machine}.invalid:400${machine}`);
  for (const machine of [3, 2, 1]) {
    await start(machine, seeds);
    await world.runFor(1_000);
  }
  await world.runFor(60_000);
  assertEquals(warnings, []);
  await start(4, ["m9.invalid:4009"]);
  await world.runFor(60_000);
  assertEquals(warnings.length, 1, warnings.join("\n"));
  assert(warnings[0]!.includes("no seed admits this node"));
});

Deno.test("log: nodes that start at the same moment log no warning", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    const warnings: string[] = [];
    const world = new Simulation({
      seed,
      onLog: ({ node, level, message }) => void (level === "warn" && warnings.push(`${node} ${message}`)),
    });
    const seeds = [1, 2, 3].map((machine) => `m${machine}.invalid:400${machine}`);
    const storage = { path: "data", reserveBytes: 0 } as const;
    await world.complete(Promise.all([1, 2, 3].map((machine) => {
      const options = { partitions: 1, storage, port: 4000 + machine, seeds };
      return Node.start(options, world.environment(`m${machine}`));
    })));
    await world.runFor(20_000);
    assertEquals(warnings, [], `seed ${seed}`);
  }
});

Deno.test("log: a node whose join is still under way at a health check logs no error", async () => {
  const errors: string[] = [];
  const world = new Simulation({
    seed: 1,
    onLog: ({ node, level, message }) => void (level === "error" && errors.push(`${node} ${message}`)),
  });
  const start = (machine: number) => {
    const storage = { path: "data", reserveBytes: 0 } as const;
    const options = { partitions: 1, storage, port: 4000 + machine, seeds: ["m1.invalid:4001"] };
    return world.complete(Node.start(options, world.environment(`m${machine}`)));
  };
  await start(1);
  await start(2);
  // Before a node asks to join, it saves the address of the cluster. A slow disk makes this last beyond the check.
  const { faults } = world.disk("m2");
  const healthy = { ...faults };
  Object.assign(faults, { syncMinMs: 1.1 * HEALTH_CHECK_MS, syncMaxMs: 1.1 * HEALTH_CHECK_MS });
  await world.runFor(1_000);
  Object.assign(faults, healthy);
  await world.runFor(60_000);
  assertEquals(errors, []);
});
