import * as fc from "fast-check";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { Node } from "../../net/server/node.ts";
import { openEngine } from "../../storage/open.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { putU32 } from "../../storage/util/bytes.ts";
import { MissedKeys } from "../dynamo/recovery/missed_keys.ts";
import {
  backfillConcurrency,
  dataMemory,
  defaultMemoryBytes,
  divideMemory,
  hintsMemory,
  recommendedMemoryMiB,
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

Deno.test("memory: the default is half of the machine, shared by its nodes, from 320 MiB to 2 GiB", () => {
  const mebibytes = (machine: number, nodes?: number) => defaultMemoryBytes(machine * MIB, nodes) / MIB;
  const machines = [512, 1025, 2048, 4095, 4096, 65_536];
  assertEquals(machines.map((machine) => mebibytes(machine)), [320, 512, 1024, 2047, 2048, 2048]);
  assertEquals([3, 20].map((nodes) => mebibytes(4096, nodes)), [682, 320]);
  assertEquals(defaultMemoryBytes(null) / MIB, 1024);
});

Deno.test("memory: the parts add up to the setting, and both stores can flush while they take writes", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 320 * MIB, max: 2 ** 33 }), fc.string(), (memoryBytes, node) => {
      const stores = [dataMemory(memoryBytes, node), hintsMemory(memoryBytes)];
      const shares = divideMemory(memoryBytes);
      assertEquals(Object.values(shares).reduce((sum, sizeBytes) => sum + sizeBytes), memoryBytes);
      const { backfill, missedKeys, ...needed } = shares;
      assert(missedKeys >= MIB);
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

Deno.test("memory: the indexes of 1 kB values fit as the manual says, and over 100 GB fit into the default", () => {
  // `storage/lsm/growth_test.ts` keeps the 6 bytes.
  for (const [memoryMiB, values] of [[1024, 10e6], [1536, 60e6], [2048, 170e6]] as const) {
    assert(divideMemory(memoryMiB * MIB).tables >= 6 * values, `${memoryMiB}`);
  }
});

Deno.test("memory: only the indexes and the missed keys get the second 1024 MiB, and the rest is divided as if it followed the first", () => {
  for (let memoryMiB = 1024; memoryMiB <= 3072; memoryMiB++) {
    const extraMiB = Math.min(1024, memoryMiB - 1024);
    const base = divideMemory(1024 * MIB);
    const shares = divideMemory(memoryMiB * MIB);
    const tenth = Math.floor(extraMiB * MIB / 10);
    const grown = { tables: base.tables + extraMiB * MIB - tenth, missedKeys: base.missedKeys + tenth };
    if (memoryMiB <= 2048) assertEquals(shares, { ...base, ...grown });
    assertEquals(shares.requests, Math.floor((memoryMiB - extraMiB) * MIB * 24 / 100));
  }
});

Deno.test("memory: the list of missed keys holds as many keys of 40 bytes as the manual says", () => {
  for (const [memoryMiB, count] of [[1024, 120_000], [2048, 1_100_000]] as const) {
    const missedKeys = new MissedKeys(divideMemory(memoryMiB * MIB).missedKeys);
    const key = new Uint8Array(40);
    for (let n = 0; n < count; n++) {
      putU32(key, 0, n);
      missedKeys.add("away", n % 256, key);
    }
    assertEquals(missedKeys.counts(), [{ node: "away", count }]);
  }
});

Deno.test("memory: up to 1024 MiB, the requests get 24%, and the indexes a tenth of what is left", () => {
  for (let memoryMiB = 320; memoryMiB <= 1024; memoryMiB++) {
    const { runtime, scripts, requests, tables } = divideMemory(memoryMiB * MIB);
    assertEquals(requests, Math.floor(memoryMiB * MIB * 24 / 100));
    assertEquals(tables, Math.floor((memoryMiB * MIB - runtime - scripts - requests) / 10));
  }
});

Deno.test("memory: a larger setting makes no part smaller", () => {
  const partsOf = (memoryMiB: number) => {
    const { peerOutput, backfill, ...others } = divideMemory(memoryMiB * MIB);
    return Object.values({ ...others, backfill, both: peerOutput + backfill }); // a backfill takes from peer output
  };
  for (let memoryMiB = 320; memoryMiB < 8192; memoryMiB++) {
    const before = partsOf(memoryMiB);
    assert(partsOf(memoryMiB + 1).every((sizeBytes, part) => sizeBytes >= before[part]!), `${memoryMiB}`);
  }
});

Deno.test("memory: the recommended setting has room for a quarter more indexes, and 64 MiB less would not", () => {
  for (let indexBytes = 10 * MIB; indexBytes < 4500 * MIB; indexBytes *= 1.03) {
    const memoryMiB = recommendedMemoryMiB(indexBytes);
    assert(divideMemory(memoryMiB * MIB).tables >= 1.25 * indexBytes);
    assert(divideMemory((memoryMiB - 64) * MIB).tables < 1.25 * indexBytes);
  }
  assertEquals([0, 2 ** 40].map(recommendedMemoryMiB), [320, 65_536]);
});

Deno.test("memory: a node warns at startup if the setting with its headroom, or the smallest default, exceeds its machine", async () => {
  const cases = [
    { machineMiB: 256, expected: [{ memoryMiB: 320, limitMiB: 256 }] },
    { machineMiB: 320, expected: [] },
    { machineMiB: 999, given: { memoryBytes: 1000 * MIB }, expected: [{ memoryMiB: 1000, limitMiB: 999 }] },
    { machineMiB: 1249, given: { memoryBytes: 1000 * MIB }, expected: [{ memoryMiB: 1000, limitMiB: 1249 }] },
    { machineMiB: 1250, given: { memoryBytes: 1000 * MIB }, expected: [] },
    { machineMiB: 511, given: { memoryBytes: 400 * MIB }, expected: [{ memoryMiB: 400, limitMiB: 511 }] },
    { machineMiB: 512, given: { memoryBytes: 400 * MIB }, expected: [] },
    { machineMiB: 400, given: { memoryBytes: 320 * MIB }, expected: [] },
  ];
  for (const { machineMiB, given, expected } of cases) {
    const warnings: unknown[] = [];
    const world = new Simulation({
      seed: 1,
      onLog({ level, fields }) {
        if (level === "warn") warnings.push(fields);
      },
    });
    const options = { partitions: 1, storage: { path: "data", reserveBytes: 0 }, ...given };
    const internals = { machineBytes: machineMiB * MIB };
    const node = await world.complete(Node.start(options, world.environment("m1"), internals));
    await world.complete(node.stop());
    assertEquals(warnings, expected);
  }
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
