import { assertEquals } from "@std/assert";
import { Cluster } from "@denamo/denamo";
import { runOnce } from "./job.ts";

/**
 * Three workers run one job in a simulation. The first one that begins the work meets the `mishap`. Returns the workers
 * that have begun the work, and the results that the workers have got. The result of the work is its worker's name.
 */
async function race(mishap: "nothing" | "death" | "pause") {
  await using cluster = await Cluster.inProcess({ seed: 1 });
  const simulation = cluster.simulation!;
  const begun: string[] = [];
  const results: string[] = [];
  const work = async (worker: string) => {
    const isFirst = begun.push(worker) === 1;
    if (isFirst && mishap === "death") {
      simulation.killNode(worker);
      await new Promise(() => {}); // a dead worker never goes on
    }
    if (isFirst && mishap === "pause") {
      simulation.pauseNode(worker);
      await cluster.sleep(8_000);
      simulation.resumeNode(worker);
    }
    await cluster.sleep(mishap === "nothing" ? 8_000 : 100); // the client renews the lease meanwhile
    return worker;
  };
  await cluster.run(async () => {
    for (const worker of ["ann", "bob", "eve"]) {
      const client = await cluster.connect({ environment: simulation.environment(worker) });
      void runOnce(client, "report", () => work(worker)).then((result) => results.push(result));
    }
    await cluster.sleep(12_000);
  });
  return { begun, results };
}

Deno.test("one of three workers runs the job, and all get its result", async () => {
  const { begun, results } = await race("nothing");
  assertEquals(begun.length, 1, "the work must run once");
  assertEquals(results, [begun[0], begun[0], begun[0]]);
});

Deno.test("if the worker dies, one other worker runs the job again", async () => {
  const { begun, results } = await race("death");
  assertEquals(begun.length, 2);
  assertEquals(results, [begun[1], begun[1]]);
});

Deno.test("if the worker pauses for longer than its lease, the job runs twice but has one result", async () => {
  const { begun, results } = await race("pause");
  assertEquals(begun.length, 2);
  assertEquals(results, [begun[1], begun[1], begun[1]], "all workers must get the same result");
});
