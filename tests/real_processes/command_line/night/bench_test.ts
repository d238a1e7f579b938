/**
 * Runs `denamo bench` against real nodes. Every workload must succeed, and the command must remove its keys afterwards,
 * even if it is interrupted while a node is down.
 */

import { assert, assertEquals } from "../../../../storage/util/testing/assert.ts";
import type { BenchReport } from "../../../../cli/bench/report.ts";
import { Client } from "../../../../mod.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { denamo, denoRun, Running, until } from "../../helpers/harness.ts";

const SMALL = ["--keys", "1000", "--concurrency", "8", "--seconds", "1"];

async function keysOf(fleet: Fleet): Promise<string[]> {
  await using client = await Client.connect(fleet.addresses());
  return await Array.fromAsync(client.keys());
}

Deno.test("bench: it measures real nodes, also while one is down, and leaves only the keys that were there before", async (t) => {
  await using fleet = await Fleet.start();
  const port = String(fleet.ports[0]);
  assertEquals((await denamo(["put", "-p", port, "-k", "own", "-v", "x"])).code, 0);

  await t.step("all workloads succeed", async () => {
    const { code, out, err } = await denamo(["bench", "-p", port, ...SMALL]);
    assertEquals(code, 0, err);
    const { workloads } = JSON.parse(out) as BenchReport;
    assertEquals(workloads.length, 6);
    for (const { workload, requests } of workloads) {
      assert(Object.values(requests).some(({ perSecond }) => perSecond > 0), workload);
    }
    assertEquals(await keysOf(fleet), ["own"]);
  });

  await t.step("Ctrl-C ends it early, and the keys are removed although a node is down", async () => {
    await fleet.kill(2);
    const flags = ["--keys", "1000", "--workloads", "a", "--seconds", "600"];
    await using running = new Running({ args: [...denoRun(), "bench", "-p", port, ...flags] });
    await until("the keys to be written", async () => (await keysOf(fleet)).length > 1_000);
    running.signal("SIGINT");
    assertEquals(await running.ended, 0, running.err.join("\n"));
    assertEquals((JSON.parse(running.out.join("\n")) as BenchReport).workloads.length <= 1, true);
    assertEquals(await keysOf(fleet), ["own"]);
  });
});
