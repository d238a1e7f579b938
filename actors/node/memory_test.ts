import fc from "fast-check";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { Node } from "../../net/server/node.ts";
import { openEngine } from "../../storage/open.ts";
import { Simulation } from "../simulated/simulation.ts";
import { dataMemory, defaultMemoryBytes, hintsMemory, type StoreMemory } from "./memory.ts";
import type { EngineOpener } from "./stores.ts";

const MIB = 1024 * 1024;

const sum = (stores: readonly StoreMemory[]) =>
  stores.reduce((sum, store) => sum + store.memtableBytes + store.waitingBytes + store.cacheBytes, 0);

Deno.test("memory: the default is a quarter of the machine, shared by its nodes, from 64 MiB to 512 MiB", () => {
  const mebibytes = (machine: number, nodes?: number) => defaultMemoryBytes(machine * MIB, nodes) / MIB;
  assertEquals([128, 513, 2048, 65_536].map((machine) => mebibytes(machine)), [64, 128, 512, 512]);
  assertEquals([3, 20].map((nodes) => mebibytes(4096, nodes)), [341, 64]);
  assertEquals(defaultMemoryBytes(null) / MIB, 512);
});

Deno.test("memory: both stores together take at most the setting, and can flush while they take writes", () => {
  fc.assert(fc.property(fc.integer({ min: 64 * MIB, max: 2 ** 31 - 1 }), fc.string(), (memoryBytes, node) => {
    const stores = [dataMemory(memoryBytes, node), hintsMemory(memoryBytes)];
    assert(sum(stores) <= memoryBytes && sum(stores) > 0.95 * memoryBytes);
    for (const { memtableBytes, waitingBytes, cacheBytes } of stores) {
      assert(waitingBytes >= 4 * memtableBytes && cacheBytes >= memtableBytes && memtableBytes >= MIB);
    }
  }));
});

Deno.test("memory: a node opens its engines with the setting, and logs it; a simulated node ignores the machine", async () => {
  for (const [given, expectedMiB] of [[{ memoryBytes: 100 * MIB }, 100], [{}, 512]] as const) {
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
    const options = { partitions: 1, storage: { path: "data", reserveBytes: 0, ...given } };
    const node = await world.complete(Node.start(options, world.environment("m1"), { openEngine: watching }));
    await world.complete(node.stop());
    assertEquals([stores.length, logged], [2, expectedMiB]);
    assert(sum(stores) <= expectedMiB * MIB && sum(stores) > 0.95 * expectedMiB * MIB, `${sum(stores)}`);
  }
});
