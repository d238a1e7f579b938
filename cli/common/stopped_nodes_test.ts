import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { isInUse } from "./stopped_nodes.ts";

Deno.test("asking whether a data directory is in use leaves no lock file in it", () => {
  const { disk } = new Simulation({ seed: 1 }).environment("a");
  disk.makeDirectory("data/node");
  assertEquals([isInUse("data", disk), disk.list("data/node")], [false, []]);
});
