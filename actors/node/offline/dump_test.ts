import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { storeDirectory } from "../../../storage/engine/engines.ts";
import { openEngine } from "../../../storage/open.ts";
import { openJournal } from "../data_directory.ts";
import { dumpDirectory } from "./dump.ts";

Deno.test("dump: as soon as its callback returns `enough`, it ends, and reads no further store", async () => {
  const simulation = new Simulation({ seed: 1 });
  const environment = simulation.environment("n1");
  const pages: number[] = [];
  await simulation.complete(
    (async () => {
      await (await openJournal({ path: "data" }, environment)).close();
      for (const engine of ["memory", "lsm"] as const) {
        const directory = storeDirectory("data", engine);
        const store = await openEngine(engine, { ...environment, directory, sync: "always" });
        await store.write([{ partition: 0, key: encodeUtf8("k"), record: encodeUtf8("v") }]);
        await store.close();
      }
      for (const answer of ["go on", "enough"] as const) {
        let count = 0;
        await dumpDirectory(environment, "data", undefined, () => {
          count++;
          return answer;
        });
        pages.push(count);
      }
    })(),
    10_000,
  );
  assertEquals(pages, [2, 1]);
});
