import fc from "fast-check";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { Node } from "../../net/server/node.ts";
import { openEngine } from "../../storage/open.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import {
  backfillConcurrency,
  dataMemory,
  defaultMemoryBytes,
  divideMemory,
  hintsMemory,
  type StoreMemory,
} from "./memory.ts";
import type { EngineOpener } from "./stores.ts";

const MIB = 1024 * 1024;

const sizeOf = (store: StoreMemory) =>
  store.memtableBytes + store.waitingBytes + store.cacheBytes + store.indexBytes;

function assertSharesUsed([data, forHints]: readonly StoreMemory[], memoryBytes: number): void {
  const { memtables, tables, blockCache, hints } = divideMemory(memoryBytes);
  for (const used of [sizeOf(data!) / (memtables + tables + blockCache), sizeOf(forHints!) / hints]) {
    assert(used <= 1 && used > 0.95, `${used}`);
  }
}

Deno.test("memory: the default is half of the machine, shared by its nodes, from 320 MiB to 1 GiB", () => {
  const mebibytes = (machine: number, nodes?: number) => defaultMemoryBytes(machine * MIB, nodes) / MIB;
  assertEquals([512, 1025, 2048, 65_536].map((machine) => mebibytes(machine)), [320, 512, 1024, 1024]);
  assertEquals([3, 20].map((nodes) => mebibytes(4096, nodes)), [682, 320]);
  assertEquals(defaultMemoryBytes(null) / MIB, 1024);
});

Deno.test("memory: the parts add up to the setting, and both stores can flush while they take writes", () => {
  fc.assert(
    fc.property(fc.integer({ min: 320 * MIB, max: 2 ** 31 - 1 }), fc.string(), (memoryBytes, node) => {
      const stores = [dataMemory(memoryBytes, node), hintsMemory(memoryBytes)];
      const shares = divideMemory(memoryBytes);
      assertEquals(Object.values(shares).reduce((sum, sizeBytes) => sum + sizeBytes), memoryBytes);
      const { backfill, ...needed } = shares;
      assert((backfillConcurrency(memoryBytes) - 1) * LIMITS.objectBytes <= backfill);
      assert(Object.values(needed).every((sizeBytes) => sizeBytes >= 2 * MIB) && shares.requests >= 64 * MIB);
      assertSharesUsed(stores, memoryBytes);
      for (const { memtableBytes, waitingBytes } of stores) {
        assert(waitingBytes >= 3 * memtableBytes && memtableBytes >= MIB / 2);
      }
    }),
  );
});

Deno.test("memory: a node opens its engines with the setting, and logs it; a simulated node ignores the machine", async () => {
  for (const [given, expectedMiB] of [[{ memoryBytes: 400 * MIB }, 400], [{}, 1024]] as const) {
    let logged: unknown;
    const world = new Simulation({
      seed: 1,
      onLog: ({ message, fields }) => message === "serving" && (logged = fields.memoryMiB),
    });
    const stores: StoreMemory[] = [];
    const watching: EngineOpener = (name, options) => {
      stores.push(options as unknown as StoreMemory);
      return openEngine(name, options);
    };
    const options = { partitions: 1, storage: { path: "data", reserveBytes: 0 }, ...given };
    const node = await world.complete(Node.start(options, world.environment("m1"), { openEngine: watching }));
    await world.complete(node.stop());
    assertEquals([stores.length, logged], [2, expectedMiB]);
    assertSharesUsed(stores, expectedMiB * MIB);
  }
});

Deno.test("memory: the default has room for the indexes of 10 million values of 1 kB, and more memory for more", () => {
  // `storage/lsm/growth_test.ts` keeps the 6 bytes.
  assert(divideMemory(1024 * MIB).tables >= 6 * 10e6 && divideMemory(5120 * MIB).tables >= 6 * 60e6);
});

Deno.test("memory: a backfill copies three partitions at once from 570 MiB on, and fewer with less", () => {
  assertEquals([320, 520, 570, 65_536].map((mebibytes) => backfillConcurrency(mebibytes * MIB)), [
    1,
    2,
    3,
    3,
  ]);
});

Deno.test("memory: the manual's table shows the parts as the node divides them", () => {
  const manual = Deno.readTextFileSync(new URL("../../cli/docs/reference/limits.md", import.meta.url));
  const rows = manual.split("MiB of 400")[1]!.split("\n\n")[0]!.split("\n").slice(2);
  [400, 1024].forEach((mebibytes, column) => {
    const parts = Object.values(divideMemory(mebibytes * MIB)).map((sizeBytes) =>
      Math.round(sizeBytes / MIB)
    );
    assertEquals(rows.map((row) => Number(row.split("|")[column + 2])), parts);
  });
});
