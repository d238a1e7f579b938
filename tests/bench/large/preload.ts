/** Changes a node for one scene. The node may run another checkout, so its modules are found by its main module. */

import { shrunk } from "./level_plan.ts";

const { DEFAULTS } = await import(new URL("../storage/lsm/options.ts", Deno.mainModule).href);
Object.assign(DEFAULTS, shrunk(DEFAULTS, Number(Deno.env.get("BENCH_SHRINK"))));

const aheadMs = Number(Deno.env.get("BENCH_CLOCK_AHEAD_MS"));
if (aheadMs > 0) {
  const { now } = Date;
  Date.now = () => now() + aheadMs;
}

if (Deno.env.get("BENCH_SKIPS_TREE_REBUILD") === "true") {
  const { Trees } = await import(new URL("../actors/replica_store/trees.ts", Deno.mainModule).href);
  // Only old checkouts without saved trees get here. They call the tree rebuild `survey`.
  Trees.prototype.survey = () => Promise.resolve("done");
}
