import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import type { EngineStats } from "../../storage/engine/engine.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import type { LsmOptions } from "../../storage/lsm/options.ts";
import { openEngine } from "../../storage/open.ts";
import { Node } from "../../net/server/node.ts";
import { IndexMemory } from "./index_memory.ts";
import { divideExtra, divideMemory, recommendedMemoryMiB } from "./memory.ts";
import type { EngineOpener } from "./stores.ts";

const MIB = 1024 * 1024;

/** Tracks a store whose indexes would take `totalBytes` if all of them were loaded. */
function track(memoryMiB: number, totalBytes = 0) {
  const warnings: unknown[] = [];
  const memory = new IndexMemory(memoryMiB * MIB, { warn: (_, fields) => void warnings.push(fields) });
  memory.engine = { stats: () => ({ indexes: { totalBytes } }) as EngineStats };
  return { memory, warnings, maxBytes: divideMemory(memoryMiB * MIB).tables };
}

Deno.test("index memory: the log warns once when the indexes stop fitting, and advises for the whole store", () => {
  for (const memoryMiB of [320, 1024, 1500, 2048, 4096]) {
    const { memory, warnings, maxBytes } = track(memoryMiB, 2000 * MIB);
    memory.onIndexLoaded(maxBytes);
    assertEquals(warnings, []);
    for (const neededBytes of [maxBytes + 1, maxBytes - 1, 2 * maxBytes]) {
      memory.onIndexLoaded(neededBytes);
      assertEquals(warnings, [{ enoughMiB: recommendedMemoryMiB(2000 * MIB) }]);
    }
  }
});

Deno.test("index memory: a process may use more than 1024 MiB of the default only as far as its indexes need it", () => {
  const baseBytes = divideMemory(1024 * MIB).tables;
  for (let memoryMiB = 320; memoryMiB <= 2048; memoryMiB += 32) {
    const { memory } = track(memoryMiB);
    assertEquals(memory.usableBytes, Math.min(memoryMiB, 1024) * MIB);
    for (let neededBytes = 0; neededBytes < 1200 * MIB; neededBytes += 20 * MIB) {
      memory.onIndexLoaded(neededBytes);
      const wantedBytes = 1024 * MIB + Math.max(0, neededBytes - baseBytes);
      assertEquals(
        memory.usableBytes,
        Math.min(memoryMiB * MIB - divideExtra(memoryMiB * MIB).missedKeys, wantedBytes),
      );
    }
  }
});

Deno.test("index memory: a node warns about the indexes of its own data, and not about those of its hints", async () => {
  const warnings: string[] = [];
  const world = new Simulation({
    seed: 1,
    onLog({ level, message }) {
      if (level === "warn") warnings.push(message);
    },
  });
  const listeners = new Map<string, LsmOptions["onIndexLoaded"]>();
  const watching: EngineOpener = (name, options, store) => {
    listeners.set(store, (options as LsmOptions).onIndexLoaded);
    return openEngine(name, options);
  };
  const options = { partitions: 1, storage: { path: "data", reserveBytes: 0 } };
  const node = await world.complete(Node.start(options, world.environment("m1"), { openEngine: watching }));
  listeners.get("hints")?.(100 * MIB);
  assertEquals(warnings.length, 0);
  listeners.get("data")!(100 * MIB);
  assert(warnings[0]!.startsWith("the indexes do not fit"));
  await world.complete(node.stop());
});
