/**
 * `import` and `export` must outlast an outage of the cluster without writing duplicates. The tests also show why these
 * commands need `cli/common/with_retries.ts`: the client's own retries give up on some writes whose outcome is unknown.
 */

import { REQUEST, TIMEOUT_MS, withRetries } from "../../../cli/common/with_retries.ts";
import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import type { DenamoError } from "../../../net/client/errors.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { failureOf, nodeName, onStage, type Stage } from "../helpers/stage.ts";

/** The nodes need the rest of the minute to find each other again. */
const OUTAGE_MS = TIMEOUT_MS - 5_000;

/** The disks of two of three nodes stall, and then these nodes die. So the writes that begin now end in doubt. */
async function loseQuorum({ cluster, world, sleep }: Stage): Promise<void> {
  for (const index of [1, 2]) {
    Object.assign(world.disk(nodeName(index)).faults, { syncMinMs: 1_000, syncMaxMs: 1_000 });
  }
  await sleep(50);
  for (const index of [1, 2]) cluster.kill(index);
  world.heal();
  await sleep(OUTAGE_MS);
  for (const index of [1, 2]) await cluster.start(index);
}

Deno.test("the client gives up a set and a compareAndSet that an outage leaves in doubt, and withRetries does not", () =>
  onStage({}, async (stage) => {
    const client = await stage.cluster.connect({ to: [0], failFast: false });
    for (const key of ["b", "d"]) await client.compareAndSet(key, null); // the leaders take their terms
    const environment = stage.world.environment("cli"), long = { timeoutMs: TIMEOUT_MS };
    const [set, compareAndSet] = await Promise.all([
      failureOf(client.set("a", "v", long)),
      failureOf(client.compareAndSet("b", "v", long)),
      withRetries(environment, () => client.set("c", "v", REQUEST)),
      withRetries(environment, () => client.compareAndSet("d", "v", REQUEST)),
      loseQuorum(stage),
    ]);
    assertEquals([set.definite, compareAndSet.definite], [false, false]);
    for (const key of ["c", "d"]) assertEquals((await client.get(key)).texts(), ["v"]);
  }));

Deno.test("import and export outlast an outage of almost a minute, and writes in doubt leave no duplicates", () =>
  onStage({}, async (stage) => {
    const lines = ["a", "b", "c"].map((key) =>
      JSON.stringify({ key, values: [{ value: "1" }, { value: "2" }] })
    );
    const failures: DenamoError[] = [];
    /** Runs a command. The outage begins with its first call of `method`. */
    const denamo = async (words: string[], method: "set" | "get") => {
      const cli = new CliWorld({
        files: { keys: lines.join("\n") },
        environment: stage.world.environment("cli"),
      });
      const client = await stage.cluster.connect({ to: [0] }), original = client[method];
      let outage: Promise<void> | undefined;
      const watched = async (...given: unknown[]) => {
        outage ??= loseQuorum(stage);
        if (method === "get") await stage.sleep(100); // a read needs no sync
        return await Reflect.apply(original, client, given).catch((error: DenamoError) => {
          failures.push(error);
          throw error;
        });
      };
      cli.connect = () => Promise.resolve(Object.assign(client, { [method]: watched }));
      assertEquals(await run(words, cli), 0, cli.stderr);
      await outage;
      return cli.stdout;
    };
    await denamo(["import", "keys"], "set");
    assert(failures.splice(0).some(({ definite }) => !definite), "no write was in doubt");
    const exported = await denamo(["export"], "get");
    assert(failures.length > 0, "no read has failed");
    assertEquals(exported.trimEnd().split("\n").sort(), lines);
  }));
