/** Changes a node for one scene. The node may run another checkout, so its modules are found by its main module. */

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
