import { EngineError } from "../../../storage/engine/engine.ts";
import { storeDirectory } from "../../../storage/engine/engines.ts";
import { Simulation } from "../../../storage/env/simulated/simulation.ts";
import { sleep } from "../../../storage/env/sleep.ts";
import { salvageOwner } from "../../../storage/testing/salvage_owner.ts";
import { openEngine } from "../../../storage/open.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { openJournal } from "../data_directory.ts";
import { compactDirectory } from "./inspect.ts";

const KEYS = Array.from({ length: 200 }, (_, n) => Uint8Array.of(1, n));
const SIZES = { memtableBytes: 100_000, segmentBytes: 100_000 };

for (const engine of ["lsm", "bitcask"] as const) {
  for (const [name, fault] of [["a flipped bit", "flipBit"], ["a bad sector", "breakSector"]] as const) {
    Deno.test(`storage compact reports ${name} as damage, and succeeds after the start that it advises (${engine})`, async () => {
      const world = new Simulation({ seed: 1 });
      const tools = world.environment("n1");
      const directory = storeDirectory("data", engine);
      const open = () => openEngine(engine, { ...tools, ...SIZES, directory, sync: "always" });
      const compact = () => compactDirectory(tools, "data", () => {});
      const scenario = async () => {
        await (await openJournal({ path: "data" }, tools)).close();
        const store = await open();
        for (const key of [...KEYS, KEYS[0]!]) {
          await store.write([{ partition: 0, key, record: tools.random.bytes(1_000) }]);
        }
        await store.close();
        const file = tools.disk.list(directory).find((name) => /\.(sst|seg)$/.test(name));
        world.disk("n1")[fault](`${directory}/${file}`, 50_000);

        const error = await assertRejects(compact, EngineError, "Start the node");
        assertEquals(error.code, "corrupt");
        const started = await open();
        const owner = salvageOwner();
        const salvage = async () => {
          // A node builds its hash trees from such a scan.
          started.scan({ partition: 0, limit: KEYS.length, limitBytes: Infinity, onDamaged: () => {} });
          await started.salvaging!.salvage(owner);
        };
        // A sector counts as bad only after some seconds.
        await salvage().catch(() => sleep(tools.clock, 12_000).then(salvage));
        assert(
          started.storeId !== store.storeId || owner.losses.length > 0,
          "the node does not learn that it has lost records",
        );
        await started.close();
        const { stores, damage } = await compact();
        assertEquals(damage, []);
        assert(stores[0]!.after.keys >= KEYS.length - 10);
      };
      await world.complete(scenario(), 120_000);
    });
  }
}
